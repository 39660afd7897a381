//! Records where a new subscriber with `from = "now"` begins, on a node that does not own it.
//!
//! In a rolling release that node acknowledges events long before the subscriber has an owner. The record is an ordinary
//! cursor, so a leader without the subscriber reports it, and forgets no later event.

use catga_core::{Fault, NO_CONTEXT, Offset, StartFrom};

use super::progress::SubscriberProgress;
use super::records::RecordKeys;
use crate::command::admission::PayloadHashes;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::renames::handover::continues_another;

/// Records a cursor at `now`, unless the subscriber has one or needs none.
pub(crate) async fn record(owner: &Owner, now: Offset) -> Result<(), Fault> {
    let Owner { subscription, commands, .. } = owner;
    let journal = &*commands.node.journal;
    let keys = RecordKeys::of(subscription.name);
    if subscription.from != StartFrom::Now
        || subscription.target.inbox().is_some()
        || commands.releases.outdated().is_some()
        || journal.record(&keys.cursor).await?.is_some()
        || continues_another(journal, subscription.name).await?
    {
        return Ok(());
    }
    let mut writes = SubscriberProgress::beginning(now).take_writes(&keys);
    writes.require(keys.cursor.clone(), None);
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit("a cursor", &[], hashes, &NO_CONTEXT).await?;
    let Err(fault) = commands.committer.append_writes(&mut call, writes, &NO_CONTEXT).await else {
        return Ok(());
    };
    // Another node may have been first.
    commands.node.current_journal().await?.record(&keys.cursor).await?.map(drop).ok_or(fault)
}

//! Records where a new subscriber with `from = "now"` begins, on a node that is not its *owner* (the node that delivers
//! its events).
//!
//! In a rolling release, a follower may get the new subscriber long before the leader does. The follower acknowledges
//! commands meanwhile, and the subscriber must get their events. So the follower records the cursor when it starts.
//!
//! The record is an ordinary cursor. If the leader's release lacks the subscriber, the leader reports that no node runs
//! this subscriber, and keeps all events after the cursor.

use catga_vocabulary::{Fault, NO_CONTEXT, Offset, StartFrom};

use super::progress::SubscriberProgress;
use super::records::RecordKeys;
use crate::command::admission::PayloadHashes;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::renames::handover::has_cursor_to_inherit;

/// Records a cursor at `head_at_start`, the head of the journal when this node started. Does nothing if the subscriber
/// has a cursor or needs none.
pub(crate) async fn record(owner: &Owner, head_at_start: Offset) -> Result<(), Fault> {
    let Owner { subscription, commands, .. } = owner;
    let journal = &*commands.node.journal;
    let keys = RecordKeys::of(subscription.name);

    // Even a `from = "now"` subscriber without a cursor gets none in three cases:
    // - It is an inbox. Its events are its own failed messages, and it has none before it first runs.
    // - This node's release cannot read all events of the journal.
    // - It was renamed, or returns in the rollback of a rename. It continues at the cursor of its other name.
    if subscription.from != StartFrom::Now
        || subscription.target.inbox().is_some()
        || commands.releases.outdated().is_some()
        || journal.record(&keys.cursor).await?.is_some()
        || has_cursor_to_inherit(journal, subscription).await?
    {
        return Ok(());
    }

    let mut writes = SubscriberProgress::beginning(head_at_start).take_writes(&keys);
    writes.require(keys.cursor.clone(), None);
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit("a cursor", &[], hashes, &NO_CONTEXT).await?;
    let Err(fault) = commands.committer.append_writes(&mut call, writes, &NO_CONTEXT).await else {
        return Ok(());
    };

    // The write fails if another node has recorded a cursor first, which is just as good.
    let has_cursor = commands.node.current_journal().await?.record(&keys.cursor).await?.is_some();
    if has_cursor { Ok(()) } else { Err(fault) }
}

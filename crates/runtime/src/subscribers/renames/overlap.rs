//! Reports a subscriber of a balanced node that gets the events which an ownerless one has processed.
//!
//! The ownerless one may belong to another program that is down, so this is no reason to [pause](super::other_names).

use catga_core::Fault;
use catga_journal::Journal;

use super::event_names::EventNames;
use crate::subscribers::cursors::records::{RecordKeys, StoredCursor};
use crate::{Finding, FindingCode};

/// Two subscribers of one event, which no program has had together.
#[derive(Debug)]
pub(super) struct Overlap {
    pub(crate) own: String,
    pub(crate) other: String,
}

impl Overlap {
    /// None unless both have advanced after the later beginning.
    pub(crate) async fn find(
        journal: &dyn Journal,
        own: &str,
        other: &str,
    ) -> Result<Option<Self>, Fault> {
        let names = EventNames::read(journal, own).await?;
        if !names.may_be_renamed(own, (other, &EventNames::read(journal, other).await?)) {
            return Ok(None);
        }
        let ours = cursor(journal, own).await?;
        let theirs = cursor(journal, other).await?;
        let began = ours.coverage.began.max(theirs.coverage.began).unwrap_or_default();
        let overlaps =
            [ours, theirs].iter().all(|it| (it.cursor.upto, it.cursor.done) > (began, 0));
        Ok(overlaps.then(|| Self { own: own.to_owned(), other: other.to_owned() }))
    }

    pub(crate) fn finding(&self) -> Finding {
        let Self { own, other } = self;
        let message = format!(
            "subscriber `{own}` gets events that `{other}`, which no node runs, has processed; if it was renamed, it \
             repeats that work with other keys: use `subscribers hand-over {other} {own}`, and check what it has called"
        );
        let finding = FindingCode::SubscribersOverlap.finding(message);
        finding.with("subscriber", own).with("other", other)
    }
}

async fn cursor(journal: &dyn Journal, subscriber: &str) -> Result<StoredCursor, Fault> {
    let keys = RecordKeys::of(subscriber);
    let value = journal.record(&keys.cursor).await?.map(|it| it.value).unwrap_or_default();
    keys.decode_cursor(&value)
}

//! Reports a subscriber that may be repeating the work of another subscriber, which no node runs any more. This
//! concerns only *balanced* nodes, where subscribers run on any node and not just on the leader.
//!
//! Suppose `confirmations` gets events that `mail` has processed, and no node runs `mail` any more. Perhaps `mail` was
//! renamed, and customers get two mails. But balanced nodes can run different programs, so `mail` may also belong to
//! another program that is down. Therefore `confirmations` does not [pause](super::other_names), and the health only
//! reports the finding `subscribers-overlap`.

use catga_core::Fault;
use catga_journal::Journal;

use super::event_names::EventNames;
use crate::subscribers::cursors::cursor::Cursor;
use crate::subscribers::cursors::records::{RecordKeys, StoredCursor};
use crate::{Finding, FindingCode};

/// Two subscribers that take the same type of event, and that have never been in one program together.
#[derive(Debug)]
pub(super) struct Overlap {
    /// The subscriber that this node has.
    pub(super) own: String,
    /// The subscriber that this node lacks.
    pub(super) other: String,
}

impl Overlap {
    /// Returns the overlap of `own` and `other`, if they may be one subscriber under two names, and some part of the
    /// journal has been processed by both.
    pub(super) async fn find(
        journal: &dyn Journal,
        own: &str,
        other: &str,
    ) -> Result<Option<Self>, Fault> {
        let own_events = EventNames::read(journal, own).await?;
        let other_events = EventNames::read(journal, other).await?;
        if !own_events.may_be_renamed(own, other, &other_events) {
            return Ok(None);
        }

        // A common part can only start where the later of the two subscribers began.
        let ours = read_cursor(journal, own).await?;
        let theirs = read_cursor(journal, other).await?;
        let later_beginning = ours.coverage.began.max(theirs.coverage.began).unwrap_or_default();
        let common_start = Cursor::at(later_beginning);
        let overlaps = ours.cursor > common_start && theirs.cursor > common_start;
        Ok(overlaps.then(|| Self { own: own.to_owned(), other: other.to_owned() }))
    }

    pub(super) fn finding(&self) -> Finding {
        let Self { own, other } = self;
        let message = format!(
            "subscriber `{own}` gets events that `{other}`, which no node runs, has processed; if it was renamed, it \
             repeats that work with other keys: use `subscribers hand-over {other} {own}`, and check what it has called"
        );
        let finding = FindingCode::SubscribersOverlap.finding(message);
        finding.with("subscriber", own).with("other", other)
    }
}

/// Reads the cursor of `subscriber`, without its dead letters.
async fn read_cursor(journal: &dyn Journal, subscriber: &str) -> Result<StoredCursor, Fault> {
    let keys = RecordKeys::of(subscriber);
    let value = journal.record(&keys.cursor).await?.map(|record| record.value).unwrap_or_default();
    keys.decode_cursor(&value)
}

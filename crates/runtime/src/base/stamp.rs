//! Tells whether something that was stored beside the journal belongs to its history.

use catga_core::{Offset, SessionId, payload_hash};
use catga_journal::Journal;

/// Identifies the history up to `offset`; none if it cannot be read.
///
/// A store that has lost its newest effects gives their offsets to others, within one incarnation. The message id at
/// an offset may repeat then, since a session is named by the offset at which it was opened. But the id of that
/// opening is random. No compaction changes either id.
pub(crate) async fn stamp(journal: &dyn Journal, offset: Offset) -> Option<u64> {
    let id = journal.message_id(offset).await.ok()?;
    let opening = match id.session {
        SessionId(0) => id,
        SessionId(opened_at) => journal.message_id(Offset(opened_at)).await.ok()?,
    };
    let parts = [id.session.0, id.sequence, opening.sequence].map(u64::to_le_bytes);
    Some(payload_hash(parts.as_flattened()))
}

/// False if the journal lacks the history up to `offset`, whose [stamp] was `stored`. The journal must have applied
/// everything that was committed when `stored` was read.
pub(crate) async fn has_history(
    journal: &dyn Journal,
    offset: Offset,
    stored: Option<u64>,
) -> bool {
    offset <= journal.applied().get()
        && stored.zip(stamp(journal, offset).await).is_none_or(|(stored, found)| stored == found)
}

//! Checks that data stored outside the journal, such as a view or a cursor, was built from this journal's history.
//!
//! An offset alone does not prove that. If the journal's store loses its newest effects, later effects reuse their
//! offsets. The journal's incarnation, which changes at a restore, does not reveal such a loss either. So such data is
//! saved with a *stamp*: a hash that identifies the effect at the offset. The stamp is compared with the journal when
//! the data is loaded.

use catga_journal::Journal;
use catga_vocabulary::{Offset, SessionId, payload_hash};

/// Returns the stamp of the history up to `offset`, or `None` if the journal cannot be read there.
///
/// The stamp hashes two message ids, neither of which a compaction changes. The first is the id of the effect at
/// `offset`, which consists of a session and a sequence number. That id alone may repeat after a loss of effects,
/// because a session is identified by the offset of the effect that opened it. So the stamp also covers the id of that
/// opening effect, which is random.
pub(crate) async fn stamp(journal: &dyn Journal, offset: Offset) -> Option<u64> {
    let id = journal.message_id(offset).await.ok()?;
    let opening = match id.session {
        // The effect at `offset` itself opens a session.
        SessionId(0) => id,
        SessionId(opened_at) => journal.message_id(Offset(opened_at)).await.ok()?,
    };
    let parts = [id.session.0, id.sequence, opening.sequence].map(u64::to_le_bytes);
    Some(payload_hash(parts.as_flattened()))
}

/// True if data that was saved at `offset`, with the [stamp] `stored`, was built from this journal's history.
///
/// The caller must first let the journal catch up with everything that was committed at the time it read `stored`.
/// Otherwise a journal that merely lags would look as if it had lost effects.
pub(crate) async fn has_history(
    journal: &dyn Journal,
    offset: Offset,
    stored: Option<u64>,
) -> bool {
    if offset > journal.applied().get() {
        return false;
    }
    let found = stamp(journal, offset).await;
    match (stored, found) {
        (Some(stored), Some(found)) => stored == found,
        // Without both stamps, nothing shows that the histories differ.
        _ => true,
    }
}

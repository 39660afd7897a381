use catga_core::{Offset, SessionId, payload_hash};
use catga_journal::Journal;
use prost::Message;

/// What is stored beside a view to show where it came from.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Proof {
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The offset of the stamp. The view is ahead of it if a release without proofs has folded since.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    #[prost(fixed64, optional, tag = "3")]
    pub(super) stamp: Option<u64>,
    #[prost(uint32, tag = "4")]
    pub(crate) version: u32,
    /// The names of the events that the folds took.
    #[prost(string, repeated, tag = "5")]
    pub(super) events: Vec<String>,
    #[prost(fixed64, tag = "6")]
    pub(super) folds_hash: u64,
    #[prost(string, optional, tag = "7")]
    pub(super) lacks: Option<String>,
    /// The offset at which the dead letters of a table last changed.
    #[prost(uint64, tag = "8")]
    pub(crate) dead_letters_at: u64,
}

impl Proof {
    /// True if the journal has the effects of a view that is stored up to `offset` with `proof`.
    pub(crate) async fn fits(proof: Option<&Self>, journal: &dyn Journal, offset: Offset) -> bool {
        let (at, stamp) = proof.map_or((offset, None), |proof| (Offset(proof.offset), proof.stamp));
        offset <= journal.applied().get() && has_history(journal, at, stamp).await
    }
}

/// Identifies the history up to `offset`; none if it cannot be read.
///
/// A store that has lost its newest effects gives their offsets to others, within one incarnation. The message id at
/// an offset may repeat then, since a session is named by the offset at which it was opened. But the id of that
/// opening is random. No compaction changes either id.
pub(crate) async fn stamp(journal: &dyn Journal, offset: Offset) -> Option<u64> {
    let id = journal.outcome(offset).await.ok()?.message_id;
    let opening = match id.session {
        SessionId(0) => id,
        SessionId(opened_at) => journal.outcome(Offset(opened_at)).await.ok()?.message_id,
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

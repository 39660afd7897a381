//! Defines the *proof*: a record of where a view came from. It is stored with each checkpoint of a projection, and with
//! each transaction of a table.

use catga_journal::Journal;
use catga_vocabulary::Offset;
use prost::Message;

use super::statements::StatementDigest;
use crate::base::stamp::has_history;

/// Says which journal and which code have made a stored view, and what is known to be missing or doubtful in the view.
///
/// Do not use the protobuf tags 12 and 14 for new fields: they occur in proofs that are already stored.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Proof {
    /// The incarnation of the journal.
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The offset that the view had when this proof was made. The view is further ahead if a release that stores no
    /// proofs has folded events since.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The [stamp](crate::base::stamp): a hash that identifies the effect at `offset`. It no longer matches if the
    /// journal has lost that effect, and recorded another one at the same offset.
    #[prost(fixed64, optional, tag = "3")]
    pub(crate) stamp: Option<u64>,
    /// The version of the view.
    #[prost(uint32, tag = "4")]
    pub(crate) version: u32,
    /// The names of the events for which the view had folds.
    #[prost(string, repeated, tag = "5")]
    pub(super) events: Vec<String>,
    /// A hash of the source of all folds.
    #[prost(fixed64, tag = "6")]
    pub(super) folds_hash: u64,
    /// A description of the events that the view lacks.
    #[prost(string, optional, tag = "7")]
    pub(crate) lacks: Option<String>,
    /// The offset at which the dead letters of a table last changed.
    #[prost(uint64, tag = "8")]
    pub(crate) dead_letters_at: u64,
    /// The reason why the view may be wrong, if there is one, in its stored form: the [key](super::Doubt::key) of a
    /// `Doubt`.
    #[prost(string, optional, tag = "9")]
    pub(crate) doubt: Option<String>,
    /// A hash of the source of each fold.
    #[prost(fixed64, repeated, tag = "10")]
    pub(super) fold_hashes: Vec<u64>,
    /// The digest of a projection's `Default` state.
    #[prost(fixed64, optional, tag = "11")]
    pub(super) default_digest: Option<u64>,
    /// The offset of the newest effect whose statements a table has stored.
    #[prost(uint64, optional, tag = "13")]
    pub(crate) last_stored: Option<u64>,
    /// The hash of the executable that has folded all events of the view; zero if several executables took part.
    #[prost(fixed64, optional, tag = "15")]
    pub(crate) build: Option<u64>,
    /// The digest of the statements that a table has stored.
    #[prost(message, optional, tag = "16")]
    pub(crate) statements: Option<StatementDigest>,
    /// The same digest, divided into ranges of offsets, oldest first. Ignored if `statements` is `None`.
    #[prost(message, repeated, tag = "17")]
    pub(crate) statement_ranges: Vec<StatementDigest>,
    /// While a table folds the effects that are older than itself, the offset of the last of them. Otherwise zero.
    #[prost(uint64, tag = "18")]
    pub(crate) rebuilt_upto: u64,
}

impl Proof {
    /// True if the view is incomplete or may be wrong.
    pub(crate) fn has_finding(&self) -> bool {
        self.lacks.is_some() || self.doubt.is_some()
    }

    /// True if a view that was stored at `offset` with `proof` was built from effects that this journal has. Without a
    /// proof, this only checks that the journal has reached `offset`.
    pub(crate) async fn fits(proof: Option<&Self>, journal: &dyn Journal, offset: Offset) -> bool {
        let stamped_at = proof.map_or(offset, |proof| Offset(proof.offset));
        let stamp = proof.and_then(|proof| proof.stamp);
        offset <= journal.applied().get() && has_history(journal, stamped_at, stamp).await
    }
}

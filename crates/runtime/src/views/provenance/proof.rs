//! Defines the proof: the record that is stored with each checkpoint of a projection and each transaction of a table.

use catga_core::Offset;
use catga_journal::Journal;
use prost::Message;

use super::statements::StatementDigest;
use crate::base::stamp::has_history;

/// Says which journal and which code have made a stored view, and what is known to be missing or doubtful in the view.
///
/// The tags 12 and 14 are reserved, since stored proofs have them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Proof {
    /// The incarnation of the journal.
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The offset that the view had when this proof was made. The view is further ahead if a release that stores no
    /// proofs has folded events since.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The [stamp](crate::base::stamp) that identifies the journal's history up to `offset`.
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
    /// The [key](super::Doubt::key) of the view's doubt.
    #[prost(string, optional, tag = "9")]
    pub(crate) doubt: Option<String>,
    /// A hash of the source of each fold.
    #[prost(fixed64, repeated, tag = "10")]
    pub(super) fold_hashes: Vec<u64>,
    /// The digest of the `Default` of a projection.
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
    /// The same digest, divided into ranges of offsets, oldest first. Ignored if `statements` is none.
    #[prost(message, repeated, tag = "17")]
    pub(crate) statement_ranges: Vec<StatementDigest>,
}

impl Proof {
    /// True if the view is incomplete or in doubt.
    pub(crate) fn has_finding(&self) -> bool {
        self.lacks.is_some() || self.doubt.is_some()
    }

    /// True if the journal has the effects from which a view was made. The view is stored up to `offset`, with `proof`.
    /// Without a proof, this only checks that the journal has reached `offset`.
    pub(crate) async fn fits(proof: Option<&Self>, journal: &dyn Journal, offset: Offset) -> bool {
        let stamped_at = proof.map_or(offset, |proof| Offset(proof.offset));
        let stamp = proof.and_then(|proof| proof.stamp);
        offset <= journal.applied().get() && has_history(journal, stamped_at, stamp).await
    }
}

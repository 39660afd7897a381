use catga_core::Offset;
use catga_journal::Journal;
use prost::Message;

use super::statements::StatementDigest;
use crate::base::stamp::has_history;

/// What is stored beside a view to show where it came from.
///
/// The tags 12 and 14 are reserved, since stored proofs have them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Proof {
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The offset of the stamp. The view is ahead of it if a release without proofs has folded since.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    #[prost(fixed64, optional, tag = "3")]
    pub(crate) stamp: Option<u64>,
    #[prost(uint32, tag = "4")]
    pub(crate) version: u32,
    /// The names of the events that the folds took.
    #[prost(string, repeated, tag = "5")]
    pub(super) events: Vec<String>,
    #[prost(fixed64, tag = "6")]
    pub(super) folds_hash: u64,
    #[prost(string, optional, tag = "7")]
    pub(crate) lacks: Option<String>,
    /// The offset at which the dead letters of a table last changed.
    #[prost(uint64, tag = "8")]
    pub(crate) dead_letters_at: u64,
    /// The [key](super::Doubt::key) of its doubt.
    #[prost(string, optional, tag = "9")]
    pub(crate) doubt: Option<String>,
    #[prost(fixed64, repeated, tag = "10")]
    pub(super) fold_hashes: Vec<u64>,
    /// The digest of the `Default` of a projection.
    #[prost(fixed64, optional, tag = "11")]
    pub(super) default_digest: Option<u64>,
    /// The newest effect whose statements the rows of a table have.
    #[prost(uint64, optional, tag = "13")]
    pub(crate) last_stored: Option<u64>,
    /// The executable that has folded all events of the view; zero if several have.
    #[prost(fixed64, optional, tag = "15")]
    pub(crate) build: Option<u64>,
    #[prost(message, optional, tag = "16")]
    pub(crate) statements: Option<StatementDigest>,
    /// The parts of `statements`, oldest first. They count only with it.
    #[prost(message, repeated, tag = "17")]
    pub(crate) statement_ranges: Vec<StatementDigest>,
}

impl Proof {
    /// True if the view is incomplete or in doubt.
    pub(crate) fn has_finding(&self) -> bool {
        self.lacks.is_some() || self.doubt.is_some()
    }

    /// True if the journal has the effects of a view that is stored up to `offset` with `proof`.
    pub(crate) async fn fits(proof: Option<&Self>, journal: &dyn Journal, offset: Offset) -> bool {
        let (at, stamp) = proof.map_or((offset, None), |proof| (Offset(proof.offset), proof.stamp));
        offset <= journal.applied().get() && has_history(journal, at, stamp).await
    }
}

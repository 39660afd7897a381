//! Tracks where a view (a projection or a table) came from, and whether the view may be incomplete or wrong.
//!
//! A view is stored together with a [`Proof`], which names the journal and the folds that made the view. A starting
//! node compares the proof with its journal and its code, and so learns the view's [`Origin`]. For example, a
//! programmer may have changed a fold without raising the version. The view is then rebuilt. If that rebuild would
//! lack forgotten events, the start is refused.
//!
//! A view that is not rebuilt may get one of two findings:
//! - `view-incomplete`, if it *lacks* events, such as those that were forgotten before it folded them. Its reads then
//!   fail;
//! - `view-unproven`, if it was stored with a [`Doubt`]: a reason why a rebuild might give another state.
//!
//! The child modules, in reading order:
//! - `proof`: the stored record.
//! - `origin`: compares a stored proof with the journal and the code of this node.
//! - `doubt`: the kinds of doubt, and the ids by which a program accepts one.
//! - `refusals`: refuses the start, and says how to accept a loss.
//! - `findings`: records missing events and doubts, and makes the findings.
//! - `forgotten`: finds out whether retention has forgotten events that a view folds.
//! - `statements`, `statement_ranges`: the digest of the SQL statements that a table has stored.

mod doubt;
mod findings;
mod forgotten;
#[cfg(test)]
mod fuzz;
mod origin;
mod proof;
mod refusals;
mod statement_ranges;
mod statements;

use std::collections::BTreeSet;
use std::fmt;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catga_journal::{Filter, Journal};
use catga_vocabulary::{
    EventVisitor, Fault, Offset, Projection, RecordedEvent, Stream, StreamEvent, StreamPlace,
    TableProjection,
};
use parking_lot::Mutex;

pub(crate) use self::doubt::Doubt;
pub(crate) use self::forgotten::ForgottenEvents;
pub(crate) use self::origin::Origin;
pub(crate) use self::proof::Proof;
pub(crate) use self::statement_ranges::StatementRanges;
pub(crate) use self::statements::StatementDigest;
use crate::base::stamp::stamp;
use crate::history::search::read_upto;

/// A function that computes the digest of an encoded state. The digest ignores the order within lists and maps.
pub(crate) type StateDigest = fn(&[u8]) -> u64;

/// Describes the code of one view on this node, and holds what is known to be missing or doubtful in the view.
#[derive(Debug)]
pub(crate) struct Provenance {
    /// `projection` or `table`.
    pub(crate) kind: &'static str,
    pub(crate) name: &'static str,
    pub(crate) version: u32,
    /// The names of the events that the view folds.
    events: &'static [&'static str],
    /// A hash of the source of all folds.
    folds_hash: u64,
    /// A hash of the source of each fold. These reveal a changed fold even if another fold was added or removed.
    fold_hashes: &'static [u64],
    /// The digest of a projection's `Default` state. `None` for a table, or if the digest cannot be computed.
    default_digest: Option<u64>,
    state_digest: Option<StateDigest>,
    /// The ids that the view's attribute and the operator accept.
    accept: String,
    pub(crate) forgotten: ForgottenEvents,
    /// False if the program declares that the view is complete without forgotten events.
    pub(crate) needs_forgotten: bool,
    /// A description of the events that the view lacks. Reads fail while it is set. It is stored in the proof, so it
    /// survives restarts, and only a rebuild clears it.
    pub(crate) lacks: Arc<OnceLock<String>>,
    /// The [key](Doubt::key) of the view's doubt. It is stored in the proof, and lasts until the view is rebuilt or the
    /// program accepts the doubt.
    doubt: Mutex<Option<String>>,
    /// Set in place of `lacks` if the view has missed forgotten events and `needs_forgotten` is false.
    ///
    /// It causes no finding. The proof still stores it as `lacks`, so that a later release which does need forgotten
    /// events reports the view as incomplete.
    waived_lack: OnceLock<String>,
    /// The program has accepted that the view lacks the forgotten events up to this offset.
    excused_upto: AtomicU64,
    /// True if this node has a former state of the view that this release cannot continue, as of another version.
    has_former: AtomicBool,
    /// The highest version of such a state.
    former_version: AtomicU32,
    /// True if that state has the view's own version, and this release cannot decode it.
    is_former_undecodable: AtomicBool,
}

/// Collects the stream categories of the events that a view folds, such as `order` for the stream `order/7`.
#[derive(Default)]
struct Categories(BTreeSet<&'static str>);

impl EventVisitor for Categories {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.0.insert(E::Stream::CATEGORY);
    }
}

/// Creates the provenance of the type `$view`. This is a macro because `Projection` and `TableProjection` have the same
/// items, but no common trait.
macro_rules! provenance {
    ($kind:literal, $view:ident, $state_digest:expr, $default_digest:expr) => {{
        let mut categories = Categories::default();
        $view::visit_events(&mut categories);
        Provenance {
            kind: $kind,
            name: $view::NAME,
            version: $view::VERSION,
            events: $view::EVENTS,
            folds_hash: $view::FOLDS_HASH,
            fold_hashes: $view::FOLD_HASHES,
            default_digest: $default_digest,
            state_digest: $state_digest,
            accept: refusals::accepted_ids($view::ACCEPT),
            forgotten: ForgottenEvents::of(&categories.0.iter().copied().collect::<Vec<_>>()),
            needs_forgotten: $view::NEEDS_FORGOTTEN,
            lacks: Arc::default(),
            doubt: Mutex::default(),
            waived_lack: OnceLock::new(),
            excused_upto: AtomicU64::new(0),
            has_former: AtomicBool::new(false),
            former_version: AtomicU32::new(0),
            is_former_undecodable: AtomicBool::new(false),
        }
    }};
}

impl fmt::Display for Provenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}`", self.kind, self.name)
    }
}

impl Provenance {
    pub(crate) fn of_projection<P: Projection>() -> Self {
        // `default` and `save` are code of the program, so they may panic.
        let encode_default = || catch_unwind(|| P::default().save().ok()?).ok()?;
        let default_digest = P::STATE_DIGEST.and_then(|digest| Some(digest(&encode_default()?)));
        provenance!("projection", P, P::STATE_DIGEST, default_digest)
    }

    pub(crate) fn of_table<T: TableProjection>() -> Self {
        provenance!("table", T, None, None)
    }

    pub(crate) fn is_table(&self) -> bool {
        self.kind == "table"
    }

    /// Notes that this node has a former state of the view in `version`, which this release cannot continue.
    pub(crate) fn note_former(&self, version: u32) {
        self.former_version.fetch_max(version, Ordering::Relaxed);
        self.has_former.store(true, Ordering::Relaxed);
    }

    /// As [`note_former`](Self::note_former), for a checkpoint of this version that this release cannot decode.
    pub(crate) fn note_undecodable(&self) {
        self.note_former(self.version);
        self.is_former_undecodable.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_former(&self) -> bool {
        self.has_former.load(Ordering::Relaxed)
    }

    /// Returns the proof to store with the view, which is folded up to `offset`. The caller adds the fields that only
    /// a projector knows, such as `build`.
    pub(crate) async fn proof(&self, journal: &dyn Journal, offset: Offset) -> Proof {
        Proof {
            incarnation: journal.incarnation(),
            offset: offset.0,
            stamp: stamp(journal, offset).await,
            version: self.version,
            events: self.events.iter().map(|&name| name.to_owned()).collect(),
            folds_hash: self.folds_hash,
            lacks: self.lack_to_store(),
            doubt: self.doubt.lock().clone(),
            fold_hashes: self.fold_hashes.to_vec(),
            default_digest: self.default_digest,
            ..Proof::default()
        }
    }

    /// True if `proof` was made with the same folds that this node has.
    pub(crate) fn has_folds_of(&self, proof: &Proof) -> bool {
        proof.folds_hash == self.folds_hash && proof.events == self.events
    }

    /// Returns the offset up to which events may be forgotten without harm to the view. It searches the journal from
    /// `stored`, the offset of the stored view, to `needed`. It reads whole pages, so the result may lie beyond
    /// `needed`.
    ///
    /// The result stops short of the next event in any of the view's stream categories, even if the view does not fold
    /// that event. If such an event were forgotten, a compaction would remove its name. After a restart, the view could
    /// then not tell that it did not need the event, and would report itself as incomplete.
    pub(crate) async fn forgettable_upto(
        &self,
        journal: &dyn Journal,
        stored: Offset,
        needed: Offset,
    ) -> Result<Offset, Fault> {
        let is_unrelated = |event: &RecordedEvent| {
            !self.events.contains(&&*event.name) && !self.forgotten.watches(&event.meta.stream)
        };
        read_upto(journal, stored, needed, &Filter::All, &is_unrelated).await
    }

    /// The filter that selects the events which the view folds.
    pub(crate) fn filter(&self) -> Filter {
        Filter::Names(self.events)
    }

    /// True if one of the view's events in `range` is forgotten. This ignores `needs_forgotten`.
    pub(crate) async fn has_forgotten(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
    ) -> Result<bool, Fault> {
        self.forgotten.any(journal, range, &|event| self.events.contains(&&*event.name)).await
    }
}

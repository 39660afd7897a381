//! Proves which journal and which code a projection or a table came from, and knows what it lacks.
//!
//! In go the [`Proof`] that was stored with a view, and the events that the view folds. Out come its [`Origin`], its next
//! proof, and the findings `view-incomplete` and `view-unproven`. The view's projector decides whether it is rebuilt.

mod doubt;
mod findings;
mod forgotten;
#[cfg(test)]
mod fuzz;
mod proof;
mod statement_ranges;
mod statements;

use std::fmt;
use std::panic::catch_unwind;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use catga_core::sorted::VecSet;
use catga_core::{
    EventVisitor, Fault, Offset, Projection, RecordedEvent, Stream, StreamEvent, StreamPlace,
    TableProjection,
};
use catga_journal::{Filter, Journal};
use parking_lot::Mutex;

pub(crate) use self::doubt::Doubt;
pub(crate) use self::forgotten::ForgottenEvents;
pub(crate) use self::proof::Proof;
pub(crate) use self::statement_ranges::StatementRanges;
pub(crate) use self::statements::StatementDigest;
use crate::base::stamp::stamp;
use crate::history::search::{find_event, read_upto};

/// The most events of one read from the journal.
const PAGE: usize = 1024;

/// The digest of an encoded state. The order within its lists and maps does not count.
pub(crate) type StateDigest = fn(&[u8]) -> u64;

/// The provenance of one view on this node.
#[derive(Debug)]
pub(crate) struct Provenance {
    /// `projection` or `table`.
    kind: &'static str,
    pub(crate) name: &'static str,
    pub(crate) version: u32,
    events: &'static [&'static str],
    folds_hash: u64,
    fold_hashes: &'static [u64],
    default_digest: Option<u64>,
    state_digest: Option<StateDigest>,
    /// The ids of the doubts that the program accepts. Each node may have another one.
    accept: &'static str,
    pub(crate) forgotten: ForgottenEvents,
    /// False if the view is complete without forgotten events.
    pub(crate) needs_forgotten: bool,
    /// What the view lacks. It is stored in the proof, so it lasts until the view is rebuilt.
    pub(crate) lacks: Arc<OnceLock<String>>,
    /// The [key](Doubt::key) of its doubt. It is stored too, and lasts until the view is rebuilt or the program
    /// accepts it.
    doubt: Mutex<Option<String>>,
    /// What the view lacks and declares not to need. It is stored as `lacks`, for a release that withdraws that.
    waived: OnceLock<String>,
    /// True if a rebuild gives another state. It is not stored: each start compares until the two agree.
    differs: AtomicBool,
}

/// Where a stored view came from.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From this journal and these folds. So is a view of a release that stored no proof.
    Same,
    /// From effects that the journal does not have.
    OtherJournal,
    /// From folds that took other events, of which the journal has one with this name.
    OtherEvents(String),
    /// From other code, which may make the same state.
    OtherCode(Doubt),
}

/// Collects the categories of a view's events.
#[derive(Default)]
struct Categories(VecSet<&'static str>);

impl EventVisitor for Categories {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.0.insert(E::Stream::CATEGORY);
    }
}

/// The provenance of `$view`. `Projection` and `TableProjection` have the same items, and no common trait.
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
            accept: $view::ACCEPT,
            forgotten: ForgottenEvents::of(&categories.0),
            needs_forgotten: $view::NEEDS_FORGOTTEN,
            lacks: Arc::default(),
            doubt: Mutex::default(),
            waived: OnceLock::new(),
            differs: AtomicBool::new(false),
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
        let saved = || catch_unwind(|| P::default().save().ok()?).ok()?;
        let default_digest = P::STATE_DIGEST.and_then(|digest| Some(digest(&saved()?)));
        provenance!("projection", P, P::STATE_DIGEST, default_digest)
    }

    pub(crate) fn of_table<T: TableProjection>() -> Self {
        provenance!("table", T, None, None)
    }

    pub(crate) fn is_table(&self) -> bool {
        self.kind == "table"
    }

    /// The proof of the view when it is folded up to `offset`.
    pub(crate) async fn proof(&self, journal: &dyn Journal, offset: Offset) -> Proof {
        Proof {
            incarnation: journal.incarnation(),
            offset: offset.0,
            stamp: stamp(journal, offset).await,
            version: self.version,
            events: self.events.iter().map(|&name| name.to_owned()).collect(),
            folds_hash: self.folds_hash,
            lacks: self.lacks.get().or(self.waived.get()).cloned(),
            doubt: self.doubt.lock().clone(),
            fold_hashes: self.fold_hashes.to_vec(),
            default_digest: self.default_digest,
            ..Proof::default()
        }
    }

    /// True if `proof` describes these folds.
    pub(crate) fn has_folds_of(&self, proof: &Proof) -> bool {
        proof.folds_hash == self.folds_hash && proof.events == self.events
    }

    /// Finds the origin of a view that is stored up to `offset`. The journal must have applied everything that was
    /// committed when the view was read.
    pub(crate) async fn origin(
        &self,
        journal: &dyn Journal,
        offset: Offset,
        proof: Option<&Proof>,
    ) -> Origin {
        if !Proof::fits(proof, journal, offset).await {
            return Origin::OtherJournal;
        }
        let Some(proof) = proof else { return Origin::Same };
        let mut differing: Vec<_> = proof.events.iter().map(String::as_str).collect();
        differing.retain(|name| !self.events.contains(name));
        let removed = differing.len();
        differing.extend(self.added_since(proof));
        let range = (Offset::ZERO, offset);
        let differs = |event: &RecordedEvent| differing.contains(&&*event.name);
        let has_other_folds = match self.first_named(journal, range, &differing).await {
            Ok(Some(name)) => return Origin::OtherEvents(name),
            Ok(None) if differing.is_empty() => proof.folds_hash != self.folds_hash,
            // A fold for a new event changes nothing that is stored. Reads leave out forgotten events, and a compacted
            // one has no name, so that is only a doubt.
            Ok(None) => {
                let gone = proof.fold_hashes.iter().filter(|it| !self.fold_hashes.contains(it));
                gone.count() > removed
                    || (self.needs_forgotten
                        && self.forgotten.any(journal, range, &differs).await != Ok(false))
            }
            Err(_) => true,
        };
        if has_other_folds {
            Origin::OtherCode(Doubt::OtherFolds)
        } else if proof.default_digest.zip(self.default_digest).is_some_and(|(was, is)| was != is) {
            Origin::OtherCode(Doubt::OtherDefault)
        } else {
            Origin::Same
        }
    }

    /// The offset up to which a view that is stored up to `stored` loses nothing if events are forgotten. The search
    /// stops at `needed`.
    ///
    /// It ends before any event of the view's categories. A compaction removes the names of forgotten events, so the
    /// next start could not tell that the view did not need them.
    pub(crate) async fn idle_upto(
        &self,
        journal: &dyn Journal,
        (stored, needed): (Offset, Offset),
    ) -> Result<Offset, Fault> {
        let is_foreign = |event: &RecordedEvent| {
            !self.events.contains(&&*event.name) && !self.forgotten.watches(&event.meta.stream)
        };
        read_upto(journal, (stored, needed), &Filter::All, &is_foreign).await
    }

    /// Checks the `range` that another node has folded into shared rows: its release may skip events of this one.
    pub(crate) async fn check_writer(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        proof: &Proof,
    ) -> Result<(), Fault> {
        if let Some(name) = self.first_named(journal, range, &self.added_since(proof)).await? {
            self.set_lacks(format!(
                "events `{name}`, which another release has skipped; raise its version"
            ));
        }
        Ok(())
    }

    pub(crate) fn filter(&self) -> Filter {
        Filter::Names(self.events)
    }

    /// True if one of the view's events in `range` is forgotten, whether or not it needs them.
    pub(crate) async fn has_forgotten(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
    ) -> Result<bool, Fault> {
        self.forgotten.any(journal, range, &|event| self.events.contains(&&*event.name)).await
    }

    /// The events that these folds take, and those of `proof` did not.
    fn added_since(&self, proof: &Proof) -> Vec<&'static str> {
        let mut added = self.events.to_vec();
        added.retain(|name| !proof.events.iter().any(|it| it == name));
        added
    }

    /// The name of the first event in `(after, upto]` that has one of `names`.
    async fn first_named(
        &self,
        journal: &dyn Journal,
        (after, upto): (Offset, Offset),
        names: &[&str],
    ) -> Result<Option<String>, Fault> {
        let are_own = names.iter().all(|name| self.events.contains(name));
        let filter = if are_own { self.filter() } else { Filter::All };
        let end = if names.is_empty() { after } else { upto };
        let wants =
            |it: &RecordedEvent| it.meta.position.offset <= upto && names.contains(&&*it.name);
        let (found, _) = find_event(journal, (after, end), (&filter, PAGE), &wants).await?;
        Ok(found.map(|event| event.name.to_string()))
    }
}

//! Tracks where a view (a projection or a table) came from, and whether the view may be incomplete or wrong.
//!
//! A view is stored together with a [`Proof`], which names the journal and the folds that made the view. A starting
//! node compares the proof with its journal and its code, and so learns the view's [`Origin`]. For example, a
//! programmer may have changed a fold without raising the version. The view is then rebuilt. If that rebuild would
//! lack forgotten events, the start is refused.
//!
//! A view that is not rebuilt may get one of two findings, and its reads then fail:
//! - `view-incomplete`, if it *lacks* events, such as those that were forgotten before it folded them;
//! - `view-unproven`, if it was stored with a [`Doubt`]: a reason why a rebuild might give another state.
//!
//! The program can accept a refusal or a finding by its id.
//!
//! A new fold, such as one for `order.cancelled`, is harmless if the journal had no such event when the view was
//! stored. Otherwise the stored view has skipped events that a rebuild would fold. In a table that several nodes share,
//! the release of another node may have skipped events too.
//!
//! The child modules, in reading order:
//! - `proof`: the stored record.
//! - `doubt`: the kinds of doubt, and the ids by which a program accepts one.
//! - `statements`, `statement_ranges`: the digest of the SQL statements that a table has stored.

mod doubt;
#[cfg(test)]
mod fuzz;
mod proof;
mod statement_ranges;
mod statements;

use std::collections::BTreeSet;
use std::fmt;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catga_host::Environment;
use catga_journal::failpoints::Failpoint;
use catga_journal::{Filter, Journal};
use catga_vocabulary::{
    EventVisitor, Fault, Offset, Projection, RecordedEvent, Stream, StreamEvent, StreamPlace,
    TableProjection, payload_hash,
};
use parking_lot::Mutex;

pub(crate) use self::doubt::Doubt;
pub(crate) use self::proof::Proof;
pub(crate) use self::statement_ranges::StatementRanges;
pub(crate) use self::statements::StatementDigest;
use crate::base::forgotten::ForgottenEvents;
use crate::base::misses::Wants;
use crate::base::stamp::stamp;
use crate::history::search::{find_event, read_upto};
use crate::{Finding, FindingCode, StartFault, StoredCatalog};

/// The maximum number of events in one read from the journal.
const PAGE: usize = 1024;

/// The variable in which an operator lists accepted ids, for a program that cannot be built again in time.
const VARIABLE: &str = "CATGA_ACCEPT";

/// The prefix of `Provenance::lacks` if the missing events were forgotten by retention. `needs_forgotten = false`
/// excuses only this kind of missing events. Stored proofs contain the text, so it must not change.
const FORGOTTEN: &str = "events that were forgotten before it folded them";

/// What a view with a doubt lacks, in the fault of a read.
pub(crate) const PROOF_OF_BEING_RIGHT: &str = "a proof that it is right";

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
    /// Set once the view lacks events or has a doubt, which makes its reads fail. It continues the words "the view
    /// lacks". Any caller may get the text, so it has no details.
    pub(crate) flaw: Arc<OnceLock<&'static str>>,
    /// A description of the events that the view lacks. It is stored in the proof, so it survives restarts, and only a
    /// rebuild clears it.
    pub(crate) lacks: OnceLock<String>,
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

/// Where a stored view came from.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From this journal and this node's folds. That is also assumed for a view that was stored without a proof.
    Same,
    /// From effects that the journal does not have.
    OtherJournal,
    /// From other code, which may or may not make the same state.
    OtherCode(Doubt),
}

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
            accept: accepted_ids($view::ACCEPT),
            forgotten: ForgottenEvents::of(&categories.0.iter().copied().collect::<Vec<_>>()),
            needs_forgotten: $view::NEEDS_FORGOTTEN,
            flaw: Arc::default(),
            lacks: OnceLock::new(),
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

    /// Finds the origin of a view that is stored up to `offset`.
    ///
    /// The journal must have applied everything that was committed when the view was read. Otherwise a journal that
    /// only lags would look like another journal.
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

        // The names of the events whose folds were removed or added since the proof was stored.
        let mut changed_names: Vec<_> = proof.events.iter().map(String::as_str).collect();
        changed_names.retain(|name| !self.events.contains(name));
        let removed_folds = changed_names.len();
        changed_names.extend(self.events_added_since(proof));

        let passed = (Offset::ZERO, offset);
        let has_changed_name = |event: &RecordedEvent| changed_names.contains(&&*event.name);
        let has_other_folds = match self.find_name(journal, passed, &changed_names).await {
            Ok(Some(_)) => true,
            Ok(None) if changed_names.is_empty() => proof.folds_hash != self.folds_hash,
            // No event up to the view's offset has one of the changed names, so the added or removed folds do no harm
            // by themselves. Two risks remain.
            //
            // First, another fold may have changed too. The proof has a hash for each fold, and this node would then
            // lack more of those hashes than it has removed folds.
            //
            // Second, the search does not see forgotten events, and one of them may have had a changed name. A
            // compaction removes their names, so only the journal's catalog can rule that out.
            Ok(None) => {
                self.count_missing_folds(proof) > removed_folds
                    || (self.needs_forgotten
                        && may_have_recorded(journal, &changed_names).await
                        && self.forgotten.any(journal, passed, &has_changed_name).await
                            != Ok(false))
            }
            // The history cannot be read, so assume that the added or removed folds matter.
            Err(_) => true,
        };

        if has_other_folds {
            Origin::OtherCode(Doubt::OtherFolds)
        } else if self.has_other_default(proof) {
            Origin::OtherCode(Doubt::OtherDefault)
        } else {
            Origin::Same
        }
    }

    /// Checks the `range` of offsets that another node has folded into a shared table, and stored with `proof`.
    ///
    /// That node may run a release without some of this node's folds. If it has therefore skipped an event, the table
    /// is marked as incomplete.
    pub(crate) async fn check_writer(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        proof: &Proof,
    ) -> Result<(), Fault> {
        if let Some(name) = self.find_name(journal, range, &self.events_added_since(proof)).await? {
            self.set_lacks(format!(
                "events `{name}`, which another release has skipped; finish the release, and restart the node \
                 to rebuild it"
            ));
        }
        Ok(())
    }

    /// The names of the events that this node folds, and that `proof` does not list.
    fn events_added_since(&self, proof: &Proof) -> Vec<&'static str> {
        let mut added = self.events.to_vec();
        added.retain(|name| !proof.events.iter().any(|listed| listed == name));
        added
    }

    /// Counts the folds of `proof` that this node does not have, because they were removed or changed.
    fn count_missing_folds(&self, proof: &Proof) -> usize {
        proof.fold_hashes.iter().filter(|hash| !self.fold_hashes.contains(hash)).count()
    }

    /// True if the `Default` of a projection is known to have changed since `proof` was stored.
    fn has_other_default(&self, proof: &Proof) -> bool {
        match (proof.default_digest, self.default_digest) {
            (Some(stored), Some(current)) => stored != current,
            _ => false,
        }
    }

    /// Searches the offsets `(after, upto]` of `range` for the first event with one of `names`, and returns its name.
    async fn find_name(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        names: &[&str],
    ) -> Result<Option<String>, Fault> {
        if names.is_empty() {
            return Ok(None);
        }

        // If a fold was removed, read all events. A filter needs `'static` names, and the name of a removed fold's
        // event is known only at run time, from the proof.
        let folds_all_names = names.iter().all(|name| self.events.contains(name));
        let filter = if folds_all_names { self.filter() } else { Filter::All };
        // The last page of the search may go beyond the range.
        let (after, upto) = range;
        let wants = |event: &RecordedEvent| {
            event.meta.position.offset <= upto && names.contains(&&*event.name)
        };

        let (found, _) = find_event(journal, after, upto, &filter, PAGE, &wants).await?;
        Ok(found.map(|event| event.name.to_string()))
    }

    /// True if a rebuild would have all events that the view needs up to `offset`.
    pub(crate) async fn can_rebuild(&self, journal: &dyn Journal, offset: Offset) -> bool {
        !self.needs_forgotten
            || self.has_forgotten(journal, (Offset::ZERO, offset)).await == Ok(false)
    }

    /// Fails unless the program accepts that a view which cannot be rebuilt goes on despite the doubt with this `key`.
    /// `obstacle` says what prevents the rebuild.
    pub(crate) fn keep_despite(&self, key: &str, obstacle: &str) -> Result<(), StartFault> {
        if self.accepts(key) {
            return Ok(());
        }
        Err(self.refusal(format!(
            "needs a rebuild, since {}; but {obstacle}. Undo the change. If what it has stored is still right, {}",
            Doubt::cause(key),
            how_to_accept(&self.id_of(key))
        )))
    }

    /// True if the program accepts that this version begins without the events that are forgotten by now.
    pub(crate) fn accepts_fresh_start(&self) -> bool {
        self.accept.contains(&self.id_of_fresh_start())
    }

    pub(crate) fn refusal_of_fresh_start(&self) -> StartFault {
        let version = self.version;
        let accept = how_to_accept(&self.id_of_fresh_start());
        if let Some(newer) = self.newer_version() {
            return self.refusal(format!(
                "would lack forgotten events, since this release goes back from its version {newer} to {version}. \
                 Run a release with version {newer}. To lose those events for good, {accept}"
            ));
        }
        self.refusal(format!(
            "would lack forgotten events, since this release must fold its version {version} from the first event. \
             Keep the former read model as it was, or write `needs_forgotten = false` in its attribute if it is \
             right without those events. To lose them for good, {accept}"
        ))
    }

    /// The version from which this release rolls the view back, if it does.
    fn newer_version(&self) -> Option<u32> {
        let former = self.former_version.load(Ordering::Relaxed);
        (former > self.version).then_some(former)
    }

    /// Programs write this id, so no release may compute it differently.
    fn id_of_fresh_start(&self) -> String {
        let mut view = format!("{} {} {}", self.kind, self.name, self.version);
        // The attribute may still have the id with which this version began. That must not cover a second loss.
        if self.is_former_undecodable.load(Ordering::Relaxed) {
            return self.id_of(&format!("{view} cannot decode its checkpoint"));
        }
        if let Some(newer) = self.newer_version() {
            view = format!("{view} after {newer}");
        }
        format!("{:08x}", payload_hash(view.as_bytes()) >> 32)
    }

    fn refusal(&self, reason: String) -> StartFault {
        StartFault::ReadModel { kind: self.kind, name: self.name, reason }
    }

    /// The reason why the view that was stored with `proof` should be rebuilt, if a rebuild is possible.
    pub(crate) fn stored_doubt<'a>(&self, proof: &'a Proof) -> Option<&'a String> {
        let curable_lack = proof.lacks.as_ref().filter(|lacks| !lacks.starts_with(FORGOTTEN));
        proof.doubt.iter().chain(curable_lack).find(|key| !self.accepts(key))
    }

    /// The events that the view's next proof names as missing.
    fn lack_to_store(&self) -> Option<String> {
        // Each start repeats this comparison, and a rollback must find no trace of it.
        let lacks = self.lacks.get().filter(|lacks| **lacks != Doubt::OtherState.key());
        lacks.or(self.waived_lack.get()).cloned()
    }

    /// Lets the view count as complete without the forgotten events up to `offset`.
    pub(crate) fn excuse_forgotten_upto(&self, offset: Offset) {
        self.excused_upto.store(offset.0, Ordering::Relaxed);
    }

    /// Takes over the missing events and the doubt from `proof`, the record that is stored with the view.
    pub(crate) fn adopt(&self, proof: &Proof) {
        if let Some(lacks) = &proof.lacks {
            self.set_lacks(lacks.clone());
        }
        if let Some(key) = &proof.doubt {
            self.set_doubt(key.clone());
        }
    }

    /// Marks the view as incomplete if an event in `range` is forgotten and `wants` accepts it. Call this after a page
    /// with that range was read, since a page leaves out forgotten events.
    pub(crate) async fn check_page(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: Wants<'_>,
    ) -> Result<(), Fault> {
        let is_known_incomplete = self.lacks.get().or(self.waived_lack.get()).is_some();
        let (after, upto) = range;
        let after = after.max(Offset(self.excused_upto.load(Ordering::Relaxed)));
        if !is_known_incomplete
            && after < upto
            && self.forgotten.any(journal, (after, upto), wants).await?
        {
            // The offset gives a later loss another id, so that an earlier acceptance does not cover it.
            self.set_lacks(format!(
                "{FORGOTTEN}, up to offset {}; restart the node while a member that has it complete is running, or \
                 write `needs_forgotten = false` if it is right without those events",
                journal.forgotten_upto()
            ));
        }
        Ok(())
    }

    /// Marks the view as incomplete. `what` describes the missing events, and continues the words "the view lacks".
    /// Does nothing if the program accepts that.
    pub(crate) fn set_lacks(&self, what: String) {
        if self.accepts(&what) {
            return;
        }
        if !self.needs_forgotten && what.starts_with(FORGOTTEN) {
            self.waived_lack.get_or_init(|| what);
            return;
        }

        if self.lacks.get().is_none() {
            tracing::warn!(kind = self.kind, name = self.name, "the view lacks {what}");
        }
        // The first reason is kept.
        let _ = self.lacks.set(what);
        let _ = self.flaw.set("events");
    }

    /// Replaces the view's doubt by the one with this [key](Doubt::key). Does nothing if the program accepts the new
    /// doubt.
    fn set_doubt(&self, key: String) {
        let mut doubt = self.doubt.lock();
        if doubt.as_ref() != Some(&key) && !self.accepts(&key) {
            tracing::warn!(kind = self.kind, name = self.name, "the view may be wrong: {key}");
            *doubt = Some(key);
            let _ = self.flaw.set(PROOF_OF_BEING_RIGHT);
        }
    }

    /// Makes reads fail, since this executable cannot fold the view's events again. Returns the finding, or `None` if
    /// the program accepts that.
    ///
    /// The doubt is not stored: each start finds it again, and a rollback must find no trace of it.
    pub(crate) fn set_cannot_refold(&self, error: &Fault) -> Option<Finding> {
        let key = Doubt::CannotRefold.key();
        if self.accepts(&key) {
            return None;
        }
        let _ = self.flaw.set(PROOF_OF_BEING_RIGHT);

        let accept = how_to_accept(&self.id_of(&key));
        let text = format!(
            "{self} may be wrong, so its reads fail: {key}: {error}. Deploy a correction. If it is right, {accept}"
        );
        Some(FindingCode::ViewUnproven.finding(text).with(self.kind, self.name))
    }

    /// Returns the digest function with which to compare the view and a rebuild from the events that are not forgotten.
    ///
    /// `None` if the state has no digest, or if the two may differ: the view needs forgotten events, or the program has
    /// accepted the difference.
    pub(crate) fn digest_to_compare(&self) -> Option<StateDigest> {
        let may_differ = self.needs_forgotten || self.accepts(&Doubt::OtherState.key());
        if may_differ { None } else { self.state_digest }
    }

    /// Makes reads fail, since a rebuild from the events that are not forgotten has produced another state. Nothing
    /// shows which of the two states is right.
    pub(crate) fn set_rebuild_differs(&self) {
        self.set_lacks(Doubt::OtherState.key());
    }

    /// True if the program accepts the doubt with this key.
    pub(crate) fn accepts(&self, key: &str) -> bool {
        self.accept.contains(&self.id_of(key))
    }

    /// The id that a program writes in `accept = "…"` to accept the doubt with this key. The id changes whenever the
    /// view's folds or its `Default` change.
    fn id_of(&self, key: &str) -> String {
        Doubt::id(key, self.folds_hash ^ self.default_digest.unwrap_or(0))
    }

    /// Adds `view-incomplete` and `view-unproven` to `found`, if they apply.
    pub(crate) fn add_findings(&self, found: &mut Vec<Finding>) {
        let Self { kind, name, .. } = *self;
        if let Some(what) = self.lacks.get()
            && !Failpoint::IncompleteViewUnreported.is_active()
        {
            let problem = if *what == Doubt::OtherState.key() {
                format!("cannot be read: {what}; raise its `version` to rebuild it")
            } else {
                format!("lacks {what}")
            };
            let accept = how_to_accept(&self.id_of(what));
            let text = format!("{kind} `{name}` {problem}. To serve it as it is, {accept}");
            found.push(FindingCode::ViewIncomplete.finding(text).with(kind, name));
        }

        let Some(key) = self.doubt.lock().clone() else { return };
        let accept = how_to_accept(&self.id_of(&key));
        let text = format!(
            "{kind} `{name}` may be wrong, so its reads fail: {key}. The next start rebuilds it, unless that would \
             lack forgotten events. If it is right, {accept}"
        );
        found.push(FindingCode::ViewUnproven.finding(text).with(kind, name));
    }
}

/// False if the journal has never had an event with one of `names`.
async fn may_have_recorded(journal: &dyn Journal, names: &[&str]) -> bool {
    let Ok(catalog) = StoredCatalog::read(journal).await else { return true };
    catalog.releases.is_empty() || catalog.entries.iter().any(|entry| names.contains(&&*entry.name))
}

/// The ids that the view's `attribute` and the operator accept.
fn accepted_ids(attribute: &str) -> String {
    let of_operator = Environment::of_process().text(VARIABLE).ok().flatten().unwrap_or_default();
    format!("{attribute} {of_operator}")
}

fn how_to_accept(id: &str) -> String {
    format!("write `accept = \"{id}\"` in its attribute, or start with {VARIABLE}={id}")
}

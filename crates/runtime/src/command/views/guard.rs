//! Decides from which offset on the condition of `Tx::require` counts events.
//!
//! It is the offset of the oldest view that the handler may read. Not all views of the node count, since one table
//! that lags would then delay the commands of all services. A service's guard covers its own views and those of the
//! services that it can ask. It also learns the views that its handlers reach in any other way.

use std::any::TypeId;
use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catga_core::{Condition, Fault, FaultCode, NewEvent, Offset, Staged, Tag, ViewSet};
use catga_journal::Watermark;
use catga_journal::failpoints::Failpoint;
use parking_lot::Mutex;

use super::Views;
use super::claims::Claims;
use super::tags::{self, DeclaredTags};
use super::void_guards::{Decider, VoidGuards};
use crate::base::context::NodeContext;
use crate::base::guarded_tags;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::command::views::guard";

/// The views from this number on share a bit.
const LAST_BIT: usize = 62;

/// The views of a node.
#[derive(Clone, Debug, Default)]
struct AllViews {
    numbered: Vec<Arc<Watermark>>,
    tables: Vec<(ViewSet, Arc<dyn Gaps>)>,
    has_deferred_table: bool,
    /// Each view, with a text that is set once it lacks forgotten events.
    lacks: Vec<(ViewSet, Arc<OnceLock<String>>)>,
    /// The tags of each view, and those of the declared aggregates, which count for all services.
    tags: Vec<(Option<ViewSet>, DeclaredTags)>,
    void_guards: Arc<Mutex<VoidGuards>>,
    claims: Arc<Mutex<Claims>>,
}

impl AllViews {
    /// True if one of the `read` views folds `event`, or if no view was read.
    fn folds(&self, read: ViewSet, event: &NewEvent) -> bool {
        read.0 == 0 || self.folds_named(read, &event.name)
    }

    fn folds_named(&self, read: ViewSet, event: &str) -> bool {
        let is_read = |view: &Option<ViewSet>| view.is_some_and(|it| it.0 & read.0 != 0);
        self.tags.iter().any(|it| is_read(&it.0) && it.1.may_fold(event))
    }

    /// True if one of the `read` views lacks forgotten events.
    fn is_incomplete(&self, read: ViewSet) -> bool {
        self.lacks.iter().any(|(view, lacks)| view.0 & read.0 != 0 && lacks.get().is_some())
    }
}

/// The effects that a table has passed without storing them. No condition counts their events.
pub(crate) trait Gaps: Debug + Send + Sync {
    /// True if one of them has an event with `tag`.
    fn lacks(&self, tag: &Tag) -> bool;

    /// True if one of them is at or before `offset`.
    fn has_any_upto(&self, offset: Offset) -> bool;

    /// An offset after which none of them was stored or discarded.
    fn filled_at(&self) -> Offset;
}

/// The views that the conditions of one service cover.
#[derive(Debug, Default)]
pub(crate) struct GuardedViews {
    /// A [`ViewSet`], which only grows.
    set: AtomicU64,
    all: Arc<OnceLock<AllViews>>,
}

/// The guard of one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guard {
    /// The offset of the covered view that was furthest behind when the attempt began.
    pub(crate) offset: Offset,
    covered: u64,
}

impl GuardedViews {
    /// True if any service of the node reads a deferred table.
    pub(crate) fn has_deferred_table(&self) -> bool {
        self.all.get().is_some_and(|all| all.has_deferred_table)
    }

    /// Begins an attempt on a node that has applied `applied`. A quarantined view does not count: it rejects reads,
    /// and would make each effect with a `Tx::require` conflict for good.
    pub(crate) fn begin(&self, applied: Offset) -> Guard {
        let covered = self.set.load(Ordering::Relaxed);
        let lagging = self.members(covered).filter_map(|folded| {
            let offset = folded.get();
            (offset < applied && !folded.is_closed()).then_some(offset)
        });
        let oldest = lagging.min().filter(|_| !Failpoint::GuardIgnoresViews.is_active());
        Guard { offset: oldest.unwrap_or(applied), covered }
    }

    /// Makes the conditions of an attempt cover the views that it has `read`. Returns true if one is on a tag.
    ///
    /// # Errors
    /// When the attempt requires a tag, and has read a table that has stopped or lacks an event with the tag.
    pub(crate) fn finish(
        &self,
        (guard, read): (Guard, ViewSet),
        conditions: &mut [Condition],
    ) -> Result<bool, Fault> {
        if !conditions.iter().any(|condition| matches!(condition, Condition::TagQuiet { .. })) {
            return Ok(false);
        }
        if read.0 & ViewSet::STOPPED.0 != 0 {
            return Err(Fault::new(
                FaultCode::ProjectionQuarantined,
                "the handler has read a table that has stopped, so `Tx::require` cannot guard its \
                 decision; `/health` names the table",
            ));
        }
        let mut may_have_missed = read.0 & !guard.covered != 0;
        let tables = self.all.get().into_iter().flat_map(|all| &all.tables);
        for (_, table) in tables.filter(|it| it.0.0 & read.0 != 0) {
            let is_lacking = |condition: &Condition| matches!(condition, Condition::TagQuiet { tag, .. } if table.lacks(tag));
            if conditions.iter().any(is_lacking) {
                return Err(Fault::new(
                    FaultCode::ProjectionQuarantined,
                    "the handler has read a table whose dead letters hold back an event with the tag of \
                     `Tx::require`; `/health` names the table",
                ));
            }
            may_have_missed |= table.filled_at() > guard.offset;
        }
        if may_have_missed {
            // The age of what it has read is unknown. If a tag was ever used, the handler runs again, and is covered.
            self.set.fetch_or(read.0, Ordering::Relaxed);
            require_unused(conditions);
        }
        Ok(true)
    }

    /// Lets an attempt that has `read` an incomplete view record something only under tags that no event has ever had.
    /// Returns true if that applies.
    pub(crate) fn distrust_incomplete(&self, read: ViewSet, staged: &mut Staged) -> bool {
        let applies = self.all.get().is_some_and(|all| all.is_incomplete(read))
            && !(staged.events.is_empty() && staged.sends.is_empty());
        if applies {
            require_unused(&mut staged.conditions);
        }
        applies
    }

    /// The fault of a handler whose guard relies on an incomplete view.
    #[cold]
    pub(crate) fn incomplete_view() -> Fault {
        Fault::new(
            FaultCode::ProjectionQuarantined,
            "the handler has read a view that lacks forgotten events, so `Tx::require` cannot guard its decision; \
             `/health` names the view",
        )
    }

    /// Reports a handler that records something under a tag which matches no event, and notes its
    /// [void guards](super::void_guards) and its [claims](super::claims).
    pub(crate) fn check_tags(
        &self,
        node: &NodeContext,
        (decider, read): (Decider, ViewSet),
        staged: &mut Staged,
    ) {
        if staged.events.is_empty() && staged.sends.is_empty() {
            return;
        }
        for condition in staged.conditions.iter().filter(|_| node.peers.is_some()) {
            // Zero does not say when the handler has read.
            if let Condition::TagQuiet { tag, after } = condition
                && *after > Offset::ZERO
            {
                guarded_tags::note_guard(node, tags::split(tag).0, *after);
            }
        }
        let covered = self.set.load(Ordering::Relaxed);
        let is_covered = |view: ViewSet| covered == 0 || view.0 & covered != 0;
        let is_declared = |tag: &Tag| {
            let mut declared = self.all.get().into_iter().flat_map(|all| &all.tags);
            declared.any(|(view, tags)| view.is_none_or(is_covered) && tags.may_have(tag))
        };
        if let Some(problem) = tags::check(staged, is_declared) {
            let handler = decider.name;
            let message = format!(
                "`{handler}` {problem}; give `Tag::new` the name and the value of the field in `#[event(tag = …)]`"
            );
            report(node, FindingCode::TagUnmatched.finding(message).with("handler", handler));
        }
        if let Some(all) = self.all.get() {
            let mut guards = all.void_guards.lock();
            guards.note((decider, read), staged, &|read, event| all.folds(read, event));
            guards.add_synonyms(staged);
            // With an incomplete view, a value that is equal by chance would fail the command.
            let is_read = |event: &str| all.folds_named(read, event) && !all.is_incomplete(read);
            all.claims.lock().widen(staged, is_read);
        }
    }

    /// Reports a `job` that records, without a guard, a tag which its cause has required and left to it.
    #[inline]
    pub(crate) fn check_caused(&self, node: &NodeContext, job: Decider, staged: &Staged) {
        if job.cause.is_some() && staged.events.iter().any(|event| !event.tags.is_empty()) {
            self.check_tagged(node, job, staged);
        }
    }

    fn check_tagged(&self, node: &NodeContext, job: Decider, staged: &Staged) {
        let (Some(all), handler) = (self.all.get(), job.name) else { return };
        let left = all.void_guards.lock().left_to(job, staged, &|read, it| all.folds(read, it));
        if let Some((guard, tag)) = left {
            let message = format!(
                "`{guard}` requires the tag `{tag}`, and `{handler}` records it later without a guard, so two \
                 commands can both pass; record the event in `{guard}`, or decide again and call `tx.require` in \
                 `{handler}`"
            );
            report(node, FindingCode::TagUnguarded.finding(message).with("handler", handler));
        }
    }

    /// Waits until all covered views are folded up to `offset` or quarantined.
    pub(crate) async fn reach(&self, offset: Offset) {
        let members: Vec<_> = self.members(self.set.load(Ordering::Relaxed)).collect();
        for folded in members {
            folded.reach(offset).await;
        }
    }

    /// All views of the node that lack an effect up to `offset`, whether they are covered or not.
    pub(crate) fn behind(&self, offset: Offset) -> ViewSet {
        let all = self.all.get().into_iter().flat_map(|all| &all.numbered).enumerate();
        let behind = all.filter(|(_, folded)| folded.get() < offset);
        let behind = behind.fold(ViewSet::STOPPED.0, |set, (number, _)| set | bit(number));
        // Read last, since a table notes a gap before its offset passes it.
        let tables = self.all.get().into_iter().flat_map(|all| &all.tables);
        let with_gaps = tables.filter(|(_, gaps)| gaps.has_any_upto(offset));
        ViewSet(with_gaps.fold(behind, |set, (table, _)| set | table.0))
    }

    fn members(&self, set: u64) -> impl Iterator<Item = &Arc<Watermark>> {
        let all = self.all.get().filter(|_| set != 0).map_or(&[][..], |all| &all.numbered);
        let numbered = all.iter().enumerate();
        numbered.filter(move |(number, _)| set & bit(*number) != 0).map(|(_, folded)| folded)
    }
}

fn require_unused(conditions: &mut [Condition]) {
    for condition in conditions {
        if let Condition::TagQuiet { after, .. } = condition {
            *after = Offset::ZERO;
        }
    }
}

fn report(node: &NodeContext, finding: Finding) {
    if node.findings.raise(finding.clone()) {
        tracing::error!(target: LOG_TARGET, "{finding}");
    }
}

fn bit(number: usize) -> u64 {
    1 << number.min(LAST_BIT)
}

/// Collects which views each service can reach, while a node is built.
#[derive(Debug, Default)]
pub(crate) struct ViewReach {
    added: AllViews,
    all: Arc<OnceLock<AllViews>>,
    /// Each service with the messages that its clients can send.
    services: Vec<(Arc<GuardedViews>, Vec<TypeId>)>,
    /// The views and the messages of the service that is being built.
    own: Vec<Arc<Watermark>>,
    asks: Vec<TypeId>,
    asks_anything: AtomicBool,
}

impl ViewReach {
    /// Gives a view to the service that is being built. Returns the set that its reads must note.
    pub(crate) fn add_view(&mut self, folded: &Arc<Watermark>) -> ViewSet {
        index_in(&mut self.own, folded);
        ViewSet(bit(index_in(&mut self.added.numbered, folded)))
    }

    /// As [`add_view`](Self::add_view), for a table.
    pub(crate) fn add_table(&mut self, folded: &Arc<Watermark>, gaps: Arc<dyn Gaps>) -> ViewSet {
        let set = self.add_view(folded);
        self.added.tables.push((set, gaps));
        set
    }

    pub(crate) fn add_deferred_table(&mut self) {
        self.added.has_deferred_table = true;
    }

    /// Notes the text that is set once `view` lacks forgotten events.
    pub(crate) fn add_lacks(&mut self, view: ViewSet, lacks: Arc<OnceLock<String>>) {
        self.added.lacks.push((view, lacks));
    }

    /// Notes the tags of a `view`, or of an aggregate.
    pub(crate) fn add_tags(&mut self, view: Option<ViewSet>, tags: DeclaredTags) {
        self.added.tags.push((view, tags));
    }

    /// Notes that the service that is being built can send `messages`.
    pub(crate) fn add_client(&mut self, messages: impl Iterator<Item = TypeId>) {
        self.asks.extend(messages);
    }

    /// Notes that the service that is being built can send any message.
    pub(crate) fn add_node_handle(&self) {
        self.asks_anything.store(true, Ordering::Relaxed);
    }

    /// Ends a service, and returns its views.
    pub(crate) fn take_views(&mut self) -> Views {
        let own = std::mem::take(&mut self.own);
        let set = match std::mem::take(self.asks_anything.get_mut()) {
            true => !ViewSet::STOPPED.0,
            false => {
                own.iter().fold(0, |set, it| set | bit(index_in(&mut self.added.numbered, it)))
            }
        };
        let guarded = Arc::new(GuardedViews { set: set.into(), all: self.all.clone() });
        self.services.push((guarded.clone(), std::mem::take(&mut self.asks)));
        Views { own: own.into(), guarded }
    }

    /// Extends each guard by the views of the services that it can ask, once all services are built.
    pub(crate) fn link(&self, by_message: &HashMap<TypeId, Views>) {
        let _ = self.all.set(self.added.clone());
        let mut has_grown = true;
        while std::mem::take(&mut has_grown) {
            for (guarded, asks) in &self.services {
                for asked in asks.iter().filter_map(|message| by_message.get(message)) {
                    let more = asked.guarded.set.load(Ordering::Relaxed);
                    has_grown |= more & !guarded.set.fetch_or(more, Ordering::Relaxed) != 0;
                }
            }
        }
    }
}

/// The index of `folded` in `list`, to which it is added if it is missing.
fn index_in(list: &mut Vec<Arc<Watermark>>, folded: &Arc<Watermark>) -> usize {
    list.iter().position(|known| Arc::ptr_eq(known, folded)).unwrap_or_else(|| {
        list.push(folded.clone());
        list.len() - 1
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guard_covers_services_that_are_asked_indirectly_and_no_quarantined_view() {
        let [far, unrelated, own] = [3, 1, 7].map(|it| Arc::new(Watermark::new(Offset(it))));
        let near_query = TypeId::of::<u8>();
        let far_query = TypeId::of::<u16>();
        let mut reach = ViewReach::default();
        let mut service = |view: Option<&Arc<Watermark>>, asks: Option<TypeId>| {
            view.map(|view| reach.add_view(view));
            reach.add_client(asks.into_iter());
            reach.take_views()
        };
        let asking = service(Some(&own), Some(near_query));
        let near = service(None, Some(far_query));
        service(Some(&unrelated), None);
        let by_message =
            HashMap::from([(near_query, near), (far_query, service(Some(&far), None))]);
        reach.link(&by_message);
        let offset = || asking.guarded.begin(Offset(9)).offset;
        assert_eq!(offset(), Offset(3));
        far.close();
        assert_eq!(offset(), Offset(7));
        own.close();
        assert_eq!(offset(), Offset(9));
    }
}

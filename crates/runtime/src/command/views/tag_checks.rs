//! Looks for mistakes in how a handler uses `Tx::require`, each time that a transaction becomes an effect.
//!
//! A guard, which is a call of `tx.require(tag)`, silently protects nothing if the competing events have a different
//! tag. This file runs the checks of [`tags`], [`void_guards`](super::void_guards) and [`claims`](super::claims), and
//! raises their findings. No check refuses a command. Where the intended tag can be guessed, a check adds a condition
//! on that tag.

use std::sync::atomic::Ordering;

use catga_core::{Condition, NewEvent, Offset, Staged, Tag, ViewSet};

use super::all_views::overlaps;
use super::guard::{GuardedViews, records_nothing};
use super::tags;
use super::void_guards::{Decider, LeftTag};
use crate::base::context::NodeContext;
use crate::base::guarded_tags;
use crate::{Finding, FindingCode};

impl GuardedViews {
    /// Checks the required tags of a transaction that records events or sends. `read` is the set of views that its
    /// handler has read.
    ///
    /// Reports a required tag that matches no event. Also notes the transaction's [void guards](super::void_guards)
    /// (tags that it requires but does not record) and [claims](super::claims) (tags that it requires and records).
    /// Each of these steps may add conditions to `staged`.
    pub(crate) fn check_tags(
        &self,
        node: &NodeContext,
        decider: Decider,
        read: ViewSet,
        staged: &mut Staged,
    ) {
        if records_nothing(staged) {
            return;
        }

        // A peer with another release may record an event without a tag that this handler requires. Note the required
        // tags, so that such an event can be reported.
        if node.peers.is_some() {
            note_guarded_tags(node, &staged.conditions);
        }

        let covered = ViewSet(self.covered.load(Ordering::Relaxed));
        if let Some(problem) = tags::check(staged, |tag| self.is_declared(tag, covered)) {
            let handler = decider.name;
            let message = format!(
                "`{handler}` {problem}; give `Tag::new` the name and the value of the field in `#[event(tag = …)]`"
            );
            report(node, FindingCode::TagUnmatched.finding(message).with("handler", handler));
        }

        if let Some(all) = self.all.get() {
            let mut void_guards = all.void_guards.lock();
            void_guards.note(decider, read, staged, &|read, event| all.folds(read, event));
            void_guards.add_synonyms(staged);

            // `widen` also requires each claimed value under the tags of other claims: `new_name/ann` for `name/ann`. A
            // match by chance normally costs only a rerun. But a handler that has read a view that lacks forgotten
            // events fails if a required tag was ever used. So add no conditions for such a handler.
            let is_read = |event: &str| all.folds_named(read, event) && !all.is_incomplete(read);
            all.claims.lock().widen(staged, is_read);
        }
    }

    /// Checks a transaction that requires no tag. Warns if its handler has `read` the `States` of an aggregate. For
    /// example, two commands could both count two open orders, and both place the third.
    pub(crate) fn check_states_guarded(
        &self,
        node: &NodeContext,
        decider: Decider,
        read: ViewSet,
        staged: &Staged,
    ) {
        let Some(all) = self.all.get() else { return };
        let Some((_, category)) = all.states.iter().find(|(view, _)| overlaps(*view, read)) else {
            return;
        };
        if records_nothing(staged) {
            return;
        }
        let handler = decider.name;
        let message = format!(
            "`{handler}` has read the `States` of `{category}`, which adds no condition, so two commands can decide \
             from one state; use `tx.load` for one aggregate and `tx.require(tag)` for a list, or read by \
             `.unguarded()` if the decision needs no guard"
        );
        node.findings.warn(FindingCode::StateUnguarded.finding(message).with("category", category));
    }

    /// Warns if a handler has required a tag, but the event with that tag is recorded only later, by a `job` that the
    /// handler caused and that does not require the tag.
    ///
    /// Two runs of that handler can then both pass their guards before either job has recorded the event.
    #[inline]
    pub(crate) fn check_caused(&self, node: &NodeContext, job: Decider, staged: &Staged) {
        if job.cause.is_some() && staged.events.iter().any(|event| !event.tags.is_empty()) {
            self.check_tagged_events(node, job, staged);
        }
    }

    /// The rare part of [`check_caused`](Self::check_caused), for a job that records events with tags.
    fn check_tagged_events(&self, node: &NodeContext, job: Decider, staged: &Staged) {
        let Some(all) = self.all.get() else { return };
        let folds = |read, event: &NewEvent| all.folds(read, event);
        let left = all.void_guards.lock().left_to(job, staged, &folds);
        let Some(LeftTag { required_by: guard, name: tag }) = left else { return };

        let handler = job.name;
        let message = format!(
            "`{guard}` requires the tag `{tag}`, and `{handler}` records it later without a guard, so two \
             commands can both pass; record the event in `{guard}`, or decide again and call `tx.require` in \
             `{handler}`"
        );
        report(node, FindingCode::TagUnguarded.finding(message).with("handler", handler));
    }

    /// True if an event of a `covered` view, or of any aggregate, may have `tag`. If `covered` is empty, the events of
    /// all views count.
    fn is_declared(&self, tag: &Tag, covered: ViewSet) -> bool {
        let Some(all) = self.all.get() else { return false };
        let is_covered = |view: ViewSet| covered.0 == 0 || overlaps(view, covered);
        all.tags
            .iter()
            .any(|source| source.view.is_none_or(is_covered) && source.tags.may_have(tag))
    }
}

/// Notes the offset of each tag condition. If another release records an event after that offset and omits the tag, the
/// condition cannot notice the event, and [`guarded_tags`] reports that.
fn note_guarded_tags(node: &NodeContext, conditions: &[Condition]) {
    for condition in conditions {
        // Skip an offset of zero. It means that the tag must never have been used, and says nothing about when the
        // handler read its views.
        if let Condition::TagQuiet { tag, after } = condition
            && *after > Offset::ZERO
        {
            guarded_tags::note_guard(node, tags::name_of(tag), *after);
        }
    }
}

/// Raises `finding`, and logs it if it is new.
fn report(node: &NodeContext, finding: Finding) {
    if node.findings.raise(finding.clone()) {
        tracing::error!("{finding}");
    }
}

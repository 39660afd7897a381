//! Looks for mistakes in how a handler uses `Tx::require`, each time that a transaction becomes an effect.
//!
//! A guard fails silently if it names another tag than the competing events have. This file runs the checks of
//! [`tags`], [`void_guards`](super::void_guards) and [`claims`](super::claims), and raises their findings. No check
//! refuses a command. Where the intended tag can be guessed, a check adds a condition on that tag.

use std::sync::atomic::Ordering;

use catga_core::{Condition, NewEvent, Offset, Staged, Tag, ViewSet};

use super::all_views::overlaps;
use super::guard::{GuardedViews, records_nothing};
use super::tags;
use super::void_guards::{Decider, LeftTag};
use crate::base::context::NodeContext;
use crate::base::guarded_tags;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::command::views::guard";

impl GuardedViews {
    /// Checks the required tags of a transaction that records events or sends. Its handler has `read` these views.
    ///
    /// Reports a required tag that matches no event. Also notes the [void guards](super::void_guards) and the
    /// [claims](super::claims) of the transaction. Each of these steps may add conditions to `staged`.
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

        // Only a peer with another release can record an event without its tag while this node relies on the tag.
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

            // A handler that has read an incomplete view fails if one of its tags was ever used. Its claims are not
            // widened, since a value that is equal only by chance would then fail the command.
            let is_read = |event: &str| all.folds_named(read, event) && !all.is_incomplete(read);
            all.claims.lock().widen(staged, is_read);
        }
    }

    /// Reports a `job` that records a tag without a guard, although the handler that caused the job has required it.
    ///
    /// That handler has left the event to the job, so two runs of the handler can both pass their guards.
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

    /// True if an event of a `covered` view, or of any aggregate, may have `tag`. If the guard covers no view, the
    /// events of all views count.
    fn is_declared(&self, tag: &Tag, covered: ViewSet) -> bool {
        let Some(all) = self.all.get() else { return false };
        let is_covered = |view: ViewSet| covered.0 == 0 || overlaps(view, covered);
        all.tags
            .iter()
            .any(|source| source.view.is_none_or(is_covered) && source.tags.may_have(tag))
    }
}

/// Notes from which offset on a handler relies on each required tag, so that a later event without the tag is reported.
fn note_guarded_tags(node: &NodeContext, conditions: &[Condition]) {
    for condition in conditions {
        // An offset of zero means that the tag must never have been used. It does not say when the handler has read.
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
        tracing::error!(target: LOG_TARGET, "{finding}");
    }
}

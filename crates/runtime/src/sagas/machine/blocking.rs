//! Blocks a saga that cannot go on. A blocked saga is *paused* if its function has not ended yet, and *stuck* if it was
//! compensating.
//!
//! The saga's record then has a [`Blocker`] with the reason, and the saga runs nothing until an operator repairs it. If
//! another release might get further, the blocker is marked `is_by_code`, and the saga is also retried whenever a node
//! takes over the sagas, for example after a deployment.

use super::Machine;
use super::remote_calls::RemoteCalls;
use crate::base::stored_texts::{QUOTE, split_quote};
use crate::base::supervisor::Interrupted;
use crate::sagas::records::record::Blocker;

impl Machine {
    /// Records `blocker`, and drops the function and all running attempts.
    pub(super) fn block(&mut self, mut blocker: Blocker) {
        // A reason may end by quoting an error of the program. Clean that quote, since it may contain personal data.
        if let Some((explanation, quote)) = split_quote(&blocker.reason) {
            let quote = self.run.scheduler.node.error_texts.clean(self.error_watch, quote);
            blocker.reason = format!("{explanation}{QUOTE}{quote}");
        }

        // If the saga was retried after a takeover and is blocked again, keep the time of the original block.
        let blocked_at_ms = match self.run.saga.record.retried_block_ms {
            0 => self.run.now.wall.as_millis(),
            original_ms => original_ms,
        };
        blocker.origin.get_or_insert_default().at_ms = blocked_at_ms;

        if blocker.is_by_event {
            self.run.saga.note_pause();
        }
        self.function = None;
        self.run.saga.record.block = Some(blocker);
        self.attempts.clear();
        self.remote_calls = RemoteCalls::default();
        self.run.signals.times.clear();
    }

    /// Blocks a saga whose previous worker has panicked or has ended the process.
    pub(crate) fn block_after(&mut self, why: &Interrupted) {
        if self.run.saga.has_ended() {
            return;
        }

        // Move all steps that wait for a retry back among the due ones, so that `suspected_step` considers them too.
        self.run.open.resume_retries(u64::MAX, &self.run.saga.history);
        let step = self.suspected_step();

        // After a panic, the next node to take over the sagas retries this one, since its release may have a fix. After
        // a crash it does not, since the saga might crash that node too.
        let is_by_crash = matches!(why, Interrupted::Crashed(_));
        let is_by_code = !is_by_crash;
        self.block(Blocker { step, is_by_code, is_by_crash, ..Blocker::by_code(why.to_string()) });
    }

    /// The step that an operator may skip after a panic or a crash. `None` if several steps could be the cause.
    fn suspected_step(&self) -> Option<u32> {
        let history = &self.run.saga.history;
        if history.outcome.is_some() {
            return history.next_compensation().map(|(step, _)| step);
        }

        let attempted = self.run.open.commands.iter().chain(&self.run.open.external).copied();
        let mut suspects = attempted.filter(|step| history.step(*step).is_open());
        let first = suspects.next()?;
        suspects.next().is_none().then_some(first)
    }
}

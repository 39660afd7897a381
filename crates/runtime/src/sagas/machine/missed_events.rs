//! Pauses a saga that may miss an event, before it acts without that event.
//!
//! | the event | is found in |
//! |---|---|
//! | was dropped with a future of the function | `Function::check_dropped_events` |
//! | was dropped with a child | [`dropped_children`](crate::sagas::waits::dropped_children) |
//! | may belong to another saga, or precedes a postponement | [`rounds`](super::rounds) |
//! | may be forgotten | [`event_wait`](super::event_wait) |
//!
//! An operator then gives the saga the event, or lets it go on without. A wait with `.may_miss_events()` never pauses.

use catga_vocabulary::Fault;

use super::Machine;
use super::event_wait::EventWait;
use super::open_steps::awaited_in;
use crate::sagas::records::event::MissedEvents;
use crate::sagas::records::record::Blocker;
use crate::sagas::waits::dropped_children::answer_holds_event;

const ACCEPT: &str = "; to deliver it, run `sagas accept`";

impl EventWait<'_> {
    /// The blocker for a wait that may miss `events`. `None` if the wait goes on without them.
    ///
    /// `why` has the cause, and what a program writes to remove it.
    #[cold]
    pub(super) fn may_miss(&self, events: MissedEvents, why: &str) -> Option<Box<Blocker>> {
        if self.may_miss_events {
            return None;
        }
        let label = self.plan().label();
        let stream = &self.stream;
        if !self.saga.history.began.is_strict {
            tracing::warn!(saga = %self.saga.id, %stream, "step `{label}` may miss an event, since {why}");
            return None;
        }

        let last = events.last.version;
        let (accept, versions) = match events.first.map(|first| first.version) {
            Some(first) if first == last => (ACCEPT, format!("version {last}")),
            Some(first) => (ACCEPT, format!("versions {first} to {last}")),
            None => ("", format!("versions up to {last}")),
        };
        let reason = format!(
            "step `{label}` may miss an event, since {why}; to go on without it, write `.may_miss_events()` on the \
             wait or run `sagas skip`{accept}: {versions} of {stream}"
        );
        Some(Box::new(Blocker::by_event(reason).missing(self.step, events)))
    }
}

impl Machine {
    /// Checks the children that the function wants to begin again, although it may have dropped their first reply.
    /// Pauses the saga if such a child had received an event, and used it only for that reply.
    pub(super) async fn check_doubted_children(&mut self) -> Result<(), Fault> {
        for step in std::mem::take(&mut self.run.signals.doubted_children) {
            let history = &self.run.saga.history;
            let child = &history.step(step).plan.target;
            let holds_event = answer_holds_event(&self.run.scheduler, child).await?;
            if let Some(function) = &mut self.function
                && let Err(blocker) = function.check_dropped_child(step, holds_event, history)
            {
                self.block(blocker);
            }
        }
        Ok(())
    }

    /// True if the saga has children, and a timer is due.
    pub(super) fn may_time_out_child(&self) -> bool {
        if self.run.saga.history.children.is_empty() {
            return false;
        }
        let now = self.run.scheduler.now();
        self.run.timers(self.function.as_deref()).any(|timer| now.has_reached(timer.due))
    }

    /// Pauses the saga if an awaited child, or a descendant of one, is paused for an event. A timer may end that child,
    /// and the saga would go on as if the event had never come.
    pub(super) async fn pause_with_child(&mut self) -> Result<(), Fault> {
        let paused = self.run.saga.paused_children(&*self.run.scheduler.node.journal).await?;
        if paused.is_empty() {
            return Ok(());
        }

        let children = &self.run.saga.history.children;
        let reason = awaited_in(children, self.function.as_deref()).find_map(|step| {
            let plan = &self.run.step(step).plan;
            let paused_saga = paused.get(&plan.target)?;
            Some(format!(
                "step `{}` is a child that is paused since it may miss an event, or has such a descendant, and a \
                 timer is due; repair that saga, and then run `sagas retry`: {paused_saga}",
                plan.label()
            ))
        });
        if let Some(reason) = reason {
            self.block(Blocker::by_event(reason).until_repaired());
        }
        Ok(())
    }
}

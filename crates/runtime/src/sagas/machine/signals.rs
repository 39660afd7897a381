//! Tracks the *signals* that a saga waits for: events in streams, and the ends of its children.
//!
//! A wake-up does not say which signal has arrived, so the saga has to look in the journal. This file keeps the index
//! of the waits, and knows when a read is needed. [`reading`] does that read, and [`searching`] its search of streams.
//! [`groups`] holds back the events of an incomplete `next_all`, and [`renewal`] rewrites the wait records that another
//! build has written.

mod groups;
mod reading;
mod renewal;
mod searching;

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::saga::{Action, EventMatcher};
use catga_vocabulary::{Offset, Timestamp, payload_hash};

use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::cursors::CursorRecords;
use crate::scheduler::time::{Now, Time};

/// The waits of a run, and how far the journal has been searched for their signals.
pub(crate) struct Signals {
    /// True if an awaited event or the end of a child may have arrived since the last read. No timer fires until the
    /// next read.
    pub(crate) is_unread: bool,
    /// The open waits for events, and the children that have not ended.
    waits: BTreeSet<WaitKey>,
    /// The [targets](WaitKey::target) that the next read must check. The other targets had no signal up to `read_upto`.
    stale_targets: BTreeSet<u64>,
    /// The offset up to which the last read has looked for changes. If it is `None`, the next read checks all waits.
    read_upto: Option<Offset>,
    /// The time of the last read.
    pub(super) read_at: Now,
    /// The waits that the last read has skipped, because the function kept their futures without polling them.
    held: Vec<u32>,
    /// True if two steps have waited for the same type of event under different names, as after the event was renamed.
    has_aliases: bool,
    /// The time that decides whether the result of a wait or a timer comes first, unless it is that of the wait's own
    /// event. For a fault it is the time of the cause: the end of the awaited stream, or an event of another tenant.
    /// For a wait of a `next_all` it is the time of the group's last event.
    pub(super) times: BTreeMap<u32, Timestamp>,
    /// For the waits of a `next_all`, the times of the events that the last read has found, also of those held back.
    group_arrivals: BTreeMap<u32, Timestamp>,
    /// The steps of children whose answer the function may have dropped, and that it wants to begin again. The next
    /// read checks whether such an answer held an event, which is then lost.
    pub(super) doubted_children: Vec<u32>,
    /// Set by a read if a wait may miss an event.
    pub(super) blocker: Option<Box<Blocker>>,
}

/// One wait. The order of the fields keeps the waits for the same event together, with the earliest step first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WaitKey {
    /// The hash of the awaited stream, or of the name of the child saga.
    target: u64,
    /// The hash of the name of the event, or of the child's command. It has only 63 bits, so that adding one to skip to
    /// the next name cannot overflow.
    name: u64,
    step: u32,
}

impl Signals {
    /// Indexes the waits of `history`. That includes the abandoned waits, which a new release may await again.
    pub(super) fn of(history: &RunHistory, now: Now) -> Self {
        let is_waiting = |number: &u32| {
            let step = history.step(*number);
            history.children.contains(number)
                || (step.plan.kind() == StepKind::Event && step.completion.is_none())
        };
        let steps = (0..history.steps.len() as u32).filter(is_waiting);
        let mut waits = BTreeSet::new();
        waits.extend(steps.map(|step| WaitKey::of(step, &history.step(step).plan)));

        Self {
            is_unread: false,
            waits,
            stale_targets: BTreeSet::new(),
            read_upto: None,
            read_at: now,
            held: Vec::new(),
            has_aliases: false,
            times: BTreeMap::new(),
            group_arrivals: BTreeMap::new(),
            doubted_children: Vec::new(),
            blocker: None,
        }
    }

    /// Updates the index after the step `number` was planned or has ended.
    pub(super) fn update(&mut self, number: u32, history: &RunHistory) {
        let step = history.step(number);
        if !step.plan.kind().is_wait() {
            return;
        }

        let is_event = step.plan.kind() == StepKind::Event;
        let key = WaitKey::of(number, &step.plan);
        self.stale_targets.insert(key.target);

        if history.children.contains(&number) || (is_event && step.is_open()) {
            self.waits.insert(key);
        } else if self.waits.remove(&key) && is_event {
            // If several steps wait for the same type of event, a read serves only the first of them. So ask for
            // another read if such a step is left. With `has_aliases`, always ask: `same_event` misses a step that
            // knows the event by another name.
            let same_event = WaitKey { step: 0, ..key }..=WaitKey { step: u32::MAX, ..key };
            self.is_unread |= self.has_aliases || self.waits.range(same_event).next().is_some();
        }
    }

    /// Asks for a read after a wake-up, if the saga has waits. Also asks if the saga may have cursor records (which say
    /// what events it has received), since a read is what removes them.
    pub(super) fn note_wake_up(&mut self, saga: &Instance) {
        self.is_unread |= !self.waits.is_empty() || saga.cursor_records != CursorRecords::Absent;
    }

    /// True if the saga needs a read although it has had no wake-up. There are two cases:
    ///
    /// - The last read skipped a wait because the function was not awaiting it, and now the function is.
    /// - One of `due_times` has passed since the last read. An earlier event must win against that timer, and the
    ///   wake-up for the event may be late.
    pub(super) fn needs_read(
        &self,
        function: &Function,
        now: Now,
        mut due_times: impl Iterator<Item = Time>,
    ) -> bool {
        if self.held.iter().any(|step| function.awaits(*step)) {
            return true;
        }
        let is_newly_due = |due| now.has_reached(due) && !self.read_at.has_reached(due);
        due_times.any(is_newly_due)
            && self.waits.iter().any(|wait| function.open.contains_key(&wait.step))
    }

    pub(super) fn has_waits(&self) -> bool {
        !self.waits.is_empty()
    }
}

impl WaitKey {
    fn of(step: u32, plan: &Plan) -> Self {
        Self {
            target: payload_hash(plan.target.as_bytes()),
            name: payload_hash(plan.operation.as_bytes()) >> 1,
            step,
        }
    }
}

/// The events that `step` waits for. `None` if the step is not a wait for an event, or is not among the function's open
/// steps.
fn matcher_of(function: Option<&Function>, step: u32) -> Option<&EventMatcher> {
    let request = &function?.open.get(&step)?.request;
    match &request.action {
        Action::Event(matcher) => Some(matcher),
        _ => None,
    }
}

//! Decides when the next attempt of a call begins.

use std::time::Duration;

use super::{Link, PATIENCE, Repeat};
use crate::calls::hedging::Budget;
use crate::calls::permits::CallKind;

/// The pause of a call that must wait for the [`Budget`] of further attempts.
const HEDGE_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Pace<'a> {
    link: &'a Link,
    call: (CallKind, Repeat),
    /// None if no further attempt is planned.
    pub(super) next_at: Option<Duration>,
    may_repeat: bool,
    patience: Duration,
    last: Ticket,
    watched_until: Option<Duration>,
}

/// What the link learns if one attempt gets a response.
#[derive(Clone, Copy, Default)]
pub(super) struct Ticket {
    /// How many attempts up to this one were paid from the budget.
    hedges: u32,
    number: u64,
}

impl<'a> Pace<'a> {
    pub(super) fn new(link: &'a Link, call: (CallKind, Repeat), now: Duration) -> Self {
        Self {
            link,
            call,
            next_at: Some(now),
            may_repeat: call.1 != Repeat::Never,
            patience: PATIENCE,
            last: Ticket::default(),
            watched_until: None,
        }
    }

    /// Returns a ticket if an attempt with `bytes` begins now.
    pub(super) fn admit(&mut self, now: Duration, is_alone: bool, bytes: usize) -> Option<Ticket> {
        self.next_at.filter(|at| *at <= now)?;
        let hedging = &self.link.hedging;
        let is_free = is_alone || (self.is_command() && hedging.is_free(self.last.number, bytes));
        if !is_free && self.watched_until > Some(now) && self.is_watched() {
            self.next_at = self.watched_until;
            return None;
        }
        if !is_free && !self.budget().take() {
            self.next_at = Some(now + HEDGE_PAUSE);
            return None;
        }
        let hedges = self.last.hedges + u32::from(!is_free);
        self.last = Ticket { hedges, number: hedging.next_number() };
        Some(self.last)
    }

    /// Plans the attempt after the one that has begun `now`, and has the time `left`.
    pub(super) fn note_begun(&mut self, now: Duration, is_alone: bool, left: Duration) {
        if !is_alone {
            self.patience *= 2;
        }
        self.watched_until = self.is_watched().then(|| now + left - left / 10);
        self.repeat_at(now + self.patience);
    }

    pub(super) fn note_response(&self, ticket: Ticket) {
        self.budget().answered(ticket.hedges);
        self.link.hedging.note_response(ticket.number);
    }

    /// Has no effect while repetitions are stopped.
    pub(super) fn repeat_at(&mut self, at: Duration) {
        self.next_at = self.may_repeat.then_some(at);
    }

    pub(super) fn stop(&mut self) {
        (self.may_repeat, self.next_at) = (false, None);
    }

    pub(super) fn resume(&mut self) {
        self.may_repeat = true;
    }

    fn is_command(&self) -> bool {
        self.call.1 == Repeat::Command
    }

    /// True if a silent query is only slow. One late repetition covers a loss that the transport has missed.
    fn is_watched(&self) -> bool {
        self.call == (CallKind::Direct, Repeat::Query)
            && self.link.transport.reports_loss(&self.link.application)
    }

    fn budget(&self) -> &Budget {
        let hedging = &self.link.hedging;
        if self.is_command() { &hedging.commands } else { &hedging.queries }
    }
}

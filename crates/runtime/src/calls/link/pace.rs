//! Decides when the next attempt of one call begins.
//!
//! After a failure, the next attempt follows a backoff. If an attempt has no response for [`PATIENCE`], a *hedged*
//! attempt is sent in parallel, provided that the link's [`Budget`] allows one.

use std::time::Duration;

use super::{Link, PATIENCE, Repeat};
use crate::calls::hedging::Budget;
use crate::calls::permits::CallKind;

/// If the [`Budget`] allows no hedged attempt, the call asks again after this pause.
const HEDGE_PAUSE: Duration = Duration::from_millis(250);

/// The plan for the further attempts of one call.
pub(super) struct Pace<'a> {
    link: &'a Link,
    kind: CallKind,
    repeat: Repeat,
    /// When the next attempt is due; `None` if no further attempt is planned.
    pub(super) next_at: Option<Duration>,
    may_repeat: bool,
    /// How long the latest attempt may stay without a response before the next one begins.
    patience: Duration,
    /// The ticket of the latest attempt.
    last: Ticket,
    /// As long as the transport [reports lost requests](Self::is_watched), no hedged attempt begins before this time.
    watched_until: Option<Duration>,
}

/// Identifies an attempt, so that its response can be reported to the link's [hedging](crate::calls::hedging).
#[derive(Clone, Copy, Default)]
pub(super) struct Ticket {
    /// How many of this call's attempts, up to and including this one, were charged to the budget.
    hedges: u32,
    number: u64,
}

impl<'a> Pace<'a> {
    pub(super) fn new(link: &'a Link, kind: CallKind, repeat: Repeat, now: Duration) -> Self {
        Self {
            link,
            kind,
            repeat,
            next_at: Some(now),
            may_repeat: repeat != Repeat::Never,
            patience: PATIENCE,
            last: Ticket::default(),
            watched_until: None,
        }
    }

    /// Returns a ticket if an attempt with a body of `bytes` may begin now. `is_alone` is true if no other attempt
    /// runs.
    pub(super) fn admit(&mut self, now: Duration, is_alone: bool, bytes: usize) -> Option<Ticket> {
        if self.next_at? > now {
            return None;
        }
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

    /// Notes that an attempt has begun `now`, and plans the hedged attempt after it. `left` is the call's remaining
    /// time.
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

    /// Plans the next attempt, unless repetitions are stopped.
    pub(super) fn repeat_at(&mut self, at: Duration) {
        self.next_at = self.may_repeat.then_some(at);
    }

    pub(super) fn stop(&mut self) {
        self.may_repeat = false;
        self.next_at = None;
    }

    pub(super) fn resume(&mut self) {
        self.may_repeat = true;
    }

    fn is_command(&self) -> bool {
        self.repeat == Repeat::Command
    }

    /// True for a query that the program awaits, if the transport reports lost requests. If such a query has no
    /// response, it is most likely just slow. It is hedged only once, shortly before its deadline, in case the
    /// transport has missed a loss.
    fn is_watched(&self) -> bool {
        self.kind == CallKind::Direct
            && self.repeat == Repeat::Query
            && self.link.transport.reports_loss(&self.link.application)
    }

    fn budget(&self) -> &Budget {
        let hedging = &self.link.hedging;
        if self.is_command() { &hedging.commands } else { &hedging.queries }
    }
}

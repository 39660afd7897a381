//! Says whether work items may call one other application, their *callee*. While a gate is closed, those items wait in
//! the [waiting room](super::waiting_room), and write no effects.
//!
//! | state | becomes | when |
//! |---|---|---|
//! | open | down | the link to the callee gets no response |
//! | down | open | the link gets a response. The task that watches the import keeps asking |
//! | open | refusing | the callee turns [`REFUSALS_MAX`] attempts in a row away, as it does after a restore |
//! | refusing | open | the callee takes an attempt. One is tried after each [`REFUSAL_PAUSE`] |
//!
//! A circuit breaker and a rate limit have a gate too. It has none of these states, but a [`Turnstile`].

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;

use super::turnstile::Turnstile;
use super::waiting_room::{Park, park};

/// More than one, since a single node may refuse work items while the other nodes of the callee take them.
const REFUSALS_MAX: u32 = 16;

const REFUSAL_PAUSE: Duration = Duration::from_secs(5);

/// What this node knows about the ability of one callee to run work items.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(super) application: String,
    /// Only a gate refers to [`park`], so the linker leaves the waiting room out of a program without gates.
    pub(super) park: Park,
    /// Counts the attempts at deliveries, jobs and steps that were postponed because of this callee. A work item that
    /// is parked at the closed gate counts once.
    pub(crate) postponed: Counter,
    /// Set if the callee is a system behind a circuit breaker or a rate limit.
    pub(crate) turnstile: Option<Arc<Turnstile>>,
    state: Mutex<State>,
    opened: Notify,
}

#[derive(Debug, Default)]
struct State {
    is_down: bool,
    /// The attempts that the callee has refused since it last took one.
    refusals: u32,
    /// When the callee last refused an attempt, on the host's clock.
    refused_at: Duration,
}

/// What a work item needs of its callee before it goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing. The work item has its own `Retry`, which counts each attempt, and so must be able to give up.
    Nothing,
    /// The callee is not down. The work item is about to be bound to that callee, which costs an effect and no call.
    Response,
    /// The callee is neither down nor refusing.
    Readiness,
}

/// The application that a work item is about to call.
#[derive(Clone, Debug)]
pub(crate) struct Callee {
    pub(crate) gate: Arc<Gate>,
    pub(crate) need: Need,
}

impl Gate {
    pub(crate) fn new(application: &str) -> Arc<Self> {
        Self::with(application, None)
    }

    /// The gate of a circuit breaker or a rate limit of `system`.
    pub(crate) fn of_guard(system: &str, turnstile: &Arc<Turnstile>) -> Arc<Self> {
        Self::with(system, Some(Arc::clone(turnstile)))
    }

    fn with(application: &str, turnstile: Option<Arc<Turnstile>>) -> Arc<Self> {
        Arc::new(Self {
            turnstile,
            application: application.to_owned(),
            park,
            postponed: Counter::default(),
            state: Mutex::default(),
            opened: Notify::new(),
        })
    }

    /// Notes that the callee has fallen silent, or responds again.
    pub(crate) fn set_down(&self, is_down: bool) {
        *self.state.lock() = State { is_down, ..State::default() };
        self.opened.notify_waiters();
    }

    /// Notes that the callee has turned an attempt away without running its handler.
    pub(crate) fn note_refusal(&self, now: Duration) {
        let mut state = self.state.lock();
        state.refusals = state.refusals.saturating_add(1);
        state.refused_at = now;
    }

    /// Notes that an attempt has ended in any other way.
    pub(crate) fn note_taken(&self) {
        let refusals = std::mem::take(&mut self.state.lock().refusals);
        if refusals >= REFUSALS_MAX {
            self.opened.notify_waiters();
        }
    }

    pub(super) fn is_refusing(&self) -> bool {
        self.state.lock().refusals >= REFUSALS_MAX
    }
}

impl Callee {
    /// True if the work item has what it needs at the time `now`.
    pub(super) fn is_open(&self, now: Duration) -> bool {
        let state = self.gate.state.lock();
        let is_pausing = state.refusals >= REFUSALS_MAX && now < state.refused_at + REFUSAL_PAUSE;
        match self.need {
            Need::Nothing => true,
            Need::Response => !state.is_down,
            Need::Readiness => !state.is_down && !is_pausing,
        }
    }

    /// Waits until [`is_open`](Self::is_open) holds.
    pub(super) async fn opened(&self, host: &dyn Host) {
        loop {
            let opened = self.gate.opened.notified();
            if self.is_open(host.now()) {
                return;
            }
            if self.gate.state.lock().is_down {
                opened.await;
            } else {
                let _ = timeout(host, REFUSAL_PAUSE, opened).await;
            }
        }
    }
}

impl PartialEq for Callee {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.gate, &other.gate) && self.need == other.need
    }
}

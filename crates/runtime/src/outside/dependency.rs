//! The state of one external system on one node: its concurrency limit, its rate limit and its circuit breaker.
//!
//! All guards with the same name share one [`Dependency`]. For example, if two services call `n.outside("bank")`, at
//! most 100 of their attempts run at once in total. [`call`](super::call) applies the protections in their order.

mod tokens;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catga_host::{Host, TokioHost, timeout};
use catga_vocabulary::{Fault, FaultCode, FaultReason};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{Semaphore, SemaphorePermit};

use self::tokens::Tokens;
pub(super) use self::tokens::{Claimant, TOKEN_WAIT_MAX};
use super::breaker::{Breaker, Circuit, Ticket, Transition};
use super::metrics::DependencyMetrics;
use super::rate::Rate;
use crate::base::context::NodeContext;
use crate::base::error_texts::{ErrorWatch, shortened};
use crate::base::retry_hints::text::AT_CONCURRENCY;
use crate::scheduler::gate::Gate;
use crate::scheduler::turnstile::{Granted, Turnstile};
use crate::{Finding, FindingCode};

const DEFAULT_CONCURRENCY: Concurrency = Concurrency { running: 100, waiting: 1000 };

/// How long a caller should wait before it tries again, after the concurrency limit has refused its call.
const BUSY_WAIT: Duration = Duration::from_secs(1);

/// The longest random delay that is added to the wait at an open breaker.
const PROBE_SPREAD: Duration = Duration::from_secs(1);

/// How long the work item with the probe's turn may work before its call, until the next item gets a turn too.
const PROBE_PAUSE: Duration = Duration::from_secs(1);

/// The concurrency limit of one system.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Concurrency {
    /// How many attempts may run at once.
    pub(super) running: u32,
    /// How many further attempts may wait until they can run.
    pub(super) waiting: u32,
}

/// The state that all guards with the same name share on a node.
pub(super) struct Dependency {
    pub(super) name: &'static str,
    pub(super) metrics: DependencyMetrics,
    /// Set when the node starts. A guard without a node sets it at its first call.
    host: OnceLock<Arc<dyn Host>>,
    /// Set when the node starts. It is weak, so that a guard does not keep its node alive.
    node: OnceLock<Weak<NodeContext>>,
    /// Has one permit for each attempt that may run at once.
    running: Semaphore,
    /// Makes the attempts in [`wait_for_token`](Self::wait_for_token) wait in FIFO order, by having a single permit.
    /// The concurrency limit bounds this queue, since each waiting attempt holds a permit of `running`.
    token_queue: Semaphore,
    state: Mutex<State>,
    /// Where the work items that the breaker has refused are parked, and what lets them go on.
    pub(super) breaker_gate: Arc<Gate>,
    pub(super) breaker_turns: Arc<Turnstile>,
    /// The same for the rate limit.
    pub(super) rate_gate: Arc<Gate>,
    pub(super) rate_turns: Arc<Turnstile>,
}

/// The settings of a system, and the state of its breaker and its rate limit. A setting is `None` until a guard sets
/// it.
#[derive(Default)]
struct State {
    breaker: Option<Breaker>,
    rate: Option<Rate>,
    concurrency: Option<Concurrency>,
    /// The settings, such as `rate`, that two guards have set to different values. Any entry keeps the node from
    /// starting.
    conflicts: Vec<&'static str>,
    circuit: Circuit,
    /// The latest error that opened the breaker or kept it open. The finding about the open breaker quotes it.
    last_error: String,
    tokens: Tokens,
}

impl Dependency {
    pub(super) fn new(name: &'static str, metrics: DependencyMetrics) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| {
            let turnstile = |pace: fn(&Self, Granted) -> Duration| {
                let this = this.clone();
                Turnstile::new(move |granted| {
                    this.upgrade().map_or(Duration::ZERO, |this| pace(&this, granted))
                })
            };
            let breaker_turns = turnstile(Self::time_until_breaker_turn);
            let rate_turns = turnstile(Self::time_until_rate_turn);
            Self {
                name,
                metrics,
                host: OnceLock::new(),
                node: OnceLock::new(),
                running: Semaphore::new(DEFAULT_CONCURRENCY.running as usize),
                token_queue: Semaphore::new(1),
                state: Mutex::default(),
                breaker_gate: Gate::of_guard(name, &breaker_turns),
                breaker_turns,
                rate_gate: Gate::of_guard(name, &rate_turns),
                rate_turns,
            }
        })
    }

    /// Connects this system to the starting `node`.
    pub(super) fn start(&self, node: &Arc<NodeContext>) {
        self.host.get_or_init(|| node.host.clone());
        self.node.get_or_init(|| Arc::downgrade(node));
    }

    fn node(&self) -> Option<Arc<NodeContext>> {
        self.node.get()?.upgrade()
    }

    /// The node's host. A guard without a node uses the tokio runtime on which its first call ran.
    pub(super) fn host(&self) -> &dyn Host {
        &**self.host.get_or_init(|| Arc::new(TokioHost::current()))
    }

    pub(super) fn set_breaker(&self, breaker: Breaker) {
        self.set("breaker_with", breaker, |state| &mut state.breaker);
    }

    pub(super) fn set_rate(&self, rate: Rate) {
        self.set("rate", rate, |state| &mut state.rate);
    }

    pub(super) fn set_concurrency(&self, limit: Concurrency) {
        let former = self.set("concurrency", limit, |state| &mut state.concurrency);
        let former = former.unwrap_or(DEFAULT_CONCURRENCY);
        // The semaphore grows or shrinks by the difference. At most one of these two numbers is not zero.
        self.running.add_permits(limit.running.saturating_sub(former.running) as usize);
        self.running.forget_permits(former.running.saturating_sub(limit.running) as usize);
    }

    /// Stores `value` in the `field` of one setting, and returns the former value. If that value was different, notes a
    /// conflict under the name `setting`.
    fn set<T: Copy + PartialEq>(
        &self,
        setting: &'static str,
        value: T,
        field: impl FnOnce(&mut State) -> &mut Option<T>,
    ) -> Option<T> {
        let mut state = self.state.lock();
        let former = field(&mut state).replace(value);
        if former.is_some_and(|former| former != value) && !state.conflicts.contains(&setting) {
            state.conflicts.push(setting);
        }
        former
    }

    /// Removes and returns the names of the settings that two guards have set to different values.
    pub(super) fn take_conflicts(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.state.lock().conflicts)
    }

    /// Waits until the concurrency limit lets an attempt run. Permits are granted in FIFO order. Fails at once if the
    /// queue is full, and otherwise after `wait_max`.
    pub(super) async fn acquire(&self, wait_max: Duration) -> Result<SemaphorePermit<'_>, Fault> {
        if let Ok(permit) = self.running.try_acquire() {
            return Ok(permit);
        }

        let Concurrency { running, waiting } =
            self.state.lock().concurrency.unwrap_or(DEFAULT_CONCURRENCY);
        // `inc` returns the former value, which is the number of attempts ahead of this one.
        let ahead = self.metrics.waiting.inc();
        let _queued = QueueGuard(&self.metrics.waiting);
        if ahead < i64::from(waiting)
            && let Ok(Ok(permit)) = timeout(self.host(), wait_max, self.running.acquire()).await
        {
            return Ok(permit);
        }

        self.metrics.rejected_by_concurrency.inc();
        let why = format!("{running}{AT_CONCURRENCY}{ahead} are waiting");
        Err(self.unavailable(&why, BUSY_WAIT).with_reason(FaultReason::Queued))
    }

    /// The time until the next work item that is parked at the breaker may go on to its call.
    fn time_until_breaker_turn(&self, granted: Granted) -> Duration {
        if let Some(wait) = self.breaker_wait() {
            return self.with_probe_spread(wait);
        }
        let is_probe_on_its_way = granted.unused > 0 && self.state.lock().circuit.is_open();
        if is_probe_on_its_way {
            PROBE_PAUSE.saturating_sub(granted.since_last)
        } else {
            Duration::ZERO
        }
    }

    /// Adds a random delay to the `wait` at an open breaker, so that its callers return in a random order. Otherwise a
    /// caller that always fails could be the probe every time, and keep the breaker open.
    pub(super) fn with_probe_spread(&self, wait: Duration) -> Duration {
        let thousandths = (self.host().random() % 1000) as u32;
        wait.saturating_add(PROBE_SPREAD.min(wait) * thousandths / 1000)
    }

    /// The time until the circuit breaker admits a call; `None` if it admits one now.
    pub(super) fn breaker_wait(&self) -> Option<Duration> {
        let state = self.state.lock();
        // A closed breaker is the common case, and needs no reading of the clock.
        if !state.circuit.is_open() {
            return None;
        }
        state.circuit.time_until_admission(self.host().now())
    }

    /// Asks the circuit breaker to admit an attempt that ends within `timeout`.
    pub(super) fn pass_breaker(&self, timeout: Duration) -> Result<BreakerPermit<'_>, Fault> {
        let admitted = self.state.lock().circuit.admit(self.host().now(), timeout);
        let ticket = admitted.map_err(|wait| self.refuse_at_breaker(wait))?;
        let error_watch = self.node().map(|node| node.error_texts.watch_ongoing(node.host.now()));
        Ok(BreakerPermit { dependency: self, ticket, error_watch })
    }

    /// Counts a call that the open breaker refuses, and returns its fault. The breaker admits a call after `wait`.
    pub(super) fn refuse_at_breaker(&self, wait: Duration) -> Fault {
        self.metrics.rejected_by_breaker.inc();
        self.unavailable("its circuit breaker is open", wait)
    }

    /// The fault of a refused call.
    fn unavailable(&self, why: &str, retry_after: Duration) -> Fault {
        let message = format!("`{}` was not called: {why}; try again later", self.name);
        Fault::new(FaultCode::DependencyUnavailable, message).with_retry_after(retry_after)
    }

    /// The findings of this system: one while its breaker is open, and one while its queue is at least 80% full.
    pub(super) fn warnings(&self) -> Vec<Finding> {
        let name = self.name;
        let state = self.state.lock();
        let mut warnings = Vec::new();
        if state.circuit.is_open() {
            let message = format!(
                "the circuit breaker of `{name}` is open after {} failures in a row; last error: {}",
                state.circuit.failures, state.last_error
            );
            warnings.push(FindingCode::BreakerOpen.finding(message).with("system", name));
        }

        let waiting = self.metrics.waiting.get();
        let limit = state.concurrency.unwrap_or(DEFAULT_CONCURRENCY).waiting;
        if waiting > 0 && waiting * 5 >= i64::from(limit) * 4 {
            let message = format!("{waiting} calls of `{name}` are waiting; the limit is {limit}");
            warnings.push(FindingCode::CallsWaiting.finding(message).with("system", name));
        }
        warnings
    }
}

/// Decrements the length of the queue when it is dropped, so that a cancelled call leaves the queue too.
struct QueueGuard<'a>(&'a Gauge);

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// An attempt that the circuit breaker has admitted, and whose result the breaker expects.
///
/// If the permit is dropped without a result, the attempt counts neither as an answer nor as a failure.
pub(super) struct BreakerPermit<'a> {
    dependency: &'a Dependency,
    ticket: Ticket,
    /// Marks the beginning of the attempt. The attempt's error may quote personal data, and with this mark the node
    /// notices if a person was erased meanwhile. `None` for a guard without a node.
    error_watch: Option<ErrorWatch>,
}

impl BreakerPermit<'_> {
    /// Records that the system has answered. That closes the breaker if this attempt was the *probe*, the single
    /// attempt that an open breaker admits to test the system.
    pub(super) fn record_answer(self) {
        let Dependency { name, metrics, .. } = self.dependency;
        let mut state = self.dependency.state.lock();
        if state.circuit.record_answer(self.ticket).is_some() {
            metrics.breaker_open.set(0);
            drop(state);
            self.dependency.breaker_turns.wake();
            tracing::info!(name, "circuit breaker closed");
        }
    }

    /// Records that the attempt has failed with `error`. If that opens the breaker or keeps it open, logs the error and
    /// keeps it for the finding.
    pub(super) fn record_failure(self, error: &str) {
        let Dependency { name, metrics, .. } = self.dependency;
        let now = self.dependency.host().now();
        let mut state = self.dependency.state.lock();
        let settings = state.breaker.unwrap_or_default();
        let Some(transition) = state.circuit.record_failure(self.ticket, settings, now) else {
            return;
        };

        // The text may quote personal data, so a node with root keys encrypts it before it is kept or logged.
        let error = match (self.dependency.node(), self.error_watch) {
            (Some(node), Some(watch)) => node.error_texts.clean(watch, error),
            _ => error.to_owned(),
        };
        state.last_error = shortened(&error);
        metrics.breaker_open.set(1);
        let failures = state.circuit.failures;
        let wait = state.circuit.time_until_admission(now).unwrap_or_default();
        drop(state);

        if transition == Transition::Opened {
            tracing::error!(name, failures, error, "circuit breaker opened: no calls for {wait:?}");
        } else {
            tracing::warn!(
                name,
                error,
                "circuit breaker stays open for {wait:?}: the probe failed"
            );
        }
    }
}

impl Drop for BreakerPermit<'_> {
    fn drop(&mut self) {
        // If this attempt was the probe and has recorded no result, let the next call become the probe. In all other
        // cases this does nothing: the breaker is closed, or its state has changed since the ticket was issued, as it
        // does when a probe records a result.
        let mut state = self.dependency.state.lock();
        state.circuit.abandon(self.ticket);
        if state.circuit.is_open() {
            self.dependency.breaker_turns.wake();
        }
    }
}

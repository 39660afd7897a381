use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catga_core::{Fault, FaultCode};
use catga_host::{Host, TokioHost, timeout};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::breaker::{Breaker, Circuit, Ticket, Transition};
use super::metrics::DependencyMetrics;
use super::rate::TokenBucket;
use crate::Rate;
use crate::base::context::NodeContext;
use crate::base::error_marks::{AT_CONCURRENCY, AT_RATE};
use crate::base::error_texts::{ErrorWatch, shortened};
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::jobs::outside::dependency";

/// The default limits for running and for waiting attempts.
const CONCURRENCY: (u32, u32) = (100, 1000);

/// The retry delay after a rejection by the concurrency limit.
const BUSY_WAIT: Duration = Duration::from_secs(1);

/// The longest time for which the rate limit postpones an attempt behind others.
const BACKLOG_MAX: Duration = Duration::from_secs(600);

/// The state that all guards with the same name share on a node.
pub(super) struct Dependency {
    pub(super) name: &'static str,
    pub(super) metrics: DependencyMetrics,
    /// Set when the node starts.
    host: OnceLock<Arc<dyn Host>>,
    node: OnceLock<Weak<NodeContext>>,
    running: Semaphore,
    /// The queue of the attempts that wait for a token; `running` bounds it.
    next_token: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    breaker: Option<Breaker>,
    rate: Option<Rate>,
    concurrency: Option<(u32, u32)>,
    /// The settings that were given conflicting values.
    conflicts: Vec<&'static str>,
    circuit: Circuit,
    last_error: String,
    bucket: TokenBucket,
    /// The retry time of the last attempt that the rate limit postponed.
    backlog_until: Duration,
}

impl Dependency {
    pub(super) fn new(name: &'static str, metrics: DependencyMetrics) -> Self {
        let running = Semaphore::new(CONCURRENCY.0 as usize);
        let (host, node) = Default::default();
        Self {
            name,
            metrics,
            host,
            node,
            running,
            next_token: Semaphore::new(1),
            state: Mutex::default(),
        }
    }

    pub(super) fn start(&self, node: &Arc<NodeContext>) {
        self.host.get_or_init(|| node.host.clone());
        self.node.get_or_init(|| Arc::downgrade(node));
    }

    fn node(&self) -> Option<Arc<NodeContext>> {
        self.node.get()?.upgrade()
    }

    pub(super) fn host(&self) -> &dyn Host {
        &**self.host.get_or_init(|| Arc::new(TokioHost::current()))
    }

    pub(super) fn set_breaker(&self, breaker: Breaker) {
        self.set("breaker_with", breaker, |state| &mut state.breaker);
    }

    pub(super) fn set_rate(&self, rate: Rate) {
        self.set("rate", rate, |state| &mut state.rate);
    }

    pub(super) fn set_concurrency(&self, running: u32, waiting: u32) {
        let former = self.set("concurrency", (running, waiting), |state| &mut state.concurrency);
        let former = former.unwrap_or(CONCURRENCY).0;
        self.running.add_permits(running.saturating_sub(former) as usize);
        self.running.forget_permits(former.saturating_sub(running) as usize);
    }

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

    pub(super) fn take_conflicts(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.state.lock().conflicts)
    }

    /// Waits at most `wait_max` until an attempt may run. Permits are granted in FIFO order.
    pub(super) async fn acquire(&self, wait_max: Duration) -> Result<SemaphorePermit<'_>, Fault> {
        if let Ok(permit) = self.running.try_acquire() {
            return Ok(permit);
        }
        let (running, waiting) = self.state.lock().concurrency.unwrap_or(CONCURRENCY);
        let ahead = self.metrics.waiting.inc();
        let _queued = QueueGuard(&self.metrics.waiting);
        if ahead < i64::from(waiting)
            && let Ok(Ok(permit)) = timeout(self.host(), wait_max, self.running.acquire()).await
        {
            return Ok(permit);
        }
        self.metrics.rejected_by_concurrency.inc();
        let why = format!("{running}{AT_CONCURRENCY}{ahead} are waiting");
        Err(self.unavailable(&why, BUSY_WAIT))
    }

    /// Waits in FIFO order until a token is due, unless that takes more than `wait_max`. It reserves none: attempts
    /// that time out would leave their tokens unused, and their retries would wait ever longer.
    pub(super) async fn wait_for_token(&self, wait_max: Duration) {
        let Some(rate) = self.state.lock().rate else { return };
        let turn = async {
            let _first = self.next_token.acquire().await;
            let wait = self.state.lock().bucket.wait(rate, self.host().now());
            if !wait.is_zero() && wait < wait_max {
                self.host().sleep(wait).await;
            }
        };
        // After a timeout, the reservation fails.
        let _ = timeout(self.host(), wait_max, turn).await;
    }

    /// Reserves a token that is available within `wait_max`, and returns the wait for it.
    ///
    /// With `come_back`, rejected calls get staggered retry times, so that they do not all retry at once.
    pub(super) fn reserve_token(
        &self,
        wait_max: Duration,
        come_back: bool,
    ) -> Result<Duration, Fault> {
        let mut state = self.state.lock();
        let Some(rate) = state.rate else { return Ok(Duration::ZERO) };
        let now = self.host().now();
        state.bucket.reserve(rate, now, wait_max).map_err(|mut wait| {
            if come_back {
                let backlog = (state.backlog_until + rate.interval()).saturating_sub(now);
                wait = wait.max(backlog.min(BACKLOG_MAX));
                state.backlog_until = now + wait;
            }
            self.metrics.rejected_by_rate.inc();
            self.unavailable(AT_RATE, wait)
        })
    }

    /// The time until the circuit breaker admits a call; none if it does now.
    pub(super) fn breaker_wait(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.circuit.is_open().then(|| state.circuit.wait(self.host().now()))?
    }

    /// Passes the circuit breaker with an attempt that ends within `timeout`.
    pub(super) fn admit(&self, timeout: Duration) -> Result<BreakerPermit<'_>, Fault> {
        let ticket = self.state.lock().circuit.admit(self.host().now(), timeout);
        let ticket = ticket.map_err(|wait| self.breaker_is_open(wait))?;
        let watch = self.node().map(|node| node.error_texts.watch_ongoing(node.host.now()));
        Ok(BreakerPermit { dependency: self, ticket, watch })
    }

    pub(super) fn breaker_is_open(&self, wait: Duration) -> Fault {
        self.metrics.rejected_by_breaker.inc();
        self.unavailable("its circuit breaker is open", wait)
    }

    fn unavailable(&self, why: &str, wait: Duration) -> Fault {
        let message = format!("`{}` was not called: {why}; try again later", self.name);
        Fault::new(FaultCode::DependencyUnavailable, message).with_retry_after(wait)
    }

    pub(super) fn warnings(&self) -> Vec<Finding> {
        let (name, state, mut warnings) = (self.name, self.state.lock(), Vec::new());
        if state.circuit.is_open() {
            let message = format!(
                "the circuit breaker of `{name}` is open after {} failures in a row; last error: {}",
                state.circuit.failures, state.last_error
            );
            warnings.push(FindingCode::BreakerOpen.finding(message).with("system", name));
        }
        let waiting = self.metrics.waiting.get();
        let limit = state.concurrency.unwrap_or(CONCURRENCY).1;
        if waiting > 0 && waiting * 5 >= i64::from(limit) * 4 {
            let message = format!("{waiting} calls of `{name}` are waiting; the limit is {limit}");
            warnings.push(FindingCode::CallsWaiting.finding(message).with("system", name));
        }
        warnings
    }
}

/// Decrements the queue length on drop.
struct QueueGuard<'a>(&'a Gauge);

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// An attempt that has passed the circuit breaker. It is abandoned if it is dropped without a result.
pub(super) struct BreakerPermit<'a> {
    dependency: &'a Dependency,
    ticket: Ticket,
    watch: Option<ErrorWatch>,
}

impl BreakerPermit<'_> {
    pub(super) fn answered(self) {
        let Dependency { name, metrics, .. } = self.dependency;
        let mut state = self.dependency.state.lock();
        if state.circuit.record_answer(self.ticket).is_some() {
            metrics.breaker_open.set(0);
            drop(state);
            tracing::info!(target: LOG_TARGET, name, "circuit breaker closed");
        }
    }

    pub(super) fn failed(self, error: &str) {
        let Dependency { name, metrics, .. } = self.dependency;
        let (now, mut state) = (self.dependency.host().now(), self.dependency.state.lock());
        let breaker = state.breaker.unwrap_or_default();
        let Some(transition) = state.circuit.record_failure(self.ticket, breaker, now) else {
            return;
        };
        let error = match self.dependency.node().zip(self.watch) {
            Some((node, watch)) => node.error_texts.clean(watch, error),
            None => error.to_owned(),
        };
        state.last_error = shortened(&error);
        metrics.breaker_open.set(1);
        let failures = state.circuit.failures;
        let wait = state.circuit.wait(now).unwrap_or_default();
        drop(state);
        if transition == Transition::Opened {
            tracing::error!(target: LOG_TARGET, name, failures, error, "circuit breaker opened: no calls for {wait:?}");
        } else {
            tracing::warn!(target: LOG_TARGET,
                name,
                error,
                "circuit breaker stays open for {wait:?}: the probe failed"
            );
        }
    }
}

impl Drop for BreakerPermit<'_> {
    fn drop(&mut self) {
        // After a result this changes nothing: a probe has begun a new epoch.
        self.dependency.state.lock().circuit.abandon(self.ticket);
    }
}

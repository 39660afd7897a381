use std::time::Duration;

/// How long a probe blocks other calls beyond its timeout, so that the timeout is recorded first.
const PROBE_GRACE: Duration = Duration::from_secs(1);

/// The settings of [`Outside::breaker_with`](crate::Outside::breaker_with). The default is 5 failures and 60 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Breaker {
    failures: u32,
    open_for: Duration,
}

impl Breaker {
    /// A circuit breaker that opens after `failures` failures in a row, for the time `open_for`.
    ///
    /// # Panics
    /// If one of them is zero.
    #[track_caller]
    pub fn new(failures: u32, open_for: Duration) -> Self {
        assert!(
            failures > 0 && !open_for.is_zero(),
            "the numbers of a circuit breaker must be above zero"
        );
        Self { failures, open_for }
    }
}

impl Default for Breaker {
    fn default() -> Self {
        Self::new(5, Duration::from_secs(60))
    }
}

/// The state of a circuit breaker.
#[derive(Debug, Default)]
pub(super) struct Circuit {
    /// The failures since the last answer.
    pub(super) failures: u32,
    /// When the next probe is admitted; none while the breaker is closed.
    probe_at: Option<Duration>,
    /// Changes with the state and with each probe. The result of a call of an earlier epoch is ignored.
    epoch: u64,
}

/// The permission for one attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    epoch: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transition {
    Opened,
    ProbeFailed,
    Closed,
}

impl Circuit {
    pub(super) fn is_open(&self) -> bool {
        self.probe_at.is_some()
    }

    /// The time until a call is admitted; none if calls are admitted now.
    pub(super) fn wait(&self, now: Duration) -> Option<Duration> {
        self.probe_at.filter(|at| *at > now).map(|at| at - now)
    }

    /// Admits an attempt that ends within `timeout`, or returns the time until one may be admitted.
    pub(super) fn admit(&mut self, now: Duration, timeout: Duration) -> Result<Ticket, Duration> {
        if let Some(wait) = self.wait(now) {
            return Err(wait);
        }
        if self.is_open() {
            self.enter(Some(now.saturating_add(timeout).saturating_add(PROBE_GRACE)));
        }
        Ok(Ticket { epoch: self.epoch })
    }

    pub(super) fn record_answer(&mut self, ticket: Ticket) -> Option<Transition> {
        if ticket.epoch != self.epoch {
            return None;
        }
        self.failures = 0;
        self.is_open().then(|| {
            self.enter(None);
            Transition::Closed
        })
    }

    pub(super) fn record_failure(
        &mut self,
        ticket: Ticket,
        breaker: Breaker,
        now: Duration,
    ) -> Option<Transition> {
        if ticket.epoch != self.epoch {
            return None;
        }
        self.failures = self.failures.saturating_add(1);
        let transition = if self.is_open() { Transition::ProbeFailed } else { Transition::Opened };
        (self.is_open() || self.failures >= breaker.failures).then(|| {
            self.enter(Some(now.saturating_add(breaker.open_for)));
            transition
        })
    }

    /// Ends an attempt without a result. If it was the probe, the next call becomes the probe.
    pub(super) fn abandon(&mut self, ticket: Ticket) {
        if ticket.epoch == self.epoch && self.is_open() {
            self.enter(Some(Duration::ZERO));
        }
    }

    fn enter(&mut self, probe_at: Option<Duration>) {
        self.probe_at = probe_at;
        self.epoch += 1;
    }
}

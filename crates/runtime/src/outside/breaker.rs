//! The circuit breaker, which stops the calls to a system that keeps failing. [`Breaker`] has its settings, and
//! [`Circuit`] is its state machine. A *probe* is the single attempt that tests whether the system is back.
//!
//! | state | trigger | next state |
//! |---|---|---|
//! | closed: admits all calls | the system answers | closed, and the count of failures is reset |
//! | | an attempt fails | closed; but open for `open_for` if the count has reached `failures` |
//! | open: refuses all calls | a call arrives after the open time | probing, with that call as the probe |
//! | probing: refuses other calls | the system answers the probe | closed |
//! | | the probe fails | open for `open_for` |
//! | | the probe ends without a result, as when it is cancelled | open, and the next call becomes the probe |
//! | | a call arrives after the probe's timeout and [`PROBE_GRACE`] | probing, with that call as a new probe |
//!
//! The code does not distinguish open from probing. In both states, `probe_at` is the time of the next probe.

use std::time::Duration;

/// Other calls are refused until the probe's timeout plus this time has passed. So if the probe times out, its failure
/// is recorded before the next probe can begin.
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
    /// If `failures` or `open_for` is zero.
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
    /// The number of failures in a row.
    pub(super) failures: u32,
    /// When the next probe is admitted; `None` while the breaker is closed.
    probe_at: Option<Duration>,
    /// Increases with each transition. The result of an attempt that was admitted in an earlier epoch is ignored. For
    /// example, a slow attempt from before the outage cannot close the breaker.
    epoch: u64,
}

/// The permission for one attempt, with the epoch in which the attempt was admitted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    epoch: u64,
}

/// A change of state that the result of an attempt has caused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transition {
    Opened,
    ProbeFailed,
    Closed,
}

impl Circuit {
    /// True unless the breaker is closed. So it is also true while a probe runs.
    pub(super) fn is_open(&self) -> bool {
        self.probe_at.is_some()
    }

    /// The time until a call is admitted; `None` if calls are admitted now.
    pub(super) fn time_until_admission(&self, now: Duration) -> Option<Duration> {
        let probe_at = self.probe_at?;
        (probe_at > now).then(|| probe_at - now)
    }

    /// Admits an attempt that ends within `timeout`, or returns the time until one may be admitted.
    pub(super) fn admit(&mut self, now: Duration, timeout: Duration) -> Result<Ticket, Duration> {
        if let Some(wait) = self.time_until_admission(now) {
            return Err(wait);
        }
        if self.is_open() {
            // This attempt is the probe. No other call is admitted while the probe may still be running.
            let probe_end = now.saturating_add(timeout).saturating_add(PROBE_GRACE);
            self.begin_epoch(Some(probe_end));
        }
        Ok(Ticket { epoch: self.epoch })
    }

    /// Records that the system has answered an attempt, which closes an open breaker.
    pub(super) fn record_answer(&mut self, ticket: Ticket) -> Option<Transition> {
        if ticket.epoch != self.epoch {
            return None;
        }
        self.failures = 0;
        if !self.is_open() {
            return None;
        }
        self.begin_epoch(None);
        Some(Transition::Closed)
    }

    /// Records that an attempt has failed. Returns the transition if that opens the breaker, or keeps it open.
    pub(super) fn record_failure(
        &mut self,
        ticket: Ticket,
        settings: Breaker,
        now: Duration,
    ) -> Option<Transition> {
        if ticket.epoch != self.epoch {
            return None;
        }
        self.failures = self.failures.saturating_add(1);
        let transition = if self.is_open() {
            Transition::ProbeFailed
        } else if self.failures >= settings.failures {
            Transition::Opened
        } else {
            return None;
        };
        self.begin_epoch(Some(now.saturating_add(settings.open_for)));
        Some(transition)
    }

    /// Ends an attempt without a result. If it was the probe, the next call becomes the probe.
    pub(super) fn abandon(&mut self, ticket: Ticket) {
        if ticket.epoch == self.epoch && self.is_open() {
            self.begin_epoch(Some(Duration::ZERO));
        }
    }

    fn begin_epoch(&mut self, probe_at: Option<Duration>) {
        self.probe_at = probe_at;
        self.epoch += 1;
    }
}

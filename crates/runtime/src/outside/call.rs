//! The path of one call: circuit breaker, concurrency limit, rate limit, timeout, retry.

use std::fmt;
use std::time::Duration;

use catga_core::{CallSite, Context, Fault, FaultCode};
use catga_host::{Backoff, timeout};
use tokio::sync::SemaphorePermit;

use super::dependency::BreakerPermit;
use super::{Outside, OutsideError};

const LOG_TARGET: &str = "catga_runtime::jobs::outside::call";

/// How long a delivery, a send or a step sleeps for a token. For a longer wait it is rescheduled.
const TOKEN_WAIT_MAX: Duration = Duration::from_secs(1);

/// The longest random delay of a job after the open time of a breaker.
const PROBE_SPREAD: Duration = Duration::from_secs(1);

impl<E: fmt::Display> Outside<E> {
    /// Calls the other system; `call` makes one attempt. All attempts end within a deadline that the caller of the
    /// current handler has set.
    ///
    /// A delivery, a send or a step that fails after [`NotCalled`](OutsideError::NotCalled), or after a failure that
    /// leaves the circuit breaker open, runs again when a call is possible. That does not count as an attempt, except
    /// at an open breaker for a step with a retry policy of its own.
    ///
    /// # Errors
    /// The error of the last attempt, or why there was none.
    ///
    /// # Cancel safety
    /// Dropping the future drops the running attempt, which may have had an effect.
    pub async fn call<T, F>(&self, mut call: impl FnMut() -> F) -> Result<T, OutsideError<E>>
    where
        F: Future<Output = Result<T, E>>,
    {
        let site = CallSite::current();
        let host = self.dependency.host();
        if site == CallSite::Transaction {
            return Err(OutsideError::NotCalled(self.in_transaction()));
        }
        let deadline = Context::current().deadline.map(|left| host.now().saturating_add(left));
        let mut attempts = 0;
        let mut last_error = None;
        loop {
            let error = match self.admit(site, deadline).await {
                Ok(permit) => match self.attempt(permit, call()).await {
                    Ok(value) => return Ok(value),
                    Err(error) => error,
                },
                Err(fault) => {
                    if let Some(wait) = fault.retry_after() {
                        self.postpone(wait);
                    }
                    // An earlier attempt may have had an effect.
                    return Err(last_error.unwrap_or(OutsideError::NotCalled(fault)));
                }
            };
            attempts += 1;
            let delay = self.retry_delay(&error, attempts);
            let delay =
                delay.filter(|delay| site == CallSite::Other && *delay < self.left(deadline));
            let Some(delay) = delay else { return Err(error) };
            tracing::debug!(target: LOG_TARGET, name = self.dependency.name, attempts, %error, "retrying a call in {delay:?}");
            last_error = Some(error);
            host.sleep(delay).await;
        }
    }

    async fn admit(
        &self,
        site: CallSite,
        deadline: Option<Duration>,
    ) -> Result<AttemptPermit<'_>, Fault> {
        let dependency = &*self.dependency;
        // Checked before queueing too, so that an outage is reported at once.
        if let Some(wait) = self.breaker_wait() {
            return Err(dependency.breaker_is_open(wait));
        }
        let permit = dependency.acquire(self.timeout.min(self.left(deadline))).await?;
        let token_wait_max = match site {
            // A rescheduled attempt would spend each new token on its first call, and never reach this call.
            CallSite::Attempt if CallSite::has_called() => {
                dependency.wait_for_token(self.left(deadline)).await;
                Duration::MAX
            }
            CallSite::Attempt => TOKEN_WAIT_MAX,
            CallSite::Other | CallSite::Transaction => Duration::ZERO,
        };
        let token_wait_max = token_wait_max.min(self.left(deadline));
        let wait = dependency.reserve_token(token_wait_max, site == CallSite::Attempt)?;
        if !wait.is_zero() {
            dependency.host().sleep(wait).await;
        }
        let timeout = self.timeout.min(self.left(deadline));
        if timeout.is_zero() {
            let message = format!("the deadline passed before `{}` was called", dependency.name);
            return Err(Fault::new(FaultCode::DeadlineBeforeStart, message));
        }
        let breaker = self.is_outage.as_ref().map(|_| dependency.admit(timeout)).transpose()?;
        CallSite::note_call();
        Ok(AttemptPermit { permit, breaker, timeout })
    }

    async fn attempt<T>(
        &self,
        permit: AttemptPermit<'_>,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, OutsideError<E>> {
        let dependency = &self.dependency;
        let metrics = &self.dependency.metrics;
        let AttemptPermit { permit: _permit, breaker, timeout: time } = permit;
        let (result, counter) = match timeout(dependency.host(), time, call).await {
            Ok(Ok(value)) => (Ok(value), &metrics.succeeded),
            Ok(Err(error)) => (Err(OutsideError::Failed(error)), &metrics.failed),
            Err(_) => {
                let message = format!("`{}` did not answer within {time:?}", dependency.name);
                let fault = Fault::new(FaultCode::DeadlineInDoubt, message);
                (Err(OutsideError::TimedOut(fault)), &metrics.timed_out)
            }
        };
        counter.inc();
        let Some((breaker, is_outage)) = breaker.zip(self.is_outage.as_ref()) else {
            return result;
        };
        match &result {
            // The short deadline of one caller must not open the breaker for all.
            Err(OutsideError::TimedOut(_)) if time < self.timeout => {}
            Err(OutsideError::Failed(error)) if !is_outage(error) => breaker.answered(),
            Ok(_) => breaker.answered(),
            Err(error) => {
                breaker.failed(&error.to_string());
                // Otherwise the failed probes of a long outage would use up the attempts of a delivery.
                if let Some(wait) = self.breaker_wait() {
                    self.postpone(wait);
                }
            }
        }
        result
    }

    /// Jobs return to an open breaker in a random order, so that one that always fails does not make each probe.
    fn postpone(&self, wait: Duration) {
        let spread = self.breaker_wait().map_or(Duration::ZERO, |_| {
            PROBE_SPREAD.min(wait) * (self.dependency.host().random() % 1000) as u32 / 1000
        });
        CallSite::postpone(wait.saturating_add(spread));
    }

    /// The delay before the next attempt; none if the call is not retried.
    fn retry_delay(&self, error: &OutsideError<E>, attempts: u32) -> Option<Duration> {
        let (retry, is_transient) = self.retry.as_ref()?;
        let is_final = matches!(error, OutsideError::Failed(error) if !is_transient(error));
        let (first, longest) = retry.delays_after(attempts)?;
        (!is_final && self.breaker_wait().is_none()).then(|| {
            Backoff::new(first, longest).delay(attempts - 1, self.dependency.host().random())
        })
    }

    fn breaker_wait(&self) -> Option<Duration> {
        self.is_outage.as_ref().and_then(|_| self.dependency.breaker_wait())
    }

    fn left(&self, deadline: Option<Duration>) -> Duration {
        deadline.map_or(Duration::MAX, |at| at.saturating_sub(self.dependency.host().now()))
    }

    #[cold]
    fn in_transaction(&self) -> Fault {
        Fault::internal(format!(
            "a handler with a `Tx` cannot call `{}`, since it runs again after each conflict; call it in a \
             subscriber, in a step of a saga, or in a command without a `Tx` that the handler sends with `tx.send`",
            self.dependency.name
        ))
    }
}

/// The permits and the timeout of a running attempt.
struct AttemptPermit<'a> {
    permit: SemaphorePermit<'a>,
    /// None without a circuit breaker.
    breaker: Option<BreakerPermit<'a>>,
    timeout: Duration,
}

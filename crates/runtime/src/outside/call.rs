//! Takes one call to an external system through the protections of its guard.
//!
//! Each attempt passes the circuit breaker, the concurrency limit and the rate limit, and then runs with a timeout.
//! What follows a refusal or a failure depends on the [`CallSite`], the kind of code that calls:
//!
//! | the caller is | after a failed attempt | if the breaker or a limit refuses |
//! |---|---|---|
//! | a query, or a command without a `Tx` | the guard retries, if it has `.retry` | the call fails |
//! | a work item | the node retries the item | the call fails, and the item is postponed |
//! | a handler with a `Tx` | never makes an attempt | |
//!
//! Here a *work item* is a delivery to a subscriber, a job or a saga step. A postponed item runs again when a call is
//! possible, and its failure does not use up one of its attempts. A job or a step that the breaker or the rate limit
//! has refused records nothing: it is [parked](crate::scheduler::waiting_room).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::{CallSite, Context, ErrorChain, Fault, FaultCode};
use tokio::sync::SemaphorePermit;

use super::dependency::{BreakerPermit, Claimant, TOKEN_WAIT_MAX};
use super::{Outside, OutsideError};
use crate::scheduler::gate::Gate;
use crate::scheduler::refusals;

/// What one admitted attempt needs in order to run: its permits and its timeout.
struct AttemptPermit<'a> {
    /// The attempt's place within the concurrency limit.
    concurrency: SemaphorePermit<'a>,
    /// `None` if the guard does not use the circuit breaker.
    breaker: Option<BreakerPermit<'a>>,
    /// The guard's timeout, or less if the caller's deadline is nearer.
    timeout: Duration,
}

impl<E: fmt::Display> Outside<E> {
    /// Calls the other system. The closure `call` makes one attempt. If the caller of the current handler has set a
    /// deadline, all attempts end within it.
    ///
    /// If this returns [`NotCalled`](OutsideError::NotCalled), or an error that leaves the circuit breaker open, the
    /// calling delivery, job or saga step may fail in turn. It is then postponed: the node runs it again when a call
    /// is possible, and the failed run does not count against its attempts. The exception is a step with its own retry
    /// policy: there, a run that fails at an open breaker does count.
    ///
    /// # Errors
    /// The error of the last attempt, or the reason why no attempt was made.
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
            return Err(OutsideError::NotCalled(self.fault_in_transaction()));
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
                        CallSite::postpone(wait);
                    }
                    // If an attempt was already made, return its error instead of `NotCalled`. `NotCalled` promises
                    // that nothing has happened, but that attempt may have had an effect.
                    return Err(last_error.unwrap_or(OutsideError::NotCalled(fault)));
                }
            };
            attempts += 1;

            let Some(delay) = self.retry_delay(&error, attempts) else { return Err(error) };
            // Do not retry within a work item, since the node retries the whole item. For other callers, retry only if
            // the delay ends before the deadline.
            let may_retry = site == CallSite::Other && delay < self.time_left(deadline);
            if !may_retry {
                return Err(error);
            }
            tracing::debug!(name = self.dependency.name, attempts, %error, "retrying a call in {delay:?}");
            last_error = Some(error);
            host.sleep(delay).await;
        }
    }

    /// Waits until one attempt may run. Fails if the breaker, a limit or the `deadline` does not allow one.
    async fn admit(
        &self,
        site: CallSite,
        deadline: Option<Duration>,
    ) -> Result<AttemptPermit<'_>, Fault> {
        let dependency = &*self.dependency;
        // Fail at once if the breaker is open, instead of first waiting at the limits. This is only a check: the
        // breaker's permit is taken at the end, after all waiting.
        if let Some(wait) = self.breaker_wait() {
            self.postpone_at_breaker(wait);
            return Err(dependency.refuse_at_breaker(wait));
        }
        let concurrency = dependency.acquire(self.timeout.min(self.time_left(deadline))).await?;

        self.take_token(site, deadline).await?;

        let timeout = self.timeout.min(self.time_left(deadline));
        if timeout.is_zero() {
            let message = format!("the deadline passed before `{}` was called", dependency.name);
            return Err(Fault::new(FaultCode::DeadlineBeforeStart, message));
        }
        let breaker = if self.uses_breaker() { Some(self.pass_breaker(timeout)?) } else { None };
        CallSite::note_call();
        Ok(AttemptPermit { concurrency, breaker, timeout })
    }

    /// Waits for a token of the rate limit, as long as the caller at `site` may.
    async fn take_token(&self, site: CallSite, deadline: Option<Duration>) -> Result<(), Fault> {
        let dependency = &*self.dependency;
        let is_attempt = site == CallSite::Attempt;
        let turn = if is_attempt { refusals::take_turn(&dependency.rate_turns) } else { None };
        let (claimant, wait_max) = if !is_attempt {
            (Claimant::Request, Duration::ZERO)
        } else if CallSite::has_called() {
            // This work item has made a call already, so wait for a token as long as the deadline allows. A postponed
            // item runs again from its beginning: it would spend the next token on its first call again, and never get
            // past this call.
            dependency.wait_for_token(self.time_left(deadline)).await;
            (Claimant::Postponed, Duration::MAX)
        } else if turn.is_some() {
            // Another caller may have taken a token since the turn was granted.
            (Claimant::ItemWithTurn, 2 * TOKEN_WAIT_MAX)
        } else if refusals::may_park() {
            (Claimant::NewWork, TOKEN_WAIT_MAX)
        } else {
            (Claimant::Postponed, TOKEN_WAIT_MAX)
        };

        let reserved = dependency.reserve_token(wait_max.min(self.time_left(deadline)), claimant);
        drop(turn);
        let wait = reserved.inspect_err(|fault| {
            postpone_at(&dependency.rate_gate, fault.retry_after().unwrap_or_default());
        })?;
        if !wait.is_zero() {
            if is_attempt {
                // A concurrent call of this attempt must wait for its token too. Nothing has had an effect yet.
                CallSite::note_call();
                catga_vocabulary::count_side_effects(-1);
            }
            dependency.host().sleep(wait).await;
        }
        Ok(())
    }

    fn pass_breaker(&self, timeout: Duration) -> Result<BreakerPermit<'_>, Fault> {
        let _turn = refusals::take_turn(&self.dependency.breaker_turns);
        self.dependency.pass_breaker(timeout).inspect_err(|fault| {
            self.postpone_at_breaker(fault.retry_after().unwrap_or_default());
        })
    }

    /// Runs one attempt, and records its result in the metrics and in the circuit breaker.
    async fn attempt<T>(
        &self,
        permit: AttemptPermit<'_>,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, OutsideError<E>> {
        let dependency = &self.dependency;
        let metrics = &self.dependency.metrics;
        let AttemptPermit { concurrency: _concurrency, breaker, timeout: time_limit } = permit;
        let (result, counter) = match timeout(dependency.host(), time_limit, call).await {
            Ok(Ok(value)) => (Ok(value), &metrics.succeeded),
            Ok(Err(error)) => (Err(OutsideError::Failed(error)), &metrics.failed),
            Err(_) => {
                let message = format!("`{}` did not answer within {time_limit:?}", dependency.name);
                let fault = Fault::new(FaultCode::DeadlineInDoubt, message);
                (Err(OutsideError::TimedOut(fault)), &metrics.timed_out)
            }
        };
        counter.inc();

        let Some((breaker, is_outage)) = breaker.zip(self.is_outage.as_ref()) else {
            return result;
        };
        match &result {
            // Do not count a timeout if the caller's deadline has shortened the attempt. One caller with a tight
            // deadline must not open the breaker for everyone.
            Err(OutsideError::TimedOut(_)) if time_limit < self.timeout => {}
            // An error such as a declined card shows that the system is up.
            Err(OutsideError::Failed(error)) if !is_outage(error) => breaker.record_answer(),
            Ok(_) => breaker.record_answer(),
            Err(error) => {
                breaker.record_failure(&ErrorChain::of_display(error).text);
                // If the breaker is open now, postpone the work item, so that this failure does not count against its
                // attempts. During a long outage, an item may be the *probe* (the one call that tests the system) many
                // times, and would otherwise run out of attempts.
                if let Some(wait) = self.breaker_wait() {
                    self.postpone_at_breaker(wait);
                }
            }
        }
        result
    }

    /// Postpones the current work item until the open breaker admits a call, which it does after `wait`.
    fn postpone_at_breaker(&self, wait: Duration) {
        postpone_at(&self.dependency.breaker_gate, self.dependency.with_probe_spread(wait));
    }

    /// The delay before the next attempt. `attempts` have been made so far, and the last one failed with `error`.
    ///
    /// Returns `None` if the guard does not retry, the attempts are used up, the error is not transient, or the breaker
    /// is open.
    fn retry_delay(&self, error: &OutsideError<E>, attempts: u32) -> Option<Duration> {
        let policy = self.retry.as_ref()?;
        let is_final =
            matches!(error, OutsideError::Failed(error) if !(policy.is_transient)(error));
        if is_final || !policy.settings.allows_more_than(attempts) || self.breaker_wait().is_some()
        {
            return None;
        }
        Some(policy.settings.delay_after(attempts, self.dependency.host().random()))
    }

    fn uses_breaker(&self) -> bool {
        self.is_outage.is_some()
    }

    /// The time until the circuit breaker admits a call. `None` if it admits one now, or if this guard does not use it.
    fn breaker_wait(&self) -> Option<Duration> {
        if self.uses_breaker() { self.dependency.breaker_wait() } else { None }
    }

    /// The time until `deadline`, which is a reading of the host's clock. Unlimited without a deadline.
    fn time_left(&self, deadline: Option<Duration>) -> Duration {
        deadline.map_or(Duration::MAX, |at| at.saturating_sub(self.dependency.host().now()))
    }

    #[cold]
    fn fault_in_transaction(&self) -> Fault {
        Fault::internal(format!(
            "a handler with a `Tx` cannot call `{}`, since it runs again after each conflict; call it in a \
             subscriber, in a step of a saga, or in a command without a `Tx` that the handler sends with `tx.send`",
            self.dependency.name
        ))
    }
}

/// Postpones the current work item by `wait`, or parks it at `gate`. Has no effect on a caller that is not an item.
fn postpone_at(gate: &Arc<Gate>, wait: Duration) {
    if CallSite::current() == CallSite::Attempt {
        CallSite::postpone(wait);
        refusals::note(gate, wait);
    }
}

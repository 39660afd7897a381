use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};

use super::link::{Link, LinkState, OpenStep};
use super::{AttemptError, FailedAttempt, RequestId, Saga, SagaInfo, StepRequest, StepResult};
use crate::fault::quote::quoting;
use crate::{CatchPanic, CurrentCall, HashKey, IdCheck, JobHandle, StreamName, Timestamp};

/// How often a function may wake itself between two results. Combinators do so a few times.
const POLLS_MAX: usize = 100_000;

/// The answer of a saga function, or a description of the rule that it violated.
pub type FunctionEnd = Result<StepResult, String>;

/// Polls the function of a saga. The function proceeds only by the results that its owner delivers, so the same
/// results in the same order lead to the same requests.
///
/// ```
/// # use catga_vocabulary::saga::{Driver, SagaInfo, StepResult};
/// # fn example(info: SagaInfo, now: catga::Timestamp) {
/// let mut driver = Driver::new(info, async |saga: catga::Saga| {
///     saga.sleep(std::time::Duration::from_secs(1)).await;
///     Ok(StepResult::Reply("done".into()))
/// });
/// while driver.poll().is_none() {
///     for (id, _request) in driver.take_requests() {
///         driver.deliver(id, StepResult::Reply("".into()), now);
///     }
/// }
/// # }
/// ```
pub struct Driver {
    link: Arc<Link>,
    waker: Waker,
    function: Pin<Box<dyn Future<Output = FunctionEnd> + Send>>,
    /// The recorded context, so that a replay sees the same one as the first run.
    call: CurrentCall,
    end: Option<FunctionEnd>,
}

impl Driver {
    /// A driver of `function`, which is not polled yet.
    pub fn new<F, R>(info: SagaInfo, function: impl FnOnce(Saga<F>) -> R) -> Self
    where
        R: Future<Output = FunctionEnd> + Send + 'static,
    {
        let call = CurrentCall::of(&info.context);
        let link = Link::new(info);
        let function = Box::pin(function(Saga { link: Arc::clone(&link), format: PhantomData }));
        Self { waker: Arc::clone(&link).into(), link, function, call, end: None }
    }

    /// Sets the salt of [`Saga::id`], before the first poll. Zero is no salt.
    #[must_use]
    pub fn with_id_salt(self, salt: u64) -> Self {
        self.link.lock().id_salt = salt;
        self
    }

    /// Makes [`Saga::id`] depend on a secret in place of the salt; called by the runtime before the first poll.
    #[doc(hidden)]
    #[must_use]
    pub fn with_id_key(self, key: Option<HashKey>) -> Self {
        self.link.lock().id_key = key;
        self
    }

    /// Makes [`Saga::id`] draw each id until `check` takes it; called by the runtime before the first poll.
    #[doc(hidden)]
    pub fn set_id_check(&mut self, check: Arc<IdCheck>) {
        self.link.lock().id_check = Some(check);
    }

    /// Polls the function until it waits for a result or a call. Returns its outcome once it has ended.
    pub fn poll(&mut self) -> Option<&FunctionEnd> {
        if self.end.is_none() {
            self.wake_steps();
            let Self { link, waker, function, call, .. } = self;
            let (answer, mut state) = poll_function(link, || {
                let mut function = CatchPanic::new(&mut *function);
                let polled =
                    call.enter(|| Pin::new(&mut function).poll(&mut Context::from_waker(waker)));
                polled.map(|end| {
                    end.unwrap_or_else(|panic| Err(quoting("the function panicked", &panic)))
                })
            });
            state.is_driving = false;
            let is_awaited = |step: &OpenStep| step.waker.is_some();
            if answer.is_none() && (state.is_function_woken || !state.open.values().any(is_awaited))
            {
                state.awaits_no_step();
            }
            if answer.is_some() || state.violation.is_some() {
                self.end = state.violation.take().map(Err).or(answer);
            }
        }
        self.end.as_ref()
    }

    /// Ready when [`poll`](Self::poll) has something to do.
    pub fn poll_woken(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.link.lock();
        if self.end.is_none() && (!state.woken.is_empty() || state.violation.is_some()) {
            return Poll::Ready(());
        }
        state.owner = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Takes the new requests, in order.
    pub fn take_requests(&mut self) -> impl Iterator<Item = (RequestId, StepRequest)> + use<> {
        self.take_boxed_requests().map(|(id, request)| (id, *request))
    }

    /// Like [`take_requests`](Self::take_requests), but boxed for storage, since a request is large.
    pub fn take_boxed_requests(
        &mut self,
    ) -> impl Iterator<Item = (RequestId, Box<StepRequest>)> + use<> {
        let requests = std::mem::take(&mut self.link.lock().requests).into_iter();
        requests.filter_map(|(id, request)| Some((id, request?)))
    }

    /// Takes the names of the [ids](Saga::id) that the function has asked for outside of calls. Each is the key of
    /// a stream name.
    pub fn take_ids(&mut self) -> Vec<StreamName> {
        std::mem::take(&mut self.link.lock().ids)
    }

    /// True if the function has declared the step `label` as [removed](Saga::removed).
    pub fn is_removed(&self, label: &str) -> bool {
        let covers = |name: &String| {
            let rest = label.strip_prefix(name.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.link.lock().removed.iter().any(covers)
    }

    /// Takes the requests whose steps the function has dropped.
    pub fn take_dropped(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.link.lock().dropped)
    }

    /// Takes the oldest finished attempt at a call. The function has not seen its result.
    pub fn take_ended_call(&mut self) -> Option<(RequestId, Result<StepResult, AttemptError>)> {
        let (id, result) = self.take_ended_call_with_fault()?;
        Some((id, result.map_err(|failed| failed.error)))
    }

    /// As [`take_ended_call`](Self::take_ended_call), and keeps the fault of an error; called by the runtime.
    #[doc(hidden)]
    pub fn take_ended_call_with_fault(
        &mut self,
    ) -> Option<(RequestId, Result<StepResult, FailedAttempt>)> {
        self.link.lock().ended_calls.pop_front()
    }

    /// Delivers a step's result, which was recorded at the time `at`.
    pub fn deliver(&mut self, id: RequestId, result: StepResult, at: Timestamp) {
        let mut state = self.link.lock();
        state.change(id, |step| {
            step.result = Some(result);
            step.is_calling = false;
        });
        state.now = state.now.max(at);
    }

    /// Starts an attempt at a call.
    pub fn start_call(&mut self, id: RequestId) {
        self.link.lock().change(id, |step| {
            step.attempts += 1;
            step.is_calling = true;
        });
    }

    /// Sets how many attempts at a call have failed, for [`Context::attempt`](crate::Context::attempt); called by the
    /// runtime.
    #[doc(hidden)]
    pub fn set_failed_attempts(&mut self, id: RequestId, failed_attempts: u32) {
        if let Some(step) = self.link.lock().open.get_mut(&id) {
            step.failed_attempts = failed_attempts;
        }
    }

    /// Sets the job within which the calls run; called by the runtime.
    #[doc(hidden)]
    pub fn set_job(&mut self, job: JobHandle) {
        self.link.lock().job = job;
    }

    /// Drops the running attempt at a call, if there is one.
    pub fn abort_call(&mut self, id: RequestId) {
        let mut state = self.link.lock();
        if state.open.get(&id).is_some_and(|step| step.is_calling) {
            state.change(id, |step| step.is_calling = false);
        }
    }

    /// Wakes a step, and returns whether the function awaits it. The function may merely hold the step, such as the
    /// loser of a `select`.
    pub fn probe(&mut self, id: RequestId) -> bool {
        self.link.lock().change(id, |_| ());
        self.poll();
        self.is_awaited(id)
    }

    /// False if the function has not polled the step since it was last woken.
    pub fn is_awaited(&self, id: RequestId) -> bool {
        self.link.lock().open.get(&id).is_some_and(|step| step.waker.is_some())
    }

    fn wake_steps(&self) {
        let mut state = self.link.lock();
        state.is_driving = true;
        let LinkState { woken, open, .. } = &mut *state;
        let waker_of = |id| open.get_mut(&id)?.waker.take();
        if woken.len() > 1 {
            let wakers: Vec<_> = woken.drain(..).filter_map(waker_of).collect();
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        } else if let Some(waker) = woken.pop().and_then(waker_of) {
            // The usual case, which needs no allocation.
            drop(state);
            waker.wake();
        }
    }
}

/// Calls `poll` as long as the function is woken. Returns its outcome, if it has ended, and the lock guard.
fn poll_function(
    link: &Link,
    mut poll: impl FnMut() -> Poll<FunctionEnd>,
) -> (Option<FunctionEnd>, MutexGuard<'_, LinkState>) {
    for _ in 0..POLLS_MAX {
        let mut state = link.lock();
        if !std::mem::take(&mut state.is_function_woken) {
            return (None, state);
        }
        drop(state);
        if let Poll::Ready(end) = poll() {
            return (Some(end), link.lock());
        }
    }
    (None, link.lock())
}

crate::debug_struct!(Driver, |driver| saga: driver.link.info.stream);

//! The steps of a saga, as its function awaits them. [`next_all`] waits for several events at once.

mod next_all;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

pub use self::next_all::{NextAll, Waits};
use super::call::ExternalCall;
use super::link::Link;
use super::{Action, RequestId, StepRequest, StepResult};
use crate::fault::quote::quoting;
use crate::stream::checked_name;
use crate::{
    Answer, Command, CurrentCall, Due, EncodedCommand, Fault, RecordedEvent, Retry, StreamEvent,
    StreamKey,
};

/// A step of a saga: set its options and await it, alone or in `join!`, `select` and `FuturesUnordered`.
///
/// A step gets attempts and a result only while the function awaits it.
/// Dropping a step abandons it. An abandoned call is compensated, and an abandoned child is cancelled.
///
/// If the function begins a call and then awaits something else for over 5 minutes, the call is repeated. A step cannot
/// read the number of its attempt.
///
/// ```
/// # use catga::prelude::*;
/// # async fn example(saga: &Saga, reserve: impl catga::Command, release: impl catga::Command) {
/// let reserved = saga
///     .send(reserve)
///     .named("reserve")
///     .within(std::time::Duration::from_secs(30))
///     .compensate(release)
///     .await;
/// # }
/// ```
#[must_use = "a step that is not awaited does not run"]
pub struct Step<'s, T> {
    untyped: UntypedStep<'s>,
    decode: fn(StepResult) -> Result<T, String>,
}

/// The part of a step that is independent of the result type, so that it is compiled once.
struct UntypedStep<'s> {
    link: &'s Arc<Link>,
    /// Some until the first poll.
    request: Option<Result<Box<StepRequest>, String>>,
    /// Some from the first poll until the step completes.
    id: Option<RequestId>,
    label: String,
    call: Option<ExternalCall<'s>>,
}

impl<'s, T> Step<'s, T> {
    pub(super) fn new(
        link: &'s Arc<Link>,
        request: Result<StepRequest, String>,
        decode: fn(StepResult) -> Result<T, String>,
    ) -> Self {
        let request = Some(request.map(Box::new));
        let label = String::new();
        Self { untyped: UntypedStep { link, request, id: None, label, call: None }, decode }
    }

    pub(super) fn calling(mut self, call: ExternalCall<'s>) -> Self {
        self.untyped.call = Some(call);
        self
    }

    /// Matches the recorded result by `name` instead of the input, so that a later release may change the input. Names
    /// must be unique within a run.
    ///
    /// A release may name a step that had no name, if its input stays. After a command's `version` was raised, an
    /// unnamed step is found only if its input had at most 512 bytes.
    pub fn named(self, name: &(impl StreamKey + ?Sized)) -> Self {
        self.change(|request| checked_name(name).map(|name| request.name = Some(name)))
    }

    /// Sets the command that compensates the step if the saga fails or is cancelled.
    ///
    /// For a call and a command without a `Tx`, it is recorded before the first attempt. It then also runs if the
    /// step did not succeed, so it must accept that there is nothing to compensate.
    ///
    /// The command cannot be a saga. Compensations run one at a time, and are retried like steps. That of a child also
    /// runs if the child replied after it was abandoned or timed out.
    pub fn compensate<C: Command>(self, command: C) -> Self {
        self.change(|request| {
            let command =
                EncodedCommand::of(&command).map_err(|fault| fault.message().to_owned())?;
            match request.compensation.replace(command) {
                Some(_) => Err("it has two compensations".to_owned()),
                None => Ok(()),
            }
        })
    }

    /// Lets the saga go on while the application that runs this command cannot say whether it has run. The step then
    /// times out at once, and is compensated after the other steps. A step within one application never has to wait.
    pub fn detached(self) -> Self {
        self.change(|request| {
            request.is_detached = true;
            Ok(())
        })
    }

    /// Declares that a release has added this step, or has moved it before other steps. Without that, a saga that has
    /// recorded later steps pauses, since this one may be one of them under another name.
    ///
    /// Remove the mark once the older sagas have ended. While it is there, a rename of this step goes unnoticed.
    pub fn added(self) -> Self {
        self.change(|request| {
            request.is_added = true;
            Ok(())
        })
    }

    /// Lets the saga go on if this wait or child may miss an event, for example one that a dropped `join` has received.
    /// Without that, the saga pauses.
    ///
    /// The node finds a dropped event by an extra replay, and stops looking in a run once those replays have had 10,000
    /// steps. It cannot see that a function ignores an event which it has got.
    pub fn may_miss_events(self) -> Self {
        self.change(|request| {
            request.may_miss_events = true;
            Ok(())
        })
    }

    fn change(mut self, change: impl FnOnce(&mut StepRequest) -> Result<(), String>) -> Self {
        self.untyped.change(change);
        self
    }
}

impl<T, E> Step<'_, Result<T, E>> {
    /// Ends the step with the fault `step-timed-out` if it has no result after `duration`, counted across all
    /// attempts. The time in which the step waits for its turn behind parallel steps does not count.
    ///
    /// It replaces `limits.attempt_timeout` and `limits.retry_period`. An attempt at a command with a `Tx` still ends
    /// after `limits.deadline`.
    pub fn within(mut self, duration: Duration) -> Self {
        self.untyped.limit_time(duration);
        self
    }
}

impl<E: StreamEvent> Step<'_, Result<E, Fault>> {
    /// Lets a wait for an event also end with an [imported](RecordedEvent::is_imported) one.
    pub fn imported_events(self) -> Self {
        self.change(|request| {
            let Action::Event(matcher) = &mut request.action else {
                return Err("only `next` waits for events".to_owned());
            };
            matcher.matches = RecordedEvent::has_name_of::<E>;
            Ok(())
        })
    }
}

impl<T, E> Step<'_, Answer<T, E>> {
    /// Retries the step by this policy, and ends it with the fault `step-timed-out` when the last attempt has failed.
    /// Without a policy, a step is retried for a day, and then pauses its saga.
    ///
    /// An attempt counts also if an open circuit breaker has stopped its call. It does not if it only waits for a rate
    /// limit, or if a crash or an outage of Catga has ended it.
    ///
    /// With [`within`](Self::within) too, the earlier limit ends the step, and one attempt may take all of that time. A
    /// command of another application that has no compensation ends only once that application says whether it has run.
    /// A child saga is never retried, so a policy for one pauses its parent.
    ///
    /// The policy does not limit the attempts at the step's compensation. The other system may see more calls than the
    /// policy allows: a crash repeats an attempt, and one attempt at another application may run its handler several
    /// times.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # use std::time::Duration;
    /// use catga::resilience::Retry;
    ///
    /// # async fn text_customer() -> Answer<()> { Ok(()) }
    /// # async fn example(saga: &Saga) {
    /// let retry = Retry::new(3, Duration::from_secs(10));
    /// let is_sent = saga.run("text", text_customer).retry(retry).await.is_ok();
    /// # }
    /// ```
    pub fn retry(self, retry: Retry) -> Self {
        let due = Due::After(retry.delay_max).checked(self.untyped.link.info.began);
        self.change(|request| due.map(|_| request.retry = Some(retry)))
    }
}

impl<T> Future for Step<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let Some(result) = self.untyped.poll(cx) else { return Poll::Pending };
        let decoded = (self.decode)(result);
        let label = std::mem::take(&mut self.untyped.label);
        let mut state = self.untyped.link.lock();
        match decoded {
            Ok(value) => {
                state.last_step = Some(label);
                Poll::Ready(value)
            }
            Err(why) => {
                let own = format!("cannot decode the recorded result of `{label}`");
                state.violate(quoting(&own, &why));
                Poll::Pending
            }
        }
    }
}

impl UntypedStep<'_> {
    fn change(&mut self, change: impl FnOnce(&mut StepRequest) -> Result<(), String>) {
        let Self { link, request, label, .. } = self;
        let (changed, label) = match request {
            Some(Ok(request)) => (change(request), request.label()),
            Some(Err(_)) => return,
            None => (Err("its options change after it was polled".to_owned()), label.as_str()),
        };
        if let Err(why) = changed {
            link.lock().violate(quoting(&format!("invalid step `{label}`"), &why));
        }
    }

    fn limit_time(&mut self, duration: Duration) {
        let due = Due::After(duration).checked(self.link.info.began);
        self.change(|request| due.map(|_| request.within = Some(duration)));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Option<StepResult> {
        let mut state = self.link.lock();
        if let Some(request) = self.request.take() {
            self.label = request.as_deref().map_or("", StepRequest::label).to_owned();
            self.id = state.request(request);
        }
        let id = self.id?;
        let open = state.open.entry(id).or_default();
        if let Some(result) = open.result.take() {
            state.open.remove(&id);
            state.succeeded.extend(result.is_success().then_some(id));
            drop(state);
            self.id = None;
            self.call = None;
            return Some(result);
        }
        open.waker = Some(cx.waker().clone());
        let attempt = open.is_calling.then_some(open.attempts);
        let failed_attempts = open.failed_attempts;
        drop(state);
        if let Some(call) = &mut self.call {
            CurrentCall::of_retry(failed_attempts).enter(|| call.poll(self.link, id, attempt));
        }
        None
    }
}

impl Drop for UntypedStep<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let mut state = self.link.lock();
        state.open.remove(&id);
        match state.requests.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(index) => state.requests[index].1 = None,
            Err(_) => state.dropped.push(id),
        }
    }
}

crate::debug_struct!([T] Step<'_, T>, |step| request: step.untyped.request);

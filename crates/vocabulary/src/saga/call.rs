use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use super::link::Link;
use super::{FailedAttempt, RequestId, StepResult};

type AttemptFuture<'s> =
    Pin<Box<dyn Future<Output = Result<StepResult, FailedAttempt>> + Send + 's>>;

/// The closure of [`Saga::run`](super::Saga::run). It borrows from the function, so its attempts run within its step.
pub(super) struct ExternalCall<'s> {
    start: Box<dyn FnMut() -> AttemptFuture<'s> + Send + 's>,
    attempt: Option<Attempt<'s>>,
}

struct Attempt<'s> {
    number: u32,
    future: AttemptFuture<'s>,
    waker: Waker,
}

impl<'s> ExternalCall<'s> {
    pub(super) fn new(start: impl FnMut() -> AttemptFuture<'s> + Send + 's) -> Self {
        Self { start: Box::new(start), attempt: None }
    }

    /// Polls the attempt `number`, and drops any other one. Its result goes to the driver.
    pub(super) fn poll(&mut self, link: &Arc<Link>, id: RequestId, number: Option<u32>) {
        self.attempt.take_if(|attempt| Some(attempt.number) != number);
        let Some(number) = number else { return };
        let mut job = {
            let mut state = link.lock();
            state.is_in_call = true;
            state.job.clone()
        };
        let polled = job.enter(|| {
            let attempt = self.attempt.get_or_insert_with(|| {
                let waker = Arc::new(CallWaker { link: Arc::downgrade(link), id }).into();
                Attempt { number, future: (self.start)(), waker }
            });
            attempt.future.as_mut().poll(&mut Context::from_waker(&attempt.waker))
        });
        self.attempt.take_if(|_| polled.is_ready());
        let mut state = link.lock();
        state.is_in_call = false;
        if let Poll::Ready(result) = polled {
            state.open.entry(id).or_default().is_calling = false;
            // A replay would not have this wake-up, so it would poll a `FuturesUnordered` in another order.
            state.woken.retain(|woken| *woken != id);
            state.ended_calls.push_back((id, result));
        }
    }
}

/// Wakes a call through the driver, so that the driver can distinguish it from a future that is not a step.
struct CallWaker {
    link: Weak<Link>,
    id: RequestId,
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        if let Some(link) = self.link.upgrade() {
            link.wake_owner(|state| {
                let is_calling = state.open.get(&self.id).is_some_and(|step| step.is_calling);
                state.woken.extend(is_calling.then_some(self.id));
            });
        }
    }
}

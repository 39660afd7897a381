//! The wait for several events, which takes all of them or none.
//!
//! Each wait is an ordinary step. The steps share a [group](crate::saga::EventMatcher::group), and the runtime records
//! no event for a group until it has found one for each of its steps.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use super::{Step, UntypedStep};
use crate::fault::quote::quoting;
use crate::saga::{Action, StepResult};
use crate::{Fault, StreamEvent};

/// The results of the waits of a group, in their order.
type Results = std::vec::IntoIter<StepResult>;

/// The future of [`Saga::next_all`](crate::saga::Saga::next_all). Its result is the events, or the first fault of a
/// wait.
#[must_use = "a step that is not awaited does not run"]
pub struct NextAll<'s, T> {
    waits: Vec<UntypedStep<'s>>,
    /// The result of each wait; empty before the first poll.
    results: Vec<Option<StepResult>>,
    decode: fn(&mut Results) -> Result<T, String>,
}

/// The argument of [`Saga::next_all`](crate::saga::Saga::next_all): a tuple or a `Vec` of waits for events.
#[diagnostic::on_unimplemented(
    message = "`next_all` takes a tuple of two to six `saga.next(…)`, or a `Vec` of them"
)]
pub trait Waits<'s> {
    /// The events, in the order of the waits.
    type Events;

    /// Combines the waits; called by `next_all`.
    #[doc(hidden)]
    fn into_group(self) -> NextAll<'s, Self::Events>;
}

impl<'s, E: StreamEvent> Waits<'s> for Vec<Step<'s, Result<E, Fault>>> {
    type Events = Vec<E>;

    fn into_group(self) -> NextAll<'s, Self::Events> {
        let waits = self.into_iter().map(|wait| wait.untyped).collect();
        NextAll::new(waits, |results| results.map(decode::<E>).collect())
    }
}

macro_rules! waits_in_tuple {
    ($($event:ident $index:tt),+) => {
        impl<'s, $($event: StreamEvent),+> Waits<'s> for ($(Step<'s, Result<$event, Fault>>,)+) {
            type Events = ($($event,)+);

            fn into_group(self) -> NextAll<'s, Self::Events> {
                NextAll::new(vec![$(self.$index.untyped),+], |results| {
                    Ok(($(decode::<$event>(results.next().expect("each wait has a result"))?,)+))
                })
            }
        }
    };
}

waits_in_tuple!(A 0, B 1);
waits_in_tuple!(A 0, B 1, C 2);
waits_in_tuple!(A 0, B 1, C 2, D 3);
waits_in_tuple!(A 0, B 1, C 2, D 3, E 4);
waits_in_tuple!(A 0, B 1, C 2, D 3, E 4, F 5);

/// Decodes the result of a wait that has not failed.
fn decode<E: StreamEvent>(result: StepResult) -> Result<E, String> {
    result.event::<E>()?.map_err(|fault| fault.to_string())
}

impl<'s, T> NextAll<'s, T> {
    fn new(waits: Vec<UntypedStep<'s>>, decode: fn(&mut Results) -> Result<T, String>) -> Self {
        Self { waits, results: Vec::new(), decode }
    }

    /// Ends the wait with the fault `step-timed-out` unless all events have arrived after `duration`. It has then taken
    /// none of them. The fault names the first wait that lacks its event.
    pub fn within(mut self, duration: Duration) -> Self {
        for wait in &mut self.waits {
            wait.limit_time(duration);
        }
        self
    }

    /// Makes the waits a group, which is named after the request of the first one.
    fn form_group(&mut self) {
        let group = self.waits.first().map(|first| first.link.lock().next_request());
        for wait in &mut self.waits {
            wait.change(|request| {
                if let Action::Event(matcher) = &mut request.action {
                    matcher.group = group;
                }
                Ok(())
            });
        }
        self.results = vec![None; self.waits.len()];
    }
}

impl<T> Future for NextAll<'_, T> {
    type Output = Result<T, Fault>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        if this.results.is_empty() {
            this.form_group();
        }

        let mut failure = None;
        for (wait, result) in this.waits.iter_mut().zip(&mut this.results) {
            if result.is_none() {
                *result = wait.poll(cx);
            }
            if let Some(StepResult::Fault(fault)) = result {
                failure = Some(fault.clone());
            }
        }
        if let Some(fault) = failure {
            // Abandons the other waits.
            this.waits.clear();
            return Poll::Ready(Err(fault));
        }
        if this.results.iter().any(Option::is_none) {
            return Poll::Pending;
        }

        let results: Vec<_> = this.results.iter().flatten().cloned().collect();
        match (this.decode)(&mut results.into_iter()) {
            Ok(events) => Poll::Ready(Ok(events)),
            Err(why) => {
                let why = quoting("cannot decode a recorded event of `next_all`", &why);
                this.waits[0].link.lock().violate(why);
                Poll::Pending
            }
        }
    }
}

crate::debug_struct!([T] NextAll<'_, T>, |next| waits: next.waits.len());

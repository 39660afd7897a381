//! The scope around a handler with a [`Tx`](crate::Tx), and what a thread notes about the code that it polls.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

use super::call_site::State;
use crate::dispatch::{is_command, panicked};
use crate::{Answer, CallSite, Context, Request, ViewSet, panic_message};

thread_local! {
    pub(super) static NOTES: Notes = const {
        Notes {
            site: Cell::new(State::at(CallSite::Other)),
            views: Cell::new(0),
            has_unkeyed_call: Cell::new(false),
        }
    };
}

/// What is known about the future that this thread polls.
pub(super) struct Notes {
    pub(super) site: Cell<State>,
    /// The views that it has read.
    pub(super) views: Cell<u64>,
    has_unkeyed_call: Cell<bool>,
}

/// What one run of a handler has done outside of its [`Tx`](crate::Tx).
#[derive(Debug, Default)]
pub struct HandlerScope {
    views: ViewSet,
    has_unkeyed_call: bool,
}

impl HandlerScope {
    /// Polls the handler of `command` at the site [`Transaction`](CallSite::Transaction). A panic is its answer.
    #[inline]
    pub fn poll<R, E>(
        &mut self,
        command: &str,
        poll: impl FnOnce() -> Poll<Answer<R, E>>,
    ) -> Poll<Answer<R, E>> {
        let polled = NOTES.with(|notes| {
            let site = notes.site.replace(State::at(CallSite::Transaction));
            let views = notes.views.replace(self.views.0);
            let has_unkeyed_call = notes.has_unkeyed_call.replace(self.has_unkeyed_call);
            let polled = catch_unwind(AssertUnwindSafe(poll));
            notes.site.set(site);
            self.has_unkeyed_call = notes.has_unkeyed_call.replace(has_unkeyed_call);
            self.views.0 = notes.views.get();
            // An outer transaction may decide from the answer of this one.
            notes.views.set(views | self.views.0);
            polled
        });
        polled.unwrap_or_else(|panic| {
            Poll::Ready(Err(panicked(command, &panic_message(&*panic)).into()))
        })
    }

    /// The views that the handler has read, also through queries and other commands.
    pub fn views(&self) -> ViewSet {
        self.views
    }

    /// True if the handler has published, or sent a command without a key or an id. A rerun does that again.
    pub fn has_unkeyed_call(&self) -> bool {
        self.has_unkeyed_call
    }

    /// Notes that the current handler publishes an event.
    #[inline]
    pub fn note_publication() {
        NOTES.with(|notes| notes.has_unkeyed_call.set(true));
    }

    /// Notes that the current handler begins a call of `M`.
    #[inline]
    pub fn note_call<M: Request>(context: Option<&Context>) {
        if is_command::<M>() {
            Self::note_command(context);
        }
    }

    #[inline]
    fn note_command(context: Option<&Context>) {
        if context.is_none_or(|it| it.key.is_none() && it.message_id.is_none()) {
            NOTES.with(|notes| notes.has_unkeyed_call.set(true));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Failure, FaultCode};

    #[test]
    fn only_read_views_pass_outwards_also_after_a_panic() {
        let (mut outer, mut inner) = (HandlerScope::default(), HandlerScope::default());
        let polled: Poll<Answer<()>> = outer.poll("outer", || {
            ViewSet(1).note_read();
            inner.poll("inner", || {
                ViewSet(2).note_read();
                HandlerScope::note_publication();
                panic!("at {:?}", CallSite::current())
            })
        });
        let Poll::Ready(Err(Failure::Fault(fault))) = polled else { panic!("{polled:?}") };
        assert_eq!(fault.code(), FaultCode::Panicked);
        assert_eq!(fault.message(), "the handler of `inner` panicked: at Transaction");
        assert_eq!((inner.views(), inner.has_unkeyed_call()), (ViewSet(2), true));
        assert_eq!((outer.views(), outer.has_unkeyed_call()), (ViewSet(3), false));
        assert_eq!(CallSite::current(), CallSite::Other);
    }
}

//! The scope around a handler with a [`Tx`](crate::Tx), and what a thread notes about the code that it polls.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

use super::call_site::State;
use crate::dispatch::panicked;
use crate::{Answer, CallSite, TxReads, panic_message};

thread_local! {
    pub(super) static NOTES: Notes = const {
        Notes {
            site: Cell::new(State::at(CallSite::Other)),
            views: Cell::new(0),
        }
    };
}

/// What is known about the future that this thread polls.
pub(super) struct Notes {
    pub(super) site: Cell<State>,
    /// The views that it has read.
    pub(super) views: Cell<u64>,
}

/// What one run of a handler has done outside of its [`Tx`](crate::Tx).
#[derive(Debug, Default)]
pub struct HandlerScope {
    reads: TxReads,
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
            let polled = self.reads.collect(|| catch_unwind(AssertUnwindSafe(poll)));
            notes.site.set(site);
            polled
        });
        polled.unwrap_or_else(|panic| {
            Poll::Ready(Err(panicked(command, &panic_message(&*panic)).into()))
        })
    }

    /// Takes what the handler has read outside of its `Tx`.
    #[inline]
    pub fn take_reads(&mut self) -> TxReads {
        self.reads.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Failure, FaultCode};

    #[test]
    fn nothing_passes_outwards_also_after_a_panic() {
        let mut outer = HandlerScope::default();
        let mut inner = HandlerScope::default();
        let polled: Poll<Answer<()>> =
            outer.poll("outer", || inner.poll("inner", || panic!("at {:?}", CallSite::current())));
        let Poll::Ready(Err(Failure::Fault(fault))) = polled else { panic!("{polled:?}") };
        assert_eq!(fault.code(), FaultCode::Panicked);
        assert_eq!(fault.message(), "the handler of `inner` panicked: at Transaction");
        assert_eq!(CallSite::current(), CallSite::Other);
    }
}

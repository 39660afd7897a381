//! The one scope in which a handler with a [`Tx`](crate::Tx) is polled, and what a thread notes about the code that it
//! polls.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

use super::call_site::State;
use super::tx_reads::Collection;
use crate::dispatch::panicked;
use crate::{Answer, CallSite, CurrentCall, TxReads, panic_message};

thread_local! {
    pub(crate) static NOTES: Notes = const {
        Notes {
            site: Cell::new(State::at(CallSite::Other)),
            has_call: Cell::new(false),
            collection: Cell::new(Collection::Off),
            staged: Cell::new(0),
            views: Cell::new(0),
            side_effects: Cell::new(0),
            plain_runs: Cell::new(0),
        }
    };
}

/// What is known about the future that this thread polls.
///
/// No field has a destructor, which would add a check to each access. So the context of the call and the list of reads
/// have thread-locals of their own, which a handler without a context or reads never touches.
pub(crate) struct Notes {
    pub(super) site: Cell<State>,
    /// True while there is a [`CurrentCall`].
    pub(super) has_call: Cell<bool>,
    pub(super) collection: Cell<Collection>,
    /// How many events the handler has staged so far. It has no meaning while `collection` is `Off`.
    pub(super) staged: Cell<usize>,
    /// The views that it has read.
    pub(super) views: Cell<u64>,
    /// Counts all possible side effects on this thread. A handler's share is the change during its polls.
    pub(crate) side_effects: Cell<i32>,
    /// Counts the commands whose handler without a `Tx` has begun on this thread.
    pub(crate) plain_runs: Cell<i32>,
}

/// The scope of one run of a handler: its call, its site, and its reads outside of its [`Tx`](crate::Tx).
#[derive(Debug, Default)]
pub struct HandlerScope {
    call: CurrentCall,
    reads: TxReads,
}

impl HandlerScope {
    /// Lets the handler choose a tenant, which ends with this run.
    pub fn allow_tenant(&mut self) {
        self.call = CurrentCall::nested();
    }

    /// Polls the handler of `command` at the site [`Transaction`](CallSite::Transaction). A panic is its answer.
    #[inline]
    pub fn poll<R, E>(
        &mut self,
        command: &str,
        poll: impl FnOnce() -> Poll<Answer<R, E>>,
    ) -> Poll<Answer<R, E>> {
        let polled = self.call.enter(|| {
            let outer_site = State::at(CallSite::Transaction).enter();
            let polled = self.reads.collect(|| catch_unwind(AssertUnwindSafe(poll)));
            outer_site.enter();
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

//! Tracks how far the shutdown of a node has got, and decides which calls the node still accepts.
//!
//! | state      | entered by             | next state | new calls | calls of work in flight | commands of peers |
//! |------------|------------------------|------------|-----------|-------------------------|-------------------|
//! | `RUNNING`  | [`Lifecycle::running`] | `DRAINING` | accepted  | accepted                | accepted          |
//! | `DRAINING` | [`Lifecycle::drain`]   | `LEAVING`  | rejected  | accepted                | accepted          |
//! | `LEAVING`  | [`Lifecycle::leave`]   | `STOPPED`  | rejected  | accepted                | rejected          |
//! | `STOPPED`  | [`Lifecycle::stop`]    |            | rejected  | rejected                | rejected          |
//!
//! "Calls of work in flight" are calls to the node from a running handler with a `Tx`, or from a running attempt at a
//! delivery, a job or a saga's step. "Commands of peers" are commands that other nodes forward to this node.

use std::sync::atomic::{AtomicU8, Ordering};

use catga_vocabulary::{CallSite, Fault, FaultCode};

/// The state of a node, as one of the constants below. The number only ever grows.
#[derive(Debug)]
pub(crate) struct Lifecycle(AtomicU8);

const RUNNING: u8 = 0;
const DRAINING: u8 = 1;
/// The node is still draining, and also rejects the commands that peers forward to it.
const LEAVING: u8 = 2;
const STOPPED: u8 = 3;

impl Lifecycle {
    pub(crate) fn running() -> Self {
        Self(AtomicU8::new(RUNNING))
    }

    #[inline]
    pub(crate) fn is_running(&self) -> bool {
        self.0.load(Ordering::Relaxed) == RUNNING
    }

    /// Fails unless the node accepts a call from the code that is running on this thread.
    ///
    /// A draining node waits for its attempts and transactions to finish. They may need to call the node in order to
    /// finish, so their calls are still accepted.
    pub(crate) fn check_call(&self) -> Result<(), Fault> {
        match self.0.load(Ordering::Relaxed) {
            RUNNING => Ok(()),
            DRAINING | LEAVING if CallSite::current() != CallSite::Other => Ok(()),
            _ => Err(shutting_down()),
        }
    }

    /// Fails once the node has begun to drain. Unlike [`check_call`](Self::check_call), it makes no exception for work
    /// in flight.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        if self.is_running() { Ok(()) } else { Err(shutting_down()) }
    }

    /// Rejects new calls from now on. Returns false if the node is already draining or stopped.
    pub(crate) fn drain(&self) -> bool {
        self.0.compare_exchange(RUNNING, DRAINING, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// Rejects the commands of peers from now on.
    pub(crate) fn leave(&self) {
        self.0.fetch_max(LEAVING, Ordering::AcqRel);
    }

    /// Fails unless the node accepts a command from a peer.
    pub(crate) fn check_peer(&self) -> Result<(), Fault> {
        if self.0.load(Ordering::Relaxed) < LEAVING { Ok(()) } else { Err(shutting_down()) }
    }

    /// Rejects all calls from now on.
    pub(crate) fn stop(&self) {
        self.0.store(STOPPED, Ordering::Release);
    }
}

/// The fault with which a draining or stopped node rejects a call.
pub(crate) fn shutting_down() -> Fault {
    Fault::new(FaultCode::ShuttingDown, "the node is draining and rejects new calls")
}

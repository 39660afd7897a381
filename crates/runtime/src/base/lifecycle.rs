use std::sync::atomic::{AtomicU8, Ordering};

use catga_core::{CallSite, Fault, FaultCode};

/// The state of a node: it accepts calls, drains or has stopped.
#[derive(Debug)]
pub(crate) struct Lifecycle(AtomicU8);

const RUNNING: u8 = 0;
const DRAINING: u8 = 1;
/// Still draining, but no longer for peers.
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

    /// Fails unless the node takes a call from the current code. A draining node waits for its attempts and
    /// transactions, so it takes their calls.
    pub(crate) fn check_call(&self) -> Result<(), Fault> {
        match self.0.load(Ordering::Relaxed) {
            RUNNING => Ok(()),
            DRAINING | LEAVING if CallSite::current() != CallSite::Other => Ok(()),
            _ => Err(shutting_down()),
        }
    }

    /// Fails once the node drains.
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

    /// Fails unless the node takes a command from a peer.
    pub(crate) fn check_peer(&self) -> Result<(), Fault> {
        if self.0.load(Ordering::Relaxed) < LEAVING { Ok(()) } else { Err(shutting_down()) }
    }

    pub(crate) fn stop(&self) {
        self.0.store(STOPPED, Ordering::Release);
    }
}

pub(crate) fn shutting_down() -> Fault {
    Fault::new(FaultCode::ShuttingDown, "the node is draining and rejects new calls")
}

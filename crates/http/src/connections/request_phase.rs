use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// How much of its current request a client has sent. The stream of the connection, its timer and the
/// bodies of its requests share it. With HTTP/2 the client may always be sending.
#[derive(Debug, Default)]
pub(crate) struct RequestPhase {
    phase: AtomicU8,
    is_sending: AtomicBool,
}

/// The next request has not begun.
const IDLE: u8 = 0;
/// A part of the head has arrived.
const HEAD: u8 = 1;
/// The head is complete, and the body is read.
const BODY: u8 = 2;
/// The client may still be sending a body that is not read any more.
const ABANDONED: u8 = 3;

impl RequestPhase {
    pub(crate) fn wait_for_request(&self) {
        self.phase.store(IDLE, Ordering::Relaxed);
    }

    /// Bytes have arrived.
    pub(crate) fn receive(&self) {
        // No other task changes this phase.
        if self.phase.load(Ordering::Relaxed) == IDLE {
            self.phase.store(HEAD, Ordering::Relaxed);
        }
    }

    /// The head is complete.
    pub(crate) fn begin_request(&self) {
        self.phase.store(BODY, Ordering::Relaxed);
    }

    /// The rest of the body will not be read.
    pub(crate) fn abandon_body(&self) {
        self.phase.store(ABANDONED, Ordering::Relaxed);
    }

    pub(crate) fn set_sending(&self, is_sending: bool) {
        self.is_sending.store(is_sending, Ordering::Relaxed);
    }

    /// True while the stream waits for the client to take what is written. That wait has a timeout of its own.
    pub(crate) fn is_sending(&self) -> bool {
        self.is_sending.load(Ordering::Relaxed)
    }

    /// True if the head is incomplete.
    pub(crate) fn is_within_head(&self) -> bool {
        self.phase.load(Ordering::Relaxed) == HEAD
    }

    /// True if the client may still be sending when the connection closes.
    pub(crate) fn may_be_sending(&self) -> bool {
        matches!(self.phase.load(Ordering::Relaxed), HEAD | ABANDONED)
    }
}

use std::sync::atomic::{AtomicU8, Ordering};

/// How much of its current request a client has sent. The stream of the connection, its timer and the
/// bodies of its requests share it.
#[derive(Debug, Default)]
pub(crate) struct RequestPhase(AtomicU8);

/// The client has never sent anything.
const NEW: u8 = 0;
/// The next request has not begun.
const IDLE: u8 = 1;
/// A part of the head has arrived.
const HEAD: u8 = 2;
/// The head is complete, and the body is read.
const BODY: u8 = 3;
/// The client may still be sending a body that is not read any more.
const ABANDONED: u8 = 4;

impl RequestPhase {
    pub(crate) fn wait_for_request(&self) {
        if !self.is_new() {
            self.0.store(IDLE, Ordering::Relaxed);
        }
    }

    /// Bytes have arrived.
    pub(crate) fn receive(&self) {
        // No other task changes these two phases.
        if let NEW | IDLE = self.0.load(Ordering::Relaxed) {
            self.0.store(HEAD, Ordering::Relaxed);
        }
    }

    /// The head is complete.
    pub(crate) fn begin_request(&self) {
        self.0.store(BODY, Ordering::Relaxed);
    }

    /// The rest of the body will not be read.
    pub(crate) fn abandon_body(&self) {
        self.0.store(ABANDONED, Ordering::Relaxed);
    }

    pub(crate) fn is_new(&self) -> bool {
        self.0.load(Ordering::Relaxed) == NEW
    }

    /// True if the head is incomplete.
    pub(crate) fn is_within_head(&self) -> bool {
        self.0.load(Ordering::Relaxed) == HEAD
    }

    /// True if the client may still be sending when the connection closes.
    pub(crate) fn may_be_sending(&self) -> bool {
        matches!(self.0.load(Ordering::Relaxed), HEAD | ABANDONED)
    }
}

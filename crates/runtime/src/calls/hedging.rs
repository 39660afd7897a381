//! Limits hedged attempts: those that begin while an earlier attempt of the same call still has no response.
//!
//! A hedged attempt makes up for a lost message. But if the callee is only slow, hedging every call would multiply its
//! load. So each hedged attempt adds to a debt, which answered calls pay back.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// The debt that one hedged attempt adds. Each response repays 1, so ten responses pay for one useless attempt.
const COST: u32 = 10;

/// The highest debt, which allows a burst of ten hedged attempts.
const DEBT_MAX: u32 = 10 * COST;

/// [`Hedging::is_free`] assumes that a command is lost only if it has at most this many bytes. A larger one may still
/// be in transit while small ones overtake it on other connections.
const FREE_BYTES_MAX: usize = 16 << 10;

/// One link's budgets for hedged attempts. It also numbers all attempts, to notice when one overtakes another.
#[derive(Debug, Default)]
pub(super) struct Hedging {
    pub(super) queries: Budget,
    pub(super) commands: Budget,
    /// The number of the latest attempt.
    sent: AtomicU64,
    /// The highest number of any attempt that has had a response.
    answered: AtomicU64,
}

/// The debt of the hedged attempts of one kind of call.
#[derive(Debug, Default)]
pub(super) struct Budget {
    debt: AtomicU32,
}

impl Hedging {
    /// The number of an attempt that begins now.
    pub(super) fn next_number(&self) -> u64 {
        self.sent.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn note_response(&self, number: u64) {
        self.answered.fetch_max(number, Ordering::Relaxed);
    }

    /// True if the attempt `number`, which carries a command of size `bytes`, may be hedged without adding debt.
    ///
    /// That is the case if a later attempt on this link has had a response: this one is then probably lost, rather than
    /// waiting in the callee's backlog. If it does arrive, the idempotency key keeps the command from running twice.
    pub(super) fn is_free(&self, number: u64, bytes: usize) -> bool {
        bytes <= FREE_BYTES_MAX && self.answered.load(Ordering::Relaxed) > number
    }
}

impl Budget {
    /// Adds the debt of one hedged attempt. Returns false if the debt would get too high.
    pub(super) fn take(&self) -> bool {
        self.update(|debt| Some(debt + COST).filter(|raised| *raised <= DEBT_MAX))
    }

    /// Repays 1 for a response, and refunds the debt of `useful` attempts. `useful` counts the call's attempts that
    /// have added debt, up to and including the answered one.
    pub(super) fn answered(&self, useful: u32) {
        self.update(|debt| (debt > 0).then(|| debt.saturating_sub(1 + useful * COST)));
    }

    fn update(&self, change: impl Fn(u32) -> Option<u32>) -> bool {
        self.debt.try_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok()
    }
}

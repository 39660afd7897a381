//! Limits the attempts that begin beside a silent one. They make up for lost messages, but would multiply the load of
//! a callee or a connection that is only slow.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// So many answered calls pay for one useless attempt.
const COST: u32 = 10;

/// The most that may be owed.
const DEBT_MAX: u32 = 10 * COST;

/// The repetition of a larger command is never free, since small ones may overtake it on other connections.
const FREE_BYTES_MAX: usize = 16 << 10;

/// The state of one link.
#[derive(Debug, Default)]
pub(super) struct Hedging {
    pub(super) queries: Budget,
    pub(super) commands: Budget,
    /// Numbers the attempts.
    sent: AtomicU64,
    /// The highest number that has had a response.
    answered: AtomicU64,
}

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

    /// True if a command of `bytes` may be repeated without a budget, since its attempt `number` is in no backlog: a
    /// later one has had a response. The callee runs it only once.
    pub(super) fn is_free(&self, number: u64, bytes: usize) -> bool {
        bytes <= FREE_BYTES_MAX && self.answered.load(Ordering::Relaxed) > number
    }
}

impl Budget {
    /// True if another attempt may begin.
    pub(super) fn take(&self) -> bool {
        self.update(|debt| Some(debt + COST).filter(|it| *it <= DEBT_MAX))
    }

    /// Notes an answer, and how many attempts of its call were worth their cost.
    pub(super) fn answered(&self, useful: u32) {
        self.update(|debt| (debt > 0).then(|| debt.saturating_sub(1 + useful * COST)));
    }

    fn update(&self, change: impl Fn(u32) -> Option<u32>) -> bool {
        self.debt.fetch_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok()
    }
}

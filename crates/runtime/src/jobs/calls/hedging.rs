//! Limits the attempts that begin beside a silent one. They make up for lost messages, but would multiply the load of
//! a callee that is only slow.

use std::sync::atomic::{AtomicU32, Ordering};

/// So many answered calls pay for one useless attempt.
const COST: u32 = 10;

/// The most that may be owed.
const DEBT_MAX: u32 = 10 * COST;

/// The budget of one link.
#[derive(Debug, Default)]
pub(super) struct Hedging {
    debt: AtomicU32,
}

impl Hedging {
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

//! What the three applications have done. It is taken from the effects as the engines count them, so it depends on no
//! call and forgets nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use catga::history::Offset;
use serde::{Deserialize, Serialize};

use super::machine::Application;
use super::operator::is_replaced;
use crate::{Invariant, Violation};

/// How long a callee remembers the key of a direct call.
const KEY_RETENTION: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Entry {
    Charged,
    Refunded,
    Rewarded,
    Deposited,
    Taken,
    Released,
    Uninsured,
    Shipped,
    Reordered,
    Confirmed,
}

impl Entry {
    pub(super) fn application(self) -> Application {
        match self {
            Self::Charged | Self::Refunded | Self::Rewarded | Self::Deposited => {
                Application::Payments
            }
            Self::Taken | Self::Released | Self::Uninsured | Self::Shipped | Self::Reordered => {
                Application::Inventory
            }
            Self::Confirmed => Application::Orders,
        }
    }

    fn compensates(self) -> Option<Self> {
        match self {
            Self::Refunded => Some(Self::Charged),
            Self::Released => Some(Self::Taken),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Booking {
    /// Differs for each run of a handler, so it tells a second effect from a replay or a copy.
    pub(super) number: u64,
    pub(super) entry: Entry,
    /// That of the order, plus one for its second card, or that of the deposit.
    pub(super) id: u64,
    pub(super) at_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Counted {
    pub(super) booking: Booking,
    offset: Offset,
    /// True if a restore has removed it from its application.
    pub(super) is_lost: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// In the order of their effects.
    pub(super) all: Vec<Counted>,
    numbers: BTreeSet<u64>,
    /// True from a restore of `payments` until the operator resumes its import.
    pub(super) are_jobs_held: bool,
    /// The last id from before a restore of `orders`. Such an order may be lost, or end in another way.
    pub(super) rewound_upto: u64,
    /// The copy of `payments` may lack the events up to this time, since the operator has accepted that.
    pub(super) missed_upto_ms: u64,
}

impl Ledger {
    /// Adds a booking that has committed at `now_ms`, unless it is known.
    pub(super) fn add(
        &mut self,
        offset: Offset,
        booking: Booking,
        now_ms: u64,
    ) -> Result<(), Violation> {
        if !self.numbers.insert(booking.number) {
            return Ok(());
        }
        let verdict = self.check(booking, now_ms);
        self.all.push(Counted { booking, offset, is_lost: false });
        verdict
    }

    fn check(&self, Booking { entry, id, .. }: Booking, now_ms: u64) -> Result<(), Violation> {
        let is_direct = entry == Entry::Deposited;
        if self.are_jobs_held && entry.application() == Application::Payments && !is_direct {
            let what = format!("{entry:?} {id} ran on a restored callee before `imports resume`");
            return Err(Invariant::Durability.broken(what));
        }
        // The age of a key counts at the commit of a retry, not at its handler. A retry may wait behind a hung disk
        // while its machine is suspended for 36 hours, and its key then expires first.
        let is_remembered = |it: &Counted| {
            !is_direct || Duration::from_millis(now_ms - it.booking.at_ms) < KEY_RETENTION
        };
        // A restored caller repeats its own commands, whose sends get new keys, and forgets a replaced compensation.
        let may_repeat = id <= self.rewound_upto
            && match entry {
                Entry::Confirmed | Entry::Rewarded | Entry::Reordered => true,
                Entry::Refunded => is_replaced(id),
                _ => false,
            };
        if !may_repeat && self.find(entry, id).any(|it| !it.is_lost && is_remembered(it)) {
            return Err(Invariant::ExactlyOnce.broken(format!("{entry:?} {id} took effect twice")));
        }
        match entry.compensates() {
            Some(step) if self.find(step, id).next().is_none() => {
                Err(Invariant::Sagas.broken(format!("{entry:?} {id} without {step:?}")))
            }
            _ => Ok(()),
        }
    }

    fn find(&self, entry: Entry, id: u64) -> impl Iterator<Item = &Counted> {
        self.all.iter().filter(move |it| (it.booking.entry, it.booking.id) == (entry, id))
    }

    pub(super) fn has(&self, entry: Entry, id: u64) -> bool {
        self.find(entry, id).any(|it| !it.is_lost)
    }

    pub(super) fn has_lost(&self, entry: Entry, id: u64) -> bool {
        self.find(entry, id).any(|it| it.is_lost)
    }

    /// True if it has the entry of a step, and not that of its compensation.
    pub(super) fn stands(&self, step: Entry, id: u64) -> bool {
        let is_undone = |undo: Entry| undo.compensates() == Some(step) && self.has(undo, id);
        self.has(step, id) && !is_undone(Entry::Refunded) && !is_undone(Entry::Released)
    }

    /// Notes that `payments` is restored to `offset`.
    pub(super) fn rewind(&mut self, offset: Offset) {
        for it in &mut self.all {
            it.is_lost =
                it.booking.entry.application() == Application::Payments && it.offset > offset;
        }
        self.are_jobs_held = true;
    }
}

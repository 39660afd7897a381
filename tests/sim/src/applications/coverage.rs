//! Counts what runs of three applications have reached.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

macro_rules! cases {
    ($($case:ident $title:literal,)*) => {
        #[derive(Clone, Copy, Debug)]
        pub(super) enum Case { $($case,)* }

        const TITLES: &[&str] = &[$($title,)*];
    };
}

cases! {
    PlacedOrder "placed orders",
    FailedOrder "failed orders",
    Cancel "cancelled sagas",
    Refund "refunds",
    RetriedSaga "retried sagas",
    ReplacedCompensation "replaced compensations",
    SettledAsRun "settled as run",
    SettledAsNotRun "settled as not run",
    Send "sends",
    RetriedSend "retried sends",
    ExpiredSend "expired sends",
    AnsweredCall "answered direct calls",
    NotExecutedCall "calls not executed",
    CallInDoubt "calls in doubt",
    Copy "copied events",
    ForgottenEvent "forgotten at the source",
    SecondRelease "starts of release 2",
    Crash "crashes",
    Shutdown "shutdowns",
    StalledDisk "stalled disks",
    DeposedLeader "deposed leaders",
    WeekWithoutCallee "weeks without a callee",
    RestoredCallee "restored callees",
    RestoredCaller "restored callers",
    MissedEvents "gaps after a restore",
    LostStep "steps lost by a restore",
    LostCopy "copies lost by a restore",
    Move "moved modules",
    InterruptedMove "power cuts within a move",
}

/// Counts that apply only to runs of three applications.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplicationsCoverage([u64; TITLES.len()]);

impl ApplicationsCoverage {
    pub(super) fn add(&mut self, case: Case, times: u64) {
        self.0[case as usize] += times;
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (&'static str, u64)> {
        TITLES.iter().copied().zip(self.0)
    }
}

impl AddAssign for ApplicationsCoverage {
    fn add_assign(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(mine, others)| *mine += others);
    }
}

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// Counts that apply only to the saga scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SagaCoverage {
    /// Orders that were confirmed and not revoked.
    pub standing_orders: u64,
    /// Orders whose steps were compensated.
    pub compensated_orders: u64,
    /// Sagas that answered `saga-cancelled`.
    pub cancelled_sagas: u64,
    /// Children that replied and were compensated.
    pub compensated_children: u64,
    /// Charges whose key the bank had seen.
    pub repeated_charges: u64,
    /// Charges that arrived after their refund.
    pub late_charges: u64,
    /// Timers of sagas and sends that fired.
    pub fired_timers: u64,
    /// Named sends that were replaced or removed.
    pub replaced_sends: u64,
    /// Occurrences of the schedule.
    pub scheduled_sends: u64,
}

impl SagaCoverage {
    /// The general counts that a saga campaign must also cover.
    pub(crate) const SHARED_ROWS: [&str; 12] = [
        "runs",
        "ticks",
        "power cuts",
        "kills",
        "shutdowns",
        "starts from a checkpoint",
        "leader crashes",
        "pauses",
        "isolated nodes",
        "one-way cuts",
        "clock steps",
        "installed snapshots",
    ];

    pub(crate) fn rows(mut self) -> impl Iterator<Item = (&'static str, u64)> {
        self.counts().map(|(name, count)| (name, *count)).into_iter()
    }

    fn counts(&mut self) -> [(&'static str, &mut u64); 9] {
        [
            ("standing orders", &mut self.standing_orders),
            ("compensated orders", &mut self.compensated_orders),
            ("cancelled sagas", &mut self.cancelled_sagas),
            ("compensated children", &mut self.compensated_children),
            ("repeated charges", &mut self.repeated_charges),
            ("late charges", &mut self.late_charges),
            ("fired timers", &mut self.fired_timers),
            ("replaced sends", &mut self.replaced_sends),
            ("scheduled sends", &mut self.scheduled_sends),
        ]
    }
}

impl AddAssign for SagaCoverage {
    fn add_assign(&mut self, other: Self) {
        for ((_, mine), (_, others)) in self.counts().into_iter().zip(other.rows()) {
            *mine += others;
        }
    }
}

use std::fmt;
use std::time::Duration;

use crate::anomalies::Findings;

/// The results of a crash test.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Acknowledged orders.
    pub acknowledged: usize,
    /// Acknowledged orders that were cancelled.
    pub cancelled: usize,
    /// All kills of the service.
    pub kills: usize,
    /// Kills while the service was ready and requests were in flight.
    pub kills_under_load: usize,
    /// Kills during a restart, with requests in flight.
    pub kills_during_startup: usize,
    /// Kills while a node received a snapshot.
    pub kills_during_catch_up: usize,
    /// Attempts that were sent and never answered.
    pub unanswered: usize,
    /// Requests that needed more than one attempt.
    pub retried: usize,
    /// Answered keys that were sent again.
    pub replayed: usize,
    /// Replayed keys that another node had answered before.
    pub replayed_elsewhere: usize,
    /// Replayed keys that were first answered before a kill.
    pub replayed_after_kill: usize,
    /// Elections, including those without a winner: each begins a term.
    pub elections: u64,
    /// The longest time from a kill to the next acknowledged order.
    pub longest_outage: Duration,
    /// The longest time from the start of a process until it was ready.
    pub longest_restart: Duration,
    /// The anomalies.
    pub findings: Findings,
}

impl Report {
    /// Returns true if there are no anomalies, and at least one kill happened under load.
    pub fn passed(&self) -> bool {
        self.findings.is_empty() && self.kills_under_load > 0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} orders acknowledged, {} cancelled; {} kills, {} under load, {} during startup, {} \
             during catch-up; {} elections; {} attempts unanswered, {} requests retried, {} keys \
             replayed, {} of them at another node and {} after a kill; longest outage {:?}, longest \
             restart {:?}; {}",
            self.acknowledged,
            self.cancelled,
            self.kills,
            self.kills_under_load,
            self.kills_during_startup,
            self.kills_during_catch_up,
            self.elections,
            self.unanswered,
            self.retried,
            self.replayed,
            self.replayed_elsewhere,
            self.replayed_after_kill,
            self.longest_outage,
            self.longest_restart,
            self.findings,
        )
    }
}

//! The metrics of the *backlog* of each command: its jobs that have become due and have not ended.
//!
//! A job is part of the backlog while it runs, waits for a slot, for its key, for its turn at a guard or for a retry,
//! or is paused or held. It is not while it waits for its time. The leader finds the backlogs when it
//! [counts](super::scheduled) the jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::JobRecord;
use crate::base::metrics::{Family, Metrics, set_gauge};
use crate::scheduler::time::{Now, Time};

/// The backlogs that one count has found so far.
#[derive(Default)]
pub(super) struct BacklogCount {
    by_command: BTreeMap<String, Backlog>,
    /// The earliest wall time at which a further job becomes due.
    next_due_ms: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct Backlog {
    jobs: u64,
    /// The wall time at which the oldest of these jobs first became due.
    since_ms: Option<u64>,
}

/// The backlogs of the last count, and their gauges. The only label is the command, so a program has few series.
pub(super) struct BacklogMetrics {
    counted: Mutex<BTreeMap<String, Backlog>>,
    depth: Family<Gauge>,
    age: Family<Gauge>,
}

impl BacklogCount {
    /// Counts the job of `record`, whose next attempt is at `due`.
    pub(super) fn add(&mut self, record: &JobRecord, due: Time, now: Now) {
        let due_ms = now.wall_at(due).as_millis();
        let is_due = now.sleep_before(due).is_zero();
        if !is_due && !record.was_attempted() {
            self.next_due_ms = earlier(self.next_due_ms, due_ms);
            return;
        }

        let since_ms = match record.first_due_ms {
            0 => is_due.then_some(due_ms),
            first_due_ms => Some(first_due_ms),
        };
        let command = record.command.name.as_str();
        if let Some(backlog) = self.by_command.get_mut(command) {
            backlog.jobs += 1;
            backlog.since_ms = backlog.since_ms.into_iter().chain(since_ms).min();
        } else {
            self.by_command.insert(command.to_owned(), Backlog { jobs: 1, since_ms });
        }
    }

    /// The time from `now_ms` until a further job is due, or `None` if all are due.
    pub(super) fn until_next(&self, now_ms: u64) -> Option<Duration> {
        Some(Duration::from_millis(self.next_due_ms?.saturating_sub(now_ms)))
    }
}

impl BacklogMetrics {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let depth_help = "Sends that are due and have not ended, as reported by the leader";
        let age_help = "Time for which the oldest of these sends has been due";
        Self {
            counted: Mutex::default(),
            depth: metrics.add("send_backlog", depth_help, None),
            age: metrics.add("send_backlog_age", age_help, Some(Unit::Seconds)),
        }
    }

    /// Replaces the backlogs with those of `count`. A backlog that has ended keeps its series, with the value zero.
    pub(super) fn publish(&self, count: BacklogCount) {
        let mut counted = self.counted.lock();
        for backlog in counted.values_mut() {
            *backlog = Backlog::default();
        }
        for (command, backlog) in count.by_command {
            counted.insert(command, backlog);
        }
    }

    /// Sets the gauges for a scrape. The age grows between two counts, as while a command is paused.
    pub(super) fn update(&self, now_ms: u64) {
        let counted = self.counted.lock();
        for (command, backlog) in counted.iter() {
            let labels = &[("command", command.as_str())];
            let age_ms = backlog.since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
            set_gauge(&self.depth, labels, backlog.jobs);
            set_gauge(&self.age, labels, age_ms / 1000);
        }
    }

    /// Removes all series, since another node may count the jobs next.
    pub(super) fn clear(&self) {
        let mut counted = self.counted.lock();
        counted.clear();
        self.depth.clear();
        self.age.clear();
    }
}

fn earlier(known_ms: Option<u64>, other_ms: u64) -> Option<u64> {
    Some(known_ms.map_or(other_ms, |known_ms| known_ms.min(other_ms)))
}

//! The state and the metrics of a node's jobs and schedules. They live as long as the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::RecordWatch;
use catga_vocabulary::{Fault, Timestamp};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::backlog::BacklogMetrics;
use super::schedules::{CheckedSchedule, LATE_MAX_MS};
use crate::base::metrics::{FixedFamily, Metrics};
use crate::calls::Calls;
use crate::command::Commands;
use crate::scheduler::Scheduler;
use crate::{Finding, FindingCode};

/// Finds out whether a subscriber takes the failure event of a name. The node passes this function in, so that `jobs`
/// does not depend on `subscribers`.
pub(crate) type IsFailureWanted =
    for<'a> fn(&'a Commands, &'a str) -> BoxFuture<'a, Result<bool, Fault>>;

/// The state of a node's jobs that is kept when the ownership of scheduled work changes, as with a new leader. State
/// that must be dropped at such a change is in [`ScheduledJobs`](super::ScheduledJobs).
pub(crate) struct JobRuntime {
    pub(super) scheduler: Arc<Scheduler>,
    /// For the jobs that other applications run.
    pub(super) calls: Arc<Calls>,
    /// The schedules that this program has declared.
    pub(crate) schedules: Vec<CheckedSchedule>,
    /// The schedules that are due but have not made their job yet. Maps a schedule's name to the wall time at which it
    /// was due.
    pub(super) due_schedules: Mutex<BTreeMap<String, u64>>,
    pub(super) is_failure_wanted: IsFailureWanted,
    /// Reports that a subscriber may take further events. Read only while `wanted` is locked.
    pub(super) taken_events: Arc<RecordWatch>,
    pub(super) wanted: Mutex<Wanted>,
    pub(super) metrics: JobMetrics,
}

/// What the node has found out about subscribers of `SendFailed`.
#[derive(Clone, Copy, Default)]
pub(super) struct Wanted {
    /// The number of reports of [`JobRuntime::taken_events`] so far.
    pub(super) changes: u64,
    pub(super) last: Option<WantedAt>,
}

/// Whether a subscriber took `SendFailed`, at a time of the host's clock and after so many [changes](Wanted::changes).
#[derive(Clone, Copy)]
pub(super) struct WantedAt {
    pub(super) is_wanted: bool,
    pub(super) at: Duration,
    pub(super) changes: u64,
}

pub(super) struct JobMetrics {
    /// The number of waiting jobs and of dead letters. Only the leader reports them, so that the values can be summed
    /// over the cluster.
    pub(super) open: FixedFamily<Gauge>,
    /// The waiting jobs that keep failing; zero except on the leader.
    pub(super) failing: Gauge,
    pub(super) backlogs: BacklogMetrics,
    /// The attempts, by their outcome.
    attempts: FixedFamily<Counter>,
    /// The jobs that began no saga, because a saga with their key existed already.
    pub(super) joined_sagas: Counter,
}

impl JobRuntime {
    pub(crate) fn new(
        calls: Arc<Calls>,
        schedules: Vec<CheckedSchedule>,
        is_failure_wanted: IsFailureWanted,
        taken_events: Arc<RecordWatch>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let metrics = JobMetrics {
            open: metrics.add("sends", "Sends that have not run, as reported by the leader", None),
            failing: metrics.add(
                "sends_failing",
                "Waiting sends that keep failing, as reported by the leader",
                None,
            ),
            backlogs: BacklogMetrics::new(metrics),
            attempts: metrics.add("send_attempts", "Attempts at sends", None),
            joined_sagas: metrics.add("sagas_joined", "Sends whose key has a saga already", None),
        };
        Arc::new(Self {
            scheduler: calls.scheduler.clone(),
            calls,
            schedules,
            due_schedules: Mutex::default(),
            is_failure_wanted,
            taken_events,
            wanted: Mutex::default(),
            metrics,
        })
    }

    /// Brings the depth and the age of each command's backlog up to date, for a scrape.
    pub(crate) fn update_backlog_metrics(&self) {
        self.metrics.backlogs.update(self.scheduler.node.host.wall_ms());
    }

    /// One finding for each schedule that has been due for longer than [`LATE_MAX_MS`].
    pub(crate) fn overdue_schedules(&self) -> Vec<Finding> {
        let due = self.due_schedules.lock();
        let now_ms = self.scheduler.node.host.wall_ms();
        let overdue = due.iter().filter(|(_, due_ms)| now_ms > **due_ms + LATE_MAX_MS);
        let findings = overdue.map(|(name, due_ms)| {
            let message = format!(
                "schedule {name} is due since {}: its former occurrence has not ended, or its command cannot be \
                 sent; see `sagas list`, `sends list` and the log",
                Timestamp::from_millis(*due_ms)
            );
            FindingCode::ScheduleOverdue.finding(message).with("schedule", name)
        });
        findings.collect()
    }
}

impl JobMetrics {
    pub(super) fn count_attempt(&self, outcome: &'static str) {
        self.attempts.get_or_create(&[("outcome", outcome)]).inc();
    }
}

catga_vocabulary::debug_struct!(JobRuntime, |jobs| node: jobs.scheduler.node.name);

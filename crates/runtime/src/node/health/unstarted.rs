//! Warns on a follower when it has a schedule, a subscriber or a bridge that no node has started. That happens if a
//! release adds such work and reaches the followers, but not the leader, which would run the work.
//!
//! The first node that runs the work writes a record for it, so a missing record shows that the work has never started.
//! Once the record exists, this check is not needed: a leader that lacks the work sees the record and reports it.

use std::time::Duration;

use catga_vocabulary::StreamName;

use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;
use crate::jobs::schedules;
use crate::{Finding, FindingCode, Node};

/// How long a rolling release may take to reach the leader. A record must be missing this long before the warning.
const RELEASE_WAIT: Duration = Duration::from_mins(2);

/// Watches whether the schedules, cluster-wide subscribers and bridges of this program have their records.
pub(super) struct UnstartedWork {
    expected: Vec<ExpectedRecord>,
}

/// The record of one schedule, subscriber or bridge. It exists once some node has started that work.
struct ExpectedRecord {
    kind: WorkKind,
    /// The name of the schedule, the subscriber or the bridge.
    name: String,
    key: StreamName,
    /// Since when the record has been missing, on the host's clock; `None` if the last check did not find it missing.
    missing_since: Option<Duration>,
}

impl UnstartedWork {
    pub(super) fn of(node: &Node) -> Self {
        let mut expected = Vec::new();
        let mut expect = |kind, name: &str, key| {
            expected.push(ExpectedRecord { kind, name: name.to_owned(), key, missing_since: None });
        };
        for (kind, name, key) in node.0.subscriptions.cursor_keys() {
            expect(kind, name, key);
        }
        for schedule in node.0.scheduling.jobs.schedules.iter() {
            expect(WorkKind::Schedule, &schedule.name, schedules::key(&schedule.name));
        }
        Self { expected }
    }

    /// Looks for each record, and replaces the findings of the previous check.
    pub(super) async fn check(&mut self, node: &NodeContext, is_journal_held: bool) {
        // Check only on a follower, since a leader starts the work itself. Also skip a node that was started with
        // CATGA_HOLD_JOBS, or whose journal is held: no work is expected to start.
        let relies_on_leader =
            !node.runs_here() && !node.supervisor.is_in_safe_mode() && !is_journal_held;
        let now = node.host.now();

        let mut findings = Vec::new();
        for expected in &mut self.expected {
            // A failed read does not count as a missing record. An unreadable journal has a finding of its own.
            let is_missing =
                relies_on_leader && matches!(node.journal.record(&expected.key).await, Ok(None));
            if !is_missing {
                expected.missing_since = None;
                continue;
            }
            let missing_since = *expected.missing_since.get_or_insert(now);
            if now >= missing_since + RELEASE_WAIT {
                findings.push(expected.finding());
            }
        }
        node.findings.replace("unstarted work", findings);
    }
}

impl ExpectedRecord {
    fn finding(&self) -> Finding {
        let kind = self.kind.word();
        let name = &self.name;
        let message = format!(
            "this node has the {kind} `{name}`, but the leader has not started it: run the same release on all nodes"
        );
        FindingCode::WorkNotStarted.finding(message).with("kind", kind).with("name", name)
    }
}

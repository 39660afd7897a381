//! Finds the schedules, subscribers and bridges of a follower that no node has started, as when the release that adds
//! them has not reached the leader.
//!
//! The first owner of such work writes its record. From then on, a leader that lacks the work reports it.

use std::time::Duration;

use catga_core::StreamName;

use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;
use crate::sends::schedules;
use crate::{FindingCode, Node};

/// How long a rolling release may take to reach the leader.
const RELEASE_WAIT: Duration = Duration::from_mins(2);

/// Watches the records of the work that runs on one node of a cluster.
pub(super) struct Unstarted {
    works: Vec<Expected>,
}

struct Expected {
    kind: WorkKind,
    name: String,
    record: StreamName,
    missing_since: Option<Duration>,
}

impl Unstarted {
    pub(super) fn of(node: &Node) -> Self {
        let schedules = node.0.jobs.sends.schedules.iter();
        let schedules =
            schedules.map(|it| (WorkKind::Schedule, &*it.name, schedules::key(&it.name)));
        let works = node.0.subscriptions.cursor_keys().chain(schedules);
        let works = works.map(|(kind, name, record)| Expected {
            kind,
            name: name.to_owned(),
            record,
            missing_since: None,
        });
        Self { works: works.collect() }
    }

    pub(super) async fn check(&mut self, node: &NodeContext) {
        let relies_on_leader = !node.runs_here() && !node.supervisor.is_held();
        let now = node.host.now();
        let mut findings = Vec::new();
        for Expected { kind, name, record, missing_since } in &mut self.works {
            // A journal that cannot be read has a finding of its own.
            if !relies_on_leader || !matches!(node.journal.record(record).await, Ok(None)) {
                *missing_since = None;
            } else if now >= *missing_since.get_or_insert(now) + RELEASE_WAIT {
                let kind = kind.word();
                let message = format!(
                    "this node has the {kind} `{name}`, but the leader has not started it: run the same release on all nodes"
                );
                findings.push(
                    FindingCode::WorkNotStarted
                        .finding(message)
                        .with("kind", kind)
                        .with("name", name),
                );
            }
        }
        node.findings.replace("unstarted work", findings);
    }
}

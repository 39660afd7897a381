//! I18: after the faults, all work completes, or the health of a node names it. A finding that stays has a cause.
//!
//! *Source.* The liveness mode of TigerBeetle's VOPR. *Observed:* the open sagas and sends, and the findings of each
//! node, while an [operator](crate::workload::operator) acts on findings alone. No running node is restarted, since
//! that would hide a lost wake-up. *When:* at the end, after the restart of all nodes, and after a restore.

use catga::Message;
use catga::prelude::*;
use catga::status::Finding;

use crate::workload::features::{Feature, Features};
use crate::workload::fulfilment::messages::Refund;
use crate::workload::leases::JAM;
use crate::workload::lists::INDEXES;
use crate::workload::releases::TABLE;

/// Describes a saga or a send that has not ended.
pub(crate) async fn open_work(node: Node) -> Result<Option<String>, Fault> {
    if let Some(open) = node.sagas().list(None, "", 1).await?.items.pop() {
        let saga = node.sagas().get(&open.command, &open.key, open.principal.as_deref());
        let status = saga.status().await?;
        let steps: Vec<_> = status.steps.iter().map(|step| (&step.name, step.state)).collect();
        return Ok(Some(format!("{open:?} is open: {steps:?}")));
    }
    let mut from = Some(String::new());
    while let Some(name) = from {
        let page = node.sends().list(&name, 1000).await?;
        // A refund stays pending if its charge never succeeded: it is sent again after a day.
        if let Some(send) = page.items.iter().find(|send| send.command != Refund::NAME) {
            return Ok(Some(format!("{send:?} has not run")));
        }
        from = page.next;
    }
    Ok(None)
}

/// What has happened in a run that may leave a finding.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Excuses {
    pub(crate) features: Features,
    /// The node has begun without data, by a replacement, a restore or as a new member.
    pub(crate) began_empty: bool,
    /// A new release, the restored backup or a fault may have left the node without a complete copy of a view.
    pub(crate) may_lack_views: bool,
    /// A node has reported the downtime as not counted, after starts that failed or were late.
    pub(crate) has_lost_downtime: bool,
    /// The operator has retried a dead letter of a table, whose rows are then stored after newer ones.
    pub(crate) has_retried_rows: bool,
    /// The disk of the node has failed or been full, so a backup may have got no copy of a view, or new indexes may wait.
    pub(crate) has_disk_refused: bool,
}

impl Excuses {
    /// True if a subscriber may have begun after events were forgotten.
    pub(crate) fn may_miss_events(self) -> bool {
        self.features.has(Feature::Ending)
            && (self.began_empty || self.features.has(Feature::Releases))
    }
}

/// Describes a finding of `node` that the run does not explain.
pub(crate) fn unexplained_finding(node: &Node, excuses: Excuses) -> Option<String> {
    let has = |feature| excuses.features.has(feature);
    let is_explained = |finding: &Finding| match finding.code {
        // Indexes need no forgotten event.
        "view-incomplete" if finding.parameters.values().any(|name| name == INDEXES) => false,
        "view-incomplete" => has(Feature::Ending) && excuses.may_lack_views,
        // A node that has found its disk too full for new indexes looks again only after a minute.
        "view-refolding" => {
            excuses.has_disk_refused && finding.message.ends_with("MiB of free disk space")
        }
        // Only this check knows whether the pause has an excuse. The next one finds the subscriber running.
        "subscriber-paused"
            if finding.message.contains("missed events") && excuses.may_miss_events() =>
        {
            node.resume_subscriber(&finding.parameters["subscriber"]);
            false
        }
        "view-unproven" => {
            excuses.has_retried_rows
                && finding.parameters.get("table").is_some_and(|it| it == TABLE)
        }
        // The start of the node may also have failed to read the clocks of the last effect.
        "downtime-not-counted" => {
            excuses.has_lost_downtime || finding.message.contains("simulated fault")
        }
        // The node repeats its rehearsal only after a minute.
        "rehearsal-failed" => has(Feature::Releases),
        // It stays until the next backup of this node.
        "work-failing" if finding.message.starts_with("task `backing up ") => {
            excuses.has_disk_refused
        }
        // The failures of a singleton are a finding for ten minutes. An erasure hides their text.
        "work-failing" => {
            let causes = [JAM, "it has lost its lease", "a person was erased afterwards]"];
            finding.parameters.get("kind").is_some_and(|it| it == "singleton")
                && causes.iter().any(|it| finding.message.ends_with(it))
        }
        _ => false,
    };
    let finding = node.health().findings.into_iter().find(|it| !is_explained(it))?;
    Some(format!("{} has the finding {}: {}", node.name(), finding.code, finding.message))
}

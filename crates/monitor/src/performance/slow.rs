//! The last slow and the last failed commands of all nodes.

use catga_operator_api::performance::{
    SlowCommand, SlowCommands, SlowStage, SlowSummary, SlowTotals,
};
use catga_runtime::{Node, NotedCommand, NotedCommands, Performance, Question};
use serde::{Deserialize, Serialize};

use super::{WAIT, millis};
use crate::Monitor;
use crate::answers::answered;
use crate::requests::causes::Cause;

const SLOW: Question = Question { name: "slow", bytes_max: 1 << 20, wait: WAIT };

#[derive(Serialize, Deserialize)]
struct Selection {
    message: Option<String>,
    most: usize,
}

#[derive(Serialize, Deserialize)]
struct OfNode {
    slow: Vec<SlowCommand>,
    failed: Vec<SlowCommand>,
    skipped: u64,
}

pub(super) fn answer(monitor: &Monitor) {
    monitor.answer(SLOW, |monitor: Monitor, Selection { message, most }| async move {
        let node = monitor.node();
        let [slow, failed] = Performance::of(node).slow_and_failed(message.as_deref(), most);
        let name = node.name();
        let skipped = slow.skipped + failed.skipped;
        let listed = |list: NotedCommands| -> Vec<_> {
            list.commands.into_iter().map(|noted| listed_command(name.as_str(), noted)).collect()
        };
        let mut failed = listed(failed);
        for health in &monitor.recorder().requests.lock().routes {
            if message.as_ref().is_none_or(|name| *name == health.route) {
                let causes = health.causes.0.iter();
                failed.extend(causes.map(|cause| route_failure(node, &health.route, cause)));
            }
        }
        newest_first(&mut failed);
        failed.truncate(most);
        OfNode { slow: listed(slow), failed, skipped }
    });
}

pub(super) async fn gather(
    monitor: &Monitor,
    message: Option<String>,
    most: usize,
) -> SlowCommands {
    let selection = Selection { message, most };
    let (nodes, missing): (Vec<OfNode>, _) = answered(monitor.ask_all(SLOW, &selection).await);
    let mut slow = Vec::new();
    let mut failed = Vec::new();
    let mut skipped = 0u64;
    for node in nodes {
        slow.extend(node.slow);
        failed.extend(node.failed);
        skipped = skipped.saturating_add(node.skipped);
    }
    newest_first(&mut slow);
    newest_first(&mut failed);
    let own = Performance::of(monitor.node());
    let threshold_ms = millis(own.slow_threshold());
    let has_stages = own.has_stages();
    SlowCommands { slow, failed, totals: SlowTotals { threshold_ms, has_stages, skipped, missing } }
}

fn newest_first(list: &mut [SlowCommand]) {
    list.sort_by_key(|command| std::cmp::Reverse(command.summary.at_ms));
}

fn route_failure(node: &Node, route: &str, cause: &Cause) -> SlowCommand {
    let failed = cause.example.clone();
    let summary = SlowSummary {
        node: node.name().to_string(),
        message: route.to_owned(),
        at_ms: failed.at_ms,
        duration_ms: millis(failed.took),
        fault: Some(failed.code),
        count: Some(cause.count),
        ..SlowSummary::default()
    };
    let trace_id = failed.trace.map(|trace| format!("{trace:032x}"));
    let error = failed.text.map(|text| Performance::of(node).shown_error(text));
    let cause = error.as_deref().map(Performance::cause_of);
    SlowCommand { summary, message_id: None, position: None, trace_id, error, cause }
}

fn listed_command(node: &str, noted: NotedCommand) -> SlowCommand {
    let stages = noted.stages.iter();
    let stages =
        stages.map(|(name, took)| SlowStage { name: (*name).to_owned(), ms: millis(*took) });
    let (fault, error) = noted.fault.unzip();
    SlowCommand {
        summary: SlowSummary {
            node: node.to_owned(),
            message: noted.message.to_owned(),
            at_ms: noted.at_ms,
            duration_ms: millis(noted.took),
            rejection: noted.rejection,
            fault: fault.map(|code| code.as_str().to_owned()),
            stages: stages.collect(),
            forwarded_to: noted.forwarded_to.map(|node| node.to_string()),
            count: None,
        },
        message_id: noted.id.map(|id| id.to_string()),
        position: noted.position.map(|position| position.to_string()),
        trace_id: noted.trace.map(|trace| format!("{trace:032x}")),
        error,
        cause: None,
    }
}

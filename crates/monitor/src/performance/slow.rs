//! The last slow and the last failed commands of all nodes.

use catga_runtime::{Node, NotedCommand, NotedCommands, Performance, Question};
use serde::{Deserialize, Serialize};

use super::{WAIT, millis};
use crate::answers::answered;
use crate::requests::causes::Cause;
use crate::{MissingNode, Monitor};

const SLOW: Question = Question { name: "slow", bytes_max: 1 << 20, wait: WAIT };

/// The last slow and the last failed commands, newest first. A command is listed by the node that it was sent to.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowCommands))]
#[serde(rename_all = "camelCase")]
pub struct SlowCommands {
    slow: Vec<Command>,
    /// Those that ended in a fault, and the last failure of each route for each cause. A rejection is no fault.
    failed: Vec<Command>,
    #[serde(flatten)]
    totals: Totals,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowTotals))]
#[serde(rename_all = "camelCase")]
struct Totals {
    /// The time from which a command is slow on the asked node.
    threshold_ms: f64,
    /// False if the asked node measures no stages, since its program does not call `telemetry::start()`.
    has_stages: bool,
    /// The commands that came too fast to be listed, since the nodes have started.
    skipped: u64,
    missing: Vec<MissingNode>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowCommand))]
#[serde(rename_all = "camelCase")]
struct Command {
    #[serde(flatten)]
    summary: Summary,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_id: Option<String>,
    /// Where it is recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_id: Option<String>,
    /// The text of its fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// For a route, that text without numbers, ids and quoted parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
}

/// All that a viewer gets of a command.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowSummary))]
#[serde(rename_all = "camelCase")]
struct Summary {
    node: String,
    message: String,
    /// The time of its answer, on the clock of its node.
    at_ms: u64,
    duration_ms: f64,
    /// The code of its rejection.
    rejection: Option<String>,
    /// The code of its fault.
    fault: Option<String>,
    /// Empty without telemetry.
    stages: Vec<Stage>,
    /// The node that ran it, if that is another one.
    forwarded_to: Option<String>,
    /// For a route, the requests that have failed for this cause since the node has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowStage))]
struct Stage {
    name: String,
    ms: f64,
}

#[derive(Serialize, Deserialize)]
struct Selection {
    message: Option<String>,
    most: usize,
}

#[derive(Serialize, Deserialize)]
struct OfNode {
    slow: Vec<Command>,
    failed: Vec<Command>,
    skipped: u64,
}

#[derive(Serialize)]
struct ForViewers {
    slow: Vec<Summary>,
    failed: Vec<Summary>,
    #[serde(flatten)]
    totals: Totals,
}

pub(super) fn answer(monitor: &Monitor) {
    monitor.answer(SLOW, |monitor: Monitor, Selection { message, most }| async move {
        let node = monitor.node();
        let [slow, failed] = Performance::of(node).slow_and_failed(message.as_deref(), most);
        let name = node.name();
        let skipped = slow.skipped + failed.skipped;
        let listed = |list: NotedCommands| -> Vec<_> {
            list.commands.into_iter().map(|noted| Command::of(name.as_str(), noted)).collect()
        };
        let mut failed = listed(failed);
        for health in &monitor.recorder().requests.lock().routes {
            if message.as_ref().is_none_or(|name| *name == health.route) {
                let causes = health.causes.0.iter();
                failed.extend(causes.map(|cause| Command::of_route(node, &health.route, cause)));
            }
        }
        newest_first(&mut failed);
        failed.truncate(most);
        OfNode { slow: listed(slow), failed, skipped }
    });
}

impl SlowCommands {
    /// The length of each list on a node.
    pub const LIMIT_MAX: usize = 256;

    pub(super) async fn of(monitor: &Monitor, message: Option<String>, most: usize) -> Self {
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
        Self { slow, failed, totals: Totals { threshold_ms, has_stages, skipped, missing } }
    }

    /// The lists without ids and texts.
    pub fn for_viewers(self) -> impl Serialize {
        let summaries = |list: Vec<Command>| list.into_iter().map(|it| it.summary).collect();
        let Self { slow, failed, totals } = self;
        ForViewers { slow: summaries(slow), failed: summaries(failed), totals }
    }
}

fn newest_first(list: &mut [Command]) {
    list.sort_by_key(|command| std::cmp::Reverse(command.summary.at_ms));
}

impl Command {
    fn of_route(node: &Node, route: &str, cause: &Cause) -> Self {
        let failed = cause.example.clone();
        let summary = Summary {
            node: node.name().to_string(),
            message: route.to_owned(),
            at_ms: failed.at_ms,
            duration_ms: millis(failed.took),
            fault: Some(failed.code),
            count: Some(cause.count),
            ..Summary::default()
        };
        let trace_id = failed.trace.map(|trace| format!("{trace:032x}"));
        let error = failed.text.map(|text| Performance::of(node).shown_error(text));
        let cause = error.as_deref().map(Performance::cause_of);
        Self { summary, message_id: None, position: None, trace_id, error, cause }
    }

    fn of(node: &str, noted: NotedCommand) -> Self {
        let stages = noted.stages.iter();
        let stages =
            stages.map(|(name, took)| Stage { name: (*name).to_owned(), ms: millis(*took) });
        let (fault, error) = noted.fault.unzip();
        Self {
            summary: Summary {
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
}

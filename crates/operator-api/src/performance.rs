//! The replies that say where the time of a cluster goes: advice, slow commands, hot streams and profiles.

#![expect(missing_docs, reason = "a field has a comment only if its name does not say all")]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::monitoring::MissingNode;

/// What slows the cluster down. A healthy cluster has no advice.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaAdviceList))]
pub struct AdviceList {
    pub advice: Vec<Advice>,
    /// The commands of the last minute. Advice needs 100.
    pub commands: f64,
    pub missing: Vec<MissingNode>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaAdvice))]
pub struct Advice {
    /// `busy-processor`, `slow-disk`, `slow-network`, `hot-stream`, `blocking-code`, `slow-view` or `growing-lag`.
    pub code: String,
    /// The names and the numbers of the message.
    pub parameters: BTreeMap<String, Value>,
    /// The advice in English.
    pub message: String,
}

/// The last slow and the last failed commands, newest first. A command is listed by the node that it was sent to.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowCommands))]
#[serde(rename_all = "camelCase")]
pub struct SlowCommands {
    pub slow: Vec<SlowCommand>,
    /// Those that ended in a fault, and the last failure of each route for each cause. A rejection is no fault.
    pub failed: Vec<SlowCommand>,
    #[serde(flatten)]
    pub totals: SlowTotals,
}

impl SlowCommands {
    /// The length of each list on a node.
    pub const LIMIT_MAX: usize = 256;

    /// Removes all ids and texts.
    pub fn restrict_to_viewer(&mut self) {
        for command in self.slow.iter_mut().chain(&mut self.failed) {
            let summary = std::mem::take(&mut command.summary);
            *command = SlowCommand { summary, ..SlowCommand::default() };
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowTotals))]
#[serde(rename_all = "camelCase")]
pub struct SlowTotals {
    /// The time from which a command is slow on the asked node.
    pub threshold_ms: f64,
    /// False if the asked node measures no stages, since its program does not call `telemetry::start()`.
    pub has_stages: bool,
    /// The commands that came too fast to be listed, since the nodes have started.
    pub skipped: u64,
    pub missing: Vec<MissingNode>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowCommand))]
#[serde(rename_all = "camelCase")]
pub struct SlowCommand {
    #[serde(flatten)]
    pub summary: SlowSummary,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
    /// Where it is recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    /// The text of its fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For a route, that text without numbers, ids and quoted parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// All that a viewer gets of a command.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowSummary))]
#[serde(rename_all = "camelCase")]
pub struct SlowSummary {
    pub node: String,
    pub message: String,
    /// The time of its answer, on the clock of its node.
    pub at_ms: u64,
    pub duration_ms: f64,
    /// The code of its rejection.
    pub rejection: Option<String>,
    /// The code of its fault.
    pub fault: Option<String>,
    /// Empty without telemetry.
    pub stages: Vec<SlowStage>,
    /// The node that ran it, if that is another one.
    pub forwarded_to: Option<String>,
    /// For a route, the requests that have failed for this cause since the node has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSlowStage))]
pub struct SlowStage {
    pub name: String,
    pub ms: f64,
}

/// The streams and tags with the most conflicts and waiting in the last minute, hottest first.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHotStreams))]
pub struct HotStreams {
    pub items: Vec<HotStream>,
    #[serde(flatten)]
    pub totals: HotTotals,
}

impl HotStreams {
    /// Removes the names of streams and tags.
    pub fn restrict_to_viewer(&mut self) {
        for stream in &mut self.items {
            *stream = HotStream { name: None, heat: std::mem::take(&mut stream.heat) };
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHotTotals))]
#[serde(rename_all = "camelCase")]
pub struct HotTotals {
    /// The time that the counts cover.
    pub seconds: f64,
    /// The waiting on all streams and tags.
    pub waited_ms: f64,
    pub missing: Vec<MissingNode>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHotStream))]
pub struct HotStream {
    /// The stream, the tag or the read model. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(nullable = false))]
    pub name: Option<String>,
    #[serde(flatten)]
    pub heat: Heat,
}

/// All that a viewer gets of a stream.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaStreamHeat))]
#[serde(rename_all = "camelCase")]
pub struct Heat {
    /// The category of the stream; null for a tag or a read model.
    pub category: Option<String>,
    /// The read model or the indexes by which the commands decide; null for a stream or a tag.
    pub view: Option<String>,
    /// The commands that waited for their turn.
    pub commands: u64,
    /// The sum of their waits.
    pub waited_ms: f64,
    /// The attempts that lost against another command.
    pub conflicts: u64,
}

/// The running or the last profile. It has only the names that the program declares, so viewers get all of it.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLastProfile))]
pub struct LastProfile {
    /// Null if no node has recorded one since its start.
    pub profile: Option<Profile>,
    pub missing: Vec<MissingNode>,
}

impl LastProfile {
    /// The length of the longest profile.
    pub const SECONDS_MAX: u64 = 30;
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaProfile))]
#[serde(rename_all = "camelCase")]
pub struct Profile {
    /// The time since its start.
    pub age_ms: f64,
    /// How long it records.
    pub seconds: u64,
    pub is_running: bool,
    /// The nodes that record it.
    pub nodes: Vec<String>,
    /// The busiest first.
    pub frames: Vec<Frame>,
}

/// What one handler, subscriber, saga or fold did on one node.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaProfileFrame))]
#[serde(rename_all = "camelCase")]
pub struct Frame {
    pub node: String,
    /// `command`, `query`, `saga`, `subscriber`, `outbox`, `projection` or `table`.
    pub kind: String,
    pub name: String,
    pub calls: u64,
    pub polls: u64,
    /// The polls of over 10 ms.
    pub long_polls: u64,
    /// The time within polls, for which it held a thread.
    pub busy_ms: f64,
    /// The time between polls.
    pub waiting_ms: f64,
    /// The longest poll.
    pub longest_ms: f64,
}

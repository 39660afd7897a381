//! The replies of `/cluster/letters`.

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

/// Work that has failed for good.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLetter))]
pub struct DeadLetter {
    /// Its id. A viewer does not get that of a job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// `subscriber`, `outbox`, `inbox`, `table` or `send`.
    pub kind: String,
    /// The name of its subscriber, bridge, table or command.
    pub source: String,
    /// The name of the event or the command that has failed.
    pub message: String,
    /// The stream of the event. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// The number of attempts.
    pub attempts: u32,
    /// The last error. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The error without numbers, ids and quoted parts. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The time of the last attempt; null if it is not known.
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub at: Option<Timestamp>,
    /// The number of later events that wait behind it.
    pub waiting: usize,
    /// Changes when it fails again, or another dead job takes its name. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// True if an attempt may be running.
    pub running: bool,
    /// True until a retry has used all its attempts. The attempts of an outage do not count.
    pub retrying: bool,
    /// True if its discard is recorded, and waits.
    pub discarding: bool,
    /// True if a retry or the discard of an event would wait, since its source is paused or this node holds its jobs.
    pub held: bool,
}

/// The dead letters of one source that have the same cause.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLetterGroup))]
pub struct DeadLetterGroup {
    /// Their kind.
    pub kind: String,
    /// The name of their subscriber, bridge, table or command.
    pub source: String,
    /// Their cause; null for all further causes of the source, after 1,000 groups, and for a viewer.
    pub cause: Option<String>,
    /// Their number.
    pub count: usize,
    /// The number of later events that wait behind them.
    pub waiting: usize,
    /// The number of them that are being retried.
    pub retrying: usize,
    /// The number of them whose discard is recorded, and waits.
    pub discarding: usize,
    /// True if their source is paused, or this node holds its jobs.
    pub held: bool,
    /// The error of the one that has failed last. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The earliest of their last attempts.
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub first: Option<Timestamp>,
    /// The latest of their last attempts.
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub last: Option<Timestamp>,
}

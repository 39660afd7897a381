//! Measures where commands and work items spend their time.
//!
//! The first group of modules produces timings and spans. A node without a
//! [`NodeTracer`](catga_telemetry::NodeTracer) produces neither.
//! - [`stages`] names the stages of a command, and divides its time among them.
//! - [`stopwatch`] times one command.
//! - [`finished`] describes a command that has ended.
//! - [`command_observer`] turns that description into metrics, a log line and spans.
//! - [`work_span`] creates the span of an attempt at a delivery or a step.
//! - [`metrics`] registers the metrics of the stages, and a few that every node has.
//!
//! The second group keeps data in memory, so that operators can ask a node about its recent calls.
//! - [`recorder`] holds the data of `slow_commands` and `hot_streams`, and switches their recording on.
//! - [`slow_commands`] lists the last slow and the last failed commands.
//! - [`hot_streams`] finds the streams on which commands conflict and wait the most.
//! - [`plain_call`] adds the commands without a `Tx` to those lists.
//! - [`plain_meter`] counts and times all handlers without a `Tx`.
//! - [`profiler`] times each poll of the program's code, on request.

mod command_observer;
mod finished;
mod hot_streams;
mod metrics;
mod plain_call;
mod plain_meter;
mod profiler;
mod recorder;
mod slow_commands;
mod stages;
mod stopwatch;
mod work_span;

pub(crate) use command_observer::CommandObserver;
pub(crate) use finished::{CommandOrigin, CommandResult};
pub use hot_streams::{Contended, Contention, HotStream};
pub(crate) use hot_streams::{HotStreams, StreamWait};
pub(crate) use metrics::TelemetryMetrics;
pub(crate) use plain_call::PlainCall;
pub use profiler::{NodeProfile, PollTimes};
pub(crate) use profiler::{Profiler, Timed};
pub(crate) use recorder::Recorder;
pub(crate) use slow_commands::{AnsweredCommand, SlowCommands};
pub use slow_commands::{NotedCommand, NotedCommands};
pub(crate) use stages::{PeerStages, Stage};
pub(crate) use stopwatch::Stopwatch;
pub(crate) use work_span::work_span;

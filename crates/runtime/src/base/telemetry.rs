//! The stage timings of commands, and the spans of commands and jobs. They are disabled on a node without a
//! [`NodeTracer`](catga_telemetry::NodeTracer).
//!
//! It also owns what operators can ask a node about its recent calls: the [`Recorder`] and the [`Profiler`].

mod command_observer;
mod finished;
mod hot_streams;
mod jobs;
mod metrics;
mod profiler;
mod recorder;
mod slow_commands;
mod stages;
mod stopwatch;

pub(crate) use command_observer::CommandObserver;
pub(crate) use finished::{CommandOrigin, CommandResult};
pub use hot_streams::{Contended, Contention, HotStream};
pub(crate) use hot_streams::{HotStreams, StreamWait};
pub(crate) use jobs::job_span;
pub(crate) use metrics::TelemetryMetrics;
pub use profiler::{NodeProfile, PollTimes};
pub(crate) use profiler::{Profiler, Timed};
pub(crate) use recorder::Recorder;
pub(crate) use slow_commands::{AnsweredCommand, SlowCommands};
pub use slow_commands::{NotedCommand, NotedCommands};
pub(crate) use stages::{PeerStages, Stage};
pub(crate) use stopwatch::Stopwatch;

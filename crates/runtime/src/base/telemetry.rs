//! The stage timings of commands, and the spans of commands and jobs. They are disabled on a node without a
//! [`NodeTracer`](catga_telemetry::NodeTracer).

mod command_observer;
mod finished;
mod jobs;
mod metrics;
mod stages;
mod stopwatch;

pub(crate) use command_observer::CommandObserver;
pub(crate) use finished::{CommandOrigin, CommandResult};
pub(crate) use jobs::job_span;
pub(crate) use metrics::TelemetryMetrics;
pub(crate) use stages::{PeerStages, Stage};
pub(crate) use stopwatch::Stopwatch;

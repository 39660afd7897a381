//! Logs and traces. Programs use this crate as `catga::telemetry`.
//!
//! A [`Tracer`] is a layer of the program's `tracing` subscriber. A node looks for it there when it starts, and
//! measures nothing without one. With one, it notes times and makes [`Span`]s afterwards, only of the calls that its
//! [`NodeTracer`] keeps.
//!
//! This crate knows no nodes, journals or requests.

mod budget;
mod exporter;
mod node_tracer;
mod sampler;
mod span;
mod tracer;

#[cfg(feature = "logs")]
mod layer;
#[cfg(feature = "logs")]
mod logs;
#[cfg(feature = "otlp")]
mod otlp;

#[cfg(feature = "logs")]
pub use logs::{FILTER, Logging, start_logging};
pub use node_tracer::{NodeTracer, OpenSpan, Work};
pub use span::{Span, SpanKind, Value};
pub use tracer::Tracer;

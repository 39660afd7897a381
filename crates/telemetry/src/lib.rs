//! Logs and traces. Programs use this crate as `catga::telemetry`.
//!
//! A [`Tracer`] is a layer of the program's `tracing` subscriber. A node looks for the layer at startup, and measures
//! nothing without it. With it, the node records timestamps, and later builds [`Span`]s only for the calls that its
//! [`NodeTracer`] keeps.
//!
//! This crate does not depend on nodes, journals or requests.

mod budget;
mod fault_texts;
mod node_tracer;
mod sampler;
mod span;
mod trace_states;
mod tracer;

#[cfg(feature = "otlp")]
mod export;
#[cfg(feature = "logs")]
mod logs;
#[cfg(not(feature = "otlp"))]
mod no_export;

#[cfg(feature = "otlp")]
pub use {export::SharedProcessor, opentelemetry, opentelemetry_sdk, tracing_opentelemetry};

pub use budget::Budget;
pub use fault_texts::FaultTexts;
#[cfg(feature = "logs")]
pub use logs::{FILTER, Logging, start_logging};
pub use node_tracer::{NodeTracer, OpenSpan, Work};
pub use span::{Span, SpanKind, Value};
pub use tracer::{SLOW_THRESHOLD, Tracer};

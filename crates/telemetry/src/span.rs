use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{NodeName, TraceContext};

/// Longer texts in a span are truncated.
pub(crate) const TEXT_BYTES_MAX: usize = 1024;

/// A span that has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Span {
    /// Its trace, and its own id.
    pub trace: TraceContext,
    /// The id of its parent; none for the root of a trace.
    pub parent: Option<u64>,
    /// The name of the operation, without ids.
    pub name: Cow<'static, str>,
    /// Its role in the trace.
    pub kind: SpanKind,
    /// The start time: on the host's clock, and since the Unix epoch once exported.
    pub start: Duration,
    /// How long it took.
    pub duration: Duration,
    /// The node that did the work. None for the exporting node.
    pub node: Option<NodeName>,
    /// Its attributes.
    pub attributes: Vec<(&'static str, Value)>,
    /// Why it failed, if it did.
    pub error: Option<String>,
    /// The `tracestate` of its trace, once exported.
    pub state: Option<Arc<str>>,
}

/// The role of a span in its trace, with the numbers of OTLP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// Work within a process.
    Internal = 1,
    /// Answers another process.
    Server = 2,
    /// Calls another process.
    Client = 3,
    /// Handles an event asynchronously.
    Consumer = 5,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A text.
    Text(String),
    /// A whole number.
    Number(i64),
}

impl Span {
    /// An internal span without attributes.
    pub(crate) fn new(
        name: impl Into<Cow<'static, str>>,
        (trace, parent): (TraceContext, Option<u64>),
        start: Duration,
        duration: Duration,
    ) -> Self {
        let name = name.into();
        let kind = SpanKind::Internal;
        let attributes = Vec::new();
        let node = None;
        let error = None;
        let state = None;
        Self { trace, parent, name, kind, start, duration, node, attributes, error, state }
    }

    /// Adds an attribute with a text.
    pub fn set_text(&mut self, key: &'static str, value: impl ToString) {
        self.attributes.push((key, Value::Text(cut(value.to_string()))));
    }

    /// Adds an attribute with a number.
    pub fn set_number(&mut self, key: &'static str, value: impl Into<i64>) {
        self.attributes.push((key, Value::Number(value.into())));
    }

    /// Marks the span as failed.
    pub fn set_error(&mut self, why: impl ToString) {
        self.error = Some(cut(why.to_string()));
    }
}

fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text.shrink_to(TEXT_BYTES_MAX);
    text
}

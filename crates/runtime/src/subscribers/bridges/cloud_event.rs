//! Writes the CloudEvents attributes of the messages that an outbox publishes, and reads those that an inbox needs.
//!
//! The attributes follow CloudEvents 1.0: <https://github.com/cloudevents/spec/blob/main/cloudevents/spec.md>.

use catga_broker::BrokerMessage;
use catga_vocabulary::{Context, RecordedEvent, TraceContext};
use xxhash_rust::xxh3::Xxh3;

/// The longest correlation id that a command takes from a message, in bytes. There is a limit because each effect of
/// the command stores the id.
const CORRELATION_BYTES_MAX: usize = 256;

/// Builds the message for `event`, with all attributes and no body. `name` is the current name of the event's type,
/// which may differ from the name under which the event was recorded.
///
/// For an event of the stream `order/7` in the application `shop`, the `source` is `/shop/order`. The `subject` and the
/// key of the message are `7`.
pub(super) fn envelope(app: &str, name: &str, event: &RecordedEvent) -> BrokerMessage {
    let meta = &event.meta;
    let stream = meta.stream.as_str();
    let (category, key) = stream.split_once('/').unwrap_or((stream, ""));
    let id = event_id(event);
    let traceparent = meta.trace.map(TraceContext::to_traceparent);

    let mut message = BrokerMessage::default();
    let mut set = |attribute: &str, value: &str| {
        // The specification forbids empty attributes.
        if !value.is_empty() {
            message.attributes.insert(attribute.to_owned(), value.to_owned());
        }
    };
    set("specversion", "1.0");
    set("id", &id);
    set("type", name);
    set("source", &format!("/{app}/{category}"));
    set("subject", key);
    set("time", &meta.at.to_string());
    set("streamversion", &meta.version.to_string());
    set("causationid", &meta.message_id.to_string());
    set("correlationid", meta.correlation.as_deref().unwrap_or_default());
    set("traceparent", traceparent.as_deref().unwrap_or_default());

    // Also set the trace as a plain header, since OpenTelemetry does not read the CloudEvents attribute.
    if let Some(traceparent) = traceparent {
        message.headers.insert("traceparent".to_owned(), traceparent);
    }
    message.id = Some(id);
    message.key = Some(key.into());
    message.route = Some(name.into());
    message
}

/// Derives the id of an event's message, a UUID, from the stored fields of the event. Receivers recognize a repeated
/// message by this id, so the derivation must never change between releases.
///
/// The hash leaves out the journal's incarnation, which changes with a restore: an event must keep its id. A restored
/// journal reuses the offsets of lost events, so the hash also covers the event's time, command and content.
fn event_id(event: &RecordedEvent) -> String {
    let meta = &event.meta;
    let offset = meta.position.offset.0;
    let command_id = meta.message_id;
    let numbers =
        [offset, meta.index.into(), meta.at.as_millis(), command_id.session.0, command_id.sequence];

    let mut hash = Xxh3::new();
    for number in numbers {
        hash.update(&number.to_le_bytes());
    }
    for part in [meta.stream.as_str().as_bytes(), event.name.as_bytes(), &event.payload] {
        hash.update(&(part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    uuid::Builder::from_custom_bytes(hash.digest128().to_be_bytes()).into_uuid().to_string()
}

/// The type of a received message: its attribute `type`, or else its header `type`. A blank type yields `None`.
pub(super) fn type_of(message: &BrokerMessage) -> Option<&str> {
    let name = message.attribute("type").or_else(|| message.header("type"));
    name.map(str::trim).filter(|name| !name.is_empty())
}

/// True if the attributes show that an outbox has published the message. The id of such a message is an [`event_id`].
pub(super) fn is_from_outbox(message: &BrokerMessage) -> bool {
    message.attribute("streamversion").is_some() && message.attribute("causationid").is_some()
}

/// Builds a context with the trace and the correlation id of a received message. An invalid value is left out.
pub(super) fn context_of(message: &BrokerMessage) -> Context {
    let mut context = Context::default();

    let parse_trace = |text: Option<&str>| TraceContext::parse(text?.trim());
    let trace_of_header = parse_trace(message.header("traceparent"));
    let trace_of_attribute = parse_trace(message.attribute("traceparent"));
    context.trace = trace_of_header.or(trace_of_attribute);
    if context.trace.is_some() {
        let state = message.header("tracestate").or_else(|| message.attribute("tracestate"));
        context.trace_state = state.and_then(TraceContext::parse_state);
    }

    let correlation =
        message.attribute("correlationid").or_else(|| message.header("correlation-id"));
    context.correlation = correlation
        .map(str::trim)
        .filter(|text| (1..=CORRELATION_BYTES_MAX).contains(&text.len()))
        .map(Into::into);
    context
}

//! The attributes of CloudEvents 1.0 (<https://github.com/cloudevents/spec/blob/main/cloudevents/spec.md>).

use catga_broker::BrokerMessage;
use catga_core::{Context, RecordedEvent, TraceContext};
use xxhash_rust::xxh3::Xxh3;

/// The most bytes of a correlation id that a command takes from a message. Each of its effects stores it.
const CORRELATION_BYTES_MAX: usize = 256;

/// The message of `event` without its body. `name` is the event's current name.
pub(super) fn envelope(app: &str, name: &str, event: &RecordedEvent) -> BrokerMessage {
    let meta = &event.meta;
    let (category, key) =
        meta.stream.as_str().split_once('/').unwrap_or((meta.stream.as_str(), ""));
    let id = event_id(event);
    let trace = meta.trace.map(TraceContext::to_traceparent);
    let mut message = BrokerMessage::default();
    let mut set = |name: &str, value: &str| {
        // The specification forbids empty attributes.
        if !value.is_empty() {
            message.attributes.insert(name.to_owned(), value.to_owned());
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
    set("traceparent", trace.as_deref().unwrap_or_default());
    // OpenTelemetry reads the trace from this header.
    message.headers.extend(trace.map(|trace| ("traceparent".to_owned(), trace)));
    (message.id, message.key, message.route) = (Some(id), Some(key.into()), Some(name.into()));
    message
}

/// Derives a UUID from the stored fields of the event. It must never change between releases.
///
/// It excludes the incarnation, so that a restore changes no id. The offset alone is not unique, since a restored
/// journal reuses the offsets of lost events.
fn event_id(event: &RecordedEvent) -> String {
    let meta = &event.meta;
    let mut hash = Xxh3::new();
    let offset = meta.position.offset.0;
    let command = meta.message_id;
    let numbers =
        [offset, meta.index.into(), meta.at.as_millis(), command.session.0, command.sequence];
    for number in numbers {
        hash.update(&number.to_le_bytes());
    }
    for part in [meta.stream.as_str().as_bytes(), event.name.as_bytes(), &event.payload] {
        hash.update(&(part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    uuid::Builder::from_custom_bytes(hash.digest128().to_be_bytes()).into_uuid().to_string()
}

/// The type of a received message.
pub(super) fn type_of(message: &BrokerMessage) -> Option<&str> {
    let name = message.attribute("type").or_else(|| message.header("type"));
    name.map(str::trim).filter(|name| !name.is_empty())
}

/// True if an outbox has published the message, so that its id is derived from its event.
pub(super) fn is_from_outbox(message: &BrokerMessage) -> bool {
    message.attribute("streamversion").and(message.attribute("causationid")).is_some()
}

/// The trace and the correlation of a received message.
pub(super) fn context_of(message: &BrokerMessage) -> Context {
    let parse = |text: Option<&str>| TraceContext::parse(text?.trim());
    let correlation =
        message.attribute("correlationid").or_else(|| message.header("correlation-id"));
    let mut context = Context::default();
    context.trace =
        parse(message.header("traceparent")).or(parse(message.attribute("traceparent")));
    let state = message.header("tracestate").or_else(|| message.attribute("tracestate"));
    context.trace_state = context.trace.and(state).and_then(TraceContext::parse_state);
    context.correlation = correlation
        .map(str::trim)
        .filter(|text| (1..=CORRELATION_BYTES_MAX).contains(&text.len()))
        .map(Into::into);
    context
}

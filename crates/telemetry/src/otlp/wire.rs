//! The fields of `ExportTraceServiceRequest` that Catga writes, from `opentelemetry/proto/trace/v1/trace.proto`.
//!
//! The crate `opentelemetry-proto` has these messages, but depends on the whole SDK. The tests decode with it.

use bytes::Bytes;
use prost::{Message, Oneof};

use crate::Value;

const STATUS_CODE_ERROR: i32 = 2;

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, repeated, tag = "1")]
    resource_spans: Vec<ResourceSpans>,
}

/// `ExportTraceServiceResponse`.
#[derive(Clone, PartialEq, Message)]
struct Response {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected_spans: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

/// Returns how many spans the collector rejected in a successful response, and why. None if it accepted all.
pub(super) fn rejected(response: Bytes) -> Option<(usize, String)> {
    let partial = Response::decode(response).ok()?.partial_success?;
    let spans = usize::try_from(partial.rejected_spans).ok().filter(|spans| *spans > 0)?;
    Some((spans, format!("the collector has rejected {spans} spans: {}", partial.error_message)))
}

#[derive(Clone, PartialEq, Message)]
struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scope_spans: Vec<ScopeSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeSpans {
    #[prost(message, optional, tag = "1")]
    scope: Option<Scope>,
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

#[derive(Clone, PartialEq, Message)]
struct Scope {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    version: String,
}

#[derive(Clone, PartialEq, Message)]
struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
    #[prost(message, optional, tag = "15")]
    status: Option<Status>,
}

#[derive(Clone, PartialEq, Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
    #[prost(int32, tag = "3")]
    code: i32,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(oneof = "Scalar", tags = "1, 3")]
    value: Option<Scalar>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Scalar {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(int64, tag = "3")]
    Number(i64),
}

/// The body of the request that exports `spans`.
pub(super) fn request(resource: &[(String, String)], spans: Vec<crate::Span>) -> Bytes {
    let attributes = resource.iter().map(|(key, text)| attribute(key, Value::Text(text.clone())));
    let scope = Scope { name: "catga".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() };
    let spans = ScopeSpans { scope: Some(scope), spans: spans.into_iter().map(span).collect() };
    let resource = Some(Resource { attributes: attributes.collect() });
    let resource_spans = vec![ResourceSpans { resource, scope_spans: vec![spans] }];
    Request { resource_spans }.encode_to_vec().into()
}

fn span(span: crate::Span) -> Span {
    let node = span.node.map(|node| ("catga.node", Value::Text(node.as_str().to_owned())));
    let attributes = span.attributes.into_iter().chain(node);
    Span {
        trace_id: span.trace.trace_id.to_be_bytes().to_vec(),
        span_id: span.trace.span_id.to_be_bytes().to_vec(),
        parent_span_id: span.parent.map(|id| id.to_be_bytes().to_vec()).unwrap_or_default(),
        name: span.name.into_owned(),
        kind: span.kind as i32,
        start_time_unix_nano: span.start.as_nanos() as u64,
        end_time_unix_nano: span.start.saturating_add(span.duration).as_nanos() as u64,
        attributes: attributes.map(|(key, value)| attribute(key, value)).collect(),
        status: span.error.map(|message| Status { message, code: STATUS_CODE_ERROR }),
    }
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = match value {
        Value::Text(text) => Scalar::Text(text),
        Value::Number(number) => Scalar::Number(number),
    };
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_success_names_its_rejected_spans() {
        let (spans, why) =
            rejected(Bytes::from_static(b"\x0a\x07\x08\x03\x12\x03old")).expect("some");
        assert_eq!((spans, why.as_str()), (3, "the collector has rejected 3 spans: old"));
        for whole in [&b""[..], b"\x0a\x00", b"{}"] {
            assert_eq!(rejected(Bytes::from_static(whole)), None);
        }
    }
}

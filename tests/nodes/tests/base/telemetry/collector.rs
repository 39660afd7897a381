//! A collector of OpenTelemetry on a port of this machine.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1 as otlp;
use prost::Message;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

/// A span, with the attributes of its resource among its own.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) name: String,
    pub(super) trace: String,
    pub(super) state: String,
    pub(super) id: String,
    pub(super) parent: String,
    pub(super) kind: otlp::span::SpanKind,
    pub(super) start: Duration,
    pub(super) end: Duration,
    pub(super) error: Option<String>,
    pub(super) attributes: BTreeMap<String, String>,
}

#[derive(Default)]
struct Received {
    heads: Vec<String>,
    spans: Vec<Span>,
}

pub(super) struct Collector {
    pub(super) endpoint: String,
    received: Arc<Mutex<Received>>,
}

impl Collector {
    pub(super) fn start() -> Self {
        Self::start_with(None, Vec::new())
    }

    /// The first requests are refused with the statuses of `refusals`.
    pub(super) fn start_with(tls: Option<Arc<ServerConfig>>, refusals: Vec<u16>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = format!("{scheme}://{}", listener.local_addr().expect("an address"));
        let received = Arc::<Mutex<Received>>::default();
        let (own, mut refusals) = (received.clone(), refusals.into_iter());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let status = refusals.next().unwrap_or(200);
                // A client that does not trust the certificate closes the connection.
                let _ = match tls.clone().map(|tls| ServerConnection::new(tls).expect("valid")) {
                    Some(tls) => answer(StreamOwned::new(tls, stream), status, &own),
                    None => answer(stream, status, &own),
                };
            }
        });
        Self { endpoint, received }
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        self.received.lock().expect("not poisoned").spans.clone()
    }

    /// The heads of all requests, in lower case.
    pub(super) fn heads(&self) -> Vec<String> {
        self.received.lock().expect("not poisoned").heads.clone()
    }
}

fn answer(stream: impl Read + Write, status: u16, received: &Mutex<Received>) -> io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.ok_or(io::ErrorKind::UnexpectedEof)?];
    stream.read_exact(&mut body)?;
    let mut received = received.lock().expect("not poisoned");
    received.heads.push(head);
    let request = ExportTraceServiceRequest::decode(&*body).expect("a request of OTLP");
    for spans in request.resource_spans.into_iter().filter(|_| status == 200) {
        let resource = spans.resource.expect("a resource").attributes;
        let spans = spans.scope_spans.into_iter().flat_map(|scope| scope.spans);
        received.spans.extend(spans.map(|span| Span::read(span, &resource)));
    }
    write!(
        stream.get_mut(),
        "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
    )?;
    stream.get_mut().flush()
}

impl Span {
    fn read(span: otlp::Span, resource: &[KeyValue]) -> Self {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let attribute = |pair: &KeyValue| match pair.value.clone().and_then(|any| any.value) {
            Some(Value::StringValue(text)) => (pair.key.clone(), text),
            Some(Value::IntValue(number)) => (pair.key.clone(), number.to_string()),
            other => panic!("{} is {other:?}", pair.key),
        };
        let is_error = |status: &otlp::Status| status.code() == otlp::status::StatusCode::Error;
        Self {
            trace: hex(&span.trace_id),
            id: hex(&span.span_id),
            parent: hex(&span.parent_span_id),
            kind: span.kind(),
            start: Duration::from_nanos(span.start_time_unix_nano),
            end: Duration::from_nanos(span.end_time_unix_nano),
            attributes: resource.iter().chain(&span.attributes).map(attribute).collect(),
            error: span.status.filter(is_error).map(|status| status.message),
            name: span.name,
            state: span.trace_state,
        }
    }

    pub(super) fn node(&self) -> &str {
        self.attributes.get("catga.node").map_or("", String::as_str)
    }

    pub(super) fn duration(&self) -> Duration {
        self.end - self.start
    }
}

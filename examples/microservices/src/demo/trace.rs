//! Collects the spans of the applications, and prints the trace of one order.

use std::io::{Write, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use anyhow::{Result, ensure};
use catga::TraceContext;
use catga::axum::body::Bytes;
use catga::axum::routing::post;
use catga::axum::{self, Router};
use prost::Message;
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::customer::{Case, Customer};
use super::{POLL_INTERVAL, TIMEOUT};
use crate::role::Role;

/// Receives spans as OTLP over HTTP, in place of a collector such as Jaeger.
pub(super) struct Collector {
    address: SocketAddr,
    /// The bodies of the requests that have arrived and are not yet decoded.
    requests: Receiver<Bytes>,
}

/// A span, with the name of the application that has sent it.
struct ReceivedSpan {
    application: String,
    span: Span,
}

impl Collector {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (sender, requests) = channel();
        // Once the trace is printed, the receiver is gone, and the spans that still arrive are dropped.
        let receive = async move |body: Bytes| drop(sender.send(body));
        let router = Router::new().route("/v1/traces", post(receive));
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(Self { address, requests })
    }

    /// Returns the environment with which an application exports its spans to this collector. It exports only the
    /// traces that a client has asked for.
    pub(super) fn variables(&self) -> [(&'static str, String); 3] {
        [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", format!("http://{}/v1/traces", self.address)),
            ("OTEL_TRACES_SAMPLER", "parentbased_always_off".into()),
            ("OTEL_BSP_SCHEDULE_DELAY", "50".into()),
        ]
    }

    /// Places an order and prints its trace. Fails unless each application has a span in that trace.
    pub(super) async fn follow_an_order(self, mut customer: Customer<'_>) -> Result<()> {
        let since = Instant::now();
        // An order may time out. Then another one is placed, with a new trace.
        let trace = loop {
            let trace = TraceContext { trace_id: fastrand::u128(1..), span_id: 1, flags: 1 };
            if customer.order(Case::Placed, Some(trace)).await? == Case::Placed {
                break trace.trace_id;
            }
            ensure!(since.elapsed() < TIMEOUT, "all orders time out");
        };

        let mut spans: Vec<ReceivedSpan> = Vec::new();
        for name in Role::APPLICATIONS.map(Role::application) {
            while !spans.iter().any(|received| received.application == name) {
                ensure!(since.elapsed() < TIMEOUT, "the trace {trace:032x} has no span of {name}");
                sleep(5 * POLL_INTERVAL).await;
                spans.extend(self.take_spans(trace)?);
            }
        }

        // Leave out the stages within each command, whose names are single words.
        spans.retain(|received| received.span.name.contains(['.', '/']));
        spans.sort_by_key(|received| received.span.start_ns);
        let mut out = stdout().lock();
        writeln!(out, "The trace {trace:032x} of one order:")?;
        for ReceivedSpan { application, span } in &spans {
            let ms = (span.start_ns - spans[0].span.start_ns) as f64 / 1e6;
            writeln!(out, "  {ms:>7.1} ms  {application:<15}{}", span.name)?;
        }
        Ok(())
    }

    /// Returns the spans of `trace` that have arrived since the last call.
    fn take_spans(&self, trace: u128) -> Result<Vec<ReceivedSpan>> {
        let mut found = Vec::new();
        for request in self.requests.try_iter() {
            for ResourceSpans { resource, scopes } in ExportRequest::decode(request)?.resources {
                let application = resource.and_then(Resource::service_name).unwrap_or_default();
                let spans = scopes.into_iter().flat_map(|scope| scope.spans);
                let spans = spans.filter(|span| span.trace_id == trace.to_be_bytes());
                found.extend(
                    spans.map(|span| ReceivedSpan { application: application.clone(), span }),
                );
            }
        }
        Ok(found)
    }
}

// The messages of OTLP, with only the fields that the demo reads.

#[derive(Message)]
struct ExportRequest {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceSpans>,
}

#[derive(Message)]
struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeSpans>,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

impl Resource {
    fn service_name(self) -> Option<String> {
        let attribute =
            self.attributes.into_iter().find(|attribute| attribute.key == "service.name")?;
        Some(attribute.value?.text)
    }
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Message)]
struct AnyValue {
    #[prost(string, tag = "1")]
    text: String,
}

#[derive(Message)]
struct ScopeSpans {
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

#[derive(Message)]
struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(fixed64, tag = "7")]
    start_ns: u64,
}

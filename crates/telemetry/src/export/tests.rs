mod collector;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga_host::{Environment, Host, TokioHost};
use catga_servers::Ca;
use catga_vocabulary::{Context, CurrentCall, NodeName, TraceContext};
use opentelemetry::trace::{Status, TracerProvider};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::ResourceSpans;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SdkTracerProvider, SpanData, SpanExporter};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tracing::info_span;
use tracing_subscriber::prelude::*;

use self::collector::{Answer, Collector};
use super::SharedProcessor;
use super::span_data::trace_context;
use crate::{NodeTracer, Tracer};

const WAIT: Duration = Duration::from_secs(60);
const CALLER: TraceContext = TraceContext { trace_id: 7, span_id: 8, flags: 1 };

fn protocols() -> impl Iterator<Item = &'static str> {
    ["http/protobuf"].into_iter().chain(cfg!(feature = "otlp-grpc").then_some("grpc"))
}

/// The tracer of a node that starts under the current subscriber.
fn node() -> Arc<NodeTracer> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let host: Arc<dyn Host> =
        Arc::new(runtime.expect("a runtime").block_on(async { TokioHost::current() }));
    NodeTracer::current(&host, &NodeName::new("node1")).expect("a tracer")
}

fn exporting(
    collector: &Collector,
    protocol: &str,
    more: &[(&str, &str)],
) -> (Tracer, Arc<NodeTracer>) {
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol),
    ];
    let tracer = Tracer::start(&variables.iter().chain(more).copied().collect()).expect("a thread");
    let _default = tracing_subscriber::registry().with(tracer.clone()).set_default();
    (tracer, node())
}

/// Runs `handler` in a call with the span `name`, as the runtime does.
fn call(
    node: &NodeTracer,
    name: &'static str,
    caller: Option<TraceContext>,
    handler: impl FnOnce(),
) {
    let open = node.open_entry(caller, Duration::ZERO).expect("a span");
    let mut context = Context::default();
    context.trace = Some(open.trace());
    context.trace_state = caller.map(|_| "shop=a1".into());
    node.carry_state(&mut context);
    CurrentCall::of(&context).enter(handler);
    node.export(vec![open.end(name, node.host().now(), Duration::ZERO)]);
}

fn first_name(spans: &ResourceSpans) -> &str {
    &spans.scope_spans[0].spans[0].name
}

/// OpenTelemetry reads `variables` from the process. So this runs `test` in a child that has them, and returns false.
/// In that child, it returns true.
fn is_in_process_with(test: &str, variables: &[(&str, &str)]) -> bool {
    if variables.iter().all(|(name, value)| std::env::var(name).is_ok_and(|set| set == *value)) {
        return true;
    }
    let mut child = Command::new(std::env::current_exe().expect("a path"));
    let output = child.arg(test).envs(variables.iter().copied()).output().expect("it starts");
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    false
}

#[test]
fn a_batch_is_retried_if_the_collector_may_take_it_later_and_counted_if_it_is_refused() {
    for protocol in protocols() {
        // OpenTelemetry's own policy ends after four attempts.
        let answers = [&[Answer::Refuses(400, 3)][..], &[Answer::Refuses(503, 14); 4]].concat();
        let collector = Collector::start(None, answers);
        let (tracer, node) = exporting(&collector, protocol, &[("OTEL_BSP_SCHEDULE_DELAY", "0")]);
        for (name, attempts) in [("refused", 1), ("retried", 5)] {
            call(&node, name, None, || ());
            (0..attempts).for_each(|_| assert_eq!(first_name(&collector.next().1), name));
        }
        tracer.shut_down(WAIT);
        assert!(collector.is_idle(), "{protocol}");
        assert_eq!((node.lost_spans(), node.export_refusal()), (1, None), "{protocol}");
    }
}

#[test]
fn the_export_goes_on_after_a_broken_connection() {
    for protocol in protocols() {
        let collector = Collector::start(None, vec![Answer::Breaks]);
        // Each span fills the queue, and so is sent at once.
        let (tracer, node) = exporting(&collector, protocol, &[("OTEL_BSP_MAX_QUEUE_SIZE", "1")]);
        call(&node, "first", None, || ());
        collector.next();
        call(&node, "second", None, || ());
        while first_name(&collector.next().1) != "second" {}
        tracer.shut_down(WAIT);
        assert_eq!(node.export_refusal(), None, "{protocol}");
    }
}

#[test]
fn a_batch_without_a_response_is_reported_without_the_token_of_its_endpoint() {
    for protocol in protocols() {
        let mut collector = Collector::start(None, vec![Answer::Hangs]);
        collector.endpoint.push_str("?token=hunter2");
        let (tracer, node) = exporting(&collector, protocol, &[("OTEL_BSP_EXPORT_TIMEOUT", "200")]);
        call(&node, "late", None, || ());
        tracer.shut_down(WAIT);
        assert_eq!(node.lost_spans(), 1, "{protocol}");
        let refusal = node.export_refusal().expect(protocol);
        assert!(!refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn spans_go_compressed_by_mutual_tls_with_their_headers_state_and_resource() {
    let of_process = [
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "GZIP"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=of-another-collector"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=other,team=sales"),
    ];
    if !is_in_process_with("spans_go_compressed", &of_process) {
        return;
    }
    let ca = Ca::new("collectors");
    let directory = tempfile::tempdir().expect("a directory");
    let server = ca.issue("server", &["127.0.0.1"]);
    let client = ca.issue("client", &["client"]);
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.to_str().expect("Unicode").to_owned()
    };
    for protocol in protocols() {
        let tls = server_config(&ca, &server.certificate, &server.key);
        let collector = Collector::start(Some(tls), Vec::new());
        let variables = [
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", &*file("ca", &ca.pem())),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &file("certificate", &client.certificate)),
            ("OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY", &file("key", &client.key)),
            ("OTEL_EXPORTER_OTLP_HEADERS", "invalid, Authorization=Bearer%2012%2534"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
            ("OTEL_SERVICE_NAME", "shop"),
        ];
        let (tracer, node) = exporting(&collector, protocol, &variables);
        call(&node, "place", Some(CALLER), || ());
        tracer.shut_down(WAIT);
        let (head, spans) = collector.next();
        assert_eq!(head.headers["authorization"], "Bearer 12%34");
        assert_eq!(head.headers.get("api-key"), None, "{protocol}");
        let encoding = if protocol == "grpc" { "grpc-encoding" } else { "content-encoding" };
        assert_eq!(head.headers[encoding], "gzip");
        assert_eq!(spans.scope_spans[0].spans[0].trace_state, "shop=a1");
        let attributes = spans.resource.expect("a resource").attributes.into_iter();
        let texts = attributes.filter_map(|pair| match pair.value?.value? {
            Value::StringValue(text) => Some((pair.key, text)),
            _ => None,
        });
        let texts = BTreeMap::from_iter(texts);
        let named = ["service.name", "team", "telemetry.sdk.language"].map(|key| &texts[key]);
        assert_eq!(named, ["shop", "sales", "rust"]);
        assert!(texts["service.instance.id"].parse::<uuid::Uuid>().is_ok());
    }
}

fn server_config(ca: &Ca, certificate: &str, key: &str) -> ServerConfig {
    let read = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(read(&ca.pem())).expect("a CA");
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder =
        builder.expect("valid").with_client_cert_verifier(clients.build().expect("valid"));
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
    builder.with_single_cert(vec![read(certificate)], key).expect("valid")
}

/// The exporter of a program's own SDK.
#[derive(Clone, Debug, Default)]
struct Kept(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Kept {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().expect("not poisoned").extend(spans);
        Ok(())
    }
}

impl Kept {
    fn behind_tracer(variables: &[(&str, &str)]) -> (Self, Tracer, SharedProcessor) {
        let kept = Self::default();
        let variables = Environment::from_iter(variables.iter().copied());
        let processor = BatchSpanProcessor::builder(kept.clone()).build();
        let (tracer, shared) = Tracer::start_into(&variables, processor);
        (kept, tracer, shared)
    }

    /// Each span as `parent > name`.
    fn tree(&self) -> Vec<String> {
        let spans = self.0.lock().expect("not poisoned");
        let name_of =
            |id| spans.iter().find(|it| it.span_context.span_id() == id).map_or("", |it| &it.name);
        let edges = spans.iter().map(|it| format!("{} > {}", name_of(it.parent_span_id), it.name));
        let mut edges = Vec::from_iter(edges);
        edges.sort();
        edges
    }

    fn span(&self, name: &str) -> SpanData {
        self.0.lock().expect("not poisoned").iter().find(|it| it.name == name).expect(name).clone()
    }
}

#[tracing::instrument(err, fields(bank = "the first"))]
fn charge() -> Result<(), String> {
    tracing::Span::current().record("bank", "the second");
    Err("the bank is down".to_owned())
}

#[test]
fn the_spans_of_a_sampled_handler_have_their_parents_errors_and_limits() {
    let (kept, tracer, _) = Kept::behind_tracer(&[("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", "7")]);
    let _default = tracing_subscriber::registry().with(tracer.clone()).set_default();
    let node = node();
    let ship = || call(&node, "ship", Context::current().trace, || drop(info_span!("pack")));
    let pay = || info_span!("pay").in_scope(|| charge().map_err(|_| ship()).unwrap_or(()));
    info_span!("outside").in_scope(|| call(&node, "place", Some(CALLER), pay));
    call(&node, "slow", Some(TraceContext { flags: 0, ..CALLER }), || drop(charge()));
    tracer.shut_down(WAIT);
    let tree =
        [" > place", " > slow", "pay > charge", "place > pay", "place > ship", "ship > pack"];
    assert_eq!(kept.tree(), tree);
    let charge = kept.span("charge");
    assert_eq!(charge.status, Status::error("the bank is down"));
    assert_eq!(charge.attributes, [opentelemetry::KeyValue::new("bank", "the sec")]);
    assert_eq!(charge.span_context.trace_state().header(), "shop=a1");
    assert_eq!(trace_context(&charge.span_context).trace_id, CALLER.trace_id);
}

#[test]
fn the_sdk_of_the_program_gets_one_tree_of_its_own_spans_and_those_of_calls() {
    let (kept, tracer, processor) = Kept::behind_tracer(&[]);
    let provider = SdkTracerProvider::builder().with_span_processor(processor).build();
    let own = tracing_opentelemetry::layer().with_tracer(provider.tracer("shop"));
    let _default = tracing_subscriber::registry().with(tracer.around(own)).set_default();
    let node = node();
    let pay = || info_span!("pay").in_scope(|| drop(charge()));
    info_span!("import").in_scope(|| call(&node, "place", None, pay));
    drop(info_span!("later"));
    provider.force_flush().expect("flushed");
    assert_eq!(
        kept.tree(),
        [" > import", " > later", "import > place", "pay > charge", "place > pay"]
    );
    call(&node, "last", None, || ());
    provider.shutdown().expect("shut down");
    assert_eq!((kept.tree().len(), node.lost_spans()), (6, 0));
}

#[test]
fn a_layer_of_the_program_beside_the_tracer_keeps_its_spans() {
    let (kept, tracer, processor) = Kept::behind_tracer(&[]);
    let provider = SdkTracerProvider::builder().with_span_processor(processor).build();
    let own = tracing_opentelemetry::layer().with_tracer(provider.tracer("shop"));
    let _default = tracing_subscriber::registry().with(tracer).with(own).set_default();
    call(&node(), "place", None, || drop(charge()));
    provider.shutdown().expect("shut down");
    assert_eq!(kept.tree(), [" > charge", " > place"]);
}

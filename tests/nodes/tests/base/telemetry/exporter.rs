use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;

use catga::telemetry::Telemetry;
use catga::{Catga, Node};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tracing::instrument::WithSubscriber;

use super::collector::Collector;
use super::traced::{Log, Place, subscriber, value, with_orders};

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

async fn start(variables: &[(&str, &str)]) -> (Node, Telemetry, Log) {
    let (dispatch, telemetry, log) = subscriber(variables);
    let node = Box::pin(with_orders(Catga::builder()).start()).with_subscriber(dispatch).await;
    (node.expect("it starts"), telemetry, log)
}

async fn send(node: &Node) {
    node.send(Place { product: "gone".to_owned(), takes_ms: 0 }).await.expect_err("it is sold out");
}

fn lost(node: &Node) -> f64 {
    value(&node.metrics_text(), "catga_spans_lost_total")
}

#[tokio::test]
async fn spans_go_by_https_only_to_a_trusted_collector() {
    let certify = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a key");
    let (own, other) = (certify(), certify());
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let tls = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|it| {
            it.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key)
        });
    let collector = Collector::start_with(Some(tls.expect("valid").into()), Vec::new());
    let file = tempfile::NamedTempFile::new().expect("a file");
    // The untrusted collector is retried until the timeout of the batch.
    for (trusted, batch_timeout_ms, requests) in [(other, "200", 0), (own, "60000", 1)] {
        std::fs::write(&file, trusted.cert.pem()).expect("written");
        let (node, telemetry, _) = start(&[
            (ENDPOINT, &collector.endpoint),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", file.path().to_str().expect("Unicode")),
            ("OTEL_SERVICE_NAME", "shop"),
            ("OTEL_BSP_EXPORT_TIMEOUT", batch_timeout_ms),
        ])
        .await;
        send(&node).await;
        drop(telemetry);
        assert_eq!((collector.heads().len(), lost(&node) == 0.0), (requests, requests == 1));
    }
    let (head, span) = (&collector.heads()[0], &collector.spans()[0]);
    for line in ["post /v1/traces ", "type: application/x-protobuf"] {
        assert!(head.contains(line), "{head}");
    }
    assert_eq!(span.attributes["service.name"], "shop");
}

#[tokio::test]
async fn a_refused_batch_is_counted_and_reported() {
    let collector = Collector::start_with(None, vec![400]);
    let (node, telemetry, _) = start(&[(ENDPOINT, &collector.endpoint)]).await;
    send(&node).await;
    drop(telemetry);
    assert!(lost(&node) > 0.0);
    assert!(node.health().findings.iter().any(|finding| finding.code == "spans-dropped"));
}

#[tokio::test]
async fn a_collector_that_never_answers_delays_no_command() {
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let endpoint = format!("http://{}", silent.local_addr().expect("an address"));
    let variables = [
        (ENDPOINT, &*endpoint),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "10"),
    ];
    let (node, _telemetry, _) = start(&variables).await;
    for _ in 0..50 {
        send(&node).await;
    }
    assert!(lost(&node) >= 30.0, "one batch is under way, and ten spans wait");
    // So that the guard need not wait.
    drop(silent);
}

#[tokio::test]
async fn an_invalid_variable_is_logged_and_the_node_starts() {
    let variables = [(ENDPOINT, "localhost:4318"), ("SLOW_THRESHOLD", "soon")];
    let (node, _telemetry, log) = start(&variables).await;
    send(&node).await;
    assert_eq!(log.lines_with(&format!("no traces are exported: {ENDPOINT}")).len(), 1);
    assert_eq!(log.lines_with("SLOW_THRESHOLD is `soon`").len(), 1);
    assert!(node.health().findings.iter().any(|finding| finding.code == "traces-off"));
}

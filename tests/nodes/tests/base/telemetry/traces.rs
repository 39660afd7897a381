use std::time::Duration;

use catga::{CallOptions, TraceContext};
use catga_testkit::run;
use catga_tests::{TestCluster, name};
use futures_util::future::join_all;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use tokio::time::{sleep, timeout};
use tracing::Dispatch;
use tracing::dispatcher::set_default;

use super::collector::{Collector, Span};
use super::traced::{Place, TracedNodes, subscriber, value};

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const ONLY_CALLERS_SAMPLE: (&str, &str) = ("OTEL_TRACES_SAMPLER", "parentbased_always_off");
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CALLER: &str = "00f067aa0ba902b7";
const SECOND: Duration = Duration::from_secs(1);

fn children<'a>(spans: &'a [Span], parent: &'a str) -> impl Iterator<Item = &'a Span> {
    spans.iter().filter(move |span| span.parent == parent)
}

#[track_caller]
fn child<'a>(spans: &'a [Span], parent: &'a str, name: &str) -> &'a Span {
    let found: Vec<_> = children(spans, parent).filter(|span| span.name == name).collect();
    assert_eq!(found.len(), 1, "{name} below {parent} in {spans:#?}");
    found[0]
}

fn place(product: &str, takes_ms: u64) -> Place {
    Place { product: product.to_owned(), takes_ms }
}

#[test]
fn one_trace_has_the_request_the_stages_the_subscribers_and_the_saga_of_all_nodes() {
    let collector = Collector::start();
    let (dispatch, telemetry, _) =
        subscriber(&[(ENDPOINT, &collector.endpoint), ONLY_CALLERS_SAMPLE]);
    let _default = set_default(&dispatch);
    let (leader, follower) = run(1, async |host| {
        let traced = TracedNodes::start(TestCluster::on_raft(&host, 1, 3), [&dispatch; 3]).await;
        let (leader, follower) = (traced.leader(), (traced.leader() + 1) % 3);
        let header = format!(
            "traceparent: 00-{TRACE}-{CALLER}-01\r\ntracestate: a=1\r\ntracestate: b=2\r\n"
        );
        // Without the sampled flag, and without the header.
        for header in [&header, &header.replace("-01\r", "-00\r"), ""] {
            let response = traced.order(follower, ("tea", 7), header).await;
            assert!(response.starts_with("HTTP/1.1 2"), "{response}");
            sleep(SECOND).await;
        }
        (name(leader), name(follower))
    });
    drop(telemetry);

    let spans = &collector.spans();
    assert!(spans.iter().all(|span| span.trace == TRACE && span.error.is_none()), "{spans:#?}");
    assert!(spans.iter().all(|span| span.state == "a=1,b=2"), "{spans:#?}");
    let request = child(spans, CALLER, "POST /orders");
    assert_eq!((request.node(), request.kind), (&*follower, SpanKind::Server));
    assert_eq!(request.attributes["http.route"], "/orders");
    let called = child(spans, &request.id, "order.place");
    assert_eq!(child(spans, &called.id, "forward").node(), follower);
    let handled = child(spans, &called.id, "order.place");
    assert_eq!(handled.node(), leader);
    assert_eq!(handled.attributes["catga.message_id"], called.attributes["catga.message_id"]);

    // On simulated machines only waits take time.
    let stages = ["handler", "sync", "replicate"].map(|stage| child(spans, &handled.id, stage));
    assert_eq!(stages[0].duration(), Duration::from_millis(7));
    assert_eq!(stages.map(|stage| stage.start), [handled.start, stages[0].end, stages[1].end]);
    assert_eq!(stages[2].end, handled.end);
    assert_eq!(child(spans, &handled.id, "price").attributes["product"], "tea");

    assert_eq!(child(spans, &handled.id, "mail").kind, SpanKind::Consumer);
    let caches = children(spans, &handled.id).filter(|span| span.name == "cache");
    let mut nodes: Vec<_> = caches.map(Span::node).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, ["node1", "node2", "node3"]);
    assert_eq!(child(spans, &handled.id, "charge").duration(), Duration::from_millis(20));
    child(spans, &child(spans, &handled.id, "order.ship").id, "replicate");
}

#[test]
fn slow_and_failed_calls_are_kept_without_being_sampled() {
    let collector = Collector::start();
    let (dispatch, telemetry, log) =
        subscriber(&[(ENDPOINT, &collector.endpoint), ONLY_CALLERS_SAMPLE]);
    let _default = set_default(&dispatch);
    let problem = run(2, async |host| {
        let traced = TracedNodes::start(TestCluster::on_raft(&host, 2, 3), [&dispatch; 3]).await;
        let (leader, follower) = (traced.leader(), (traced.leader() + 1) % 3);
        traced.order(follower, ("tea", 200), "").await;
        traced.order(follower, ("tea", 300), "").await;
        let handler = r#"catga_command_stage_seconds_total{message="order.place",stage="handler"}"#;
        assert_eq!(value(&traced.metrics(leader).await, handler), 0.5);
        assert_eq!(value(&traced.metrics(follower).await, handler), 0.0);
        traced.order(leader, ("unmailed", 0), "").await;
        let abandoned = timeout(SECOND, traced.nodes[leader].send(place("tea", 5000)));
        assert!(Box::pin(abandoned).await.is_err());
        traced.order(follower, ("broken", 0), "").await
    });
    drop(telemetry);

    let spans = &collector.spans();
    let requests: Vec<_> = spans.iter().filter(|span| span.name == "POST /orders").collect();
    let [slow, failed] = requests[..] else { panic!("{requests:#?}") };
    let called = child(spans, &slow.id, "order.place");
    let handled = child(spans, &called.id, "order.place");
    assert_eq!(child(spans, &handled.id, "handler").duration(), Duration::from_millis(300));
    let lines = log.lines_with(&format!("trace_id={}", slow.trace));
    assert_eq!(lines.len(), 2, "one on each node: {lines:#?}");
    assert!(lines[0].contains("slow command") && lines[0].contains("handler:300ms"), "{lines:#?}");
    assert_eq!(log.lines_with("slow command").len(), 3);
    assert_eq!(log.lines_with(r#"outcome="dropped" duration_ms=1000"#).len(), 1);

    assert!(failed.error.is_some() && problem.contains(&failed.trace), "{problem}");
    let handled = child(spans, &child(spans, &failed.id, "order.place").id, "order.place");
    assert_eq!(handled.error.as_deref(), Some("the price list is broken"));
    let mails = spans.iter().filter(|span| span.name == "mail").map(|span| span.error.as_deref());
    assert_eq!(Vec::from_iter(mails), [Some("the mail server is down")]);
}

#[test]
fn the_stages_of_the_leader_come_with_its_answer_and_a_node_without_telemetry_sends_none() {
    let collector = Collector::start();
    let variables =
        [(ENDPOINT, &*collector.endpoint), ONLY_CALLERS_SAMPLE, ("SLOW_THRESHOLD", "5ms")];
    let (strict, telemetry, log) = subscriber(&variables);
    let (patient, _telemetry, _) = subscriber(&[]);
    let _default = set_default(&strict);
    run(3, async |host| {
        let traced = TracedNodes::start(
            TestCluster::on_raft(&host, 3, 3),
            [&strict, &patient, &Dispatch::none()],
        )
        .await;
        for (leader, called) in [(1, 0), (1, 2), (2, 0)] {
            traced.lead(leader).await;
            // Not recorded, so that only the response can end the call.
            let answer = traced.nodes[called].send(place("gone", 9)).await;
            assert!(matches!(answer, Err(catga::Failure::Domain(_))), "{answer:?}");
        }
        assert!(!traced.metrics(2).await.contains("stage_seconds"));
    });
    drop(telemetry);

    let lines = log.lines_with("slow command");
    assert_eq!(lines.len(), 2, "{lines:#?}");
    assert!(lines[0].contains("forwarded_to=node2 stages_there=handler:"), "{lines:#?}");
    assert!(!lines[1].contains("stages_there"), "{lines:#?}");
    let spans = &collector.spans();
    let called = spans.first().expect("spans");
    let (forward, handled) =
        (child(spans, &called.id, "forward"), child(spans, &called.id, "order.place"));
    assert!(forward.start < handled.start && handled.end < forward.end, "{spans:#?}");
    assert_eq!(child(spans, &handled.id, "handler").node(), "node2");
}

#[test]
fn a_node_samples_200_traces_a_second_and_exports_each_of_them_whole() {
    let collector = Collector::start();
    let (dispatch, telemetry, _) = subscriber(&[(ENDPOINT, &collector.endpoint)]);
    let _default = set_default(&dispatch);
    run(4, async |host| {
        let node = super::traced::with_orders(catga::Catga::builder().host(host)).start().await;
        let node = node.expect("it starts");
        join_all((0..300).map(|_| node.send(place("gone", 1)))).await;
        let trace = TraceContext::parse(&format!("00-{TRACE}-{CALLER}-01")).expect("valid");
        node.send(place("gone", 1)).trace(trace).await.expect_err("it is sold out");
    });
    drop(telemetry);
    let spans = &collector.spans();
    let count = |name| spans.iter().filter(|span| span.name == name).count();
    assert_eq!(["order.place", "handler", "price"].map(count), [201; 3]);
    assert_eq!(child(spans, CALLER, "order.place").attributes["catga.code"], "sold-out");
}

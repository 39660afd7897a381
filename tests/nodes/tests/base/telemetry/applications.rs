//! A trace from an axum route into another application.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Request;
use axum::http::request::Parts;
use axum::routing::get;
use catga::applications::{Export, Import, MemoryCalls};
use catga::http::{AuthenticationError, Caller, Principal, Routes};
use catga::prelude::*;
use catga_testkit::run;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{self, Client, Server};
use tower::ServiceExt;

use super::collector::Collector;
use super::traced::subscriber;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "stock.count")]
struct Count;

contract! { StockApi: Count }

struct Stock;

#[service]
impl Stock {
    async fn count(&self, _: Count) -> Answer<()> {
        Ok(())
    }
}

async fn as_ann(_: &Parts) -> Result<Option<Principal>, AuthenticationError> {
    Ok(Some(Principal::new("ann")))
}

/// Requests `/stock`, and checks that each span is the parent of the next.
fn check(routes: Routes, expected: [(&str, SpanKind); 3]) {
    let collector = Collector::start();
    let (dispatch, telemetry, _) =
        subscriber(&[("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.endpoint)]);
    let _default = tracing::dispatcher::set_default(&dispatch);
    let mut parent = "7".repeat(16);
    let trace = format!("00-{}-{parent}-01", "5".repeat(32));
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<StockApi>().caller("web").over(calls.of("stock"));
        let stock = Catga::builder().host(host.clone()).service(|_| Stock).export(export);
        let _stock = stock.start().await.expect("it starts");
        let import = Import::new("stock", calls.of("web")).contract::<StockApi>();
        let web = Catga::builder().host(host).import(import).start().await.expect("it starts");
        let request = Request::get("/stock").header("traceparent", trace).body(Body::empty());
        let router = routes.into_router(web.clone()).expect("the routes are valid");
        let Ok(response) = router.oneshot(request.expect("a request")).await;
        assert_eq!(response.status(), 200);
    });
    drop(telemetry);
    let spans = collector.spans();
    assert_eq!(spans.len(), expected.len(), "{spans:#?}");
    for expected in expected {
        let span = spans.iter().find(|span| span.parent == parent).expect(expected.0);
        assert_eq!((&*span.name, span.kind), expected);
        parent.clone_from(&span.id);
    }
}

#[test]
fn an_axum_route_and_both_ends_of_a_call_have_spans() {
    let inheriting = get(async |State(node): State<Node>| node.ask(Count).await.expect("a reply"));
    let explicit = get(async |State(node): State<Node>, caller: Caller| {
        node.ask(Count).context(caller.into()).await.expect("a reply");
    });
    let routes = |handler| Routes::new("").merge(Router::new().route("/stock", handler));
    let expected =
        [("GET /stock", Server), ("call stock.count", Client), ("serve stock.count", Server)];
    check(routes(inheriting.clone()), expected);
    check(routes(inheriting).callers(as_ann), expected);
    check(routes(explicit).callers(as_ann), expected);
}

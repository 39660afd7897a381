//! What callers get, and the finding about a route that fails.

use std::path::Path;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use catga::http::{AdminToken, Problem, Role, Routes, Server, get, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, Personal, RootKeys};
use catga_host::{Host, Open};
use catga_testkit::{VirtualHost, run};
use catga_tests::name;
use serde_json::{Value, json};

use crate::fixture::{Client, Site};

const STEP: Duration = Duration::from_secs(10);

/// What the release 1.0 has saved after `GET /search` had worked. It is never changed.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../golden/route-health/series");

const GOOD: &str = "GET /search?fails=false";
const BAD: &str = "GET /search?fails=true";

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "desk.search", reply = u64)]
struct Search {
    fails: bool,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "desk.place")]
struct Place {}

/// Makes Anna known.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.sign", reply = Personal<u64>)]
struct Sign {}

#[derive(Debug, thiserror::Error, DomainError, Serialize, Deserialize)]
enum DeskError {
    #[error("the desk is closed")]
    #[rejection(code = "desk.closed", kind = Unavailable)]
    Closed,
}

struct Desk {
    is_broken: bool,
}

#[service]
impl Desk {
    async fn search(&self, query: Search) -> Answer<u64> {
        if query.fails { Err(Fault::internal("no index for anna").into()) } else { Ok(1) }
    }

    async fn sign(&self, _cmd: Sign, tx: &mut Tx) -> Answer<Personal<u64>> {
        Ok(tx.person("anna").await?.encrypt(&1u64)?)
    }

    async fn place(&self, _cmd: Place, _tx: &mut Tx) -> Answer<()> {
        if self.is_broken { Err(Fault::internal("no tax").into()) } else { Ok(()) }
    }
}

fn desk(is_broken: bool) -> Builder {
    Catga::builder().service(move |_| Desk { is_broken })
}

fn routes(version: &'static str) -> Routes {
    let own =
        Router::new().route("/own/{id}", axum::routing::get(async || StatusCode::BAD_GATEWAY));
    let closed = async || Problem::from(Failure::Domain(DeskError::Closed));
    let own = own.route("/closed", axum::routing::get(closed));
    let routes = Routes::new("Desk").version(version).merge(own);
    routes.route("/search", get::<Search>()).route("/orders", post::<Place>())
}

/// Sends all `requests` in each of `steps`.
async fn call(host: &VirtualHost, client: &Client, steps: usize, requests: &[&str]) {
    for _ in 0..steps {
        for (method, path) in requests.iter().filter_map(|it| it.split_once(' ')) {
            client.send(method, path, (method == "POST").then_some(&json!({}))).await;
        }
        host.sleep(STEP + Duration::from_millis(50)).await;
    }
}

/// The parameters of all findings about routes.
async fn failing(client: &Client) -> Value {
    let nodes = client.json("/cluster/nodes").await;
    let all = nodes["findings"].as_array().expect("a list").iter();
    all.filter(|it| it["code"] == "requests-failing").map(|it| it["parameters"].clone()).collect()
}

#[test]
fn a_rare_query_that_fails_is_named_and_only_readers_get_its_text() {
    run(1, async |host| {
        let builder = desk(false).personal_data(RootKeys::random());
        let site = Site::one(&host, builder, routes("1.0")).await;
        site.nodes[0].send(Sign {}).await.expect("it is done");
        let began_ms = site.nodes[0].host().wall_ms();
        for pause in [90, 5, 5] {
            assert_eq!(failing(&site[0]).await, json!([]));
            call(&host, &site[0], 1, &[BAD, "GET /own/7", "GET /closed"]).await;
            host.sleep(pause * STEP).await;
        }
        let viewer = site[0].as_role(Role::Viewer).await;
        let closed = json!({ "route": "GET /closed", "error": "desk.closed" });
        let own = json!({ "route": "GET /own/{id}", "error": "502" });
        assert_eq!(
            failing(&viewer).await,
            json!([closed, own, { "route": "GET /search", "error": "internal" }])
        );
        let since = site[0].json("/cluster/nodes").await["findings"][0]["sinceMs"].as_u64();
        assert!(since.is_some_and(|it| it.abs_diff(began_ms) <= 10_000));
        let health = site[0].anonymous().get("/health").await;
        assert!(
            health.status == 200
                && health.text.contains("Degraded")
                && !health.text.contains("anna")
        );
        assert!(site.nodes[0].metrics_text().contains("code=\"requests-failing\""));
        for is_shown in [true, false] {
            for path in ["/cluster/nodes", "/cluster/slow"] {
                assert_eq!(site[0].get(path).await.text.contains("anna"), is_shown, "{path}");
                assert!(!viewer.get(path).await.text.contains("anna"), "{path}");
            }
            site.nodes[0].people().erase("anna", "she has asked").await.expect("she is erased");
            host.sleep(STEP).await;
        }

        call(&host, &site[0], 2, &[GOOD; 10]).await;
        assert_eq!(failing(&viewer).await, json!([closed, own]));
        host.sleep(60 * STEP).await;
        assert_eq!(failing(&viewer).await, json!([]));
    });
}

#[test]
fn short_outages_and_refusals_are_counted_without_a_finding_also_below_a_prefix() {
    run(1, async |host| {
        let node = desk(false).host(host.clone()).start().await.expect("it starts");
        let token = "the-token-of-the-operators";
        let server =
            Server::new(node.clone(), routes("1.0")).admin(AdminToken::new(token).expect("valid"));
        let router = Box::pin(server.into_router()).await.expect("the routes are valid");
        let client = Client::of(Router::new().nest_service("/in", router))
            .with_header("authorization", &format!("Bearer {token}"));
        let built_in =
            ["/readyz", "/metrics", "/cluster/nodes", "/cluster/status", "/cluster/dashboard/"];
        for _ in 0..3 {
            call(&host, &client, 2, &["GET /in/search?fails=true"; 5]).await;
            call(&host, &client, 1, &["GET /in/search?fails=neither"]).await;
            assert_eq!(node.health().findings, []);
            for path in built_in {
                assert_eq!(client.get(&format!("/in{path}")).await.status, 200, "{path}");
            }
            call(&host, &client, 1, &["GET /in/search?fails=false"; 20]).await;
        }
        host.sleep(STEP).await;
        let select = "select=requests:part&select=request-latency";
        let series = client.json(&format!("/in/cluster/series?points=1&{select}")).await;
        let lines = series["series"].as_array().expect("a list").iter();
        let counts: Value = lines.map(|it| json!([it["part"], it["values"][0]])).collect();
        assert_eq!(
            counts,
            json!([["done", 60.0], ["failed", 30.0], ["refused", 3.0], [null, 93.0]])
        );
    });
}

#[test]
fn a_rolling_upgrade_names_its_release_also_for_a_command_that_fails_once_the_node_leads() {
    run(1, async |host| {
        let mut site = Site::three_quiet(&host, |_| desk(false), || routes("1.0")).await;
        let (old, new) = (site.leader(), (site.leader() + 1) % 3);
        call(&host, &site[new], 3, &[GOOD, "POST /orders", "GET /own/1"]).await;
        host.sleep(STEP).await;
        site.cluster.kill(new).await;
        site.start_again(new, desk(true), routes("1.1")).await;
        let requests = [BAD, "POST /orders", "GET /own/1"];
        call(&host, &site[new], 3, &requests).await;
        let earlier = json!({ "route": "GET /own/{id}", "error": "502" });
        let broken = |route| json!({ "route": route, "error": "internal", "release": "1.1" });
        assert_eq!(failing(&site[old]).await, json!([earlier, broken("GET /search")]));

        site.nodes[old].cluster().lead(name(new)).await.expect("it leads");
        call(&host, &site[new], 4, &requests).await;
        assert_eq!(failing(&site[old]).await[2], broken("POST /orders"));

        call(&host, &site[old], 4, &["POST /orders"]).await;
        let all = failing(&site[old]).await;
        let orders =
            all.as_array().expect("a list").iter().filter(|it| **it == broken("POST /orders"));
        assert_eq!(orders.count(), 2, "the node that forwards names the release too: {all}");
    });
}

#[test]
fn a_release_is_named_only_if_the_route_has_never_worked_in_it() {
    for (version, good_steps, release) in
        [("1.1", 0, Some("1.1")), ("1.1", 1, None), ("1.0", 0, None)]
    {
        run(1, async |host| {
            let mut site = Site::one(&host, desk(false), routes("1.0")).await;
            host.sleep(6 * STEP).await;
            let file = site.cluster.host(0).files().open(Path::new("/data/series"), Open::Create);
            let golden = std::fs::read(GOLDEN).expect("the golden file");
            file.and_then(|file| file.write_at(&golden, 0)).expect("it is written");
            site.cluster.kill(0).await;
            site.start_again(0, desk(false), routes(version)).await;
            call(&host, &site[0], good_steps, &[GOOD]).await;
            call(&host, &site[0], 3, &[BAD]).await;
            let found = failing(&site[0]).await;
            assert_eq!(found[0]["route"], "GET /search");
            assert_eq!(found[0]["release"].as_str(), release, "{version}, {good_steps}");
        });
    }
}

#[test]
fn two_percent_of_errors_neither_begin_nor_prolong_a_finding() {
    run(1, async |host| {
        let site = Site::one(&host, desk(false), routes("1.0")).await;
        let mut one_bad = [GOOD; 10];
        one_bad[0] = BAD;
        for rounds in [1, 3] {
            for _ in 0..rounds {
                call(&host, &site[0], 12, &[GOOD; 10]).await;
                call(&host, &site[0], 3, &one_bad).await;
            }
            assert_eq!(failing(&site[0]).await, json!([]));
            call(&host, &site[0], 4, &[BAD; 10]).await;
            assert_eq!(failing(&site[0]).await[0]["route"], "GET /search");
        }
    });
}

//! A read sees each acknowledged write at any node, unless it is local.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::Request;
use axum::http::request::Parts;
use axum::middleware::Next;
use catga::history::At;
use catga::http::{AuthenticationError, Authenticator, Principal, Routes};
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::{Builder, FaultCode, NodeHandle, read_locally};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{Runs, Shelf, StockAdded, Sum, add, stock};
use catga_tests::{TestCluster, fault, leader, ms, name};
use futures_util::future::{join, join_all};
use tower::ServiceExt;

/// Pauses, and then asks for the [`Sum`].
#[derive(Query, Serialize, Deserialize)]
#[query(name = "report.get", reply = u64)]
struct GetReport {
    pause_ms: u64,
}

/// Its handler takes no `Tx`, and reads a projection.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "report.print", reply = u64)]
struct PrintReport;

/// Its handler takes no `Tx`. It pauses, and then counts the additions in the history.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "report.audit", reply = usize)]
struct Audit {
    pause_ms: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Items(u64);

#[projection(name = "items", version = 1)]
impl Items {
    fn added(&mut self, event: &StockAdded) {
        self.0 += event.amount;
    }
}

struct Reports {
    node: NodeHandle,
    items: View<Items>,
}

#[service]
impl Reports {
    async fn get(&self, query: GetReport) -> Answer<u64> {
        if query.pause_ms > 0 {
            tokio::time::sleep(ms(query.pause_ms)).await;
        }
        let node = self.node.get()?;
        node.ask(Sum).await
    }

    async fn print(&self, _command: PrintReport) -> Answer<u64> {
        Ok(self.items.read(|items| items.0)?)
    }

    async fn audit(&self, command: Audit) -> Answer<usize> {
        tokio::time::sleep(ms(command.pause_ms)).await;
        let added = self.node.get()?.events().of::<StockAdded>();
        Ok(added.page(10).await?.events.len())
    }
}

fn shop(number: usize) -> Builder {
    let builder = stock(&name(number), &Runs::default());
    builder.service(|wiring| Reports { node: wiring.node_handle(), items: wiring.projection() })
}

fn three_machines(host: &Arc<VirtualHost>, is_raft: bool) -> TestCluster {
    if is_raft { TestCluster::on_raft(host, 1, 3) } else { TestCluster::on_server(host, 1, 3) }
}

#[test]
fn each_kind_of_read_at_a_lagging_node_sees_the_newest_write() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [first, lagging, _third] = cluster.start_all(shop).await;
        let add_unseen = async || {
            cluster.log().set_lagging(1, true);
            let before = first.send(add("a")).await.expect("it is added");
            assert_eq!(lagging.ask(Sum).level(ReadLevel::Local).await, Ok(before));
        };

        add_unseen().await;
        assert_eq!(lagging.ask(Sum).await, Ok(1));
        add_unseen().await;
        assert_eq!(lagging.ask(GetReport { pause_ms: 0 }).await, Ok(2));
        add_unseen().await;
        assert_eq!(lagging.send(PrintReport).await, Ok(3));
        add_unseen().await;
        let shelf = lagging.state::<Shelf>("a").at(At::Latest).await.expect("it exists");
        assert_eq!(shelf.version, 4);
        add_unseen().await;
        let page = lagging.events().of::<StockAdded>().page(10).await.expect("it is read");
        assert_eq!(page.events.len(), 5);
    });
}

/// As [`shop`], and puts the view of [`Reports`] into `shared`.
fn lending_shop(number: usize, shared: &Arc<OnceLock<View<Items>>>) -> Builder {
    let lent = Arc::clone(shared);
    stock(&name(number), &Runs::default()).service(move |wiring| Reports {
        node: wiring.node_handle(),
        items: lent.get_or_init(|| wiring.projection()).clone(),
    })
}

#[test]
fn a_read_in_a_command_sees_a_write_that_follows_the_start_of_its_handler() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [first, lagging, _third] = cluster.start_all(shop).await;
        let add_unseen = async {
            host.sleep(ms(50)).await;
            cluster.log().set_lagging(1, true);
            first.send(add("a")).await.expect("it is added");
        };
        let audit = lagging.send(Audit { pause_ms: 1000 });
        let (count, ()) = join(audit, add_unseen).await;
        assert_eq!(count, Ok(1));
    });
}

#[test]
fn a_command_of_the_only_service_sees_a_published_event() {
    run(1, async |host| {
        let builder = Catga::builder().host(host);
        let builder = builder
            .service(|wiring| Reports { node: wiring.node_handle(), items: wiring.projection() });
        let node = builder.start().await.expect("it starts");
        for count in 1..=20 {
            let added = StockAdded { shelf: "a".to_owned(), amount: 1 };
            node.publish(added).await.expect("it is recorded");
            assert_eq!(node.send(PrintReport).await, Ok(count));
        }

        let print = async |State(node): State<Node>| format!("{:?}", node.send(PrintReport).await);
        let own = Router::new().route("/print", axum::routing::post(print));
        let router = Routes::new("Shop").merge(own).into_router(node).expect("routes");
        let request = Request::post("/print").body(Body::empty()).expect("a request");
        let response = router.oneshot(request).await.expect("a response");
        assert_eq!(to_bytes(response.into_body(), usize::MAX).await.expect("a body"), "Ok(20)");
    });
}

#[test]
fn a_view_outside_of_its_service_is_current_after_a_catch_up() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let first = cluster.start(0, shop(0)).await;
        let shared = Arc::new(OnceLock::<View<Items>>::new());
        let lagging = cluster.start(1, lending_shop(1, &shared)).await;
        cluster.log().set_lagging(1, true);
        first.send(add("a")).await.expect("it is added");

        lagging.catch_up().await.expect("the leader answers");
        let view = shared.get().expect("the service is built");
        assert_eq!(view.read(|items| items.0).expect("it is read"), 1);
    });
}

/// Admits the header `x-buyer` only while the shop has exactly one item.
struct WhileOneItem(View<Items>);

impl Authenticator for WhileOneItem {
    async fn authenticate(
        &self,
        request: &Parts,
    ) -> Result<Option<Principal>, AuthenticationError> {
        if !request.headers.contains_key("x-buyer") {
            return Ok(None);
        }
        match self.0.read(|items| items.0)? {
            1 => Ok(Some(Principal::new("ann"))),
            _ => Err(AuthenticationError::invalid("the sale is closed")),
        }
    }
}

/// The status and the body of the response to `request`.
async fn respond(router: &Router, request: axum::http::request::Builder) -> (u16, String) {
    let request = request.body(Body::empty()).expect("a request");
    let response = router.clone().oneshot(request).await.expect("a response");
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    (status, String::from_utf8_lossy(&body).into_owned())
}

#[test]
fn an_authenticator_sees_the_newest_write_in_a_view_and_only_then_needs_a_quorum() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let first = cluster.start(0, shop(0)).await;
        let shared = Arc::default();
        let lagging = cluster.start(1, lending_shop(1, &shared)).await;
        let _third = cluster.start(2, shop(2)).await;
        let view = shared.get().expect("the service is built").clone();
        let page = |path| Router::new().route(path, axum::routing::get(|| async { "welcome" }));
        let routes = Routes::new("Shop").callers(WhileOneItem(view));
        let routes = routes.merge(page("/sale")).merge_open(page("/about"));
        let router = routes.into_router(lagging).expect("routes");
        let buy = async || respond(&router, Request::get("/sale").header("x-buyer", "ann")).await.0;

        for status in [200, 401] {
            cluster.log().set_lagging(1, true);
            first.send(add("a")).await.expect("it is added");
            assert_eq!(buy().await, status);
        }

        cluster.isolate(1);
        assert_eq!(buy().await, 503);
        assert_eq!(respond(&router, Request::get("/about")).await.0, 200);
    });
}

#[test]
fn an_axum_handler_reads_a_view_only_after_a_catch_up_or_locally() {
    async fn count(node: Node, view: View<Items>, way: &str) -> Result<u64, Fault> {
        let read = || view.read(|items| items.0);
        match way {
            "caught-up" => {
                node.catch_up().await?;
                tokio::task::yield_now().await;
                read()
            }
            "local" => read_locally(async { read() }).await,
            "command" => node.send(PrintReport).await.map_err(Failure::into_fault),
            _ => read(),
        }
    }

    for is_alone in [false, true] {
        run(1, async |host| {
            let cluster = TestCluster::in_memory(&host);
            let shared = Arc::default();
            let builder = lending_shop(1, &shared);
            let (writer, reader) = if is_alone {
                let node = builder.host(host.clone()).start().await.expect("it starts");
                (node.clone(), node)
            } else {
                (cluster.start(0, shop(0)).await, cluster.start(1, builder).await)
            };
            let view = shared.get().expect("the service is built").clone();
            let handler = move |State(node): State<Node>, way: String| async move {
                match count(node, view, &way).await {
                    Ok(items) => items.to_string(),
                    Err(fault) => fault.message().to_owned(),
                }
            };
            let own = Router::new().route("/items", axum::routing::post(handler));
            let router = Routes::new("Shop").merge(own).into_router(reader).expect("routes");
            let items = async |way: &'static str| {
                let request = Request::post("/items").body(Body::from(way)).expect("a request");
                let response = router.clone().oneshot(request).await.expect("a response");
                let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
                String::from_utf8_lossy(&body).into_owned()
            };

            assert_eq!(items("local").await, "0");
            for (way, expected) in [("caught-up", "1"), ("command", "2")] {
                if !is_alone {
                    cluster.log().set_lagging(1, true);
                }
                writer.send(add("a")).await.expect("it is added");
                assert_eq!(items(way).await, expected, "{way}");
            }
            let refusal = items("at-once").await;
            assert!(refusal.contains("`node.catch_up().await?`"), "{refusal}");
        });
    }
}

#[test]
fn a_tower_layer_reads_a_view_only_after_a_catch_up() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let writer = cluster.start(0, shop(0)).await;
        let shared = Arc::default();
        let reader = cluster.start(1, lending_shop(1, &shared)).await;
        let view = shared.get().expect("the service is built").clone();
        let node = reader.clone();
        let layer = axum::middleware::from_fn(move |request: Request<Body>, _: Next| {
            let node = node.clone();
            let view = view.clone();
            async move {
                if request.uri().path() == "/caught-up" {
                    node.catch_up().await.expect("the leader answers");
                }
                match view.read(|items| items.0) {
                    Ok(items) => items.to_string(),
                    Err(fault) => fault.message().to_owned(),
                }
            }
        });
        let router = Routes::new("Shop").layer(layer).into_router(reader).expect("routes");

        cluster.log().set_lagging(1, true);
        writer.send(add("a")).await.expect("it is added");
        let refusal = respond(&router, Request::get("/at-once")).await.1;
        assert!(refusal.contains("`node.catch_up().await?`"), "{refusal}");
        assert_eq!(respond(&router, Request::get("/caught-up")).await.1, "1");
    });
}

#[test]
fn a_nested_query_does_not_ask_the_leader_again() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [first, second, _third] = cluster.start_all(shop).await;
        first.send(add("a")).await.expect("it is added");
        let cut_off = async {
            host.sleep(ms(50)).await;
            cluster.isolate(1);
        };
        let (report, ()) = join(second.ask(GetReport { pause_ms: 100 }), cut_off).await;
        assert_eq!(report, Ok(1));
    });
}

#[test]
fn overlapping_reads_at_all_nodes_see_the_writes_before_them() {
    for is_raft in [true, false] {
        run(1, async |host| {
            let cluster = three_machines(&host, is_raft);
            let nodes = cluster.start_all(shop).await;
            let client = async |number: usize| {
                let shelf = number.to_string();
                for round in 0..5 {
                    let writer = &nodes[(number + round) % 3];
                    let reader = &nodes[(number + round + 1) % 3];
                    let before = writer.send(add(&shelf)).await.expect("it is added");
                    let seen = reader.state::<Shelf>(&shelf).at(At::Latest).await;
                    assert_eq!(seen.expect("it exists").version, before + 1);
                }
            };
            join_all((0..6).map(client)).await;
        });
    }
}

#[test]
fn a_read_waits_for_an_election() {
    for is_raft in [true, false] {
        run(1, async |host| {
            let cluster = three_machines(&host, is_raft);
            let nodes = cluster.start_all(shop).await;
            nodes[0].send(add("a")).await.expect("it is added");
            let killed = leader(&nodes);
            cluster.kill(killed).await;
            assert_eq!(nodes[(killed + 1) % 3].ask(Sum).await, Ok(1));
        });
    }
}

#[test]
fn a_node_that_is_cut_off_answers_only_local_reads() {
    for is_raft in [true, false] {
        run(1, async |host| {
            let cluster = three_machines(&host, is_raft);
            let nodes = cluster.start_all(shop).await;
            nodes[0].send(add("a")).await.expect("it is added");
            let first = leader(&nodes);
            let node = &nodes[(first + 1) % 3];
            assert_eq!(node.ask(Sum).await, Ok(1));
            cluster.isolate((first + 1) % 3);
            nodes[first].send(add("a")).await.expect("it is added");

            let asked_at = host.now();
            let refusal = fault(node.ask(Sum).await);
            assert!(host.now() < asked_at + Duration::from_secs(8), "long before the deadline");
            assert_eq!(refusal.code(), FaultCode::LogUnavailable);
            assert!(refusal.message().contains("`level = Local`"), "{refusal}");
            let added = node.events().of::<StockAdded>();
            let refusal = added.page(10).await.expect_err("it lacks an event");
            assert!(refusal.message().contains("`catga::read_locally`"), "{refusal}");

            let report = GetReport { pause_ms: 0 };
            assert_eq!(node.ask(report).level(ReadLevel::Local).await, Ok(1));
            assert_eq!(read_locally(node.ask(Sum)).await, Ok(1));
            assert_eq!(read_locally(added.page(10)).await.expect("it is read").events.len(), 1);
        });
    }
}

//! Combinations that would protect less than they seem to are errors at the start.

use std::net::{SocketAddr, TcpListener};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn};
use catga::prelude::*;
use catga::{Cluster, Node};
use catga_http::{Authentication, Principal, Rate, Routes, Server, Tokens, get, post};

use super::issuer::key_set;
use crate::app::TestApp;
use crate::store::{GetAccount, GetOrder, Place, WhoAmI, builder, by_header};

fn error(node: &Node, routes: Routes) -> String {
    routes.into_router(node.clone()).expect_err("they are invalid").to_string()
}

#[tokio::test]
async fn contradicting_options_name_their_route() {
    let node = builder().separate_tenants().start().await.expect("it starts");
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.json");
    std::fs::write(&file, serde_json::json!(key_set(&[1])).to_string()).expect("it is written");
    let tokens = || Tokens::of("login", "store").keys_in(&file);
    let (none, closed) = (|| Routes::new(""), || Routes::new("").callers(by_header));
    let prefixed = |prefix| {
        Authentication::from(async |_: &Parts| Ok(Some(Principal::new("a")))).prefix(prefix)
    };
    let (me, order) = (get::<WhoAmI>, || get::<GetOrder>().caller_is("customer"));
    let rate = Rate::per_second(1);
    for (routes, expected) in [
        (none().route("/a", me().needs("a")), "GET /a: `.needs(…)` needs callers"),
        (none().route("/a", order()), "GET /a: `.caller_is(…)` needs callers"),
        (closed().route("/a", order().open()), "`.open()` contradicts `.caller_is(…)`"),
        (closed().route("/a", me().needs("a").open()), "`.open()` contradicts `.needs(…)`"),
        (closed().route("/a", me().open().for_operators()), "contradicts `.for_operators()`"),
        (closed().route("/a", post::<Place>().caller_is("user")), "has no field `user`"),
        (closed().route("/a", order().tenant_is("customer")), "name the same field"),
        (none().callers(tokens().tenant("org")).route("/a", order()), "add `.tenant_is(…)`"),
        (none().callers(tokens()).route("/a", order().tenant_is("tenant")), "`Tokens::tenant`"),
        (none().rate_per_tenant(rate), "`Routes::rate_per_tenant` needs callers"),
        (none().route("/a", me().rate_per_tenant(rate)), "`.rate_per_tenant(…)` needs callers"),
        (none().callers(tokens()).rate_per_tenant(rate), "needs callers with tenants"),
        (closed().route("/a", me().anonymous().rate_per_tenant(rate)), "contradicts `.rate_per"),
        (closed().rate_per_tenant(Rate::per_second(0)), "admits no request"),
        (closed().callers(tokens()), "give all but one a prefix"),
        (none().callers(prefixed("a:")).callers(prefixed("a:b:")), "neither may begin"),
        (closed().principal(|_| None), "replaces `Routes::principal`"),
        (
            none().callers(Tokens::of("https://a.invalid/{tenantid}", "store").id_claim("email")),
            "from `tid`",
        ),
        (none().callers(Tokens::of("login", "store")), "must be a URL with `https`"),
        (none().callers(tokens().keys_in(dir.path().join("missing"))), "missing: No such file"),
    ] {
        let error = error(&node, routes);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let routes = none().route("/a", me().needs("a")).route("/b", order());
    let both = error(&node, routes);
    assert!(both.contains("GET /a") && both.contains("GET /b"), "{both}");
    assert_eq!(both.matches("add `Routes::callers`").count(), 1, "{both}");
    let account = get::<GetAccount>().caller_is("number");
    let global = none().callers(tokens().tenant("org")).ids_are_global().route("/a", account);
    assert!(global.into_router(node.clone()).is_ok());
    let error = Server::new(node, none()).operators("admin").run().await.expect_err("no callers");
    assert!(error.to_string().contains("`Server::operators` needs callers"), "{error}");
}

#[tokio::test]
async fn routes_that_name_tenants_need_a_node_that_separates_them() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, serde_json::json!(key_set(&[1])).to_string()).expect("it is written");
    let naming_tenants = || {
        let tokens = Tokens::of("login", "store").keys_in(file.path()).tenant("org");
        let closed = || Routes::new("").callers(by_header);
        [
            Routes::new("").callers(tokens),
            closed().tenant_field("tenant").route("/a", get::<GetOrder>()),
            closed().route("/a", get::<GetOrder>().tenant_is("tenant")),
            closed().rate_per_tenant(Rate::per_second(1)),
        ]
    };
    let without = builder().start().await.expect("it starts");
    for routes in naming_tenants() {
        let error = error(&without, routes);
        assert!(error.contains("add `.separate_tenants()`"), "{error}");
    }
    let with = builder().separate_tenants().start().await.expect("it starts");
    for routes in naming_tenants() {
        assert_eq!(routes.into_router(with.clone()).err(), None);
    }
    let exempt = Routes::new("").callers(by_header).route("/a", get::<GetOrder>().any_tenant());
    assert_eq!(exempt.into_router(without).err(), None);
}

#[tokio::test]
async fn callers_need_a_cluster_that_authenticates_its_peers() {
    for has_secret in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let free = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
        let address: SocketAddr = free.expect("a port");
        let cluster = Cluster::new("store", [format!("http://{address}")]).listen(address);
        let cluster = cluster.data_dir(dir.path()).trust_network();
        let cluster = if has_secret { cluster.secret("0123456789abcdef") } else { cluster };
        let node = Box::pin(builder().cluster(cluster).start()).await.expect("it starts");
        let routes = Routes::new("").callers(by_header).into_router(node.clone());
        let error = routes.err().map(|error| error.to_string());
        assert_eq!(error.is_some_and(|it| it.contains("set CLUSTER_SECRET or TLS")), !has_secret);
        let closed = from_fn(async |_: Request, _: Next| StatusCode::FORBIDDEN);
        let app = Routes::new("").layer(closed).into_router(node.clone()).expect("they are valid");
        let peer = TestApp { node: node.clone(), app }.send("GET /catga/peer", &[], "").await;
        assert_eq!(peer.status, 426, "the route of peers is outside of the layers");
        node.shutdown().await;
    }
}

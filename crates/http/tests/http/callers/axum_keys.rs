//! The keys that an axum handler sets belong to the sender of its request.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::routing::{get, post};
use catga::prelude::*;
use catga_http::Routes;

use crate::store::{Draw, Served, Track, WhoAmI, by_header};

const ANN: (&str, &str) = ("x-user", "ann");
const BOB: (&str, &str) = ("x-user", "bob");

fn user(headers: &HeaderMap) -> Option<String> {
    Some(headers.get("x-user")?.to_str().ok()?.to_owned())
}

/// Begins a saga that does not end.
async fn track(node: &Node, key: &str) {
    let track = node.send(Track { order: Uuid::nil() }).key(key);
    track.deadline(Duration::from_millis(300)).await.expect_err("it waits");
}

async fn exists(node: &Node, key: &str) -> bool {
    node.saga::<Track>(key).exists().await.expect("read")
}

fn pages() -> Router<Node> {
    let draw = async |State(node): State<Node>| {
        node.send(Draw {}).key("k").await.unwrap_or_else(|refusal| refusal.to_string())
    };
    let who = async |State(node): State<Node>| node.ask(WhoAmI {}).await.expect("no errors");
    let found = async |State(node): State<Node>| {
        format!("{} {}", exists(&node, "own").await, exists(&node, "program").await)
    };
    Router::new()
        .route("/draw", get(draw))
        .route("/who", post(who))
        .route("/track", post(async |State(node): State<Node>| track(&node, "own").await))
        .route("/track", get(found))
}

fn servers() -> [Routes; 2] {
    [Routes::new("").callers(by_header), Routes::new("").principal(user)]
        .map(|routes| routes.merge_open(pages()))
}

#[tokio::test]
async fn neither_a_user_nor_a_guest_has_the_keys_of_another_or_of_the_program() {
    for routes in servers() {
        let served = Served::start(routes).await;
        let mut answers = Vec::new();
        for sender in [&[ANN][..], &[BOB], &[]] {
            let answer = served.get("/draw", sender).await.text();
            assert_eq!(served.get("/draw", sender).await.text(), answer);
            answers.push(answer);
        }
        let of_program = served.node.send(Draw {}).key("k").await.expect("drawn");
        assert_ne!(served.get("/draw", &[]).await.text(), of_program);
        answers.push(of_program);
        answers.sort();
        answers.dedup();
        assert_eq!(answers.len(), 4, "{answers:?}");
    }
}

#[tokio::test]
async fn a_handler_finds_the_sagas_of_its_sender_and_of_the_program() {
    for routes in servers() {
        let served = Served::start(routes).await;
        track(&served.node, "program").await;
        assert_eq!(served.send("POST /track", &[ANN], "").await.status, 200);
        assert_eq!(served.get("/track", &[ANN]).await.text(), "true true");
        assert_eq!(served.get("/track", &[BOB]).await.text(), "false true");
        assert!(!exists(&served.node, "own").await);
    }
}

#[tokio::test]
async fn the_form_of_another_site_is_a_guest() {
    for routes in servers() {
        let served = Served::start(routes).await;
        for (site, who) in [("same-origin", "ann {}"), ("cross-site", "- {}")] {
            let form =
                [ANN, ("sec-fetch-site", site), ("cookie", "s=1"), ("content-type", "text/plain")];
            assert_eq!(served.send("POST /who", &form, "").await.text(), who);
        }
    }
}

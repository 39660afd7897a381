//! What `status` says about the cluster, for each kind of answer to `/cluster/nodes`.

use std::process::Command;

use catga::Routes;
use catga::axum::routing::get;
use catga::axum::{self, Router};
use catga::prelude::*;
use serde_json::{Value, json};
use tokio::net::TcpListener;

/// The lines below the table, at a healthy node that reports `nodes`, or lacks that route.
async fn said(nodes: Option<Value>, token: Option<&str>) -> String {
    let node = Catga::builder().start().await.expect("it starts");
    let own = Routes::new("Shop").merge_into(Router::new(), node.clone()).expect("valid routes");
    let mut router = Router::new().fallback_service(own);
    if let Some(nodes) = nodes {
        router = router.route("/cluster/nodes", get(nodes.to_string()));
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = listener.local_addr().expect("an address").to_string();
    tokio::spawn(axum::serve(listener, router).into_future());
    let mut catga = Command::new(env!("CARGO_BIN_EXE_catga"));
    catga.env_clear().envs(token.map(|it| ("ADMIN_TOKEN", it)));
    let output = catga.args(["status", "--at", &at]).output().expect("it runs");
    assert!(output.status.success(), "the exit code is that of the node: {output:?}");
    node.shutdown().await;
    let text = String::from_utf8(output.stdout).expect("a text");
    text.split_once("\n\n").expect("two parts").1.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_each_problem_once_and_claims_no_more_than_it_knows() {
    let token = Some(crate::TOKEN);
    let of = |state: &str, missing: Option<&str>, findings: &[(&str, &str)]| {
        let finding = |(code, node): &(&str, &str)| {
            json!({
                "code": code, "node": node, "parameters": { "member": "c" }, "message": "why",
                "sinceMs": 0, "blocking": false,
            })
        };
        let member =
            json!({ "name": "c", "missing": missing, "hasVote": true, "clockOffsetMs": 0 });
        let findings = Vec::from_iter(findings.iter().map(finding));
        Some(json!({
            "state": state, "unasked": 0, "nodes": [member], "findings": findings, "nowMs": 0, "askedNode": "a",
            "term": 1, "log": "raft", "survives": "failover", "engineVersion": 1, "isChanging": false,
        }))
    };
    for (nodes, expected) in [
        (
            of("serving", None, &[("view-refolding", "a")]),
            "The cluster serves, and nothing needs an operator\n- notice: view-refolding (a): why",
        ),
        (
            of("serving", None, &[("shelf-empty", "a"), ("shelf-empty", "b")]),
            "The cluster serves, but needs an operator\n- shelf-empty (a, b): why",
        ),
        (
            of("serving", Some("too-large"), &[]),
            "The cluster serves\n- notice: too-large (c): its findings are unknown",
        ),
        (
            of("no-leader", Some("silent"), &[("member-unreachable", "a")]),
            "The cluster does not serve: no-leader\n- silent (c): it does not answer",
        ),
        (
            of("of-a-newer-release", Some("novel"), &[]),
            "The cluster does not serve: of-a-newer-release\n- notice: novel (c): its findings are unknown",
        ),
        (
            None,
            "Only this node was checked: /cluster/nodes responds with 404 Not Found; ask each node",
        ),
    ] {
        assert_eq!(said(nodes, token).await, expected);
    }
    let text = said(of("serving", None, &[]), None).await;
    assert!(text.starts_with("Only this node") && text.contains("ADMIN_TOKEN"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_fails_if_the_health_is_not_that_of_a_node() {
    let node = Catga::builder().start().await.expect("it starts");
    let own = Routes::new("Shop").merge_into(Router::new(), node.clone()).expect("valid routes");
    let router = Router::new().route("/health", get("{}")).route("/catga/health", get("{}"));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = listener.local_addr().expect("an address").to_string();
    tokio::spawn(axum::serve(listener, router.fallback_service(own)).into_future());
    let mut catga = Command::new(env!("CARGO_BIN_EXE_catga"));
    let output = catga.env_clear().args(["status", "--at", &at]).output().expect("it runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("cannot decode"), "{output:?}");
    node.shutdown().await;
}

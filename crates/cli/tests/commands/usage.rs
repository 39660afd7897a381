//! What all commands share: the help, the verbs and `--at`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use catga::Routes;
use catga::axum::http::StatusCode;
use catga::axum::routing::get;
use catga::axum::{self, Router};
use catga::enrolment::JoinToken;
use catga::prelude::*;
use tokio::net::{TcpListener, TcpSocket};

use crate::{TOKEN, catga, json_of, serve};

async fn stand_in(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = listener.local_addr().expect("an address").to_string();
    tokio::spawn(axum::serve(listener, router).into_future());
    at
}

#[test]
fn each_command_has_a_group_in_the_help() {
    let help = String::from_utf8(catga(&["help"], Path::new(".")).stdout).expect("text");
    let (groups, other) = help.split_once("Other:\n").expect("the last heading");
    let other: Vec<_> = other.lines().map_while(|line| line.split_whitespace().next()).collect();
    assert_eq!(other, ["completions", "help"], "add the command to `GROUPS`");
    assert!(groups.contains("<COMMAND>") && groups.contains("work:\n  sagas "), "{help}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_is_the_default_verb_of_leases_and_backups() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Catga::builder().start().await.expect("it starts");
    let at = format!("--at {}", serve(&node, Routes::new("Visits")).await);
    for (command, rest) in [("leases", &*at), ("backups", "missing")] {
        let run = |words: &str| {
            catga(&format!("{words} {rest}").split(' ').collect::<Vec<_>>(), dir.path())
        };
        let output = run(&format!("{command} list"));
        assert_ne!(output.status.code(), Some(2), "{output:?}");
        assert_eq!(output, run(command));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_first_node_of_a_list_that_answers_gets_the_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = Config::loader().text("").variables([("CATGA_AT", "a,b")]).load().expect("valid");
    assert!(config.warnings().is_empty());
    let node = Catga::builder().config(&config).start().await.expect("it starts");
    let at = serve(&node, Routes::new("Visits")).await;
    let closed = TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let down = closed.local_addr().expect("an address");
    let proxy = stand_in(Router::new().fallback(StatusCode::BAD_GATEWAY)).await;

    let status = json_of(&["status", "--at", at], dir.path())["status"].to_string();
    let in_doubt = Router::new().route("/cluster/status", get(status));
    let in_doubt = stand_in(in_doubt.fallback(StatusCode::GATEWAY_TIMEOUT)).await;
    let link = json_of(&["dashboard", "--at", &format!("{down},{proxy},{at}")], dir.path());
    assert!(link["link"].as_str().expect("a link").starts_with(at));
    for (list, code) in [
        (format!("{in_doubt},{at}"), "unexpected-response"),
        (format!("{down},{proxy}"), "unreachable"),
        (" , ".to_owned(), "unreachable"),
    ] {
        let id = link["id"].as_str().expect("an id");
        let failed = catga(&["passes", "revoke", id, "-ojson", "--at", &list], dir.path());
        assert!(String::from_utf8_lossy(&failed.stderr).contains(code), "{failed:?}");
    }
    for list in [
        format!(" '{at}' "),
        format!("{down}, {at}/,"),
        format!("{down};{proxy} {at}\r\n"),
        format!(r#"["{down}", "{at}"]"#),
    ] {
        assert_eq!(json_of(&["passes", "--at", &list], dir.path())["items"][0]["id"], link["id"]);
    }
    // The option wins over the variable.
    let mut command = Command::new(env!("CARGO_BIN_EXE_catga"));
    command.env_clear().env("ADMIN_TOKEN", TOKEN).env("CATGA_AT", &proxy);
    let output = command.args(["status", "--at", at]).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains(at), "{output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enroll_names_its_cluster_whatever_words_the_node_has_for_a_wrong_signature() {
    let dir = tempfile::tempdir().expect("a directory");
    let (dir, hour) = (dir.path(), Duration::from_hours(1));
    catga_cli::certificates::make(dir, "shop", ["node1"], hour, false).expect("a CA");
    let ca = fs::read(dir.join("ca.pem")).expect("its certificate");
    let token = JoinToken::make(&ca).expect("a token").reveal();
    let problem = r#"{"code": "catga.join-token.not-signed", "detail": "other words"}"#;
    let at = stand_in(Router::new().fallback((StatusCode::FORBIDDEN, problem))).await;

    let into = dir.to_string_lossy();
    let output = catga(&["enroll", "--at", &at, "--name", "node2", "--into", &into, &token], dir);
    assert!(String::from_utf8_lossy(&output.stderr).contains("set CLUSTER_ID"), "{output:?}");
}

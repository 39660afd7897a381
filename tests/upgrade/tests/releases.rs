//! Performs a rolling upgrade of three processes under load.

#![allow(clippy::print_stdout, reason = "prints statistics of the upgrade")]

use std::path::Path;
use std::process::Command;

use catga_cli::client::{Answer, Call, Client};
use catga_crash_test::{compare_nodes, rolling_upgrade};
use catga_fleet::{ServerOptions, Servers, free_port};
use serde_json::{Value, json};
use tokio::task::JoinSet;

const OLD: &str = env!("CARGO_BIN_EXE_shop-old");
const NEW: &str = env!("CARGO_BIN_EXE_shop-new");

/// Starts three nodes of the old release.
async fn start_old(dir: &Path) -> Servers {
    let first = free_port(3);
    let members = (0..3).map(|number| format!("http://127.0.0.1:{}", first + number));
    let members = members.collect::<Vec<_>>().join(",");
    let options = ServerOptions::cluster(OLD, dir);
    let with_members = |options: ServerOptions| options.variable("CLUSTER_MEMBERS", &*members);
    let mut servers = Servers::new(options.into_iter().map(with_members).collect(), first);
    servers.spawn().expect("they start");
    servers.wait_until_ready().await.expect("they are ready");
    servers
}

async fn send(servers: &Servers, call: Call) -> Answer {
    let mut client = Client::new(servers.addresses());
    client.send(&call).await.expect("an answer")
}

fn body(answer: &Answer) -> Value {
    serde_json::from_slice(&answer.body).expect("JSON")
}

fn is_restarting(answer: &Answer) -> bool {
    matches!(body(answer)["code"].as_str(), Some("shutting-down" | "starting"))
}

/// Records the event whose schema changes, again and again.
async fn cancel_orders(client: &mut Client, order: &Value) -> ! {
    for number in 0_u64.. {
        let mut succeed = async |call: Call| {
            let answer = loop {
                match client.send(&call).await {
                    Ok(answer) if !is_restarting(&answer) => break answer,
                    // The client goes to the next node.
                    _ => {}
                }
            };
            assert!(answer.status.is_success(), "{call:?}: {answer:?}");
            body(&answer)
        };
        let placed = succeed(Call::post("/orders", order).keyed(format!("place-{number}"))).await;
        let path = format!("/orders/{}", placed["orderId"].as_str().expect("its id"));
        let cancel = Call::post(format!("{path}/cancel"), &json!({}));
        let cancelled = succeed(cancel.keyed(format!("cancel-{number}"))).await;
        assert_eq!(cancelled["isCancelled"], true);
    }
    unreachable!("the upgrade ends before")
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_fails_no_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_old(dir.path()).await;
    let order = json!({"productId": "PROD-001", "quantity": 2, "customerId": "alice"});
    let placed = body(&send(&servers, Call::post("/orders", &order).keyed("first")).await);
    let path = format!("/orders/{}", placed["orderId"].as_str().expect("its id"));
    let no_note = send(&servers, Call::post(format!("{path}/notes"), &json!({"note": "x"}))).await;
    assert_eq!(no_note.status.as_u16(), 404, "the old release has no notes");

    let mut client = Client::new(servers.addresses());
    let restart = tokio::select! {
        restart = rolling_upgrade(&mut servers, 64, Path::new(NEW)) => restart.expect("every node restarts"),
        never = cancel_orders(&mut client, &order) => never,
    };
    println!("{restart}");
    assert!(restart.failed.is_empty(), "{restart}: {:?}", restart.failed.first());
    assert_eq!(restart.restarts, 3);
    assert!(restart.answered > 300, "{restart}");

    // Both releases have the commands of an operator: by one line, and by the launcher.
    let at = format!("http://{}", servers.all()[0].address());
    for program in [OLD, NEW] {
        let members = Command::new(program).args(["members", "--at", &at, "-o", "json"]).output();
        let members: Value =
            serde_json::from_slice(&members.expect("it runs").stdout).expect("JSON");
        assert_eq!(members.as_array().map(Vec::len), Some(3), "{program}: {members}");
    }

    // The new release reads old data and returns old answers to retries.
    let read = body(&send(&servers, Call::get(&*path)).await);
    assert_eq!((&read["quantity"], &read["channel"]), (&json!(2), &Value::Null));
    let again = body(&send(&servers, Call::post("/orders", &order).keyed("first")).await);
    assert_eq!(again["orderId"], placed["orderId"], "{again}");
    let noted = send(&servers, Call::post(format!("{path}/notes"), &json!({"note": "x"}))).await;
    assert_eq!(body(&noted)["notes"], json!(["x"]));
    let cancel = Call::post(format!("{path}/cancel"), &json!({"reason": "twice"}));
    assert_eq!(body(&send(&servers, cancel).await)["reason"], "twice");
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");

    servers.stop().await.expect("they shut down");
}

/// The even sagas wake before, during and after the upgrade. The odd ones wait until it is over.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_of_the_old_release_end_under_the_new_one() {
    const SAGAS: std::ops::Range<u32> = 15..45;
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_old(dir.path()).await;
    let order = json!({"productId": "PROD-001", "quantity": 1, "customerId": "alice"});
    let gate =
        body(&send(&servers, Call::post("/orders", &order).keyed("gate")).await)["orderId"].take();
    let hold = |field: &str, number: u32| {
        let input = json!({field: number, "behind": (number % 2 == 1).then_some(&gate)});
        Call::post("/holds", &input).keyed(number.to_string())
    };
    let mut calls = JoinSet::new();
    for number in SAGAS {
        let (mut client, call) =
            (Client::new(servers.addresses()), hold("quantity", number).header("prefer", "wait=1"));
        calls.spawn(async move { client.send(&call).await.expect("an answer").status.as_u16() });
    }
    assert_eq!(calls.join_all().await, vec![202; SAGAS.len()]);

    let restart =
        rolling_upgrade(&mut servers, 4, Path::new(NEW)).await.expect("every node restarts");
    assert!(restart.failed.is_empty(), "{restart}: {:?}", restart.failed.first());
    send(
        &servers,
        Call::post(format!("/orders/{}/cancel", gate.as_str().expect("an id")), &json!({})),
    )
    .await;
    for number in SAGAS {
        // The input of the new release joins the saga that has begun with the old one.
        let order = body(&send(&servers, hold("pieces", number)).await);
        assert_eq!(
            (&order["quantity"], &order["isCancelled"]),
            (&json!(number), &json!(true)),
            "{order}"
        );
        assert!(
            order["notes"] == json!(["held"]) || (number % 2 == 0 && order["notes"] == json!([])),
            "{order}"
        );
    }
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");
    servers.stop().await.expect("they shut down");
}

/// No cancellation is recorded under the new release, so the old one can return.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_of_both_releases_end_after_a_downgrade() {
    const EACH: u32 = 10;
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_old(dir.path()).await;
    let order = json!({"productId": "PROD-001", "quantity": 1, "customerId": "alice"});
    let gate = send(&servers, Call::post("/orders", &order).keyed("gate")).await;
    let gate = body(&gate)["orderId"].take();
    let lend = |number: u32| {
        Call::post("/loans", &json!({"quantity": number, "behind": gate})).keyed(number.to_string())
    };
    for (first, next_release) in [(0, NEW), (EACH, OLD)] {
        let mut calls = JoinSet::new();
        for number in first..first + EACH {
            let mut client = Client::new(servers.addresses());
            let call = lend(number).header("prefer", "wait=1");
            calls
                .spawn(async move { client.send(&call).await.expect("an answer").status.as_u16() });
        }
        assert_eq!(calls.join_all().await, [202; EACH as usize]);
        let restart = rolling_upgrade(&mut servers, 4, Path::new(next_release)).await;
        let restart = restart.expect("every node restarts");
        assert!(restart.failed.is_empty(), "{restart}: {:?}", restart.failed.first());
    }
    let cancel = format!("/orders/{}/cancel", gate.as_str().expect("an id"));
    send(&servers, Call::post(cancel, &json!({}))).await;
    for number in 0..2 * EACH {
        let order = body(&send(&servers, lend(number)).await);
        let found = (&order["productId"], &order["quantity"], &order["isCancelled"]);
        assert_eq!(found, (&json!("lent"), &json!(number), &json!(true)), "{order}");
    }
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");
    servers.stop().await.expect("they shut down");
}

#[test]
fn the_launcher_speaks_of_the_program_that_uses_it() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("other.toml"), "cluster.id = 'other'").expect("written");
    for (words, file, code, part) in [
        (&["--help"][..], "/dev/null", 0, "CLUSTER_MEMBERS"),
        (&["doctor", "--tls", "none"], "/dev/null", 1, "`shop-new certificates none`"),
        (&["doctor"], "other.toml", 1, "always `catga`"),
        (&["--demo"], "/dev/null", 2, "unexpected argument '--demo'"),
    ] {
        let mut command = Command::new(NEW);
        command.args(words).current_dir(dir.path()).env_clear().env("CATGA_CONFIG", file);
        let output = command.output().expect("it runs");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        assert!(output.status.code() == Some(code) && text.contains(part), "{words:?}: {text}");
        assert!(!text.contains("orders") && !text.contains("order-cluster"), "{words:?}: {text}");
    }
}

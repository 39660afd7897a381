//! The commands for dead letters of all kinds.

use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use catga::Limits;
use catga::axum::http::StatusCode;
use catga::axum::routing::{get, post};
use catga::axum::{self, Router};
use catga::prelude::*;
use catga_operator_api::dead_letters::DeadLetter;
use catga_operator_api::jobs::Job;
use serde_json::json;

use crate::saga_commands::billing::{Bill, Billing, Served};
use crate::visits::Counted;
use crate::{TOKEN, WAIT, catga};

struct Statements(Arc<AtomicBool>);

#[service]
impl Statements {
    #[subscriber(name = "fetch", each = "cluster", from = "now")]
    async fn fetch(&self, _event: &Counted) -> Result<(), String> {
        if self.0.load(Relaxed) { Ok(()) } else { Err("the bank is down".to_owned()) }
    }
}

/// A node with one dead letter of a subscriber, and three of sends.
async fn with_dead_letters(billing: &Billing) -> Result<Served, Box<dyn Error>> {
    let mut limits = Limits::default();
    limits.delivery_attempts = 1;
    limits.retry_period = Duration::from_millis(1);
    let statements = Statements(billing.is_bank_up.clone());
    let node = Served::start(billing.builder().limits(limits).service(|_| statements)).await;
    node.prints("letters", "no dead letters");
    node.0.publish(Counted { page: "home".into() }).await?;
    for number in 1..=3 {
        node.0.send(Bill { number, after_s: 0 }).await?;
    }
    node.lists("letters list", 4).await;
    Ok(node)
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_of_all_kinds_are_counted_listed_and_retried() -> Result<(), Box<dyn Error>> {
    let billing = Billing::default();
    let node = with_dead_letters(&billing).await?;
    let groups = node.json("letters");
    let group =
        |index: usize| json!(["kind", "source", "count"].map(|name| &groups["items"][index][name]));
    assert_eq!(
        [group(0), group(1)],
        [json!(["send", "bank.pay", 3]), json!(["subscriber", "fetch", 1])]
    );
    node.prints("letters", "the bank is down");
    node.prints("letters list --limit 2", "--from 'send:bill/2'");
    node.lists("letters list --from send:bill/2", 2).await;
    node.lists("letters list --source fetch", 1).await;
    node.lists("letters list --kind send --cause BANK", 3).await;

    node.fails("letters retry", "or give --all");
    node.fails("letters retry fetch", "is not the id of a dead letter");
    node.fails("letters retry --cause timeout", "no dead letter fits");
    node.fails("letters retry --source fetch", "stopped after 0 of 1: the bank is down");
    node.fails("letters retry --source bank.pay", "send:bill/1 has failed again; to go on");
    node.lists("letters list", 4).await;

    billing.is_bank_up.store(true, Relaxed);
    node.prints("letters retry send:bill/2", "1 ended as done or rejected");
    node.fails("letters retry send:bill/2", "is not a dead letter");
    node.prints("letters retry --cause down", "1 delivered, 2 ended");
    assert_eq!(billing.payments.load(Relaxed), 3);
    node.prints("letters", "no dead letters");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_are_discarded_only_as_they_were_seen() -> Result<(), Box<dyn Error>> {
    let billing = Billing::default();
    let node = with_dead_letters(&billing).await?;
    let version = node.json("letters list --kind send")["items"][0]["version"].to_string();
    node.fails("letters discard send:bill/1@0", "does not have version 0");
    node.prints(&format!("letters discard send:bill/1@{version}"), "1 discarded");
    node.fails(&format!("letters discard send:bill/1@{version}"), "0 discarded");

    node.prints("sends pause bank.pay", "is paused");
    node.fails("letters retry send:bill/2", "paused or held");

    node.fails("letters discard", "required");
    node.fails("letters discard --cause down", "--count 2");
    node.fails("letters discard --cause down --count 1", "nothing is discarded");
    node.prints("letters discard --cause down --count 2", "2 discarded");
    node.lists("letters list", 0).await;
    assert_eq!(node.json("sends list")["items"][0]["name"], "bill/2", "it was no dead letter");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_discard_of_a_paused_subscriber_says_that_it_waits() -> Result<(), Box<dyn Error>> {
    let node = with_dead_letters(&Billing::default()).await?;
    node.run("subscribers pause fetch")?;
    node.prints("letters discard --source fetch --count 1", "0 discarded, 1 waiting");
    assert_eq!(node.json("letters list --source fetch")["items"][0]["discarding"], true);
    assert_eq!(node.json("letters causes --source fetch")["items"][0]["discarding"], 1);

    node.run("subscribers resume fetch")?;
    node.lists("letters list --source fetch", 0).await;
    Ok(())
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.flood")]
struct Flood {
    errors: Vec<(String, u32)>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.bounce")]
struct Bounce {
    error: String,
}

struct Mailer;

#[service]
impl Mailer {
    async fn flood(&self, cmd: Flood, tx: &mut Tx) -> Answer<()> {
        for (error, count) in cmd.errors {
            for _ in 0..count {
                tx.send(Bounce { error: error.clone() });
            }
        }
        Ok(())
    }

    async fn bounce(&self, cmd: Bounce) -> Answer<()> {
        Err(Fault::invalid(cmd.error).into())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn causes_are_counted_beyond_a_page() -> Result<(), Box<dyn Error>> {
    let node = Served::start(Billing::default().builder().service(|_| Mailer)).await;
    for _ in 0..6 {
        node.0.send(Flood { errors: vec![("refused twice".to_owned(), 200)] }).await?;
    }
    let errors = vec![("refused".to_owned(), 5), ("unknown".to_owned(), 3)];
    node.0.send(Flood { errors }).await?;
    let counts = || {
        let groups = node.json("letters");
        json!([0, 1, 2].map(|index| &groups["items"][index]["count"]))
    };
    WAIT.until("all are dead letters", || counts() == json!([1200, 5, 3])).await;

    let cause = node.0.letters().groups().await?.remove(1).cause.expect("a cause");
    assert_eq!(node.0.letters().with_cause(&cause).all().await?.len(), 1205);
    assert_eq!(node.0.letters().with_whole_cause(&cause).all().await?.len(), 5);
    Ok(())
}

/// A dead letter as a newer release lists it: with a kind and a field that the command line does not know.
fn listed(id: &str, version: u64) -> serde_json::Value {
    let mut letter = json!(DeadLetter {
        id: Some(id.to_owned()),
        kind: "novel".to_owned(),
        attempts: 1,
        version: Some(version),
        ..DeadLetter::default()
    });
    letter["addedLater"] = json!(true);
    letter
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_event_that_another_operator_discards_is_not_counted_as_delivered()
-> Result<(), Box<dyn Error>> {
    let letter = listed("subscriber:mail:1-0-1.0", 1);
    let node = Router::new()
        .route("/cluster/letters", get(json!({ "items": [letter] }).to_string()))
        .route("/cluster/letters/-/retry", post(StatusCode::ACCEPTED))
        .route("/cluster/letters/-", get(StatusCode::GONE));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let at = listener.local_addr()?.to_string();
    tokio::spawn(axum::serve(listener, node).into_future());

    let output = catga(&["letters", "retry", "--all", "--at", &at], Path::new("unused"));
    let text = String::from_utf8(output.stdout)?;
    assert!(text.starts_with("0 delivered") && text.contains("has discarded it"), "{text}");
    assert!(!output.status.success());
    Ok(())
}

#[test]
fn a_send_is_changed_only_as_it_was_listed_and_its_retry_may_be_postponed()
-> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind(("127.0.0.1", 0))?;
    let at = listener.local_addr()?.to_string();
    std::thread::spawn(move || {
        let letter = listed("send:bill/1", 7);
        // The send is not due at first, as when a rate limit has postponed it. Then it is gone.
        let mut postponed =
            Some(json!(Job { name: "bill/1".to_owned(), version: 5, ..Job::default() }));
        for mut stream in listener.incoming().map_while(Result::ok) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).concat();
            let (status, body) = if head.starts_with("GET /cluster/letters?") {
                (200, json!({ "items": [letter] }))
            } else if head.starts_with("GET /cluster/sends/") {
                postponed.take().map_or((404, json!({})), |send| (200, send))
            } else if head.contains("%2F1&version=7 ") {
                (202, json!({}))
            } else {
                (500, json!({}))
            };
            let length = body.to_string().len();
            write!(
                stream,
                "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            )
            .expect("the command reads its answer");
        }
    });
    for (line, expected) in [
        ("letters retry --all", "1 ended as done or rejected\n"),
        ("letters discard --count 1 --force --kind send", "1 discarded"),
    ] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_catga"));
        command.env_clear().env("ADMIN_TOKEN", TOKEN).args(line.split(' ')).args(["--at", &at]);
        let output = command.output()?;
        assert!(output.stdout.starts_with(expected.as_bytes()), "{line}: {output:?}");
    }
    Ok(())
}

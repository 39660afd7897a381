//! The failures of a route by their cause, and the slow and failed commands without a `Tx`.

use std::sync::Arc;
use std::time::Duration;

use catga::http::{Role, Routes, get};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, RootKeys};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use serde_json::{Value, json};

use crate::fixture::Site;

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "desk.search")]
struct Search {
    error: String,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "desk.count")]
struct Count {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.mail")]
struct Mail {
    takes_ms: u64,
    fails: bool,
}

struct Desk(Arc<VirtualHost>);

#[service]
impl Desk {
    async fn search(&self, query: Search) -> Answer<()> {
        Err(Fault::internal(query.error.replace('_', " ")).into())
    }

    async fn count(&self, _query: Count) -> Answer<()> {
        Err(Fault::internal("no counter").into())
    }

    async fn mail(&self, cmd: Mail) -> Answer<()> {
        if cmd.takes_ms > 0 {
            self.0.sleep(Duration::from_millis(cmd.takes_ms)).await;
        }
        if cmd.fails { Err(Fault::internal("no mailbox").into()) } else { Ok(()) }
    }
}

fn desk(host: &Arc<VirtualHost>) -> Builder {
    let host = host.clone();
    Catga::builder().service(move |_| Desk(host))
}

fn routes() -> Routes {
    Routes::new("Desk").route("/search", get::<Search>()).route("/count", get::<Count>())
}

/// The `fields` of each item of `list`.
fn columns(list: &Value, fields: &[&str]) -> Value {
    let row = |item: &Value| Value::from_iter(fields.iter().map(|field| item[field].clone()));
    list.as_array().expect("a list").iter().map(row).collect()
}

#[test]
fn the_failures_of_a_route_are_counted_by_their_cause() {
    run(1, async |host| {
        let site = Site::one(&host, desk(&host).personal_data(RootKeys::random()), routes()).await;
        for number in 1000..1030 {
            site[0].get(&format!("/search?error=order_{number}_is_locked")).await;
        }
        host.sleep(Duration::from_secs(2)).await;
        site[0].get("/search?error=no_index").await;
        site[0].get("/count").await;

        let path = "/cluster/slow?message=GET%20/search";
        let failed = &site[0].json(path).await["failed"];
        assert_eq!(
            columns(failed, &["fault", "count"]),
            json!([["internal", 1], ["internal", 30]])
        );
        let cause = failed[1]["cause"].as_str().expect("a cause");
        assert!(cause.ends_with("order # is locked"), "{cause}");

        let shown = site[0].as_role(Role::Viewer).await.get(path).await;
        assert_eq!(columns(&shown.json["failed"], &["count"]), json!([[1], [30]]));
        assert!(!shown.text.contains("locked") && !shown.text.contains("index"));
    });
}

#[test]
fn a_route_keeps_only_its_latest_causes() {
    run(1, async |host| {
        let site = Site::one(&host, desk(&host), routes()).await;
        for length in 1..=40 {
            site[0].get(&format!("/search?error={}", "no_".repeat(length))).await;
            host.sleep(Duration::from_secs(1)).await;
        }
        site[0].get("/search?error=the_latest").await;
        let failed = &site[0].json("/cluster/slow").await["failed"];
        assert_eq!(failed.as_array().map(Vec::len), Some(16));
        assert!(failed[0]["error"].as_str().is_some_and(|error| error.ends_with("the latest")));
    });
}

#[test]
fn commands_without_a_tx_are_listed_if_they_are_slow_fail_or_hang() {
    run(1, async |host| {
        let site = Site::one(&host, desk(&host), routes()).await;
        let node = &site.nodes[0];
        node.send(Mail { takes_ms: 10, fails: false }).await.expect("it is done");
        node.send(Mail { takes_ms: 300, fails: false }).await.expect("it is done");
        node.send(Mail { takes_ms: 10, fails: true }).await.expect_err("it fails");
        node.send(Mail { takes_ms: 0, fails: true }).await.expect_err("it fails at once");
        let hanging = node.send(Mail { takes_ms: 60_000, fails: false });
        hanging.deadline(Duration::from_secs(2)).await.expect_err("it is dropped");

        let lists = site[0].json("/cluster/slow").await;
        assert_eq!(
            columns(&lists["slow"], &["message", "fault"]),
            json!([["desk.mail", "deadline-in-doubt"], ["desk.mail", null]])
        );
        assert_eq!(lists["slow"][1]["durationMs"], 300.0);
        let faults = columns(&lists["failed"], &["fault"]);
        assert_eq!(faults, json!([["deadline-in-doubt"], ["internal"], ["internal"]]));
    });
}

#[test]
fn queries_and_commands_without_a_tx_have_their_total_time() {
    run(1, async |host| {
        let site = Site::one(&host, desk(&host), routes()).await;
        let node = &site.nodes[0];
        host.sleep(Duration::from_secs(20)).await;
        node.send(Mail { takes_ms: 3000, fails: false }).await.expect("it is done");
        let hanging = node.send(Mail { takes_ms: 60_000, fails: false });
        hanging.deadline(Duration::from_secs(2)).await.expect_err("it is dropped");
        node.ask(Count {}).await.expect_err("it fails");
        host.sleep(Duration::from_secs(30)).await;

        for (message, metric, expected) in [
            ("desk.mail", "plain-calls", 2.0),
            ("desk.mail", "plain-faults", 1.0),
            ("desk.mail", "plain-time", 5.0),
            ("desk.mail", "plain-latency", 2.0),
            ("desk.count", "plain-calls", 1.0),
            ("desk.count", "plain-faults", 1.0),
        ] {
            let path =
                format!("/cluster/series?seconds=300&points=1&select={metric}&subject={message}");
            let series = site[0].json(&path).await;
            let total = series["series"][0]["values"][0].as_f64().unwrap_or_default();
            assert!((total - expected).abs() < 0.1, "{metric} of {message}: {series}");
        }
    });
}

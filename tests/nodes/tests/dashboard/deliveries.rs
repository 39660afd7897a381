//! The routes of the view Deliveries.

use std::sync::Arc;
use std::time::Duration;

use catga::applications::{Import, MemoryCalls};
use catga::http::{Role, Routes};
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{CreateOrder, OrderCreated, order, shop};
use serde_json::json;

use crate::fixture::Site;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "reminder.plan")]
struct Plan {
    name: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "reminder.mail")]
struct Mail {
    number: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "reminder.reorder")]
struct Reorder;

contract! { Ordering: CreateOrder }

struct Reorders;

#[service]
impl Reorders {
    async fn reorder(&self, _cmd: Reorder, tx: &mut Tx) -> Answer<()> {
        tx.send(CreateOrder::for_customer("ann"));
        Ok(())
    }
}

struct Reminders;

#[service]
impl Reminders {
    async fn plan(&self, cmd: Plan, tx: &mut Tx) -> Answer<()> {
        tx.unsend(&cmd.name);
        tx.send(Mail { number: u64::MAX }).named(&cmd.name).after(Duration::from_hours(1));
        Ok(())
    }

    async fn mail(&self, _cmd: Mail, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "reminder.plan-failing")]
struct PlanFailing;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "reminder.fail")]
struct Fail;

struct Failing;

#[service]
impl Failing {
    async fn plan(&self, _cmd: PlanFailing, tx: &mut Tx) -> Answer<()> {
        tx.send(Fail).named("r");
        Ok(())
    }

    async fn fail(&self, _cmd: Fail, _tx: &mut Tx) -> Answer<()> {
        Err(Fault::invalid("no address").into())
    }
}

struct Printer;

#[service]
impl Printer {
    #[subscriber(name = "print", each = "node", from = "now")]
    async fn print(&self, _event: &OrderCreated) -> Result<(), String> {
        Err("no paper".to_owned())
    }

    #[subscriber(name = "mail", each = "cluster", from = "now")]
    async fn mail(&self, _event: &OrderCreated) -> Result<(), String> {
        Err("no template".to_owned())
    }
}

async fn with_two_failing_events(host: &Arc<VirtualHost>) -> Site {
    let mut limits = catga::Limits::default();
    limits.delivery_attempts = 1;
    let builder = shop().service(|_| Printer).limits(limits);
    let site = Site::one(host, builder, Routes::new("Shop")).await;
    for customer in ["ann", "bo"] {
        order(&site.nodes[0], customer).await;
    }
    host.sleep(Duration::from_secs(5)).await;
    site
}

#[test]
fn a_skip_that_arrives_twice_or_at_another_node_skips_no_other_event() {
    run(1, async |host| {
        let site = with_two_failing_events(&host).await;
        let pause = async || {
            host.sleep(Duration::from_secs(1)).await;
            let list = site[0].json("/cluster/subscribers").await;
            let mut items = list["items"].as_array().expect("a list").iter();
            let print = items.find(|it| it["name"] == "print").expect("it is listed");
            [&print["pausedAt"], &list["node"]].map(|it| it.as_str().expect("paused").to_owned())
        };
        let post = async |verb: &str, event: &str, node: &str| {
            let path = format!("/cluster/subscribers/print/{verb}?event={event}&node={node}");
            site[0].post(&path).await.status
        };
        let [first, node] = pause().await;
        for verb in ["skip", "resume"] {
            assert_eq!(post(verb, &first, "other").await, 409);
            assert_eq!(post(verb, "first", &node).await, 400);
        }
        assert_eq!(post("resume", &first, &node).await, 204);
        assert_eq!(pause().await[0], first);

        assert_eq!(post("skip", &first, &node).await, 204);
        let [second, _] = pause().await;
        assert_ne!(second, first);
        for verb in ["skip", "resume"] {
            assert_eq!(post(verb, &first, &node).await, 409);
        }
        assert_eq!(pause().await[0], second);
    });
}

#[test]
fn a_discard_that_arrives_twice_takes_one_dead_letter() {
    run(1, async |host| {
        let site = with_two_failing_events(&host).await;
        let list = "/cluster/letters?source=mail";
        let before = site[0].json(list).await;
        let id = before["items"][0]["id"].as_str().expect("a dead letter");
        let path = format!("/cluster/letters/{id}");
        for _ in 0..2 {
            site[0].delete(&path).await;
        }
        host.sleep(Duration::from_secs(1)).await;
        assert_eq!(site[0].delete(&path).await.status, 404);
        let after = site[0].json(list).await;
        assert_eq!(after["items"].as_array().map(Vec::len), Some(1));
        assert_eq!(after["items"][0]["id"], before["items"][1]["id"]);
    });
}

#[test]
fn letters_of_all_kinds_have_the_same_routes_and_hide_sends_from_viewers() {
    run(1, async |host| {
        let mut limits = catga::Limits::default();
        limits.delivery_attempts = 1;
        let builder = shop().service(|_| Printer).service(|_| Failing).limits(limits);
        let site = Site::one(&host, builder, Routes::new("Shop")).await;
        order(&site.nodes[0], "ann").await;
        site.nodes[0].send(PlanFailing).await.expect("planned");
        host.sleep(Duration::from_secs(5)).await;

        let viewer = site[0].as_role(Role::Viewer).await;
        let send = &viewer.json("/cluster/letters").await["items"][1];
        assert!(send["source"] == "reminder.fail" && send["id"].is_null(), "{send}");
        assert_eq!(viewer.json("/cluster/letters?limit=1").await["next"], json!(null));
        assert_eq!(site[0].json("/cluster/letters?limit=1").await["next"], "send:r");
        for query in ["from=send:r", "cause=address", "kind=saga"] {
            assert_eq!(viewer.get(&format!("/cluster/letters?{query}")).await.status, 400);
        }

        let page = site[0].json("/cluster/letters?kind=subscriber,send").await;
        for index in 0..2 {
            let letter = &page["items"][index];
            let path = format!("/cluster/letters/{}", letter["id"].as_str().expect("an id"));
            let seen = format!("version={}", letter["version"]);
            let by_query = format!("id={}", letter["id"].as_str().expect("an id"));
            assert_eq!(&site[0].json(&format!("/cluster/letters/-?{by_query}")).await, letter);
            let retry = format!("/cluster/letters/-/retry?{by_query}&{seen}");
            assert_eq!(site[0].post(&retry).await.status, 202);
            host.sleep(Duration::from_secs(5)).await;
            assert_eq!(site[0].post(&format!("{path}/retry?{seen}")).await.status, 409);
            assert_eq!(site[0].delete(&format!("{path}?{seen}")).await.status, 409);
            assert_eq!(site[0].delete(&format!("{path}?{seen}&force")).await.status, 400);
            let discard = format!("/cluster/letters/-?{by_query}");
            assert_eq!(site[0].delete(&discard).await.status, 202);
            host.sleep(Duration::from_secs(1)).await;
            assert_eq!(site[0].delete(&path).await.status, 404);
        }
    });
}

#[test]
fn the_version_of_a_dead_send_changes_neither_its_successor_nor_its_retry() {
    run(1, async |host| {
        let builder = Catga::builder().service(|_| Reminders).service(|_| Failing);
        let site = Site::one(&host, builder, Routes::new("Reminders")).await;
        let dead = async || {
            host.sleep(Duration::from_secs(1)).await;
            let page = site[0].json("/cluster/letters?kind=send").await;
            page["items"][0]["version"].as_u64().expect("a dead letter")
        };
        let retry = async |version: u64| {
            let path = format!("/cluster/sends/r/retry?version={version}");
            site[0].post(&path).await.status
        };
        let discard = async |version: u64| {
            site[0].delete(&format!("/cluster/sends/r?version={version}")).await.status
        };
        site.nodes[0].send(PlanFailing).await.expect("planned");
        let first = dead().await;
        assert_eq!(retry(first).await, 204);
        let second = dead().await;
        assert_eq!((retry(first).await, discard(first).await), (409, 409));

        site.nodes[0].send(Plan { name: "r".to_owned() }).await.expect("replaced");
        assert_eq!(discard(second).await, 409);
        assert_eq!(site[0].delete("/cluster/sends/r?version=x").await.status, 400);
        let healthy = site[0].json("/cluster/sends/r").await;
        assert_eq!(healthy["command"], "reminder.mail");
        assert_eq!(discard(healthy["version"].as_u64().expect("a version")).await, 204);
    });
}

#[test]
fn a_send_whose_name_a_browser_would_rewrite_is_named_by_a_parameter_and_hidden_from_viewers() {
    run(1, async |host| {
        let builder = Catga::builder().service(|_| Reminders);
        let site = Site::one(&host, builder, Routes::new("Reminders")).await;
        for name in ["..", "-"] {
            site.nodes[0].send(Plan { name: name.to_owned() }).await.expect("planned");
        }

        let viewer = site[0].as_role(Role::Viewer).await;
        let page = viewer.json("/cluster/sends?limit=1").await;
        let due = &page["items"][0]["due"];
        assert!(due.is_string(), "{page}");
        assert_eq!(
            page,
            json!({ "items": [{ "command": "reminder.mail", "due": due, "attempts": 0 }] })
        );
        assert_eq!(viewer.get("/cluster/sends?from=.").await.status, 400);

        let send = site[0].json("/cluster/sends/-?name=..").await;
        assert_eq!(
            (&send["name"], &send["payload"]),
            (&json!(".."), &json!({ "number": u64::MAX }))
        );
        assert_eq!(site[0].delete("/cluster/sends/-?name=..").await.status, 204);
        let left = site[0].json("/cluster/sends").await;
        assert_eq!((&left["items"][0]["name"], left["items"].get(1)), (&json!("-"), None));
    });
}

#[test]
fn the_attempts_that_are_postponed_for_an_import_are_counted() {
    run(1, async |host| {
        let import = Import::new("shop", MemoryCalls::new().of("web")).contract::<Ordering>();
        let builder = Catga::builder().import(import).service(|_| Reorders);
        let site = Site::one(&host, builder, Routes::new("Web")).await;
        let path = "/cluster/series?seconds=600&points=1&select=import-postponed:subject";
        host.sleep(Duration::from_secs(20)).await;
        assert_eq!(site[0].json(path).await["series"], json!([]));

        site.nodes[0].send(Reorder).await.expect("the send is recorded");
        host.sleep(Duration::from_mins(1)).await;
        let line = &site[0].json(path).await["series"][0];
        assert!(line["subject"] == "shop" && line["values"][0].as_f64() >= Some(1.0), "{line}");
    });
}

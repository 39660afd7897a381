//! The routes of the view Deliveries.

use std::time::Duration;

use catga::applications::{Import, MemoryCalls};
use catga::http::{Role, Routes};
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::shop::CreateOrder;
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
        tx.send(Mail { number: u64::MAX }).named(&cmd.name).after(Duration::from_hours(1));
        Ok(())
    }

    async fn mail(&self, _cmd: Mail, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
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

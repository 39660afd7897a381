//! A caller reads no text of a fault that a handler passes on from another call.

use catga::NodeHandle;
use catga::prelude::*;
use catga_http::{Routes, get, post};
use utoipa::ToSchema;

use crate::notes::SECRET;
use crate::store::{Served, by_header};

/// Sends itself `depth` times; the last one is invalid.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "relay.mail", check = check_mail)]
struct Mail {
    depth: u32,
}

fn check_mail(mail: &Mail, faults: &mut FieldFaults) {
    faults.require(mail.depth > 0, "to", SECRET);
}

/// Asks itself `depth` times; the last one is denied.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "relay.look", reply = u32)]
struct Look {
    depth: u32,
}

/// Names something that does not exist by data of another person.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "relay.manage")]
struct Manage {
    what: String,
}

struct Relay(NodeHandle);

#[service]
impl Relay {
    async fn mail(&self, cmd: Mail) -> Answer<()> {
        self.0.get()?.send(Mail { depth: cmd.depth - 1 }).await
    }

    async fn manage(&self, cmd: Manage) -> Answer<()> {
        let node = self.0.get()?;
        Ok(match &*cmd.what {
            "saga" => node.sagas().get("flow", SECRET, None).cancel("").await,
            _ => node.sends().discard(SECRET).await,
        }?)
    }

    async fn look(&self, query: Look) -> Answer<u32> {
        tokio::task::yield_now().await;
        let depth = query.depth.checked_sub(1).ok_or_else(|| Fault::denied(SECRET))?;
        self.0.get()?.ask(Look { depth }).await
    }
}

#[tokio::test]
async fn the_fault_of_a_nested_call_keeps_its_status_and_loses_its_text() {
    let routes = Routes::new("Relay")
        .callers(by_header)
        .route("/mail/{depth}", post::<Mail>())
        .route("/look/{depth}", get::<Look>());
    let builder = Catga::builder().service(|n| Relay(n.node_handle()));
    let served = Served::start_with(builder, routes, |server| server).await;
    let position = served.node.position().to_string();
    for (line, status) in [("POST /mail", 400), ("GET /look", 403)] {
        for header in [("accept", "*/*"), ("catga-position", &*position)] {
            for depth in 0..3 {
                let line = format!("{line}/{depth}");
                let got = served.send(&line, &[("x-user", "bob"), header], "").await;
                assert_eq!(got.status, status, "{line}");
                assert_eq!(got.text().contains(SECRET), depth == 0, "{line}: {got:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_fault_about_a_saga_or_a_send_loses_the_name_that_the_program_has_made() {
    let routes = Routes::new("Relay").callers(by_header).route("/manage/{what}", post::<Manage>());
    let builder = Catga::builder().service(|n| Relay(n.node_handle()));
    let served = Served::start_with(builder, routes, |server| server).await;
    for line in ["POST /manage/saga", "POST /manage/send"] {
        let got = served.send(line, &[("x-user", "bob")], "").await;
        assert_eq!(got.status, 404, "{line}");
        assert!(!got.text().contains("there is no"), "{line}: {got:?}");
    }
}

//! A variant that is read as another one is refused, or reported if it is already stored.

use std::time::Duration;

use catga::bridges::{MemoryBroker, Outbox};
use catga::prelude::*;
use catga_testkit::run;

use crate::command::read_back::unreadable;

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Amount {
    Cents(u32),
    Points(u32),
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.paid", stream = Till, key = till)]
struct Paid {
    till: u32,
    tip: Option<Amount>,
}

#[derive(Clone, Default)]
struct Till;

#[aggregate(name = "till")]
impl Till {
    fn paid(&mut self, _event: &Paid) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.pay", reply = Vec<Amount>)]
struct Pay {}

struct Cashier;

#[service]
impl Cashier {
    async fn pay(&self, _cmd: Pay, tx: &mut Tx) -> Answer<Vec<Amount>> {
        tx.open::<Till>(&1).await?.emit(Paid { till: 1, tip: None })?;
        Ok(Vec::new())
    }
}

#[test]
fn an_event_and_a_reply_with_alike_variants_stop_the_start() {
    run(1, async |host| {
        let builder = Catga::builder().host(host).aggregate::<Till>().service(|_| Cashier);
        let error = builder.start().await.expect_err("points would be read as cents");
        let [reply, event] = error.faults() else { panic!("{error}") };
        assert!(reply.to_string().contains("reply of `till.pay`"), "{reply}");
        let event = event.to_string();
        assert!(event.contains("event of `till.paid`") && event.contains("`tip`"), "{event}");
        assert!(event.contains("remove `#[serde(untagged)]`"), "{event}");
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.tip")]
struct Tip {
    loads: bool,
}

struct Waiter;

#[service]
impl Waiter {
    async fn tip(&self, cmd: Tip, tx: &mut Tx) -> Answer<()> {
        let paid = Paid { till: 1, tip: Some(Amount::Points(700)) };
        if cmd.loads {
            tx.open::<Till>(&1).await?.emit(paid)?;
        } else {
            tx.append(paid);
        }
        Ok(())
    }
}

#[test]
fn an_event_with_alike_variants_that_the_builder_does_not_know_is_not_recorded() {
    run(1, async |host| {
        let node = Catga::builder().host(host).service(|_| Waiter).start().await;
        let node = node.expect("it starts");
        for loads in [false, true] {
            let fault = unreadable(node.send(Tip { loads }).await);
            assert!(fault.message().contains("`till.paid` has an `untagged` enum"), "{fault}");
        }
        let paid = Paid { till: 1, tip: Some(Amount::Points(700)) };
        node.publish(paid).await.expect_err("it is refused too");
        assert!(node.events().of::<Paid>().page(1).await.expect("read").events.is_empty());
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.rated", stream = Ratings, key = till)]
struct FormerRated {
    till: u32,
    tiers: serde_json::Value,
    note: String,
}

#[derive(Clone, Default)]
struct Ratings;

#[aggregate(name = "ratings")]
impl Ratings {
    fn rated(&mut self, _event: &FormerRated) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.rated", version = 2, stream = Ratings, key = till)]
struct Rated {
    till: u32,
    tiers: Vec<(Tier, Plan)>,
    #[serde(skip_deserializing)]
    note: String,
}

#[derive(Serialize, Deserialize)]
enum Tier {
    #[serde(alias = "Silver")]
    Plus,
    #[serde(other)]
    Unknown,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Plan {
    Free,
    #[serde(other)]
    Unknown,
}

#[test]
fn a_stored_variant_that_is_read_as_the_catch_all_is_reported() {
    for (tier, plan, is_reported) in [
        ("Plus", "Free", false),
        ("Silver", "Free", false),
        ("Unknown", "Unknown", false),
        ("Gold", "Free", true),
        ("Plus", "Gold", true),
    ] {
        run(1, async |host| {
            let outbox = Outbox::new("out", MemoryBroker::new().topic("out")).from_start();
            let builder = Catga::builder().host(host).publish(outbox.event::<Rated>());
            let node = builder.start().await.expect("it starts");
            let rows = [("Plus", "Free"), ("Unknown", "Unknown"), (tier, plan)];
            let tiers = rows.map(|(tier, kind)| serde_json::json!([tier, { "kind": kind }]));
            let rated = FormerRated { till: 1, tiers: tiers.to_vec().into(), note: "a".into() };
            node.publish(rated).await.expect("recorded");
            node.host().sleep(Duration::from_secs(2)).await;
            let findings = node.health().findings;
            assert_eq!(findings.len(), usize::from(is_reported), "{tier} {plan}: {findings:?}");
            for finding in findings {
                assert!(finding.message.contains("`Gold`, which this release reads like"));
            }
        });
    }
}

//! A variant that is read as another one is refused.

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

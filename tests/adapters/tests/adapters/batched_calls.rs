//! Whole nodes whose steps and direct calls share messages on NATS.

use catga::applications::{Export, Import, NatsCalls};
use catga::prelude::*;
use catga_servers::Nats;
use futures_util::future::join_all;

const CALLS: u64 = 64;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.charge", reply = Receipt)]
struct Charge {
    cents: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Receipt {
    cents: u64,
    user: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "payment.charged", stream = Price, key = cents)]
struct Charged {
    cents: u64,
}

#[derive(Clone, Default)]
struct Price;

#[aggregate(name = "price")]
impl Price {
    fn charged(&mut self, _event: &Charged) {}
}

contract! { PaymentsApi: Charge }

struct Payments;

#[service]
impl Payments {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<Receipt> {
        assert!(tx.load::<Price>(&cmd.cents).await?.is_none(), "it runs again");
        tx.append(Charged { cents: cmd.cents });
        let user = tx.context().principal.as_deref().unwrap_or_default().to_owned();
        Ok(Receipt { cents: cmd.cents, user })
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place", reply = Receipt)]
struct Place {
    cents: u64,
}

struct Orders;

#[service]
impl Orders {
    async fn place(&self, cmd: Place, saga: &Saga) -> Answer<Receipt> {
        saga.send(Charge { cents: cmd.cents }).await
    }
}

#[tokio::test]
async fn concurrent_steps_and_calls_share_messages_and_keep_their_users_and_keys() {
    let server = Nats::start("jetstream: false").expect("NATS");
    let export = Export::new().contract::<PaymentsApi>().trusted_caller("orders");
    let export = export.over(NatsCalls::new(server.url(), "payments"));
    let payments = Catga::builder().service(|_| Payments).export(export).start().await;
    let import = Import::new("payments", NatsCalls::new(server.url(), "orders"));
    let orders = Catga::builder().service(|_| Orders).import(import.contract::<PaymentsApi>());
    let (payments, orders) =
        (payments.expect("it starts"), orders.start().await.expect("it starts"));
    orders.send(Place { cents: 0 }).await.expect("the first answer offers batches");

    // The last round repeats the keys of the one before it.
    for (first, is_saga) in [(100, true), (200, false), (200, false)] {
        let before = server.messages().expect("a count");
        let call = async |cents: u64| {
            let user = format!("user-{cents}");
            let receipt = match is_saga {
                true => orders.send(Place { cents }).principal(&*user).await,
                false => orders.send(Charge { cents }).principal(&*user).key("k").await,
            };
            assert_eq!(receipt, Ok(Receipt { cents, user }));
        };
        join_all((first..first + CALLS).map(call)).await;
        let messages = server.messages().expect("a count") - before;
        // Alone they need two each. The threads of a busy machine split the batches.
        assert!(messages < CALLS * 3 / 2, "{messages} messages for {CALLS} calls");
    }
    tokio::join!(orders.shutdown(), payments.shutdown());
}

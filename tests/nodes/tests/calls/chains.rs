//! A chain of subscribers and sends gives its sagas the same events in one application and in two.
//! `tests/golden/chains` has two data directories in the middle of such a chain.

use std::path::Path;
use std::sync::Arc;

use catga::{Builder, DataDir};
use catga_host::Host;
use catga_testkit::Wait;
use catga_tests::copy_dir;

use crate::fixture::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.noted", stream = Order, key = order)]
struct Noted {
    order: u32,
    number: i64,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn noted(&mut self, _event: &Noted) {}
}

/// The order whose notes the sagas await. The notes of the other one are charged.
const AWAITED: u32 = 1;

/// Charges the number of the next note.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay.note", reply = i64, error = Declined)]
struct ChargeNote;

contract! { NotesApi: Charge, ChargeNote }

struct Notes;

#[service]
impl Notes {
    async fn charge(&self, _: ChargeNote, saga: &Saga) -> Reply {
        let cents = saga.next::<Noted>(&AWAITED).await?.number;
        saga.send(Charge { cents }).await
    }
}

struct Desk;

#[service]
impl Desk {
    #[subscriber(name = "desk", each = "cluster", from = "start")]
    async fn noted(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        if event.order != AWAITED {
            tx.send(Charge { cents: event.number }).after(2 * SECOND);
        }
        Ok(())
    }
}

/// Continues the chain after each of these charges.
struct Follower(&'static [i64]);

#[service]
impl Follower {
    #[subscriber(name = "follower", each = "cluster", from = "start")]
    async fn charged(&self, event: &Charged, tx: &mut Tx) -> Result<(), Fault> {
        if self.0.contains(&event.cents) {
            tx.send(ChargeNote);
        }
        Ok(())
    }
}

fn payments() -> Builder {
    Catga::builder().service(|_| Payments(Arc::default())).service(|_| Notes)
}

/// Orders and payments, which copy each other's events.
fn applications() -> [Builder; 2] {
    let calls = MemoryCalls::new();
    let noted = Export::new().events::<(Noted,)>().caller("payments");
    let charged = Export::new().contract::<NotesApi>().events::<(Charged,)>().caller("orders");
    let import = Import::new("payments", calls.of("orders")).contract::<NotesApi>();
    let orders = Catga::builder().service(|_| Desk).export(noted.over(calls.of("orders")));
    [
        orders.import(import.events::<(Charged,)>()),
        payments()
            .export(charged.over(calls.of("payments")))
            .import(Import::new("orders", calls.of("payments")).events::<(Noted,)>()),
    ]
}

async fn note(orders: &Node, order: u32, number: i64) {
    orders.publish(Noted { order, number }).await.expect("recorded");
}

#[test]
fn the_sagas_at_the_end_of_a_chain_get_each_event_since_its_beginning_once() {
    for follower_in in [None, Some(ORDERS), Some(PAYMENTS)] {
        run(1, async |host| {
            let builders = match follower_in {
                None => vec![payments().service(|_| Desk)],
                Some(_) => applications().into(),
            };
            let mut nodes = Vec::new();
            for (index, mut builder) in builders.into_iter().enumerate() {
                if index == follower_in.unwrap_or(0) {
                    builder = builder.service(|_| Follower(&[9, 1]));
                }
                nodes.push(Box::pin(builder.host(host.clone()).start()).await.expect("it starts"));
            }
            let (orders, payments) = (&nodes[0], &nodes[nodes.len() - 1]);
            note(orders, AWAITED, 99).await;
            host.sleep(MINUTE).await;
            note(orders, 2, 9).await;
            note(orders, AWAITED, 1).await;
            host.sleep(MINUTE).await;
            assert_eq!(charges(payments).await, [9, 1], "{follower_in:?}");
            note(orders, AWAITED, 2).await;
            host.sleep(MINUTE).await;
            assert_eq!(charges(payments).await, [9, 1, 2], "{follower_in:?}");
            for finding in nodes.iter().flat_map(|it| it.health().findings) {
                assert!(!finding.code.starts_with("saga"), "{follower_in:?}: {finding:?}");
            }
        });
    }
}

async fn start_in(dir: &Path, builders: [Builder; 2]) -> [Node; 2] {
    let [orders, payments] = builders;
    let start = async |builder: Builder, name| {
        let data = DataDir::new(dir.join(name)).segment_bytes(4096);
        Box::pin(builder.data_dir(data).start()).await.expect("it starts")
    };
    [start(orders, "orders").await, start(payments, "payments").await]
}

async fn wait_for(node: &Node, cents: &[i64]) {
    Wait::secs(30).until_async("the charges", async || charges(node).await == cents).await;
}

/// The chain has come to `Charged` on both sides, and a saga that orders has begun is open.
async fn write(dir: &Path) {
    let [orders, payments] = start_in(dir, applications()).await;
    note(&orders, 2, 9).await;
    note(&orders, AWAITED, 1).await;
    wait_for(&orders, &[9]).await;
    assert!(orders.send(ChargeNote).key("k").deadline(SECOND).await.is_err());
    tokio::join!(orders.shutdown(), payments.shutdown());
}

/// `GOLDEN_CHAINS=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_chain_goes_on_at_either_side() {
    if let Some(dir) = std::env::var_os("GOLDEN_CHAINS") {
        write(dir.as_ref()).await;
    }
    for side in [ORDERS, PAYMENTS] {
        let dir = tempfile::tempdir().expect("a directory");
        copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/chains"), dir.path());
        let mut builders = applications();
        let follows = std::mem::replace(&mut builders[side], Catga::builder());
        builders[side] = follows.service(|_| Follower(&[9]));
        let [orders, payments] = start_in(dir.path(), builders).await;
        wait_for(&payments, &[9, 1]).await;
        note(&orders, AWAITED, 2).await;
        wait_for(&payments, &[9, 1, 2]).await;
        tokio::join!(orders.shutdown(), payments.shutdown());
    }
}

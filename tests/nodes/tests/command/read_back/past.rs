//! Events of earlier releases with other fields and names.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use catga::Past;
use catga::prelude::*;
use catga_tests::wait_until;
use parking_lot::Mutex;

/// The first release.
mod first {
    use super::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "order.placed", stream = Order, key = id)]
    pub(super) struct Placed {
        pub(super) id: String,
        pub(super) euros: u32,
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "cart.checked-out", stream = Order, key = id)]
    pub(super) struct CheckedOut {
        pub(super) id: String,
        pub(super) euros: u32,
    }

    #[derive(Clone, Default)]
    pub(super) struct Order;

    #[aggregate(name = "order")]
    impl Order {
        fn placed(&mut self, _event: &Placed) {}
        fn checked_out(&mut self, _event: &CheckedOut) {}
    }

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "order.place")]
    pub(super) struct Place(pub(super) String);

    pub(super) struct Shop;

    #[service]
    impl Shop {
        async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<()> {
            tx.append(Placed { id: cmd.0.clone(), euros: 3 });
            tx.append(CheckedOut { id: cmd.0, euros: 5 });
            Ok(())
        }
    }
}

#[derive(Event, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[event(name = "order.placed", version = 2, stream = Order, key = id, past = PlacedV1)]
#[event(past = CheckedOut)]
struct Placed {
    id: String,
    cents: u32,
}

#[derive(Event, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[event(name = "order.paid", stream = Order, key = id, past = CheckedOut)]
struct Paid {
    id: String,
}

#[derive(Past, Deserialize)]
#[past(name = "order.placed")]
struct PlacedV1 {
    id: String,
    euros: u32,
}

/// Replaced by two events.
#[derive(Past, Deserialize)]
#[past(name = "cart.checked-out", version = 1)]
struct CheckedOut {
    id: String,
    euros: u32,
}

impl From<PlacedV1> for Placed {
    fn from(past: PlacedV1) -> Self {
        Self { id: past.id, cents: past.euros * 100 }
    }
}

impl From<CheckedOut> for Placed {
    fn from(past: CheckedOut) -> Self {
        PlacedV1 { id: past.id, euros: past.euros }.into()
    }
}

impl From<CheckedOut> for Paid {
    fn from(past: CheckedOut) -> Self {
        Self { id: past.id }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Order {
    cents: Vec<u32>,
    paid: usize,
}

#[aggregate(name = "order")]
impl Order {
    fn placed(&mut self, event: &Placed) {
        self.cents.push(event.cents);
    }
    fn paid(&mut self, _event: &Paid) {
        self.paid = self.cents.len();
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Sales(Order);

#[projection(name = "sales", version = 1)]
impl Sales {
    fn placed(&mut self, event: &Placed) {
        self.0.cents.push(event.cents);
    }
    fn paid(&mut self, _event: &Paid) {
        self.0.paid = self.0.cents.len();
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.pay", reply = Order)]
struct Pay(String);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "order.sales", reply = Order)]
struct GetSales {}

#[derive(Clone)]
struct Shop {
    sales: View<Sales>,
    delivered: Arc<Mutex<Vec<Paid>>>,
}

#[service]
impl Shop {
    async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<Order> {
        let mut order = tx.load::<Order>(&cmd.0).await?.ok_or(Fault::invalid("no such order"))?;
        order.emit(Paid { id: cmd.0 });
        Ok(order.into_state())
    }

    async fn sales(&self, _query: GetSales) -> Answer<Order> {
        Ok(self.sales.read(|sales| sales.0.clone())?)
    }

    #[subscriber(name = "receipts", each = "node", from = "start")]
    async fn paid(&self, event: &Paid) -> Result<(), catga::subscribers::SubscriberError> {
        self.delivered.lock().push(event.clone());
        Ok(())
    }
}

async fn recorded_by_the_first_release(dir: &Path) {
    let node = Catga::builder().service(|_| first::Shop).data_dir(dir).start().await;
    let node = node.expect("it starts");
    node.send(first::Place("o1".into())).await.expect("it is recorded");
    node.shutdown().await;
}

#[tokio::test]
async fn past_events_are_converted_for_every_reader() {
    let dir = tempfile::tempdir().expect("a directory");
    recorded_by_the_first_release(dir.path()).await;
    let delivered = Arc::<Mutex<Vec<Paid>>>::default();
    let received = delivered.clone();
    let service = move |n: &mut catga::Wiring| Shop { sales: n.projection(), delivered };
    let node = Catga::builder().service(service).data_dir(dir.path()).start().await;
    let node = node.expect("it starts");
    let sales = node.ask(GetSales {}).after(node.position()).await;
    assert_eq!(sales, Ok(Order { cents: vec![300, 500], paid: 2 }));
    let paid = node.send(Pay("o1".into())).await;
    assert_eq!(paid, Ok(Order { cents: vec![300, 500], paid: 2 }));
    let all = [Paid { id: "o1".into() }, Paid { id: "o1".into() }];
    wait_until("it is delivered", || *received.lock() == all).await;
    assert!(node.health().degraded.is_empty(), "{:?}", node.health());
    node.shutdown().await;
}

/// Events as an earlier release wrote them: compact within a flattened field, and so undecodable.
mod locked {
    use super::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "login.seen", stream = Logins, key = user)]
    pub(super) struct Seen {
        pub(super) user: String,
        pub(super) ip: IpAddr,
        pub(super) large: u128,
        pub(super) at: Timestamp,
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Origin {
    ip: IpAddr,
    #[serde(with = "catga::text")]
    large: u128,
    at: Timestamp,
}

#[derive(Event, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[event(name = "login.seen", version = 2, stream = Logins, key = user, past = SeenV1)]
struct Seen {
    user: String,
    #[serde(flatten)]
    origin: Origin,
}

/// The same fields without `flatten`, which are decodable.
#[derive(Past, Deserialize)]
#[past(name = "login.seen", version = 1)]
struct SeenV1 {
    user: String,
    ip: IpAddr,
    large: u128,
    at: Timestamp,
}

impl From<SeenV1> for Seen {
    fn from(SeenV1 { user, ip, large, at }: SeenV1) -> Self {
        Self { user, origin: Origin { ip, large, at } }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Logins(Vec<Origin>);

#[aggregate(name = "login")]
impl Logins {
    fn seen(&mut self, event: &Seen) {
        self.0.push(event.origin.clone());
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "login.lock", reply = Logins)]
struct Lock {}

struct Door;

#[service]
impl Door {
    async fn lock(&self, _cmd: Lock, tx: &mut Tx) -> Answer<Logins> {
        Ok(tx.load::<Logins>("ann").await?.ok_or(Fault::invalid("no logins"))?.into_state())
    }
}

#[tokio::test]
async fn past_type_without_flatten_reads_an_undecodable_stream() {
    let node = Catga::builder().service(|_| Door).start().await.expect("it starts");
    let (ip, at) = ("10.0.0.1".parse().expect("an address"), Timestamp::from_millis(7));
    let seen = locked::Seen { user: "ann".into(), ip, large: u128::MAX, at };
    node.publish(seen).await.expect("it is recorded");
    let logins = Logins(vec![Origin { ip, large: u128::MAX, at }]);
    assert_eq!(node.send(Lock {}).await, Ok(logins));
}

//! Events, aggregates and schemas that share a name are not taken for one another.

use catga::bridges::{MemoryBroker, Outbox};
use catga::{Builder, Past};
use catga_tests::office::*;

macro_rules! event {
    ($name:ident $($options:tt)*) => {
        #[derive(Event, Serialize, Deserialize)]
        #[event(key = id $($options)*)]
        struct $name {
            id: u64,
        }
    };
}

/// A past schema whose upcasts multiply the id by 100.
macro_rules! past {
    ($name:ident, $stored:literal, $version:literal, $($current:ident),*) => {
        #[derive(Past, Deserialize)]
        #[past(name = $stored, version = $version)]
        struct $name {
            id: u64,
        }

        $(impl From<$name> for $current {
            fn from(past: $name) -> Self {
                Self { id: past.id * 100 }
            }
        })*
    };
}

event!(Created, name = "created", stream = Order);
event!(Billed, name = "created", stream = Invoice);
event!(Sorted, name = "sorted", stream = SortOrder);
event!(Third, name = "created", version = 3, stream = Order, past = CreatedV2);
event!(Opened, name = "opened", stream = Order, past = CreatedV2);
event!(Placed, name = "placed", stream = Order, past = CreatedV1);
event!(Paid, name = "paid", stream = Order, past = CreatedV1);
past!(CreatedV1, "created", 1, Placed, Paid);
past!(CreatedV2, "created", 2, Third, Opened);

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn created(&mut self, _event: &Created) {}
}

#[derive(Clone, Default)]
struct Invoice;

#[aggregate(name = "invoice")]
impl Invoice {
    fn billed(&mut self, _event: &Billed) {}
}

#[derive(Clone, Default)]
struct SortOrder;

#[aggregate(name = "order")]
impl SortOrder {
    fn sorted(&mut self, _event: &Sorted) {}
}

#[derive(Clone, Default)]
struct OrderView;

#[aggregate(name = "order")]
impl OrderView {
    fn created(&mut self, _event: &Created) {}
    fn sorted(&mut self, _event: &Sorted) {}
}

/// Records `created` for the order 1 and the invoice 2. Returns the ids that an outbox publishes, and the findings.
fn published(builder: Builder, events: fn(Outbox) -> Outbox) -> (Vec<u64>, Vec<&'static str>) {
    run(1, async |host| {
        let topic = MemoryBroker::new().topic("out");
        let outbox = events(Outbox::new("out", topic.clone()).from_start());
        let node = builder.host(host).publish(outbox).start().await.expect("it starts");
        node.publish(Created { id: 1 }).await.expect("recorded");
        node.publish(Billed { id: 2 }).await.expect("recorded");
        node.host().sleep(2 * SECOND).await;
        let ids = topic.messages().into_iter().map(|it| it.json::<Created>().expect("JSON").id);
        (ids.collect(), node.health().findings.iter().map(|finding| finding.code).collect())
    })
}

fn with_invoices() -> Builder {
    Catga::builder().aggregate::<Invoice>()
}

#[test]
fn an_event_of_another_aggregate_is_skipped_and_reported_unless_that_is_declared() {
    let created = Outbox::event::<Created>;
    assert_eq!(published(Catga::builder(), created), (vec![1], vec!["event-in-doubt"]));
    assert_eq!(published(with_invoices(), created), (vec![1], vec![]));
}

#[test]
fn an_event_of_a_past_stream_is_read() {
    event!(Created, name = "created", stream = Order, past_stream = "invoice");
    assert_eq!(published(Catga::builder(), Outbox::event::<Created>), (vec![1, 2], vec![]));
}

#[derive(Serialize, Deserialize)]
struct ByHand {
    id: u64,
}

impl catga::Message for ByHand {
    const NAME: &'static str = "created";
    type Format = catga::MessagePack;
}

impl Event for ByHand {
    const EPHEMERAL: bool = false;

    fn stream(&self) -> Option<catga::StreamName> {
        Some(catga::StreamName::of::<Order>(&self.id))
    }
}

impl catga::StreamEvent for ByHand {
    type Stream = Order;
}

#[test]
fn an_event_without_categories_is_reported_in_another_aggregate() {
    assert_eq!(published(with_invoices(), Outbox::event::<ByHand>).1, ["event-in-doubt"]);
}

#[test]
fn an_event_that_has_moved_with_a_new_version_is_still_read() {
    let read = published(Catga::builder(), Outbox::event::<Third>);
    assert_eq!(read, (vec![100, 200], vec!["event-in-doubt"]));
}

#[test]
fn a_former_name_with_an_undeclared_version_or_stream_is_reported() {
    let found = vec!["event-in-doubt"];
    assert_eq!(published(with_invoices(), Outbox::event::<Opened>), (vec![], found.clone()));
    assert_eq!(published(with_invoices(), Outbox::event::<Placed>), (vec![100, 200], found));
}

#[test]
fn an_event_without_its_past_schema_is_read_by_the_next_one() {
    assert_eq!(published(with_invoices(), Outbox::event::<Third>).0[0], 100);
}

#[test]
fn an_outbox_does_not_publish_half_of_a_split_event() {
    let (ids, found) = published(with_invoices(), Outbox::events::<(Placed, Paid)>);
    assert!(ids.is_empty() && found.contains(&"dead-letters"), "{ids:?} {found:?}");
}

#[test]
fn two_aggregates_of_one_name_are_reported_unless_they_are_views_of_one_stream() {
    let found = |builder| published(builder, Outbox::event::<Created>).1;
    assert_eq!(found(with_invoices().aggregate::<SortOrder>()), ["aggregate-name-shared"]);
    assert_eq!(found(with_invoices().aggregate::<Order>().aggregate::<OrderView>()), [""; 0]);
}

event!(Cancelled, name = "created", stream = Order);

struct Cancelling;

#[service]
impl Cancelling {
    async fn cancel(&self, cmd: FirstBill, tx: &mut Tx) -> Answer<Created> {
        tx.append(Cancelled { id: cmd.id });
        Ok(Created { id: cmd.id })
    }
}

#[test]
fn two_events_of_one_name_and_aggregate_are_reported_unless_one_is_a_copy() {
    event!(Created, name = "created", stream = Order);
    assert_eq!(published(with_invoices(), Outbox::event::<Cancelled>).1, ["event-name-shared"]);
    assert_eq!(published(with_invoices(), Outbox::event::<Created>).1, [""; 0]);
    run(1, async |host| {
        let builder = Catga::builder().host(host).aggregate::<Order>().service(|_| Cancelling);
        let node = builder.start().await.expect("it starts");
        node.send(FirstBill { id: 1 }).await.expect("recorded");
        assert_eq!(node.health().findings.pop().map(|it| it.code), Some("event-name-shared"));
    });
}

#[test]
fn a_wait_for_a_key_with_other_parts_pauses() {
    for function in [
        function!(|saga, _, _| Ok(saga.next::<Created>(&(1, 2)).await?.id.to_string())),
        function!(|saga, _, _| Ok(saga.next::<Third>(&(1, 2)).await?.id.to_string())),
    ] {
        run(1, async |host| {
            let app = TestApp::start(&host, function).await;
            app.begin().await;
            app.assert_blocked(SagaState::Paused, "order/1/2; pass the key as (id)").await;
        });
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill", reply = Created)]
struct FirstBill {
    id: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill", version = 3, reply = Created, past = BillV2, past_reply = BillV2)]
struct Bill {
    id: u64,
}

past!(BillV2, "bill", 2, Bill, Created);

struct Billing;

#[service]
impl Billing {
    async fn bill(&self, cmd: FirstBill, _saga: &Saga) -> Answer<Created> {
        Ok(Created { id: cmd.id })
    }
}

#[test]
fn a_command_and_a_reply_without_their_past_schemas_are_read_by_the_next_ones() {
    run(1, async |host| {
        let node = Catga::builder().host(host).service(|_| Billing).start().await.expect("started");
        node.send(FirstBill { id: 5 }).key("k").await.expect("billed");
        let status = node.saga::<Bill>("k").status().await.expect("it exists");
        let reply = status.answer_of::<Bill>().expect("answered").expect("a reply");
        assert_eq!((status.input_of::<Bill>().expect("upcast").id, reply.id), (500, 500));
    });
}

macro_rules! sold {
    ($name:ident, $version:literal, $($field:tt)*) => {
        #[derive(Event, Serialize, Deserialize)]
        #[event(name = "sold", version = $version, stream = Item, key = id)]
        struct $name {
            id: u64,
            $($field)*
        }
    };
}

sold!(Sold, 1, discount: Option<u64>);
sold!(Renamed, 2, rebate: Option<u64>);
sold!(Sparse, 2, #[serde(skip_serializing_if = "Option::is_none")] rebate: Option<u64>);
sold!(Aliased, 2, #[serde(alias = "discount")] rebate: Option<u64>);
sold!(Removed, 2,);

#[derive(Clone, Default)]
struct Item;

#[aggregate(name = "item")]
impl Item {
    fn sold(&mut self, _event: &Renamed) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "load")]
struct Load;

struct Loading;

#[service]
impl Loading {
    async fn load(&self, _cmd: Load, tx: &mut Tx) -> Answer<()> {
        tx.load::<Item>(&1).await?;
        tx.load::<Order>(&1).await?;
        tx.load::<SortOrder>(&2).await?;
        Ok(())
    }
}

#[test]
fn a_field_that_may_be_renamed_without_a_past_schema_is_reported() {
    let is_reported = |events: fn(Outbox) -> Outbox| {
        run(1, async |host| {
            let outbox = events(Outbox::new("out", MemoryBroker::new().topic("out")).from_start());
            let node = Catga::builder().host(host).publish(outbox).start().await.expect("started");
            node.publish(Sold { id: 1, discount: Some(30) }).await.expect("recorded");
            node.host().sleep(2 * SECOND).await;
            node.health().findings.iter().any(|it| it.code == "event-in-doubt")
        })
    };
    assert!(is_reported(Outbox::event::<Renamed>) && is_reported(Outbox::event::<Sparse>));
    assert!(!is_reported(Outbox::event::<Aliased>) && !is_reported(Outbox::event::<Removed>));
}

#[test]
fn aggregates_that_are_not_declared_are_checked_when_they_are_loaded() {
    run(1, async |host| {
        let node = Catga::builder().host(host).service(|_| Loading).start().await.expect("started");
        node.publish(Sold { id: 1, discount: Some(30) }).await.expect("recorded");
        node.publish(Created { id: 1 }).await.expect("recorded");
        node.publish(Sorted { id: 2 }).await.expect("recorded");
        node.send(Load).await.expect("loaded");
        let codes: Vec<_> = node.health().findings.iter().map(|it| it.code).collect();
        assert_eq!(codes, ["aggregate-name-shared", "event-in-doubt"]);
    });
}

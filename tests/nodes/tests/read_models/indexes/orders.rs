//! The orders that most of these tests list. Keep the formats of their events, since `tests/golden` stores them.

use std::cell::Cell;

use catga::utoipa::{self, ToSchema};
use catga::{IndexKey, States};

use super::*;

thread_local! {
    /// How often the first event of an order was folded. A simulated machine runs on the thread of its test.
    pub(super) static FOLDED_ORDERS: Cell<u32> = const { Cell::new(0) };
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = id, tag = customer)]
pub(super) struct Placed {
    pub(super) id: u32,
    pub(super) customer: String,
    pub(super) cents: i64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.changed", stream = Order, key = id)]
pub(super) struct Changed {
    pub(super) id: u32,
    pub(super) change: Change,
}

/// Begins the stream again.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.carried", stream = Order, key = id)]
pub(super) struct Carried {
    pub(super) id: u32,
    pub(super) order: Order,
}

/// Ends the stream.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.archived", stream = Order, key = id)]
pub(super) struct Archived {
    pub(super) id: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Change {
    Status(Status),
    Cents(i64),
    Tags(Vec<String>),
    /// Makes the state this many bytes larger.
    Padding(usize),
}

#[derive(
    IndexKey, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
pub(super) enum Status {
    Open,
    Shipped,
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub(super) struct Order {
    pub(super) id: u32,
    /// Who has placed it.
    pub(super) customer: String,
    pub(super) cents: i64,
    pub(super) status: Status,
    pub(super) tags: Vec<String>,
    pub(super) padding: String,
}

#[aggregate(name = "order", ended = "1s")]
impl Order {
    pub(super) fn placed(event: &Placed) -> Self {
        FOLDED_ORDERS.set(FOLDED_ORDERS.get() + 1);
        Self {
            id: event.id,
            customer: event.customer.clone(),
            cents: event.cents,
            status: Status::Open,
            tags: Vec::new(),
            padding: String::new(),
        }
    }

    pub(super) fn changed(&mut self, event: &Changed) {
        match &event.change {
            Change::Status(status) => self.status = *status,
            Change::Cents(cents) => self.cents = *cents,
            Change::Tags(tags) => self.tags.clone_from(tags),
            Change::Padding(bytes) => self.padding = "x".repeat(*bytes),
        }
    }

    fn carried(event: &Carried) -> Self {
        event.order.clone()
    }

    fn archived(&mut self, _event: &Archived) {}

    #[index]
    pub(super) fn customer(&self) -> &str {
        &self.customer
    }

    #[index]
    pub(super) fn open_customer(&self) -> Option<&str> {
        (self.status == Status::Open).then_some(&self.customer)
    }

    #[index]
    pub(super) fn cents(&self) -> i64 {
        self.cents
    }

    #[index]
    pub(super) fn status_and_cents(&self) -> (Status, i64) {
        (self.status, self.cents)
    }

    #[index]
    pub(super) fn tags(&self) -> &[String] {
        &self.tags
    }
}

/// Declares the aggregate of another release, which folds the streams of orders and has the given index methods.
macro_rules! release {
    ($name:ident { $($indexes:tt)* }) => {
        #[derive(Clone, Debug, Serialize, Deserialize)]
        struct $name(Order);

        #[aggregate(name = "order", ended = "1s")]
        impl $name {
            fn placed(event: &Placed) -> Self { Self(Order::placed(event)) }
            fn changed(&mut self, event: &Changed) { self.0.changed(event); }
            fn carried(event: &Carried) -> Self { Self(event.order.clone()) }
            fn archived(&mut self, _event: &Archived) {}
            $($indexes)*
        }

        impl HasId for $name {
            fn id(&self) -> u32 { self.0.id }
        }
    };
}
pub(super) use release;

pub(super) trait HasId {
    fn id(&self) -> u32;
}

impl HasId for Order {
    fn id(&self) -> u32 {
        self.id
    }
}

pub(super) fn ids(states: &[impl HasId]) -> Vec<u32> {
    states.iter().map(HasId::id).collect()
}

/// The ids of all entries of a list, after a check that its count agrees.
macro_rules! listed {
    ($list:expr) => {{
        let list = $list;
        let ids = ids(&list.take(usize::MAX).await.expect("a list"));
        assert_eq!(list.count().await, Ok(ids.len() as u64), "the count of {ids:?}");
        ids
    }};
}
pub(super) use listed;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
pub(super) struct Place(pub(super) Placed);

/// Records all changes in one effect.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.edit")]
pub(super) struct Edit(pub(super) u32, pub(super) Vec<Change>);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.carry")]
pub(super) struct Carry(pub(super) u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.archive")]
pub(super) struct Archive(pub(super) u32);

struct OrderCommands;

#[service]
impl OrderCommands {
    async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<()> {
        tx.create(cmd.0)?;
        Ok(())
    }

    async fn edit(&self, cmd: Edit, tx: &mut Tx) -> Answer<()> {
        let Edit(id, changes) = cmd;
        for change in changes {
            tx.append(Changed { id, change });
        }
        Ok(())
    }

    async fn carry(&self, cmd: Carry, tx: &mut Tx) -> Answer<()> {
        let mut order = tx.load::<Order>(&cmd.0).await?.expect("it exists");
        let carried = Carried { id: cmd.0, order: Order::clone(&order) };
        order.begin_again(carried);
        Ok(())
    }

    async fn archive(&self, cmd: Archive, tx: &mut Tx) -> Answer<()> {
        tx.load::<Order>(&cmd.0).await?.expect("it exists").end(Archived { id: cmd.0 });
        Ok(())
    }
}

/// Whose orders a query reads.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Of {
    Caller,
    AllTenants,
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "order.get", reply = Option<Order>)]
pub(super) struct GetOrder(pub(super) Of, pub(super) u32);

/// Replies with the ids in the order of the cents. It reads them in pages of two, and checks their count.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "order.list", reply = Vec<u32>)]
pub(super) struct ListOrders(pub(super) Of);

struct OrderQueries(States<Order>);

impl OrderQueries {
    fn orders(&self, of: Of) -> States<Order> {
        match of {
            Of::Caller => self.0.clone(),
            Of::AllTenants => self.0.all_tenants(),
        }
    }
}

#[service]
impl OrderQueries {
    async fn get(&self, query: GetOrder) -> Answer<Option<Order>> {
        Ok(self.orders(query.0).get(&query.1).await?)
    }

    async fn list(&self, query: ListOrders) -> Answer<Vec<u32>> {
        let list = self.orders(query.0).by(Order::CENTS);
        let mut page = list.page(&page_after(None, 2)).await?;
        let mut found = ids(&page.items);
        while page.next.is_some() {
            page = list.page(&page_after(page.next, 2)).await?;
            found.extend(ids(&page.items));
        }
        assert_eq!(list.count().await?, found.len() as u64);
        Ok(found)
    }
}

/// A program that records orders, and does not declare their aggregate.
pub(super) fn commands() -> Builder {
    Catga::builder().service(|_| OrderCommands)
}

/// A program that records and lists orders.
pub(super) fn shop() -> Builder {
    commands().service(|wiring| OrderQueries(wiring.states()))
}

pub(super) fn placing(id: u32, customer: &str, cents: i64) -> Place {
    Place(Placed { id, customer: customer.to_owned(), cents })
}

pub(super) async fn place(node: &Node, id: u32, customer: &str, cents: i64) {
    node.send(placing(id, customer, cents)).await.expect("placed");
}

pub(super) async fn edit(node: &Node, id: u32, change: Change) {
    node.send(Edit(id, vec![change])).await.expect("edited");
}

pub(super) async fn cancel(node: &Node, id: u32) {
    edit(node, id, Change::Status(Status::Cancelled)).await;
}

/// Places the orders 1 to 4 with 40, 30, 20 and 10 cents. Bob has placed order 2, and Ann has cancelled order 3.
pub(super) async fn place_four(node: &Node) {
    for (id, customer, cents) in [(1, "ann", 40), (2, "bob", 30), (3, "ann", 20), (4, "ann", 10)] {
        place(node, id, customer, cents).await;
    }
    cancel(node, 3).await;
}

/// The ids of Ann's open orders.
pub(super) async fn open_of_ann(node: &Node) -> Vec<u32> {
    listed!(node.states::<Order>().by(Order::OPEN_CUSTOMER).is("ann"))
}

pub(super) fn page_after(after: Option<String>, limit: usize) -> catga::Page {
    catga::Page { after, limit }
}

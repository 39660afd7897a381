//! Orders with two types of events, and the releases of a service that mirrors them.

use std::sync::Arc;
use std::time::Duration;

use catga::Builder;
use catga::history::At;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::VirtualHost;
use parking_lot::Mutex;

pub(super) const WORK: Duration = Duration::from_millis(20);
pub(super) const MOMENT: Duration = Duration::from_secs(10);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = order)]
pub(super) struct Placed {
    pub(super) order: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order)]
pub(super) struct Cancelled {
    pub(super) order: u32,
}

pub(super) struct Order;

impl catga::Stream for Order {
    const CATEGORY: &'static str = "order";
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "row.written", stream = Row, key = order)]
pub(super) struct Written {
    order: u32,
    version: u64,
}

/// The versions of an order that subscribers have recorded.
#[derive(Clone, Default)]
pub(super) struct Row(Vec<u64>);

#[aggregate(name = "row")]
impl Row {
    fn written(&mut self, event: &Written) {
        self.0.push(event.version);
    }
}

/// An order, and a version of its stream.
pub(super) type Item = (u32, u64);

#[derive(Default)]
pub(super) struct Calls {
    /// The key of each attempt.
    pub(super) begun: Vec<(Item, String)>,
    pub(super) done: Vec<Item>,
    pub(super) running: usize,
    pub(super) running_max: usize,
    /// These take a minute.
    pub(super) slow: Vec<Item>,
    pub(super) rejected: Vec<Item>,
    /// Each entry fails one attempt.
    pub(super) failing: Vec<Item>,
}

#[derive(Clone)]
pub(super) struct Database {
    host: Arc<VirtualHost>,
    pub(super) calls: Arc<Mutex<Calls>>,
}

impl Database {
    pub(super) fn new(host: &Arc<VirtualHost>) -> Self {
        Self { host: host.clone(), calls: Arc::default() }
    }

    pub(super) async fn write(
        &self,
        order: u32,
        delivery: &Delivery,
        tx: Option<&mut Tx>,
    ) -> Result<(), Fault> {
        let item @ (_, version) = (order, delivery.meta.as_ref().expect("recorded").version);
        let time = {
            let calls = &mut *self.calls.lock();
            calls.begun.push((item, delivery.idempotency_key()));
            calls.running += 1;
            calls.running_max = calls.running_max.max(calls.running);
            if calls.slow.contains(&item) { Duration::from_secs(60) } else { WORK }
        };
        self.host.sleep(time).await;
        let calls = &mut *self.calls.lock();
        calls.running -= 1;
        if calls.rejected.contains(&item) {
            return Err(Fault::invalid("no such row"));
        } else if let Some(at) = calls.failing.iter().position(|it| *it == item) {
            calls.failing.remove(at);
            return Err(Fault::internal("a deadlock"));
        }
        calls.done.push(item);
        if let Some(tx) = tx {
            tx.append(Written { order, version });
        }
        Ok(())
    }

    pub(super) fn done(&self) -> Vec<Item> {
        self.calls.lock().done.clone()
    }

    pub(super) fn versions(&self, order: u32) -> Vec<u64> {
        self.done().iter().filter(|it| it.0 == order).map(|it| it.1).collect()
    }

    /// Starts a node with `release` on the disk of the test.
    pub(super) async fn start(&self, release: Release) -> Node {
        release(self).host(self.host.clone()).data_dir("/data").start().await.expect("it starts")
    }
}

pub(super) type Release = fn(&Database) -> Builder;

/// Declares a [`Release`] with these options on its methods for `Placed` and `Cancelled`.
macro_rules! release {
    ($name:ident, ($($placed:tt)*), ($($cancelled:tt)*) $(, $tx:ident)?) => {
        fn $name(database: &Database) -> catga::Builder {
            struct Mirror(Database);

            #[service]
            impl Mirror {
                #[subscriber($($placed)*)]
                async fn placed(&self, event: &Placed, delivery: &Delivery $(, $tx: &mut Tx)?) -> Result<(), Fault> {
                    self.0.write(event.order, delivery, None $(.or(Some($tx)))?).await
                }

                #[subscriber($($cancelled)*)]
                async fn cancelled(&self, event: &Cancelled, delivery: &Delivery $(, $tx: &mut Tx)?) -> Result<(), Fault> {
                    self.0.write(event.order, delivery, None $(.or(Some($tx)))?).await
                }
            }

            let mirror = Mirror(database.clone());
            Catga::builder().service(move |_| mirror)
        }
    };
}
pub(super) use release;

pub(super) fn without_subscribers(_: &Database) -> Builder {
    Catga::builder()
}

/// Places and cancels each order.
pub(super) async fn publish(node: &Node, orders: impl IntoIterator<Item = u32>) {
    for order in orders {
        node.publish(Placed { order }).await.expect("recorded");
        node.publish(Cancelled { order }).await.expect("recorded");
    }
}

pub(super) async fn recorded(node: &Node, order: u32) -> Vec<u64> {
    node.state::<Row>(&order).at(At::Latest).await.expect("a row").state.0
}

pub(super) async fn retry_all(node: &Node, subscriber: &str) -> usize {
    let letters = node.letters().with_source(subscriber).all().await.expect("listed");
    for it in &letters {
        node.letters().retry(&it.id).await.expect("recorded");
    }
    letters.len()
}

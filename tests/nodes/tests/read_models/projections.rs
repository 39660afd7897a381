//! Projections are independent of commands and of each other.

use std::sync::mpsc;
use std::sync::{Mutex, OnceLock};

use catga::FaultCode;
use catga::prelude::*;
use catga::status::Quarantined;
use catga_tests::shop::*;
use catga_tests::wait_until;

/// Panics at the third order.
#[derive(Default, Serialize, Deserialize)]
struct Fragile {
    seen: u32,
}

#[projection(name = "fragile", version = 3)]
impl Fragile {
    fn created(&mut self, _event: &OrderCreated) {
        self.seen += 1;
        assert!(self.seen < 3, "three is too many");
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "fragile.seen", reply = u32)]
struct GetSeen;

struct Reader {
    fragile: View<Fragile>,
}

#[service]
impl Reader {
    async fn seen(&self, _query: GetSeen) -> Answer<u32> {
        Ok(self.fragile.read(|fragile| fragile.seen)?)
    }
}

#[tokio::test]
async fn panicking_projection_is_quarantined() {
    let node =
        shop().service(|n| Reader { fragile: n.projection() }).start().await.expect("starts");
    for _ in 0..2 {
        node.send(CreateOrder::for_customer("ann")).await.expect("created");
    }
    let seen = node.ask(GetSeen).after(node.position()).await;
    assert_eq!(seen, Ok(2));
    let third = node.send(CreateOrder::for_customer("ann")).reported().await;
    let position = third.report.expect("reported").position.expect("recorded");
    wait_until("the fold has panicked", || !node.health().degraded.is_empty()).await;
    let failure = node.ask(GetSeen).after(node.position()).await.expect_err("quarantined");
    let fault = failure.fault().expect("a fault");
    assert_eq!(fault.code(), FaultCode::ProjectionQuarantined);
    assert!(fault.message().contains(&position.to_string()), "{fault}");
    let status = node.projections();
    let fragile = status.iter().find(|status| status.name == "fragile").expect("listed");
    let Some(Quarantined { reason, position: at, .. }) = &fragile.quarantined else {
        panic!("{fragile:?}")
    };
    assert!(reason.contains("three is too many"), "{reason}");
    assert_eq!(*at, position);
    // Commands and other views continue, and the node stays ready.
    node.send(CreateOrder::for_customer("ann")).await.expect("created");
    assert_eq!(node.ask(CountOrders { customer: "ann".into() }).await, Ok(4));
    assert!(node.health().ready);
}

/// Blocks the slow projection.
static GATE: OnceLock<Mutex<mpsc::Receiver<()>>> = OnceLock::new();

#[derive(Default)]
struct Slow(u32);

#[projection(name = "slow", version = 1, checkpoint = false)]
impl Slow {
    fn created(&mut self, _event: &OrderCreated) {
        let gate = GATE.get().expect("set by the test").lock().expect("one reader");
        gate.recv().expect("the test lets it through");
        self.0 += 1;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_projection_does_not_delay_commands_of_other_services() {
    let (open, gate) = mpsc::channel();
    GATE.set(Mutex::new(gate)).expect("set once");
    let builder = shop().service(|n| {
        n.projection::<Slow>();
        Bystander
    });
    let node = builder.start().await.expect("starts");
    for _ in 0..20 {
        node.send(CreateOrder::for_customer("ann")).await.expect("created");
    }
    let behind = |node: &Node| {
        node.projections().iter().find(|status| status.name == "slow").map(|status| status.behind)
    };
    assert!(behind(&node) >= Some(20), "{:?}", node.projections());
    for _ in 0..20 {
        open.send(()).expect("the fold waits");
    }
    wait_until("the slow projection has caught up", || behind(&node) == Some(0)).await;
}

/// Its fold blocks while a test holds [`HANG`].
#[derive(Default)]
struct Hanging;

static HANG: Mutex<()> = Mutex::new(());

#[projection(name = "hanging", checkpoint = false)]
impl Hanging {
    fn sold(&mut self, _event: &crate::tables::Sold) {
        drop(HANG.lock());
    }
}

#[test]
fn a_fold_that_hangs_blocks_neither_readers_nor_the_only_worker() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().expect("a runtime");
    let _hang = HANG.lock();
    runtime.block_on(async {
        let (sender, view) = mpsc::channel();
        let builder = Catga::builder().service(move |n| {
            sender.send(n.projection::<Hanging>()).expect("the test waits");
            Bystander
        });
        let node = builder.start().await.expect("it starts");
        let view = view.recv().expect("a view");
        node.publish(crate::tables::Sold { sku: "tea".into(), cents: 1 }).await.expect("recorded");
        let read = tokio::spawn(async move {
            while view.read(|_| ()).is_ok() {
                tokio::task::yield_now().await;
            }
            view.read(|_| ()).map_err(|fault| fault.code())
        });
        assert_eq!(read.await.expect("it returns"), Err(FaultCode::Overloaded));
    });
}

struct Bystander;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "bystander.ping")]
struct PingBystander {}

#[service]
impl Bystander {
    async fn ping(&self, _query: PingBystander) -> Answer<()> {
        Ok(())
    }
}

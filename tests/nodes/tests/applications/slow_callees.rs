//! A callee that is slow is neither overloaded by repetitions, nor taken for a callee that is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use catga_host::Host;
use catga_testkit::VirtualHost;

use crate::fixture::*;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "slow.report", reply = u32)]
struct Report;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "slow.book")]
struct Book;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "slow.order")]
struct OrderBooking;

contract! { SlowApi: Report, Book }

struct Slow(Arc<AtomicU32>);

#[service]
impl Slow {
    async fn report(&self, _: Report) -> Answer<u32> {
        let runs = self.0.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(3 * SECOND).await;
        Ok(runs)
    }

    async fn book(&self, _: Book, _tx: &mut Tx) -> Answer<()> {
        tokio::time::sleep(MINUTE).await;
        Ok(())
    }
}

struct Desk;

#[service]
impl Desk {
    async fn order(&self, _: OrderBooking, tx: &mut Tx) -> Answer<()> {
        tx.send(Book);
        Ok(())
    }
}

/// The caller, the callee and the runs of its query.
async fn start(host: &Arc<VirtualHost>) -> (Node, Node, Arc<AtomicU32>) {
    let (calls, runs) = (MemoryCalls::new(), Arc::<AtomicU32>::default());
    let slow = Slow(runs.clone());
    let export = Export::new().contract::<SlowApi>().caller("desk").over(calls.of("slow"));
    let mut limits = catga::Limits::default();
    limits.deadline = 50 * SECOND;
    let callee =
        Catga::builder().host(host.clone()).limits(limits).service(|_| slow).export(export);
    let import = Import::new("slow", calls.of("desk")).contract::<SlowApi>();
    let mut limits = catga::Limits::default();
    limits.retry_period = 30 * SECOND;
    let caller = Catga::builder().host(host.clone()).limits(limits).service(|_| Desk);
    let callee = Box::pin(callee.start()).await.expect("it starts");
    (Box::pin(caller.import(import).start()).await.expect("it starts"), callee, runs)
}

#[test]
fn slow_queries_run_little_more_than_once() {
    run(1, async |host| {
        let (caller, _callee, runs) = start(&host).await;
        for _ in 0..100 {
            caller.ask(Report).await.expect("answered");
        }
        assert!(runs.load(Ordering::Relaxed) <= 120, "{runs:?}");
    });
}

#[test]
fn a_send_that_always_exceeds_the_deadline_of_the_callee_says_so() {
    run(1, async |host| {
        let (caller, _callee, _) = start(&host).await;
        caller.send(OrderBooking).await.expect("recorded");
        host.sleep(2 * MINUTE).await;
        let sends = format!("{:?}", caller.sends().list("", 1).await.expect("listed").items);
        assert!(sends.contains("limits.deadline"), "{sends}");
    });
}

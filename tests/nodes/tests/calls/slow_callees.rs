//! A callee that is slow is neither overloaded by repetitions, nor taken for a callee that is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use catga::applications::transport::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, Serving,
};
use catga_host::{BoxFuture, Host};
use catga_testkit::VirtualHost;
use futures_util::future::join_all;
use parking_lot::Mutex;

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

/// Takes no `Tx`, and fails after these seconds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "slow.print")]
struct Print(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "slow.order-prints")]
struct OrderPrints {
    count: u32,
    seconds: u32,
}

contract! { SlowApi: Report, Book, Print }

struct Slow(Arc<AtomicU32>);

#[service]
impl Slow {
    async fn report(&self, _: Report) -> Answer<u32> {
        let runs = self.0.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(3 * SECOND).await;
        Ok(runs)
    }

    async fn print(&self, Print(seconds): Print) -> Answer<()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(seconds * SECOND).await;
        Err(Fault::internal("out of paper").into())
    }

    async fn book(&self, _: Book, _tx: &mut Tx) -> Answer<()> {
        tokio::time::sleep(MINUTE).await;
        Ok(())
    }
}

struct Desk;

#[service]
impl Desk {
    async fn order_prints(&self, cmd: OrderPrints, tx: &mut Tx) -> Answer<()> {
        (0..cmd.count).for_each(|_| _ = tx.send(Print(cmd.seconds)));
        Ok(())
    }

    async fn order(&self, _: OrderBooking, tx: &mut Tx) -> Answer<()> {
        tx.send(Book);
        Ok(())
    }
}

/// The caller, the callee and the runs of its query and its prints.
async fn start(host: &Arc<VirtualHost>) -> (Node, Node, Arc<AtomicU32>) {
    start_over(host, MemoryCalls::new()).await
}

async fn start_over(host: &Arc<VirtualHost>, calls: MemoryCalls) -> (Node, Node, Arc<AtomicU32>) {
    let runs = Arc::<AtomicU32>::default();
    let slow = Slow(runs.clone());
    let export = Export::new().contract::<SlowApi>().caller("desk").over(calls.of("slow"));
    let mut limits = catga::Limits::default();
    (limits.deadline, limits.sends_running) = (50 * SECOND, 4);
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
fn slow_queries_run_little_more_than_once_if_losses_are_silent() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        calls.disturb(host.clone(), CallFaults::default());
        let (caller, _callee, runs) = start_over(&host, calls).await;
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

#[test]
fn a_send_whose_handler_fails_late_or_hangs_becomes_a_dead_letter() {
    for (seconds, why) in [(70, "internal"), (1000, "limits.attempt_timeout")] {
        run(1, async |host| {
            let (caller, _callee, _) = start(&host).await;
            caller.send(OrderPrints { count: 1, seconds }).await.expect("recorded");
            host.sleep(120 * MINUTE).await;
            let letters = caller.letters().all().await.expect("listed");
            assert!(format!("{letters:?}").contains(why), "{:?}", caller.sends().list("", 1).await);
        });
    }
}

#[test]
fn the_callee_bounds_the_slow_handlers_of_sends_and_reports_them() {
    run(1, async |host| {
        let (caller, callee, runs) = start(&host).await;
        caller.send(OrderPrints { count: 20, seconds: 200 }).await.expect("recorded");
        host.sleep(3 * MINUTE).await;
        assert_eq!(runs.load(Ordering::Relaxed), 4);
        assert!(callee.health().degraded.concat().contains("slow.print"));
    });
}

/// A connection that takes 100 ms for each charge, also if its caller has given up. It refuses repeated rings, and
/// a gateway answers for transfers.
#[derive(Debug)]
struct Narrow {
    inner: Arc<dyn CallTransport>,
    busy_until: Mutex<Duration>,
}

impl std::fmt::Display for Narrow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a narrow connection")
    }
}

impl CallTransport for Narrow {
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    fn call(
        &self,
        host: &Arc<dyn Host>,
        callee: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        if request.name == "pay.ring" && request.headers.get("Catga-Repeated").is_some() {
            let refusal = r#"{"code": "overloaded", "outcome": "not-executed"}"#;
            let response =
                CallResponse { status: 503, headers: Default::default(), body: refusal.into() };
            return Box::pin(std::future::ready(Ok(response)));
        }
        if request.name == "pay.transfer" {
            let headers = [("Content-Type", "Application/JSON")].into_iter().collect();
            return Box::pin(std::future::ready(Ok(CallResponse {
                status: 200,
                headers,
                body: "7".into(),
            })));
        }
        let mut busy_until = self.busy_until.lock();
        let takes = if request.name == "pay.charge" { SECOND / 10 } else { Duration::ZERO };
        *busy_until = host.now().max(*busy_until) + takes;
        let (inner, host, callee, at) =
            (self.inner.clone(), host.clone(), callee.to_owned(), *busy_until);
        Box::pin(async move {
            host.sleep(at.saturating_sub(host.now())).await;
            inner.call(&host, &callee, request).await
        })
    }

    fn serve(&self, handler: Arc<dyn CallHandler>) -> BoxFuture<'static, Result<Serving, String>> {
        self.inner.serve(handler)
    }
}

async fn narrow_client(shop: &Shop) -> Node {
    let narrow =
        Narrow { inner: Arc::new(shop.calls.of("backoffice")), busy_until: Mutex::default() };
    let import = Import::new("payments", narrow).contract::<PaymentsApi>();
    Box::pin(Catga::builder().host(shop.host.clone()).import(import).start())
        .await
        .expect("it starts")
}

#[test]
fn repetitions_do_not_clog_a_slow_connection_after_a_burst() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let client = narrow_client(&shop).await;
        let charge = async |number: u32| {
            host.sleep(SECOND / 6 * number.saturating_sub(40)).await;
            client.send(Charge { cents: 1 }).await
        };
        assert!(join_all((0..240).map(charge)).await.iter().all(Result::is_ok));
    });
}

#[test]
fn the_refusal_of_a_repetition_does_not_end_a_call_that_runs() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let client = narrow_client(&shop).await;
        assert_eq!(client.send(Ring(5)).deadline(Duration::MAX).await, Ok(1));
    });
}

#[test]
fn the_json_of_a_gateway_is_no_reply() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let answer = narrow_client(&shop).await.send(Transfer(0)).await;
        assert!(fault(answer).message().contains("not that of an export"));
    });
}

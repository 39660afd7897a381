//! The guard of a callee postpones the background work of its callers, as within one application.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use catga_host::Host;
use catga_testkit::VirtualHost;

use crate::fixture::*;

/// With `true`, its handler fails without the guard.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bank.wire")]
struct Wire(bool);

contract! { BankApi: Wire }

#[derive(Debug, thiserror::Error)]
#[error("the bank is unreachable")]
struct Unreachable;

#[derive(Default)]
struct Bank {
    is_up: AtomicBool,
    wired: AtomicU32,
}

struct Teller(Outside<Unreachable>, Arc<Bank>);

#[service]
impl Teller {
    async fn wire(&self, Wire(fails): Wire) -> Answer<()> {
        if fails {
            return Err(Fault::new(FaultCode::DependencyUnavailable, "no such bank").into());
        }
        let wire = || async {
            self.1
                .is_up
                .load(Relaxed)
                .then(|| self.1.wired.fetch_add(1, Relaxed))
                .ok_or(Unreachable)
        };
        Ok(self.0.call(wire).await.map(drop)?)
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.later")]
struct Later(bool);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.step")]
struct AsStep(bool);

struct Desk(Client<BankApi>);

#[service]
impl Desk {
    async fn later(&self, Later(fails): Later, tx: &mut Tx) -> Answer<()> {
        tx.send(Wire(fails));
        Ok(())
    }

    async fn step(&self, AsStep(fails): AsStep, saga: &Saga) -> Answer<()> {
        saga.send(Wire(fails)).await
    }

    #[subscriber(name = "wires", each = "cluster", from = "start")]
    async fn charged(&self, event: &Charged) -> Result<(), Fault> {
        self.0.send(Wire(event.cents < 0)).await.map_err(Failure::into_fault)
    }
}

/// Wires by a send, a step and a delivery while the bank is down. Returns the desk and the teller half an hour later.
async fn wire(host: &Arc<VirtualHost>, bank: Arc<Bank>, fails: bool) -> [Node; 2] {
    let calls = MemoryCalls::new();
    let teller = Catga::builder()
        .host(host.clone())
        .service(move |it| Teller(it.outside("bank").breaker(|_: &Unreachable| true), bank))
        .export(Export::new().contract::<BankApi>().caller("desk").over(calls.of("bank")));
    let mut limits = catga::Limits::default();
    limits.retry_period = 5 * MINUTE;
    let desk = Catga::builder().host(host.clone()).limits(limits).service(|it| Desk(it.client()));
    let desk = desk.import(Import::new("bank", calls.of("desk")).contract::<BankApi>());
    let teller = Box::pin(teller.start()).await.expect("it starts");
    let desk = Box::pin(desk.start()).await.expect("it starts");
    desk.send(Later(fails)).await.expect("recorded");
    assert!(desk.send(AsStep(fails)).key("k").deadline(SECOND).await.is_err());
    desk.publish(Charged { account: 1, cents: if fails { -1 } else { 1 } })
        .await
        .expect("recorded");
    host.sleep(30 * MINUTE).await;
    [desk, teller]
}

#[test]
fn an_outage_behind_the_breaker_of_the_callee_uses_up_no_attempts() {
    run(1, async |host| {
        let bank = Arc::<Bank>::default();
        let _nodes = wire(&host, bank.clone(), false).await;
        bank.is_up.store(true, Relaxed);
        host.sleep(10 * MINUTE).await;
        assert_eq!(bank.wired.load(Relaxed), 3);
    });
}

#[test]
fn a_fault_that_the_handler_makes_itself_is_no_outage() {
    run(1, async |host| {
        let [desk, _teller] = wire(&host, Arc::default(), true).await;
        let codes: Vec<_> = desk.health().findings.iter().map(|it| it.code).collect();
        for code in ["dead-letters", "sends-dead", "sagas-paused"] {
            assert!(codes.contains(&code), "{codes:?}");
        }
    });
}

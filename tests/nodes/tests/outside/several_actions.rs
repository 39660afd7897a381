//! Handlers that do more than pass on the result of one call.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga_testkit::VirtualHost;

use crate::outside::fixture::*;

#[derive(Clone, Copy, Debug, Command, Serialize, Deserialize)]
#[command(name = "courier.errand")]
enum Errand {
    LookUpAndShip,
    ShipWhileClosed,
    LookUpAndAppend,
    CancelAndFail,
}

/// Sends an errand so many times.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "courier.plan")]
struct Plan(Errand, usize);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "courier.rest")]
struct Rest;

struct Courier {
    node: catga::NodeHandle,
    addresses: Guard,
    carrier: Guard,
    shipments: Arc<AtomicUsize>,
}

impl Courier {
    async fn look_up(&self) -> Result<(), Fault> {
        Ok(self.addresses.call(|| async { Ok(()) }).await?)
    }

    async fn ship(&self, answer: Result<(), BankError>) -> Result<(), Fault> {
        let call = || async {
            self.shipments.fetch_add(1, Ordering::Relaxed);
            answer
        };
        Ok(self.carrier.call(call).await?)
    }

    async fn ship_while_closed(&self) -> Result<(), Fault> {
        self.ship(Err(BankError::Down)).await.map_err(|fault| fault.with_retry_after(HOUR))
    }
}

#[service]
impl Courier {
    async fn errand(&self, cmd: Errand) -> Answer<()> {
        let node = self.node.get()?;
        match cmd {
            Errand::LookUpAndShip => {
                self.look_up().await?;
                self.ship(Ok(())).await?;
            }
            Errand::ShipWhileClosed => self.ship_while_closed().await?,
            Errand::LookUpAndAppend => {
                self.look_up().await?;
                node.append([Shipped { order: 1 }]).expect(3).await?;
            }
            Errand::CancelAndFail => {
                node.saga::<Rest>("noon").cancel("there is work").await?;
                return Err(Fault::new(FaultCode::Overloaded, "too much work").into());
            }
        }
        Ok(())
    }

    async fn plan(&self, cmd: Plan, tx: &mut Tx) -> Answer<()> {
        for _ in 0..cmd.1 {
            tx.send(cmd.0);
        }
        Ok(())
    }

    async fn rest(&self, _: Rest, saga: &Saga) -> Answer<()> {
        saga.next::<Shipped>(&2).await?;
        Ok(())
    }

    #[subscriber(name = "placed", each = "cluster", from = "now")]
    async fn placed(&self, _: &Placed) -> Result<(), Fault> {
        self.ship_while_closed().await
    }
}

/// Runs `test`, and returns the number of calls of the carrier.
fn shipments(test: impl AsyncFnOnce(&Node, &VirtualHost)) -> usize {
    catga_testkit::run(1, async |host| {
        let counted = Arc::new(AtomicUsize::new(0));
        let shipments = counted.clone();
        let node = Catga::builder().host(host.clone()).service(move |n| Courier {
            node: n.node_handle(),
            addresses: n.outside("addresses"),
            carrier: n
                .outside("carrier")
                .rate(Rate::per_minute(4).burst(1))
                .breaker_with(Breaker::new(1, MINUTE), is_outage),
            shipments,
        });
        let node = node.start().await.expect("it starts");
        test(&node, &host).await;
        counted.load(Ordering::Relaxed)
    })
}

#[test]
fn a_backlog_that_outlasts_its_attempts_at_a_second_call_keeps_the_rate() {
    let shipped = shipments(async |node, host| {
        node.send(Plan(Errand::LookUpAndShip, 60)).await.expect("recorded");
        host.advance(20 * MINUTE).await;
    });
    assert_eq!(shipped, 60);
}

#[test]
fn a_job_waits_as_long_as_its_fault_asks_although_the_breaker_closes_earlier() {
    for is_send in [true, false] {
        let calls = shipments(async |node, host| {
            match is_send {
                true => node.send(Plan(Errand::ShipWhileClosed, 1)).await.expect("recorded"),
                false => node.publish(Placed { order: 1, charges: 1 }).await.expect("recorded"),
            }
            host.advance(HOUR + 10 * MINUTE).await;
        });
        assert_eq!(calls, 2, "a send: {is_send}");
    }
}

#[test]
fn no_fault_invites_a_retry_after_a_call_or_a_cancellation() {
    shipments(async |node, _| {
        assert!(node.send(Rest).key("noon").deadline(SECOND).await.is_err());
        let mut faults = Vec::new();
        for errand in [Errand::LookUpAndAppend, Errand::CancelAndFail] {
            let fault = node.send(errand).await.expect_err("it fails").into_fault();
            faults.push((fault.code(), fault.outcome()));
        }
        assert_eq!(
            faults,
            [FaultCode::WrongVersion, FaultCode::Overloaded].map(|it| (it, Outcome::Unknown))
        );
    });
}

//! The events that a saga gets when another application begins it.

use std::sync::Arc;

use catga::status::SagaState;
use catga_host::Host;
use catga_testkit::VirtualHost;

use crate::fixture::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.approved", stream = Order, key = order)]
struct Approved {
    order: u32,
    number: i64,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn approved(&mut self, _event: &Approved) {}
}

/// Charges the number of the next approval.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship.approved", reply = i64, error = Declined)]
struct AwaitApproval;

/// Replies with the next charge.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship.charged", reply = i64, error = Declined)]
struct AwaitCharge;

contract! { ShippingApi: Charge, AwaitApproval, AwaitCharge, AwaitInChild, AwaitTwo, Bill }

/// Charges twice the next charge.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship.again", reply = i64, error = Declined)]
struct ChargeAgain;

/// After this approval, shipping sends [`ChargeAgain`].
const OPENS: i64 = 50;

/// After this one, the desk works for a while, and then calls [`AwaitApproval`] twice.
const CALLS: i64 = 60;

/// Awaits two approvals.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship.two", reply = i64, error = Declined)]
struct AwaitTwo;

/// Sends [`AwaitApproval`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship.bill", reply = i64, error = Declined)]
struct Bill;

struct Shipping;

#[service]
impl Shipping {
    async fn approval(&self, _: AwaitApproval, saga: &Saga) -> Reply {
        let cents = saga.next::<Approved>(&1).await?.number;
        saga.send(Charge { cents }).await.map(|_| cents)
    }

    async fn nested(&self, _: AwaitInChild, saga: &Saga) -> Reply {
        saga.send(AwaitApproval).await
    }

    #[subscriber(name = "opened", each = "cluster", from = "start")]
    async fn opened(&self, event: &Approved, tx: &mut Tx) -> Result<(), Fault> {
        if event.number == OPENS {
            tx.send(ChargeAgain);
        }
        Ok(())
    }

    async fn two(&self, _: AwaitTwo, saga: &Saga) -> Reply {
        saga.next::<Approved>(&1).await?;
        Ok(saga.next::<Approved>(&1).await?.number)
    }

    async fn bill(&self, _: Bill, tx: &mut Tx) -> Reply {
        tx.send(AwaitApproval);
        Ok(0)
    }

    async fn again(&self, _: ChargeAgain, saga: &Saga) -> Reply {
        let cents = saga.next::<Charged>(&1).await?.cents;
        saga.send(Charge { cents: 2 * cents }).await
    }

    async fn charged(&self, _: AwaitCharge, saga: &Saga) -> Reply {
        Ok(saga.next::<Charged>(&1).await?.cents)
    }
}

/// Sends the saga after these seconds, with this approval if it has one.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.send")]
struct Send(u32, Option<i64>);

/// Replies with the next approval.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.await", reply = i64, error = Declined)]
struct AwaitHere;

/// Has a child that awaits the next approval.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship.nested", reply = i64, error = Declined)]
struct AwaitInChild;

struct Desk(Function, Client<ShippingApi>);

#[service]
impl Desk {
    async fn flow(&self, _: Flow, saga: &Saga) -> Reply {
        self.0(saga).await
    }

    async fn here(&self, _: AwaitHere, saga: &Saga) -> Reply {
        Ok(saga.next::<Approved>(&1).await?.number)
    }

    #[subscriber(name = "calls", each = "cluster", from = "start")]
    async fn calls(&self, event: &Approved) -> Result<(), String> {
        for _ in (0..2).filter(|_| event.number == CALLS) {
            tokio::time::sleep(3 * SECOND).await;
            self.1.send(AwaitApproval).await.map_err(|it| it.to_string())?;
        }
        Ok(())
    }

    async fn send(&self, Send(seconds, approval): Send, tx: &mut Tx) -> Answer<()> {
        approval.into_iter().for_each(|number| tx.append(Approved { order: 1, number }));
        tx.send(AwaitApproval).after(seconds * SECOND);
        Ok(())
    }
}

struct Both {
    calls: MemoryCalls,
    copies: MemoryCalls,
    desk: Node,
    shipping: Node,
}

impl Both {
    /// Both have an old event that no saga may get. The clock of shipping lags by `lag`.
    async fn start(host: &Arc<VirtualHost>, lag: Duration, function: Function) -> Self {
        let (calls, other) = (MemoryCalls::new(), VirtualHost::new(2));
        let copies = MemoryCalls::new();
        other.step_wall_back(lag);
        let shipping = Catga::builder()
            .host(other)
            .service(|_| Shipping)
            .service(|_| Payments(Arc::default()));
        let shipping = shipping
            .export(
                Export::new().contract::<ShippingApi>().caller("desk").over(calls.of("shipping")),
            )
            .import(Import::new("desk", copies.of("shipping")).events::<(Approved,)>());
        let desk = Catga::builder()
            .host(host.clone())
            .service(move |it| Desk(function, it.client()))
            .export(
                Export::new().events::<(Approved,)>().caller("shipping").over(copies.of("desk")),
            )
            .import(Import::new("shipping", calls.of("desk")).contract::<ShippingApi>());
        let shipping = Box::pin(shipping.start()).await.expect("it starts");
        let this = Self {
            desk: Box::pin(desk.start()).await.expect("it starts"),
            shipping,
            calls,
            copies,
        };
        this.approve(99).await;
        this.shipping.send(Charge { cents: 99 }).await.expect("charged");
        host.sleep(10 * SECOND).await;
        this
    }

    async fn approve(&self, number: i64) {
        self.desk.publish(Approved { order: 1, number }).await.expect("recorded");
    }

    /// Lets the sagas that are paused for an event in doubt go on without it. Returns their number.
    async fn skip_paused(&self) -> usize {
        let mut count = 0;
        for node in [&self.shipping, &self.desk] {
            let page = node.sagas().list(Some(SagaState::Paused), "", 10).await.expect("listed");
            for paused in page.items {
                let reason = paused.reason.as_deref().unwrap_or_default();
                assert!(reason.contains("a saga of another application"), "{reason}");
                let owner = paused.principal.as_deref();
                let saga = node.sagas().get(&paused.command, &paused.key, owner);
                saga.skip().await.expect("paused");
                count += 1;
            }
        }
        count
    }

    fn findings(&self) -> Vec<String> {
        let findings = [&self.shipping, &self.desk].map(|it| it.health().findings);
        let codes = findings.into_iter().flatten().map(|it| it.code.to_string());
        codes.filter(|it| it.starts_with("saga")).collect()
    }
}

#[test]
fn a_sent_saga_gets_the_events_since_its_send_however_late_it_begins() {
    // With its own transaction, during a delay, and during an outage.
    for (seconds, own, outage) in [(0, Some(5), 0), (60, None, 0), (0, None, 60), (0, None, 600)] {
        run(1, async |host| {
            let both = Both::start(&host, Duration::ZERO, function!(|_| Ok(0))).await;
            let lost_requests = f64::from(u8::from(outage > 0));
            both.calls.disturb(host.clone(), CallFaults { lost_requests, ..CallFaults::default() });
            both.desk.send(Send(seconds, own)).await.expect("sent");
            host.sleep(20 * SECOND).await;
            both.approve(if own.is_some() { 6 } else { 5 }).await;
            host.sleep(outage * SECOND).await;
            both.calls.heal();
            host.sleep(3 * MINUTE).await;
            assert_eq!(charges(&both.shipping).await, [99, 5], "{seconds} {outage}");
            assert_eq!(both.findings(), [""; 0]);
        });
    }
}

#[test]
fn a_step_gets_the_event_of_an_earlier_step_whatever_the_clocks_say() {
    run(1, async |host| {
        let function = function!(|saga| {
            saga.send(Charge { cents: 3 }).await?;
            saga.send(AwaitCharge).await
        });
        let both = Both::start(&host, MINUTE, function).await;
        assert_eq!(both.desk.send(Flow).await, Ok(3));
    });
}

#[test]
fn each_event_counts_for_one_saga_of_a_family_on_either_side() {
    run(1, async |host| {
        let function = function!(|saga| {
            let mut digits = saga.next::<Approved>(&1).await?.number;
            saga.sleep(10 * SECOND).await;
            digits = 10 * digits + saga.send(AwaitApproval).await?;
            digits = 10 * digits + saga.send(AwaitApproval).await?;
            Ok(10 * digits + saga.send(AwaitHere).await?)
        });
        let both = Both::start(&host, Duration::ZERO, function).await;
        assert!(both.desk.send(Flow).key("k").deadline(SECOND).await.is_err());
        // All in one millisecond.
        for number in 1..=4 {
            both.approve(number).await;
        }
        assert_eq!(both.desk.send(Flow).key("k").deadline(MINUTE).await, Ok(1234));
        assert_eq!(both.findings(), [""; 0]);
    });
}

#[test]
fn an_event_that_an_unknown_saga_may_have_got_pauses_and_does_not_count_after_a_skip() {
    let remote =
        function!(|saga| Ok(10 * saga.send(AwaitInChild).await? + saga.send(AwaitApproval).await?));
    let local =
        function!(|saga| Ok(10 * saga.send(AwaitInChild).await? + saga.send(AwaitHere).await?));
    for function in [remote, local] {
        run(1, async |host| {
            let both = Both::start(&host, Duration::ZERO, function).await;
            let flow = |within| both.desk.send(Flow).key("k").deadline(within);
            for (number, within) in [(1, SECOND), (2, MINUTE)] {
                assert!(flow(within).await.is_err());
                both.approve(number).await;
            }
            assert_eq!(both.skip_paused().await, 1);
            assert_eq!(flow(MINUTE).await, Ok(12));
        });
    }
}

#[test]
fn the_saga_of_a_copied_event_gets_an_event_that_has_overtaken_the_copy() {
    run(1, async |host| {
        let both = Both::start(&host, Duration::ZERO, function!(|_| Ok(0))).await;
        both.copies
            .disturb(host.clone(), CallFaults { lost_requests: 1.0, ..CallFaults::default() });
        host.sleep(10 * SECOND).await;
        both.approve(OPENS).await;
        host.sleep(SECOND).await;
        both.shipping.send(Charge { cents: 4 }).await.expect("charged");
        both.copies.heal();
        host.sleep(MINUTE).await;
        assert_eq!(charges(&both.shipping).await, [99, 4, 8]);
    });
}

#[test]
fn the_direct_calls_of_a_subscriber_get_the_events_after_its_own_one_by_one() {
    run(1, async |host| {
        let both = Both::start(&host, Duration::ZERO, function!(|_| Ok(0))).await;
        for number in [CALLS, 1, 2] {
            both.approve(number).await;
        }
        host.sleep(MINUTE).await;
        assert_eq!(charges(&both.shipping).await, [99, 1, 2]);
    });
}

#[test]
fn an_event_that_may_have_counted_before_is_never_booked_again_in_silence() {
    let repeated = function!(|saga| {
        saga.send(Bill).await?;
        saga.sleep(MINUTE).await;
        saga.send(Bill).await
    });
    let lagging = function!(|saga| {
        saga.send(AwaitHere).await?;
        saga.send(AwaitApproval).await
    });
    let withdrawn = function!(|saga| {
        let _ = saga.send(AwaitTwo).within(MINUTE).await;
        saga.send(AwaitApproval).await
    });
    for (function, booked) in [(repeated, &[99, 1][..]), (lagging, &[99]), (withdrawn, &[99])] {
        run(1, async |host| {
            let both = Both::start(&host, Duration::ZERO, function).await;
            assert!(both.desk.send(Flow).key("k").deadline(SECOND).await.is_err());
            // The copy arrives after the next job of the second case.
            let faults = CallFaults { lost_requests: 1.0, ..CallFaults::default() };
            both.copies.disturb(host.clone(), faults);
            host.sleep(6 * SECOND).await;
            both.approve(1).await;
            host.sleep(SECOND).await;
            both.copies.heal();
            host.sleep(5 * MINUTE).await;
            assert_eq!(charges(&both.shipping).await, booked);
            assert_eq!(both.skip_paused().await, 1);
        });
    }
}

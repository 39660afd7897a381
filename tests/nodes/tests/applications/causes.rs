//! The events that a saga gets when another application begins it.

use std::sync::Arc;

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

contract! { ShippingApi: Charge, AwaitApproval, AwaitCharge }

struct Shipping;

#[service]
impl Shipping {
    async fn approval(&self, _: AwaitApproval, saga: &Saga) -> Reply {
        let cents = saga.next::<Approved>(&1).await?.number;
        saga.send(Charge { cents }).await.map(|_| cents)
    }

    async fn charged(&self, _: AwaitCharge, saga: &Saga) -> Reply {
        Ok(saga.next::<Charged>(&1).await?.cents)
    }
}

/// Sends the saga after these seconds, with this approval if it has one.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.send")]
struct Send(u32, Option<i64>);

struct Desk(Function);

#[service]
impl Desk {
    async fn flow(&self, _: Flow, saga: &Saga) -> Reply {
        self.0(saga).await
    }

    async fn send(&self, Send(seconds, approval): Send, tx: &mut Tx) -> Answer<()> {
        approval.into_iter().for_each(|number| tx.append(Approved { order: 1, number }));
        tx.send(AwaitApproval).after(seconds * SECOND);
        Ok(())
    }
}

struct Both {
    calls: MemoryCalls,
    desk: Node,
    shipping: Node,
}

impl Both {
    /// Both have an old event that no saga may get. The clock of shipping lags by `lag`.
    async fn start(host: &Arc<VirtualHost>, lag: Duration, function: Function) -> Self {
        let (calls, other) = (MemoryCalls::new(), VirtualHost::new(2));
        other.step_wall_back(lag);
        let shipping = Catga::builder()
            .host(other)
            .service(|_| Shipping)
            .service(|_| Payments(Arc::default()));
        let shipping = shipping
            .export(
                Export::new().contract::<ShippingApi>().caller("desk").over(calls.of("shipping")),
            )
            .import(Import::new("desk", calls.of("shipping")).events::<(Approved,)>());
        let desk = Catga::builder()
            .host(host.clone())
            .service(move |_| Desk(function))
            .export(Export::new().events::<(Approved,)>().caller("shipping").over(calls.of("desk")))
            .import(Import::new("shipping", calls.of("desk")).contract::<ShippingApi>());
        let shipping = Box::pin(shipping.start()).await.expect("it starts");
        let this = Self { desk: Box::pin(desk.start()).await.expect("it starts"), shipping, calls };
        this.approve(99).await;
        this.shipping.send(Charge { cents: 99 }).await.expect("charged");
        host.sleep(10 * SECOND).await;
        this
    }

    async fn approve(&self, number: i64) {
        self.desk.publish(Approved { order: 1, number }).await.expect("recorded");
    }

    fn findings(&self) -> Vec<String> {
        let codes = self.shipping.health().findings.into_iter().map(|it| it.code.to_string());
        codes.filter(|it| it.starts_with("saga-")).collect()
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
fn no_event_counts_for_two_sagas_of_one_caller_and_a_doubtful_one_is_reported() {
    run(1, async |host| {
        let function = function!(|saga| {
            let own = saga.next::<Approved>(&1).await?.number;
            saga.sleep(10 * SECOND).await;
            Ok(100 * own + 10 * saga.send(AwaitApproval).await? + saga.send(AwaitApproval).await?)
        });
        let both = Both::start(&host, Duration::ZERO, function).await;
        let flow = |within| both.desk.send(Flow).key("k").deadline(within);
        for (number, within) in [(1, SECOND), (2, SECOND), (3, MINUTE)] {
            assert!(flow(within).await.is_err());
            both.approve(number).await;
        }
        assert_eq!(flow(MINUTE).await, Ok(123));
        assert_eq!(both.findings(), ["saga-missed-events"]);
    });
}

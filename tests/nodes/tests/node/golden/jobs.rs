//! The sagas, the send and the schedule that a stored data directory has open.

use std::time::Duration;

use catga::prelude::*;
use catga::status::SagaState;
use catga::{Builder, FaultCode};
use catga_tests::shop::*;
use futures_util::future::select;

const DECADES: Duration = Duration::from_hours(50 * 365 * 24);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "golden.trip", reply = String, error = OrderError)]
struct Trip {
    is_child: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "golden.plan")]
struct Plan {}

/// A saga whose stream has the versions of a step and of its replies, and the name of an id.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "golden.fare", version = 2, reply = u64, past_reply = FareV1)]
struct Fare {}

/// In euros, where the current reply is in cents.
#[derive(catga::Past, Deserialize)]
#[past(name = "golden.fare", version = 1)]
struct FareV1(u64);

impl From<FareV1> for u64 {
    fn from(FareV1(euros): FareV1) -> Self {
        euros * 100
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "golden.arrived", stream = Gate, key = gate)]
struct Arrived {
    gate: u8,
}

struct Gate;

impl catga::Stream for Gate {
    const CATEGORY: &'static str = "golden.gate";
}

struct Trips {
    /// What a call replies now.
    reply: &'static str,
}

#[service]
impl Trips {
    async fn trip(&self, cmd: Trip, saga: &Saga) -> Answer<String, OrderError> {
        if cmd.is_child {
            select(saga.next::<Arrived>(&1), saga.sleep(DECADES)).await;
            return Ok(" and arrived".to_owned());
        }
        let call = || async { Answer::<_, OrderError>::Ok(self.reply.to_owned()) };
        let booked = saga.run("book", call).compensate(CreateOrder::for_customer("refund")).await?;
        Ok(booked + &saga.send(Trip { is_child: true }).await?)
    }

    async fn fare(&self, _cmd: Fare, saga: &Saga) -> Answer<u64> {
        let _ = saga.id::<Uuid>("ticket");
        let _ = saga.send(CreateOrder::for_customer("fare")).await;
        Ok(250)
    }

    async fn plan(&self, _cmd: Plan, tx: &mut Tx) -> Answer<()> {
        tx.send(Trip { is_child: false }).after(DECADES).named("later");
        Ok(())
    }
}

pub(crate) fn add(builder: Builder, is_writing: bool) -> Builder {
    let builder = builder
        .service(move |_| Trips { reply: if is_writing { "booked" } else { "booked again" } });
    if is_writing { builder.schedule("leap", "0 0 29 2 *", || Plan {}) } else { builder }
}

pub(crate) async fn write(node: &Node) {
    node.send(Plan {}).await.expect("sent");
    node.send(Fare {}).key("fare").await.expect("it ends");
    for key in ["goes-on", "is-cancelled"] {
        let begin =
            || node.send(Trip { is_child: false }).key(key).deadline(Duration::from_millis(200));
        while !node.saga::<Trip>(key).status().await.is_ok_and(|status| status.steps.len() == 2) {
            begin().await.expect_err("it waits");
        }
    }
}

pub(crate) async fn expect_whole(node: &Node) {
    assert_eq!(node.sends().get("later").await.expect("it waits").command, "golden.trip");
    assert_eq!(node.schedules().await.expect("listed")[0].cron, "0 0 29 2 * UTC");
    let answer = |key| node.send(Trip { is_child: false }).key(key);
    node.saga::<Trip>("is-cancelled").cancel("golden").await.expect("it is open");
    let cancelled = answer("is-cancelled").await.expect_err("it is cancelled");
    assert_eq!(cancelled.fault().map(Fault::code), Some(FaultCode::SagaCancelled));
    node.publish(Arrived { gate: 1 }).await.expect("published");
    assert_eq!(answer("goes-on").await.as_deref(), Ok("booked and arrived"));
    let status = wait_until_ended(node, "is-cancelled").await;
    assert_eq!(status.steps[0].compensation_state, Some(catga::status::CompensationState::Done));
}

pub(crate) async fn expect_versions(node: &Node) {
    let status = node.saga::<Fare>("fare").status().await.expect("it exists");
    assert_eq!(status.answer_of::<Fare>(), Some(Ok(250)));
}

async fn wait_until_ended(node: &Node, key: &str) -> catga::status::SagaStatus {
    loop {
        let status = node.saga::<Trip>(key).status().await.expect("it exists");
        if status.summary.state != SagaState::Compensating {
            return status;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

//! Read levels, and the positions and deadlines of handlers without a `Tx`.

use std::time::Duration;

use catga::errors::Outcome;
use catga::history::Offset;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::{FaultCode, Position};
use catga_tests::shop::*;

fn code<R: std::fmt::Debug, E: std::fmt::Debug>(answer: Answer<R, E>) -> FaultCode {
    answer.expect_err("a fault").fault().expect("a fault").code()
}

#[tokio::test]
async fn reads_of_all_levels_see_acknowledged_commands() {
    let node = start().await;
    for level in [ReadLevel::Local, ReadLevel::Session, ReadLevel::Linearizable] {
        let order = node.send(CreateOrder::for_customer("ann")).await.expect("created");
        assert_eq!(node.ask(GetOrder { id: order.id }).level(level).await, Ok(order));
    }
}

#[tokio::test]
async fn read_accepts_a_session_position() {
    let node = start().await;
    let order = node.send(CreateOrder::for_customer("ann")).await.expect("created");
    let seen: Position = node.position().to_string().parse().expect("a position");
    assert_eq!(node.ask(GetOrder { id: order.id }).after(seen).await, Ok(order));
}

#[tokio::test(start_paused = true)]
async fn read_waits_for_a_future_position() {
    let node = start().await;
    let mut future = node.position();
    future.offset = Offset(future.offset.0 + 1);
    let read = node.ask(CountOrders { customer: "ann".into() }).after(future);
    assert_eq!(code(read.await), FaultCode::PositionNotReached);
    let command = node.send(CreateOrder::for_customer("ann")).after(future).await;
    let failure = command.expect_err("not decided on an older state");
    assert_eq!(failure.fault().map(Fault::outcome), Some(Outcome::NotExecuted));
    let (read, _) = tokio::join!(
        node.ask(CountOrders { customer: "ann".into() }).after(future),
        node.send(CreateOrder::for_customer("ann")),
    );
    assert_eq!(read, Ok(1), "the read waited for the position");
}

#[tokio::test]
async fn position_of_another_incarnation_is_rejected() {
    let (node, other) = (start().await, start().await);
    let seen = other.position();
    let read = node.ask(CountOrders { customer: "ann".into() }).after(seen).await;
    assert_eq!(code(read), FaultCode::PositionUnknown);
    let command = node.send(CreateOrder::for_customer("ann")).after(seen).await;
    assert_eq!(code(command), FaultCode::PositionUnknown);
}

#[tokio::test]
async fn waiting_read_respects_its_deadline() {
    let node = start().await;
    let mut future = node.position();
    future.offset = Offset(u64::MAX);
    let read = node.ask(CountOrders { customer: "ann".into() }).after(future);
    let read =
        tokio::time::timeout(Duration::from_millis(500), read.deadline(Duration::from_millis(1)));
    assert_eq!(code(read.await.expect("answered in time")), FaultCode::PositionNotReached);
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "printer.status", reply = u8)]
struct PrinterStatus;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "printer.print")]
struct Print {
    jams: bool,
}

struct Printer;

#[service]
impl Printer {
    async fn status(&self, _: PrinterStatus) -> Answer<u8> {
        std::future::pending().await
    }

    async fn print(&self, cmd: Print) -> Answer<()> {
        tokio::task::yield_now().await;
        if cmd.jams { std::future::pending().await } else { Ok(()) }
    }
}

const MINUTE: Duration = Duration::from_secs(60);

async fn with_printer() -> Node {
    shop().service(|_| Printer).start().await.expect("it starts")
}

/// The outcome of a call that fails after a minute of virtual time.
async fn outcome_after_a_minute<R: std::fmt::Debug>(
    call: impl Future<Output = Answer<R>>,
) -> Outcome {
    let began = tokio::time::Instant::now();
    let answer = tokio::time::timeout(2 * MINUTE, call).await.expect("it ends");
    assert_eq!(began.elapsed().as_secs(), MINUTE.as_secs());
    answer.expect_err("a fault").fault().expect("a fault").outcome()
}

#[tokio::test(start_paused = true)]
async fn a_hanging_query_ends_at_its_deadline_and_has_none_by_default() {
    let node = with_printer().await;
    for level in [ReadLevel::Local, ReadLevel::Session, ReadLevel::Linearizable] {
        let call = node.ask(PrinterStatus).level(level).deadline(MINUTE);
        assert_eq!(outcome_after_a_minute(call).await, Outcome::NotExecuted);
    }
    assert!(tokio::time::timeout(MINUTE, node.ask(PrinterStatus)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_hanging_command_without_a_tx_ends_in_doubt_at_its_deadline() {
    let node = with_printer().await;
    assert_eq!(node.send(Print { jams: false }).deadline(Duration::MAX).await, Ok(()));
    let call = node.send(Print { jams: true }).deadline(MINUTE);
    assert_eq!(outcome_after_a_minute(call).await, Outcome::Unknown);
    let mut of_a_client = node.send(Print { jams: true });
    of_a_client.context_mut().deadline = Some(MINUTE);
    assert!(tokio::time::timeout(2 * MINUTE, of_a_client).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_command_without_a_tx_waits_for_its_position() {
    let node = with_printer().await;
    let mut future = node.position();
    future.offset = Offset(future.offset.0 + 1);
    let print = || node.send(Print { jams: false }).after(future);
    assert_eq!(code(print().await), FaultCode::PositionNotReached);
    let (printed, _) = tokio::join!(print(), node.send(CreateOrder::for_customer("ann")));
    assert_eq!(printed, Ok(()));
}

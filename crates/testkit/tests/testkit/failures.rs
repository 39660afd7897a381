//! A failed check panics with the expected and the actual value.

use std::panic::{AssertUnwindSafe, catch_unwind};

use catga::FaultCode;
use catga::prelude::*;
use catga_testkit::{Given, Then, events, given};

use crate::orders::*;

/// The panic message of `check`.
pub(crate) fn failure(check: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(check)).expect_err("the check must fail");
    match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(panic) => (*panic.downcast::<&str>().expect("a panic with a message")).to_owned(),
    }
}

fn past() -> Given {
    given().event(created(7, "ann"))
}

/// Cancels an order after those of [`past`].
fn cancel(number: u128) -> Then<Order, OrderError> {
    past().when(&OrderCommands, crate::orders::cancel(number))
}

#[test]
fn a_different_payload_is_reported_by_field() {
    let message = failure(|| drop(cancel(7).then_events([cancelled(7, "late")])));
    assert_eq!(
        message,
        "then_events, after `order.cancel`:\n  \
         event 1: reason: expected \"late\", recorded \"twice\"\n  \
         expected\n    \
         1. `order.cancelled` in order/00000000-0000-0000-0000-000000000007 \
         { order_id: 00000000-0000-0000-0000-000000000007, reason: \"late\" }\n  \
         recorded\n    \
         1. `order.cancelled` in order/00000000-0000-0000-0000-000000000007 \
         { order_id: 00000000-0000-0000-0000-000000000007, reason: \"twice\" }\n  \
         and it replied Order { order_id: OrderId(00000000-0000-0000-0000-000000000007), \
         status: Cancelled, product_id: \"P\", quantity: 1, customer_id: \"ann\", \
         created_at: Timestamp(1767225600000) }"
    );
}

#[test]
fn a_different_stream_type_or_tag_is_reported() {
    let message = failure(|| drop(cancel(7).then_events([cancelled(8, "twice")])));
    let stream = "order/00000000-0000-0000-0000-00000000000";
    assert!(
        message.contains(&format!("expected in {stream}8, recorded in {stream}7")),
        "{message}"
    );
    let message = failure(|| drop(cancel(7).then_events([created(7, "ann")])));
    assert!(
        message.contains("event 1: expected `order.created`, recorded `order.cancelled`"),
        "{message}"
    );
    let then = given().when_calling(async |tx| {
        tx.create(created(7, "bob"))?;
        Answer::<()>::Ok(())
    });
    let message = failure(|| drop(then.then_events([created(7, "ann")])));
    assert!(message.starts_with("then_events, after the function:"), "{message}");
    assert!(
        message.contains("expected the tags [\"customer_id/ann\"], recorded [\"customer_id/bob\"]"),
        "{message}"
    );
}

#[test]
fn a_different_number_of_events_is_reported_with_a_list() {
    let message = failure(|| drop(cancel(7).then_nothing()));
    assert!(
        message.starts_with(
            "then_nothing, after `order.cancel`:\n  expected no event, recorded 1\n  \
             expected\n    nothing\n  recorded\n    1. `order.cancelled` in order/"
        ),
        "{message}"
    );
    // The test never names the type of the event, so the format of the command is used.
    assert!(message.contains("reason: \"twice\" }"), "{message}");
    let message = failure(|| drop(cancel(8).then_events(events![cancelled(8, "twice")])));
    assert!(message.contains("\n  expected 1 event, recorded 0\n"), "{message}");
    assert!(
        message.ends_with(
            "\n  recorded\n    nothing\n  and it was rejected with \
             NotFound(OrderId(00000000-0000-0000-0000-000000000008)) \
             (`order.not-found`: there is no order 00000000-0000-0000-0000-000000000008)"
        ),
        "{message}"
    );
}

#[test]
fn a_different_answer_is_shown() {
    let order = cancel(7).into_reply();
    let message = failure(|| drop(cancel(8).then_reply(order.clone())));
    assert!(
        message.starts_with("then_reply, after `order.cancel`:\n  expected the reply Order {"),
        "{message}"
    );
    assert!(message.contains("\n  but it was rejected with NotFound("), "{message}");
    let message = failure(|| drop(cancel(7).then_rejected(OrderError::NotFound(order_id(7)))));
    assert!(
        message.starts_with(
            "then_rejected, after `order.cancel`:\n  expected the rejection \
             NotFound(OrderId(00000000-0000-0000-0000-000000000007))\n  \
             but it replied Order {"
        ),
        "{message}"
    );
    let message = failure(|| drop(cancel(8).then_rejected_as("order.cancelled")));
    assert!(
        message.contains(
            "expected a rejection `order.cancelled`\n  but it was rejected with NotFound("
        ),
        "{message}"
    );
    let message = failure(|| drop(cancel(8).into_reply()));
    assert!(message.starts_with("into_reply, after `order.cancel`:"), "{message}");
    let imported = past().when_calling(async |tx| {
        tx.create(created(7, "imported"))?;
        Answer::<()>::Ok(())
    });
    let message = failure(|| drop(imported.then_reply(())));
    assert!(
        message.contains(
            "but it failed with the fault stream-exists: the function emits to the existing stream order/"
        ),
        "{message}"
    );
    let message = failure(|| drop(cancel(7).then_fault(FaultCode::Denied)));
    assert!(message.contains("expected a fault `denied`\n  but it replied"), "{message}");
}

#[test]
fn different_conditions_are_reported() {
    let message = failure(|| drop(cancel(7).then_conditions([])));
    assert!(
        message.starts_with(
            "then_conditions, after `order.cancel`:\n  missing []\n  not expected [StreamAt {"
        ),
        "{message}"
    );
    let message = failure(|| drop(cancel(7).then_conflicts_with([cancelled(8, "other")])));
    assert!(
        message.contains("expected a conflict, but its effect counts after any of these events"),
        "{message}"
    );
    let message = failure(|| drop(cancel(7).then_counts_despite([cancelled(7, "first")])));
    assert!(
        message.contains("but it conflicts with `order.cancelled` in order/00000000"),
        "{message}"
    );
}

#[test]
fn a_missing_event_is_reported() {
    let message = failure(|| drop(cancel(8).event::<OrderCancelled>()));
    assert!(
        message.starts_with(
            "event, after `order.cancel`:\n  expected one `order.cancelled`\n  recorded\n    nothing"
        ),
        "{message}"
    );
    let message = failure(|| drop(past().delivered::<OrderCancelled>("mail")));
    assert_eq!(message, "there is no event `order.cancelled` to deliver to `mail`");
}

#[test]
fn an_aggregate_that_cannot_fold_reports_the_event() {
    let message =
        failure(|| drop(given().event(cancelled(7, "early")).state::<Order>(&order_id(7))));
    assert!(
        message.starts_with("cannot fold event `order.cancelled` (version 1 of stream order/"),
        "{message}"
    );
}

#[tokio::test]
async fn a_blocking_method_in_an_asynchronous_test_names_the_asynchronous_one() {
    let message = failure(|| drop(cancel(7)));
    assert!(message.contains("with `when_async` in place of `when`"), "{message}");
}

/// Loses a field when it is encoded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Forgetful {
    #[serde(skip)]
    forgotten: u8,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "forget", reply = Forgetful)]
struct Forget;

struct Memory;

#[service]
impl Memory {
    async fn forget(&self, _cmd: Forget) -> Answer<Forgetful> {
        Ok(Forgetful { forgotten: 7 })
    }
}

#[test]
fn a_reply_is_encoded_and_decoded() {
    let then = given().when(&Memory, Forget);
    let message = failure(|| drop(then.then_reply(Forgetful { forgotten: 7 })));
    assert!(message.contains("but it replied Forgetful { forgotten: 0 }"), "{message}");
}

#[test]
#[should_panic(expected = "a panic of the handler")]
fn a_panic_of_the_handler_reaches_the_test() {
    let answer =
        given().when_calling(async |_tx| -> Answer<()> { panic!("a panic of the handler") });
    drop(answer);
}

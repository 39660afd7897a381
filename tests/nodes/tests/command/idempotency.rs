//! Durable commands take effect once, despite retries, races and rejections.

use std::time::Duration;

use catga::FaultCode;
use catga::errors::Outcome;
use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_tests::shop::*;

#[tokio::test]
async fn report_contains_the_position() {
    let node = start().await;
    let replied = node.send(CreateOrder::for_customer("ann")).reported().await;
    let report = replied.report.expect("a durable command is reported on");
    assert_eq!(report.position, Some(node.position()));
    assert!(report.visible);
    let refused = node.send(CancelOrder { id: Uuid::nil().into() }).reported().await;
    assert!(matches!(refused.answer, Err(Failure::Domain(OrderError::NotFound(_)))));
    let refusal = refused.report.expect("a refusal is reported on").position;
    assert!(refusal > report.position, "a refusal is recorded");
}

#[tokio::test]
async fn retry_with_message_id_gets_the_first_answer() {
    let node = start().await;
    let create = CreateOrder::for_customer("ann");
    let first = node.send(create.clone()).reported().await;
    let id = first.report.expect("reported").message_id;
    for _ in 0..100 {
        node.send(CreateOrder::for_customer("bob")).await.expect("created");
    }
    assert_eq!(node.send(create.clone()).id(id).await, first.answer);
    assert_eq!(node.ask(CountOrders { customer: "ann".into() }).await, Ok(1));
    let other = node.send(CreateOrder::for_customer("eve")).id(id).await.expect_err("refused");
    assert_eq!(other.fault().map(Fault::code), Some(FaultCode::PayloadMismatch));
}

#[tokio::test]
async fn unknown_message_id_is_rejected_as_expired() {
    let node = start().await;
    let stranger = catga::messages::MessageId::new(catga::messages::SessionId(999), 1);
    let failure = node.send(CreateOrder::for_customer("ann")).id(stranger).await;
    let fault = failure.expect_err("refused");
    assert_eq!(fault.fault().map(Fault::code), Some(FaultCode::Expired));
    assert_eq!(node.ask(CountOrders { customer: "ann".into() }).await, Ok(0));
}

#[tokio::test]
async fn retry_of_a_rejected_command_is_rejected_again() {
    let node = start().await;
    let id: OrderId = Uuid::from_u128(7).into();
    let refused = node.send(CancelOrder { id }).key("cancel-7").await;
    assert_eq!(refused, Err(OrderError::NotFound(id).into()));
    node.send(ImportOrder { id }).await.expect("imported");
    assert_eq!(node.send(CancelOrder { id }).key("cancel-7").await, refused);
    assert!(node.send(CancelOrder { id }).await.is_ok(), "a new command decides anew");
}

#[tokio::test]
async fn key_identifies_a_command_per_caller_and_message() {
    let node = start().await;
    let create = CreateOrder::for_customer("ann");
    let replied = node.send(create.clone()).key("k").reported().await;
    let again = node.send(create.clone()).key("k").reported().await;
    assert_eq!(again, replied, "the report names the command that counted, too");
    let first = replied.answer.expect("created");
    let other = node.send(create.clone()).key("k").principal("bob").await.expect("created");
    assert_ne!(other.id, first.id, "another caller's key is another key");
    let mismatch = node.send(CreateOrder::for_customer("eve")).key("k").await;
    let fault = mismatch.expect_err("refused");
    assert_eq!(fault.fault().map(Fault::code), Some(FaultCode::PayloadMismatch));
    assert_eq!(node.ask(CountOrders { customer: "eve".into() }).await, Ok(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_calls_with_one_key_have_one_effect() {
    let node = start().await;
    for round in 0..200 {
        let calls = (0..8).map(|_| {
            let node = node.clone();
            tokio::spawn(async move {
                node.send(CreateOrder::for_customer("ann")).key(format!("k{round}")).await
            })
        });
        let mut answers = Vec::new();
        for call in calls {
            answers.push(call.await.expect("no panic").expect("created"));
        }
        assert!(answers.iter().all(|answer| *answer == answers[0]));
    }
    assert_eq!(node.ask(CountOrders { customer: "ann".into() }).await, Ok(200));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_concurrent_cancellations_succeeds() {
    let node = start().await;
    for _ in 0..by_tier(1_000, 10_000) {
        let order = node.send(CreateOrder::for_customer("ann")).await.expect("created");
        let cancel = |node: Node| async move { node.send(CancelOrder { id: order.id }).await };
        let other = tokio::spawn(cancel(node.clone()));
        let answers = [cancel(node.clone()).await, other.await.expect("no panic")];
        let won = answers.iter().filter(|answer| answer.is_ok()).count();
        assert_eq!(won, 1, "{answers:?}");
        let refused = Err(OrderError::Cancelled(order.id).into());
        assert!(answers.contains(&refused), "{answers:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn required_tag_detects_conflicting_commands() {
    let node = start().await;
    for round in 0..500 {
        let customer = format!("customer-{round}");
        let calls = (0..4).map(|_| {
            let (node, customer) = (node.clone(), customer.clone());
            tokio::spawn(async move { node.send(CreateOnlyOrder { customer }).await })
        });
        let mut won = 0;
        for call in calls {
            match call.await.expect("no panic") {
                Ok(_) => won += 1,
                Err(failure) => assert_eq!(failure.rejection(), Some(&OrderError::HasOne)),
            }
        }
        assert_eq!(won, 1);
    }
}

#[tokio::test]
async fn emitting_to_an_existing_stream_without_loading_it_fails() {
    let node = start().await;
    let id: OrderId = Uuid::from_u128(7).into();
    node.send(ImportOrder { id }).await.expect("imported");
    let failure = node.send(ImportOrder { id }).await.expect_err("the stream exists");
    let fault = failure.fault().expect("a fault");
    assert_eq!((fault.code(), fault.outcome()), (FaultCode::StreamExists, Outcome::NotExecuted));
}

#[tokio::test]
async fn expired_deadline_reports_not_executed() {
    let node = start().await;
    let call = node.send(CreateOrder::for_customer("ann")).deadline(Duration::ZERO);
    let failure = call.await.expect_err("no time at all");
    let fault = failure.fault().expect("a fault");
    assert_eq!(fault.outcome(), Outcome::NotExecuted, "{fault}");
    assert_eq!(node.ask(CountOrders { customer: "ann".into() }).await, Ok(0));
}

#[tokio::test]
async fn key_can_be_reused_after_a_dropped_call() {
    let node = start().await;
    for _ in 0..100 {
        let call = node.send(CreateOrder::for_customer("ann")).key("k");
        let _ = futures_util::FutureExt::now_or_never(call);
    }
    let order = node.send(CreateOrder::for_customer("ann")).key("k").await.expect("created");
    assert_eq!(node.ask(CountOrders { customer: "ann".into() }).await, Ok(1));
    assert_eq!(node.send(CreateOrder::for_customer("ann")).key("k").await, Ok(order));
}

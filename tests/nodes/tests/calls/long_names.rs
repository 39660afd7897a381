//! No job is recorded whose principal its callee would refuse.

use crate::fixture::*;

#[test]
fn a_command_fails_if_its_job_would_have_too_long_a_principal() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let node = shop.node(ORDERS);
        let too_long = "a".repeat(511);
        let refusal = fault(node.send(Transact::SendCharge(1)).principal(too_long).await);
        assert_eq!(refusal.code(), FaultCode::InvalidMessage);
        assert!(refusal.message().contains("510 bytes"), "{refusal}");
        assert_eq!(node.sends().list("", 1).await.expect("listed").items, []);

        let longest = "a".repeat(510);
        node.send(Transact::SendCharge(2)).principal(longest).await.expect("recorded");
        shop.assert_charges(PAYMENTS, &[2]).await;
    });
}

#[test]
fn a_saga_pauses_before_a_step_with_too_long_a_principal() {
    run(1, async |host| {
        let shop = Shop::start(&host, function!(|saga| saga.send(Charge { cents: 1 }).await)).await;
        let too_long = "a".repeat(511);
        let flow = shop.node(ORDERS).send(Flow).principal(too_long.as_str()).key("k");
        flow.deadline(SECOND).await.expect_err("it pauses");

        let status = shop.saga().principal(&too_long).status().await.expect("it exists");
        assert_eq!(status.summary.state, SagaState::Paused);
        let reason = status.summary.reason.expect("a reason");
        assert!(reason.contains("510 bytes"), "{reason}");
    });
}

//! Sends that another application runs.

use std::sync::atomic::Ordering;

use catga::SendState;

use crate::fixture::*;

async fn send(shop: &Shop, command: Transact) {
    shop.node(ORDERS).send(command).await.expect("recorded");
}

async fn waiting(shop: &Shop) -> Vec<catga::status::SendStatus> {
    shop.node(ORDERS).sends().list("", 100).await.expect("listed").items
}

#[test]
fn a_send_takes_effect_once_through_lost_messages_and_power_cuts() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        shop.disturb(|it| {
            (it.lost_requests, it.lost_responses, it.doubled, it.delay) = (0.3, 0.5, 0.5, MINUTE)
        });
        for round in 0..20 {
            send(&shop, Transact::SendCharge(1)).await;
            shop.pass(SECOND / 100 * round).await;
            shop.restart(round as usize % 2).await;
        }
        shop.calls.heal();
        shop.pass(2 * MINUTE).await;
        assert_eq!(waiting(&shop).await, []);
        shop.assert_charges(PAYMENTS, &[1; 20]).await;
    });
}

#[test]
fn paused_sends_wait_and_then_take_effect_once() {
    run(1, async |host| {
        let (mut shop, kind) = (Shop::without_saga(&host).await, catga::admin::Pausable::Sends);
        shop.disturb(|it| it.lost_responses = 1.0);
        send(&shop, Transact::SendCharge(1)).await;
        shop.pass(SECOND).await;
        shop.node(ORDERS).pauses().pause(kind, "pay.charge", "ann", "").await.expect("paused");
        send(&shop, Transact::SendCharge(2)).await;
        shop.restart(ORDERS).await;
        shop.calls.heal();
        shop.pass(2 * MINUTE).await;
        assert_eq!((waiting(&shop).await.len(), charges(shop.node(PAYMENTS)).await), (2, vec![1]));
        shop.node(ORDERS).pauses().resume(kind, "pay.charge").await.expect("resumed");
        shop.pass(MINUTE).await;
        assert_eq!(waiting(&shop).await, []);
        shop.assert_charges(PAYMENTS, &[1, 2]).await;
    });
}

#[test]
fn a_send_is_done_once_its_saga_has_begun_and_the_callee_reports_a_failure() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        send(&shop, Transact::SendTransfer(2)).await;
        shop.pass(SECOND).await;
        assert_eq!((waiting(&shop).await, charges(shop.node(PAYMENTS)).await), (vec![], vec![7]));
        shop.assert_finds(PAYMENTS, "which a job has begun, has failed").await;
    });
}

#[test]
fn a_failed_or_expired_send_is_a_dead_letter() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let error = async || {
            shop.pass(SECOND).await;
            let letter = waiting(&shop).await.remove(0);
            assert_eq!(letter.due, None);
            (letter.name, letter.last_error.expect("an error"))
        };
        send(&shop, Transact::SendCharge(0)).await;
        let (name, first) = error().await;
        shop.node(ORDERS).sends().retry(&name).await.expect("retried");
        // A recorded fault would have lost its text.
        assert_eq!(
            [first, error().await.1],
            ["invalid-message: the callee has personal data, and withholds the text; see its log";
                2]
        );
        shop.node(ORDERS).sends().discard(&name).await.expect("discarded");

        shop.machines.host(PAYMENTS).step_wall(8 * DAY);
        send(&shop, Transact::SendCharge(1)).await;
        assert!(error().await.1.contains("check there whether it has run"));
        shop.assert_charges(PAYMENTS, &[]).await;
    });
}

#[test]
fn a_job_that_is_running_at_each_crash_of_its_callee_is_not_run_again() {
    run(1, async |host| {
        let mut shop = Shop::start(&host, function!(|saga| saga.send(Ring(100)).await)).await;
        shop.assert_running_for(SECOND).await;
        for _ in 0..8 {
            shop.kill_and_restart(PAYMENTS).await;
            shop.pass(MINUTE).await;
        }
        assert_eq!(shop.till.rings.load(Ordering::Relaxed), 5);
        shop.assert_finds(ORDERS, "the process has ended during each").await;
    });
}

#[test]
fn the_policy_of_a_send_counts_the_attempts_of_the_callee_whose_handler_reads_them() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        send(&shop, Transact::RingThrice).await;
        shop.pass(10 * MINUTE).await;
        assert_eq!(waiting(&shop).await[0].due, None);
        assert_eq!(shop.till.rings.load(Ordering::Relaxed), 3);
        assert_eq!(shop.till.attempt.load(Ordering::Relaxed), 3);
    });
}

#[test]
fn a_saga_that_rejects_before_the_caller_hears_of_it_is_no_rejected_send() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        shop.till.is_closed.store(true, Ordering::Relaxed);
        shop.disturb(|faults| faults.lost_responses = 1.0);
        send(&shop, Transact::WatchTransfer).await;
        shop.pass(5 * SECOND).await;
        shop.calls.heal();
        shop.pass(2 * MINUTE).await;
        let state = shop.node(ORDERS).sends().state::<Transfer>("transfer").await;
        assert_eq!(state, Ok(Some(SendState::SagaBegun)));
    });
}

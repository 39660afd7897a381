//! Steps and compensations that another application runs.

use std::sync::atomic::Ordering;

use catga::resilience::Retry;
use catga_fuzz::by_tier;
use catga_tests::TestCluster;
use futures_util::future::{join_all, select};

use crate::fixture::*;

fn charge(saga: &Saga, cents: i64) -> catga::sagas::Step<'_, Reply> {
    saga.send(Charge { cents }).compensate(Charge { cents: -cents })
}

const FAILS: Function = |saga| {
    Box::pin(async {
        charge(saga, 5).await?;
        saga.sleep(10 * SECOND).await;
        Err(Declined::TooMuch(0).into())
    })
};

#[test]
fn three_steps_take_four_effects_and_three_at_the_callee() {
    run(1, async |host| {
        let mut shop = Shop::new(
            &host,
            function!(|saga| Ok(charge(saga, 1).await?
                + charge(saga, 2).await?
                + charge(saga, 3).await?)),
        );
        shop.configure = |import| import;
        shop.restart(PAYMENTS).await;
        shop.restart(ORDERS).await;
        shop.pass(SECOND).await;
        let offsets = || [ORDERS, PAYMENTS].map(|it| shop.node(it).position().offset.0);
        let before = offsets();
        assert_eq!(shop.flow(SECOND).await, Ok(10));
        assert_eq!(offsets(), [before[0] + 4, before[1] + 3]);
        let callee = shop.reach(SagaState::Ended).await.steps[2].callee.clone();
        assert_eq!(callee.and_then(|it| it.position), Some(shop.node(PAYMENTS).position()));
    });
}

#[test]
fn a_step_that_times_out_is_refunded_only_if_it_has_run() {
    let function = function!(|saga| charge(saga, 5).within(3 * SECOND).await);
    let lost: fn(&mut CallFaults) = |it| it.lost_responses = 1.0;
    let delayed: fn(&mut CallFaults) = |it| (it.delayed, it.delay) = (1.0, 60 * MINUTE);
    for (faults, charges) in [(lost, &[5, -5][..]), (delayed, &[])] {
        run(1, async |host| {
            let shop = Shop::start(&host, function).await;
            shop.disturb(faults);
            assert_eq!(fault(shop.flow(4 * SECOND).await).code(), FaultCode::SagaFailed);
            assert!(shop.reach(SagaState::Compensating).await.steps[0].unsettled);
            shop.calls.heal();
            shop.reach(SagaState::Ended).await;
            shop.pass(61 * MINUTE).await;
            shop.assert_charges(PAYMENTS, charges).await;
        });
    }
}

#[test]
fn a_step_is_withdrawn_after_its_last_attempt_and_refunded_only_if_it_has_run() {
    let function = function!(|saga| charge(saga, 5).retry(Retry::new(2, SECOND)).await);
    let lost: fn(&mut CallFaults) = |it| it.lost_responses = 1.0;
    let delayed: fn(&mut CallFaults) = |it| (it.delayed, it.delay) = (1.0, 60 * MINUTE);
    for (faults, charges) in [(lost, &[5, -5][..]), (delayed, &[])] {
        run(1, async |host| {
            let shop = Shop::start(&host, function).await;
            shop.disturb(faults);
            assert_eq!(fault(shop.flow(2 * MINUTE).await).code(), FaultCode::SagaFailed);
            shop.calls.heal();
            shop.reach(SagaState::Ended).await;
            shop.pass(61 * MINUTE).await;
            shop.assert_charges(PAYMENTS, charges).await;
        });
    }
}

#[test]
fn the_wait_for_a_callee_that_is_at_work_uses_up_no_attempt() {
    let of_saga = function!(|saga| saga.send(Transfer(600)).retry(Retry::new(1, SECOND)).await);
    let of_handler = function!(|saga| saga
        .send(Ring(100))
        .compensate(Ring(0))
        .retry(Retry::new(1, SECOND))
        .await);
    for (function, reply) in [(of_saga, 7), (of_handler, 1)] {
        run(1, async |host| {
            let shop = Shop::start(&host, function).await;
            assert_eq!(shop.flow(60 * MINUTE).await, Ok(reply));
        });
    }
}

#[test]
fn the_attempts_at_a_failing_or_stopped_application_count() {
    run(1, async |host| {
        let function =
            function!(|saga| saga.send(Ring(13)).retry(Retry::new(3, SECOND)).await.or(Ok(0)));
        let shop = Shop::start(&host, function).await;
        assert_eq!(shop.flow(2 * MINUTE).await, Ok(0));
        assert_eq!(shop.till.rings.load(Ordering::Relaxed), 3);
    });
    run(1, async |host| {
        let function = function!(|saga| charge(saga, 5).retry(Retry::new(3, SECOND)).await);
        let mut shop = Shop::start(&host, function).await;
        shop.power_cut(PAYMENTS).await;
        assert_eq!(fault(shop.flow(2 * MINUTE).await).code(), FaultCode::SagaFailed);
        shop.restart(PAYMENTS).await;
        shop.reach(SagaState::Ended).await;
        shop.assert_charges(PAYMENTS, &[]).await;
    });
}

#[test]
fn the_timeout_and_the_cancel_of_a_step_without_a_compensation_wait_for_its_answer() {
    for is_cancelled in [false, true] {
        run(1, async |host| {
            let shop = Shop::start(
                &host,
                function!(|saga| saga.send(Charge { cents: 5 }).within(3 * SECOND).await),
            )
            .await;
            shop.disturb(|it| it.lost_responses = 1.0);
            shop.assert_running_for(SECOND).await;
            if is_cancelled {
                shop.saga().cancel("no").await.expect("requested");
            }
            shop.assert_running_for(MINUTE).await;
            shop.calls.heal();
            assert_eq!(shop.flow(MINUTE).await, Ok(5));
        });
    }
}

#[test]
fn a_cancel_withdraws_a_step_that_has_not_run() {
    run(1, async |host| {
        let shop = Shop::start(&host, function!(|saga| saga.send(Charge { cents: 5 }).await)).await;
        shop.disturb(|it| (it.delayed, it.delay) = (1.0, 60 * MINUTE));
        shop.assert_running_for(SECOND).await;
        shop.calls.heal();
        shop.saga().cancel("no").await.expect("requested");
        assert_eq!(fault(shop.flow(MINUTE).await).code(), FaultCode::SagaCancelled);
        shop.pass(61 * MINUTE).await;
        shop.assert_charges(PAYMENTS, &[]).await;
    });
}

#[test]
fn a_cancel_withdraws_a_step_during_its_pause_and_is_no_timeout() {
    let of_saga = function!(|saga| saga.send(Transfer(3700)).await);
    let of_failing = function!(|saga| saga.send(Ring(2)).within(DAY).await.or(Ok(0)));
    for (function, time) in [(of_saga, 60 * MINUTE), (of_failing, 40 * SECOND)] {
        run(1, async |host| {
            let shop = Shop::start(&host, function).await;
            shop.assert_running_for(SECOND).await;
            shop.pass(time).await;
            shop.saga().cancel("no").await.expect("requested");
            assert_eq!(fault(shop.flow(8 * SECOND).await).code(), FaultCode::SagaCancelled);
        });
    }
}

#[test]
fn a_detached_step_holds_nothing_up_and_is_compensated_later() {
    let function = function!(|saga| {
        saga.send(Transact::SendCharge(1)).compensate(Transact::SendCharge(-1)).await?;
        charge(saga, 5).within(3 * SECOND).detached().await
    });
    run(1, async |host| {
        let shop = Shop::start(&host, function).await;
        shop.disturb(|it| it.lost_responses = 1.0);
        assert_eq!(fault(shop.flow(4 * SECOND).await).code(), FaultCode::SagaFailed);
        shop.pass(MINUTE).await;
        let sum = async || charges(shop.node(PAYMENTS)).await.iter().sum::<i64>();
        assert_eq!(sum().await, 5);
        shop.calls.heal();
        shop.reach(SagaState::Ended).await;
        assert_eq!(sum().await, 0);
    });
}

#[test]
fn a_dropped_step_that_has_run_is_compensated_although_the_saga_succeeds() {
    let function = function!(|saga| {
        select(Box::pin(charge(saga, 5).into_future()), Box::pin(saga.sleep(SECOND).into_future()))
            .await;
        Ok(0)
    });
    run(1, async |host| {
        let shop = Shop::start(&host, function).await;
        shop.disturb(|it| it.lost_responses = 1.0);
        assert_eq!(shop.flow(2 * SECOND).await, Ok(0));
        shop.calls.heal();
        shop.reach(SagaState::Ended).await;
        shop.assert_charges(PAYMENTS, &[5, -5]).await;
    });
}

#[test]
fn steps_wait_for_a_callee_that_is_down_and_outlast_power_cuts() {
    /// More than the 256 that a saga attempts at once.
    fn steps() -> i64 {
        by_tier(270, 600)
    }
    let function = function!(|saga| {
        let all = join_all((1..=steps()).map(|cents| charge(saga, cents).into_future())).await;
        all.into_iter().try_fold(0, |most, balance| Ok(balance?.max(most)))
    });
    run(1, async |host| {
        let mut shop = Shop::start(&host, function).await;
        shop.power_cut(PAYMENTS).await;
        // An attempt takes up to 10 s, and the next one follows after 5 s.
        shop.assert_running_for(by_tier(20 * SECOND, 2 * MINUTE)).await;
        for application in [PAYMENTS, ORDERS, PAYMENTS, ORDERS] {
            shop.restart(application).await;
            shop.pass(5 * SECOND).await;
        }
        assert_eq!(shop.flow(5 * MINUTE).await, Ok(steps() * (steps() + 1) / 2));
    });
}

#[test]
fn a_forbidden_rejection_and_a_permanent_fault_are_recorded() {
    run(1, async |host| {
        let function = function!(|saga| {
            let (closed, invalid) = (charge(saga, 5).await, charge(saga, 0).await);
            assert_eq!(
                (closed, fault(invalid).code()),
                (Err(Declined::Closed.into()), FaultCode::InvalidMessage)
            );
            Ok(0)
        });
        let shop = Shop::start(&host, function).await;
        shop.till.is_closed.store(true, Ordering::Relaxed);
        shop.disturb(|it| it.lost_responses = 1.0);
        shop.assert_running_for(SECOND).await;
        shop.till.is_closed.store(false, Ordering::Relaxed);
        shop.calls.heal();
        assert_eq!(shop.flow(MINUTE).await, Ok(0));
        shop.assert_charges(PAYMENTS, &[]).await;
    });
}

#[test]
fn a_rejected_compensation_is_retried_or_replaced_under_a_new_key() {
    for is_replaced in [false, true] {
        run(1, async |host| {
            let shop = Shop::start(&host, FAILS).await;
            shop.assert_running_for(SECOND).await;
            shop.till.is_closed.store(true, Ordering::Relaxed);
            let reason = shop.reach(SagaState::Stuck).await.summary.reason.expect("a reason");
            assert!(reason.contains("the till is closed"), "{reason}");
            shop.till.is_closed.store(false, Ordering::Relaxed);
            match is_replaced {
                true => shop.saga().replace(Charge { cents: -4 }).await.expect("replaced"),
                false => shop.saga().retry().await.expect("retried"),
            }
            shop.reach(SagaState::Ended).await;
            shop.assert_charges(PAYMENTS, &[5, if is_replaced { -4 } else { -5 }]).await;
        });
    }
}

#[test]
fn an_expired_step_pauses_its_saga_until_an_operator_settles_it() {
    for reply in [None, Some("9")] {
        run(1, async |host| {
            let mut shop = Shop::start(&host, function!(|saga| charge(saga, 5).await)).await;
            shop.power_cut(PAYMENTS).await;
            shop.assert_running_for(SECOND).await;
            shop.machines.host(PAYMENTS).step_wall(8 * DAY);
            shop.restart(PAYMENTS).await;
            let reason = shop.reach(SagaState::Paused).await.summary.reason.expect("a reason");
            assert!(reason.contains("`sagas settle`"), "{reason}");
            assert_eq!(
                shop.saga().settle(1, None).await.map_err(|it| it.code()),
                Err(FaultCode::WrongState)
            );
            assert_eq!(
                shop.saga().settle(0, Some("{}")).await.map_err(|it| it.code()),
                Err(FaultCode::InvalidMessage)
            );
            shop.saga().settle(0, reply).await.expect("settled");
            assert_eq!(shop.flow(MINUTE).await.ok(), reply.map(|_| 9));
            shop.reach(SagaState::Ended).await;
            shop.assert_charges(PAYMENTS, &[]).await;
        });
    }
}

#[test]
fn a_settlement_is_repeated_after_a_conflict_unless_its_step_has_changed() {
    run(1, async |host| {
        let function = function!(|saga| {
            let all = join_all((1..=3).map(|cents| charge(saga, cents).into_future())).await;
            all.into_iter().sum()
        });
        let mut shop = Shop::start(&host, function).await;
        shop.power_cut(PAYMENTS).await;
        shop.assert_running_for(SECOND).await;
        // The requests load the saga at the same time, so only one of their first writes counts.
        let saga = shop.saga();
        let settled = join_all([0, 1, 2, 2].map(|step| saga.settle(step, Some("3")))).await;
        let faults: Vec<_> = settled.into_iter().filter_map(|it| Some(it.err()?.code())).collect();
        assert_eq!(faults, [FaultCode::WrongState]);
        assert_eq!(shop.flow(MINUTE).await, Ok(9));
    });
}

#[test]
fn a_saga_of_the_callee_is_joined_or_cancelled() {
    run(1, async |host| {
        let shop = Shop::start(&host, function!(|saga| saga.send(Transfer(100)).await)).await;
        shop.assert_running_for(MINUTE).await;
        let status = shop.saga().status().await.expect("it exists");
        assert!(
            status.steps[0].last_error.as_ref().is_some_and(|it| it.contains("is waiting")),
            "{status:?}"
        );
        assert_eq!(shop.flow(2 * MINUTE).await, Ok(7));
        shop.assert_charges(PAYMENTS, &[7]).await;
    });
    run(1, async |host| {
        let shop =
            Shop::start(&host, function!(|saga| saga.send(Transfer(100)).within(MINUTE).await))
                .await;
        assert_eq!(fault(shop.flow(2 * MINUTE).await).code(), FaultCode::SagaFailed);
        assert_eq!(charges(shop.node(PAYMENTS)).await, [7, -7]);
    });
}

#[test]
fn a_handler_without_a_tx_answers_once_and_is_compensated_as_external() {
    run(1, async |host| {
        let function = function!(|saga| {
            assert_eq!(saga.send(Ring(25)).await, Ok(1));
            saga.send(Ring(20)).within(3 * SECOND).compensate(Charge { cents: -1 }).await
        });
        let shop = Shop::start(&host, function).await;
        assert_eq!(fault(shop.flow(2 * MINUTE).await).code(), FaultCode::SagaFailed);
        shop.reach(SagaState::Ended).await;
        assert_eq!(shop.till.rings.load(Ordering::Relaxed), 2);
        shop.assert_charges(PAYMENTS, &[-1]).await;
    });
}

#[test]
fn a_restored_callee_gets_no_job_until_both_sides_resume() {
    run(1, async |host| {
        let mut shop = Shop::start(&host, FAILS).await;
        shop.back_up(PAYMENTS).await;
        shop.assert_running_for(SECOND).await;
        shop.restore(PAYMENTS).await;
        shop.assert_finds(PAYMENTS, "until `resume`").await;
        shop.node(PAYMENTS).resume_restored().await.expect("resumed");
        shop.assert_finds(ORDERS, "`imports resume payments`").await;
        shop.pass(MINUTE).await;
        shop.assert_charges(PAYMENTS, &[]).await;

        let import = shop.node(ORDERS).import("payments");
        let lost = import.lost().await.expect("compared");
        assert_eq!((&*lost.steps[0].key, lost.steps.len(), lost.copied_effects), ("k", 1, 1));
        assert_eq!(import.resume().await, Ok(lost));
        shop.reach(SagaState::Ended).await;
        shop.assert_charges(ORDERS, &[5, -5]).await;
        shop.assert_finds(ORDERS, "").await;
    });
}

#[test]
fn a_restored_caller_calls_nothing_until_it_resumes_and_then_gets_the_recorded_answers() {
    let function = function!(|saga| {
        saga.sleep(10 * SECOND).await;
        charge(saga, 5).await
    });
    run(1, async |host| {
        let mut shop = Shop::start(&host, function).await;
        shop.assert_running_for(SECOND).await;
        shop.back_up(ORDERS).await;
        assert_eq!(shop.flow(MINUTE).await, Ok(5));
        shop.restore(ORDERS).await;
        assert!(
            fault(shop.node(ORDERS).send(Charge { cents: 1 }).await)
                .message()
                .contains("until `resume`")
        );
        shop.node(ORDERS).resume_restored().await.expect("resumed");
        assert_eq!(shop.flow(MINUTE).await, Ok(5));
        shop.assert_charges(ORDERS, &[5]).await;
        shop.assert_charges(PAYMENTS, &[5]).await;
    });
}

#[test]
fn a_settled_step_is_not_sent_again() {
    run(1, async |host| {
        let mut shop = Shop::start(&host, function!(|saga| charge(saga, 5).await)).await;
        shop.power_cut(PAYMENTS).await;
        shop.assert_running_for(SECOND).await;
        shop.saga().settle(0, None).await.expect("settled");
        shop.restart(PAYMENTS).await;
        shop.pass(MINUTE).await;
        shop.assert_charges(PAYMENTS, &[]).await;
    });
}

#[test]
fn the_external_compensation_of_an_external_step_is_repeated_a_day_later() {
    run(1, async |host| {
        let function =
            function!(|saga| saga.send(Ring(20)).within(SECOND).compensate(Ring(0)).await);
        let shop = Shop::start(&host, function).await;
        assert!(shop.flow(MINUTE).await.is_err());
        shop.reach(SagaState::Ended).await;
        let sends = shop.node(ORDERS).sends().list("", 9).await.expect("listed").items;
        assert_eq!(sends.iter().map(|it| &it.command).collect::<Vec<_>>(), ["pay.ring"]);
    });
}

#[test]
fn a_slow_handler_without_a_tx_runs_on_one_node_of_the_callee() {
    for (seed, is_on_server) in [(1, false), (2, false), (1, true), (2, true)] {
        run(seed, async |host| {
            let mut shop = Shop::new(&host, function!(|saga| saga.send(Ring(45)).await));
            let builder = |_| {
                let till = shop.till.clone();
                Catga::builder().service(|_| Payments(till)).export(export(&shop.calls))
            };
            let cluster = if is_on_server {
                TestCluster::on_server(&host, seed + 10, 3)
            } else {
                TestCluster::on_raft(&host, seed + 10, 3)
            };
            let _nodes = cluster.start_all(builder).await;
            shop.restart(ORDERS).await;
            assert_eq!(shop.flow(2 * MINUTE).await, Ok(1));
            assert_eq!(shop.till.rings.load(Ordering::Relaxed), 1);
        });
    }
}

#[test]
fn background_work_gets_no_text_of_a_fault_from_a_callee_with_personal_data() {
    run(1, async |host| {
        let shop = Shop::start(&host, function!(|saga| saga.send(Charge { cents: 0 }).await)).await;
        let direct = fault(shop.node(ORDERS).send(Charge { cents: 0 }).await);
        assert_eq!(direct.message(), "no cents");
        assert!(shop.flow(MINUTE).await.is_err());
        let status = format!("{:?}", shop.saga().status().await);
        assert!(status.contains("withholds the text") && !status.contains("no cents"), "{status}");
    });
}

#[test]
fn kills_are_not_held_against_a_saga_that_waits_for_its_callee() {
    run(1, async |host| {
        let mut shop = Shop::start(&host, function!(|saga| saga.send(Transfer(30)).await)).await;
        shop.assert_running_for(SECOND).await;
        for _ in 0..8 {
            shop.kill_and_restart(ORDERS).await;
            shop.pass(SECOND).await;
        }
        assert_eq!(shop.flow(MINUTE).await, Ok(7));
    });
}

#[test]
fn a_paused_saga_of_the_callee_is_a_finding_at_its_caller() {
    run(1, async |host| {
        let shop = Shop::start(&host, function!(|saga| saga.send(Transfer(4)).await)).await;
        shop.assert_running_for(3 * MINUTE).await;
        shop.assert_finds(ORDERS, "of the callee is paused").await;
    });
}

//! A slow or dead callee delays no job for another callee, and costs the caller's journal nothing while it is away.

// The benchmark `services` reports the figures of these cases.
#[path = "../../../../benches/src/services/isolation/cases.rs"]
mod cases;

use std::sync::Arc;

use catga::{Limits, SendState};
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_testkit as virtual_host;
use catga_testkit::VirtualHost;

use self::cases::{Deliver, PostOffice, SICK, Ship, Way};
use crate::fixture::*;

/// Four shards, of which the first has 16 workers of each kind.
async fn start(host: &Arc<VirtualHost>) -> PostOffice {
    let mut limits = Limits::default();
    limits.sends_running = 16;
    limits.sagas_running = 16;
    PostOffice::start(host, limits).await.expect("the shards start")
}

/// Stops the sick shard, and waits until the first shard has noticed that.
async fn stop_sick(host: &VirtualHost, office: &PostOffice) {
    office.stop_sick().await;
    host.sleep(2 * MINUTE).await;
}

/// How many `jobs` of the first shard wait for their callees.
fn waiting(office: &PostOffice, jobs: &str) -> usize {
    let what = format!("{jobs} waiting for callees");
    office.first().held().iter().find(|level| level.what == what).expect("reported").count
}

#[test]
fn sends_to_healthy_shards_are_prompt_while_one_hangs_with_700() {
    let healthy = by_tier(2, 21);
    let p99 = run(1, async |host| cases::delay_beside_hanging_shard(&host, healthy).await)
        .expect("it runs");
    assert!(p99 <= SECOND, "{p99:?}");
}

#[test]
fn sends_for_a_shard_that_is_down_cost_no_effect_each() {
    let per_second = by_tier(4, 100);
    let effects = run(1, async |host| cases::effects_while_down(&host, per_second).await);
    // One effect a second makes the sends. Only those from before the outage was noticed are bound and postponed.
    let effects = effects.expect("it runs");
    assert!(effects <= 180 + 2 * per_second + 40, "{effects}");
}

#[test]
fn a_step_whose_node_dies_takes_at_most_twice_as_long_as_in_one_application() {
    let time = |is_remote| cases::slowest_step_after_death(is_remote).expect("it runs");
    let local = time(false);
    let remote = time(true);
    assert!(remote <= 2 * local, "{remote:?}, and {local:?} in one application");
}

#[test]
fn steps_and_limited_sends_to_healthy_shards_are_prompt_while_one_hangs_or_is_down() {
    for way in [Way::Step, Way::LimitedSend] {
        for is_down in [false, true] {
            run(1, async |host| {
                let mut office = start(&host).await;
                if is_down {
                    office.stop_sick().await;
                } else {
                    office.hang_sick_for(MINUTE);
                }
                for second in 0..20 {
                    let addresses = (20 * second..20 * (second + 1)).collect();
                    office.queue(way, addresses).await.expect("queued");
                    host.sleep(SECOND).await;
                }
                let healthy = (0..400).filter(|to| office.shard_of(*to) != SICK).count();
                let delays = office.delays();
                assert_eq!(delays.len(), healthy);
                assert!(delays.iter().all(|delay| *delay < SECOND), "{delays:?}");

                if is_down {
                    office.start_sick().await.expect("it starts");
                }
                host.sleep(5 * MINUTE).await;
                assert_eq!(office.open_jobs().await.expect("listed"), 0);
            });
        }
    }
}

#[test]
fn waiting_jobs_write_nothing_and_go_on_soon_after_the_return() {
    for way in [Way::Send, Way::LimitedSend, Way::Step] {
        run(1, async |host| {
            let mut office = start(&host).await;
            stop_sick(&host, &office).await;
            office.queue(way, office.sick_addresses(100)).await.expect("queued");
            host.sleep(SECOND).await;
            let before = office.effects();
            host.sleep(10 * MINUTE).await;
            assert_eq!(office.effects(), before);

            office.start_sick().await.expect("it starts");
            host.sleep(7 * SECOND).await;
            assert_eq!(office.delays().len(), 100);
        });
    }
}

#[test]
fn a_dead_shard_does_not_use_up_the_concurrency_of_a_key() {
    run(1, async |host| {
        let mut office = start(&host).await;
        stop_sick(&host, &office).await;
        office.queue(Way::OneAtATime, (0..40).collect()).await.expect("queued");
        host.sleep(SECOND).await;
        let healthy = (0..40).filter(|to| office.shard_of(*to) != SICK).count();
        assert_eq!(office.delays().len(), healthy);

        // The limit also holds for the sends that have waited: while one hangs, no other begins.
        office.hang_sick_for(9 * SECOND);
        office.start_sick().await.expect("it starts");
        host.sleep(8 * SECOND).await;
        assert_eq!(office.hung(), 1);
        host.sleep(MINUTE).await;
        assert_eq!(office.open_jobs().await.expect("listed"), 0);
    });
}

#[test]
fn a_send_that_waits_for_a_worker_does_not_use_up_the_concurrency_of_its_key() {
    for stops in [false, true] {
        run(1, async |host| {
            let mut office = start(&host).await;
            office.hang_sick_for(MINUTE);
            office.queue(Way::Send, office.sick_addresses(100)).await.expect("queued");
            host.sleep(SECOND).await;
            office.queue(Way::OneAtATime, office.sick_addresses(20)).await.expect("queued");
            host.sleep(SECOND).await;
            assert_eq!(waiting(&office, "sends"), 100 - 16 + 20);

            let healthy = (0..40).filter(|to| office.shard_of(*to) == 1).take(1).collect();
            office.queue(Way::OneAtATime, healthy).await.expect("queued");
            host.sleep(SECOND).await;
            assert_eq!(office.delays().len(), 1);

            if stops {
                stop_sick(&host, &office).await;
                office.start_sick().await.expect("it starts");
            }
            host.sleep(5 * MINUTE).await;
            assert_eq!(office.open_jobs().await.expect("listed"), 0);
            assert_eq!(waiting(&office, "sends"), 0);
        });
    }
}

#[test]
fn the_backlog_of_a_key_shares_a_busy_callee_with_other_sends() {
    run(1, async |host| {
        let mut office = start(&host).await;
        stop_sick(&host, &office).await;
        for way in [Way::OneAtATime, Way::Send, Way::OneAtATime, Way::Step] {
            office.queue(way, office.sick_addresses(100)).await.expect("queued");
        }
        host.sleep(SECOND).await;
        assert_eq!((waiting(&office, "sends"), waiting(&office, "sagas")), (300, 100));

        office.start_sick().await.expect("it starts");
        host.sleep(10 * SECOND).await;
        assert_eq!(office.delays().len(), 400);
    });
}

#[test]
fn a_waiting_send_expires_on_time() {
    run(1, async |host| {
        let mut office = start(&host).await;
        stop_sick(&host, &office).await;
        office.queue(Way::ExpiringSend, office.sick_addresses(1)).await.expect("queued");
        host.sleep(MINUTE + SECOND).await;
        let state = office.first().sends().state::<Deliver>("expiring").await;
        assert_eq!(state, Ok(Some(SendState::Expired)));
        office.start_sick().await.expect("it starts");
        host.sleep(MINUTE).await;
        assert_eq!(office.delays(), [SECOND; 0]);
    });
}

#[test]
fn a_waiting_step_times_out_and_can_be_cancelled() {
    run(1, async |host| {
        let mut office = start(&host).await;
        stop_sick(&host, &office).await;
        let to = office.sick_addresses(1)[0];
        let parcel = Deliver { to, sent: host.now() };
        let ship = |key: &'static str, within| {
            office.first().send(Ship { parcel: parcel.clone(), within }).key(key)
        };
        let late = ship("late", Some(MINUTE)).deadline(MINUTE + SECOND).await;
        assert_eq!(fault(late).code(), FaultCode::SagaFailed);

        assert_eq!(
            fault(ship("cancelled", None).deadline(SECOND).await).code(),
            FaultCode::SagaRunning
        );
        office.first().saga::<Ship>("cancelled").cancel("no").await.expect("requested");
        assert_eq!(
            fault(ship("cancelled", None).deadline(SECOND).await).code(),
            FaultCode::SagaCancelled
        );

        office.start_sick().await.expect("it starts");
        host.sleep(MINUTE).await;
        assert_eq!((office.open_jobs().await.expect("listed"), office.delays()), (0, vec![]));
    });
}

#[test]
fn sends_for_a_restored_callee_cost_few_effects_until_the_resume() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        shop.back_up(PAYMENTS).await;
        shop.restore(PAYMENTS).await;
        shop.node(PAYMENTS).resume_restored().await.expect("resumed");
        for _ in 0..200 {
            shop.node(ORDERS).send(Transact::SendCharge(1)).await.expect("recorded");
        }
        shop.pass(SECOND).await;
        let effects = || shop.node(ORDERS).position().offset.0;
        let before = effects();
        shop.pass(3 * MINUTE).await;
        assert!(effects() - before < 60, "{}", effects() - before);

        shop.node(ORDERS).import("payments").resume().await.expect("resumed");
        shop.assert_charges(PAYMENTS, &[1; 200]).await;
    });
}

//! The list of the jobs that a restore has broken, between two applications without shards.

use catga::applications::{Lost, LostBy};
use catga_tests::TestCluster;

use crate::fixture::*;

async fn lost(shop: &Shop) -> Lost {
    let lost = shop.node(ORDERS).import("payments").lost().await.expect("listed");
    assert_eq!(lost.gaps, [""; 0]);
    lost
}

async fn restore_and_resume(shop: &mut Shop, application: usize) {
    shop.restore(application).await;
    shop.node(application).resume_restored().await.expect("resumed");
    shop.pass(10 * SECOND).await;
}

#[test]
fn a_restored_caller_lists_its_jobs_for_each_kind_of_handler() {
    let function = function!(|saga| {
        saga.send(Charge { cents: 1 }).compensate(Charge { cents: -1 }).await?;
        saga.send(Ring(0)).await?;
        saga.send(Transfer(0)).await?;
        saga.send(Charge { cents: 2000 }).await
    });
    run(1, async |host| {
        let mut shop = Shop::start(&host, function).await;
        shop.back_up(ORDERS).await;
        assert_eq!(shop.flow(MINUTE).await, Err(Declined::TooMuch(1000).into()));
        shop.reach(SagaState::Ended).await;
        shop.node(ORDERS).send(Transact::WatchTransfer).await.expect("sent");
        shop.pass(SECOND).await;
        restore_and_resume(&mut shop, ORDERS).await;

        let jobs = lost(&shop).await.jobs;
        let calls: Vec<_> = jobs
            .iter()
            .map(|job| (job.command.as_deref(), job.step, job.is_compensation))
            .collect();
        let expected = [
            (Some("pay.charge"), Some(0), false),
            (Some("pay.ring"), Some(1), false),
            (Some("pay.transfer"), Some(2), false),
            (Some("pay.charge"), Some(0), true),
            (Some("pay.transfer"), None, false),
        ];
        assert_eq!(calls, expected);
        assert!(jobs.iter().all(|job| job.lost_by == LostBy::Caller && job.callee == "payments"));
        assert_eq!(jobs[0].saga.as_ref().map(|saga| &*saga.key), Some("k"));
        assert_eq!(jobs[4].send.as_deref(), Some("transfer"));
        let charged = shop.node(PAYMENTS).events().of::<Charged>().page(1).await.expect("readable");
        assert_eq!(jobs[0].position, charged.events[0].meta.position);
    });
}

#[test]
fn a_step_is_undecided_until_its_restored_saga_repeats_it_or_ends() {
    const FUNCTION: Function = |saga| {
        Box::pin(async {
            saga.send(Ring(0)).await?;
            saga.sleep(MINUTE).await;
            saga.send(Charge { cents: 1 }).await?;
            saga.sleep(MINUTE).await;
            saga.send(Charge { cents: 5 }).await
        })
    };
    for is_cancelled in [false, true] {
        run(1, async move |host| {
            let mut shop = Shop::start(&host, FUNCTION).await;
            shop.assert_running_for(SECOND).await;
            shop.back_up(ORDERS).await;
            assert_eq!(shop.flow(4 * MINUTE).await, Ok(6));
            restore_and_resume(&mut shop, ORDERS).await;
            let open = lost(&shop).await;
            assert!(open.jobs.is_empty() && !open.undecided.is_empty(), "{open:#?}");

            if is_cancelled {
                shop.saga().cancel("by an operator").await.expect("cancelled");
            }
            shop.reach(SagaState::Ended).await;
            let ended = lost(&shop).await;
            assert_eq!(ended.undecided, []);
            assert_eq!(ended.jobs, if is_cancelled { open.undecided } else { Vec::new() });
        });
    }
}

#[test]
fn a_restored_callee_has_lost_a_send_but_not_a_saga_of_its_backup() {
    run(1, async |host| {
        let mut shop = Shop::start(&host, function!(|saga| saga.send(Transfer(30)).await)).await;
        shop.assert_running_for(SECOND).await;
        shop.back_up(PAYMENTS).await;
        assert_eq!(shop.flow(2 * MINUTE).await, Ok(7));
        for cents in [3, 2000] {
            shop.node(ORDERS).send(Transact::SendCharge(cents)).await.expect("sent");
        }
        shop.pass(SECOND).await;
        restore_and_resume(&mut shop, PAYMENTS).await;

        let resumed = shop.node(ORDERS).import("payments").resume().await.expect("resumed");
        let [job] = &resumed.jobs[..] else { panic!("{resumed:#?}") };
        assert_eq!((job.lost_by, job.command.as_deref()), (LostBy::Callee, Some("pay.charge")));
        shop.restart(ORDERS).await;
        assert_eq!(lost(&shop).await.jobs, resumed.jobs);

        // The job is listed for 90 days.
        let clock = shop.machines.host(ORDERS);
        clock.step_wall(89 * DAY);
        shop.node(ORDERS).import("payments").resume().await.expect("resumed");
        assert_eq!(lost(&shop).await.jobs, resumed.jobs);
        clock.step_wall(DAY);
        assert_eq!(lost(&shop).await.jobs, []);

        // The next resumption deletes it, so it stays away even if the clock is set back.
        shop.node(ORDERS).import("payments").resume().await.expect("resumed");
        clock.step_wall_back(90 * DAY);
        assert_eq!(lost(&shop).await.jobs, []);
    });
}

#[test]
fn each_node_of_a_callee_records_the_sender() {
    run(1, async |host| {
        let mut shop = Shop::new(&host, function!(|_| Ok(0)));
        let payments = |_| {
            Catga::builder().service(|_| Payments(Default::default())).export(export(&shop.calls))
        };
        let cluster = TestCluster::on_raft(&host, 2, 3);
        let nodes = cluster.start_all(payments).await;
        shop.restart(ORDERS).await;
        shop.pass(10 * SECOND).await;
        shop.back_up(ORDERS).await;
        for cents in 1..=12 {
            shop.node(ORDERS).send(Transact::SendCharge(cents)).await.expect("sent");
            shop.pass(SECOND).await;
        }
        assert_eq!(charges(&nodes[0]).await.len(), 12, "{:?}", shop.node(ORDERS).health());
        restore_and_resume(&mut shop, ORDERS).await;
        assert_eq!(lost(&shop).await.jobs.len(), 12);
    });
}

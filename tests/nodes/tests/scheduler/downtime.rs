//! Timers count the time in which no node runs.

use catga_tests::office::*;
use catga_tests::shop::shop;
use catga_tests::{TestCluster, leader};

const SLEEPER: Function = function!(|saga, _, _| {
    saga.sleep(50 * MINUTE).await;
    saga.send(note("woken")).await
});

async fn stop_for(app: &mut TestApp, time: Duration) {
    app.power_cut().await;
    app.pass(time).await;
    app.restart().await;
}

#[test]
fn a_timer_counts_each_downtime_after_it_was_set_and_no_earlier_one() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, SLEEPER).await;
        app.begin().await;
        let sent = app.transact(|tx| {
            tx.send(note("overdue")).after(MINUTE);
            tx.send(note("first")).after(40 * MINUTE);
        });
        sent.await.expect("sent");
        stop_for(&mut app, 20 * MINUTE).await;
        app.transact(|tx| _ = tx.send(note("second")).after(25 * MINUTE)).await.expect("sent");
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["overdue"]);
        stop_for(&mut app, 10 * MINUTE).await;
        let mut counts = Vec::new();
        for minutes in [9, 2, 3, 2, 3, 2] {
            app.pass(minutes * MINUTE).await;
            counts.push(app.notes().await.len());
        }
        assert_eq!(counts, [1, 2, 2, 3, 3, 4], "at the minutes 39, 41, 44, 46, 49 and 51");
        assert_eq!(app.notes().await, ["overdue", "first", "second", "woken"]);
    });
}

fn reports_downtime(node: &Node) -> bool {
    node.health().findings.iter().any(|it| it.code == "downtime-not-counted")
}

/// The notes of a cluster that starts an hour after it has set a timer of 30 minutes, and whether it reports that the
/// timer is late.
fn after_an_outage(errors: [Duration; 3]) -> (Vec<String>, bool) {
    run(1, async move |host| {
        let (cluster, partner) = (TestCluster::on_raft(&host, 1, 3), Partner::new(&host));
        let builder = |_| {
            let office = Office { partner: partner.clone(), function: SLEEPER };
            shop().service(|_| office)
        };
        let mut nodes = cluster.start_all_with(builder, with_rare_heartbeats).await;
        partner.set_transaction(|tx| {
            tx.send(note("sent")).after(30 * MINUTE);
            ok("")
        });
        nodes[leader(&nodes)].send(Transact {}).await.expect("sent");
        let follower = (leader(&nodes) + 1) % 3;
        cluster.power_cycle(follower).await;
        host.advance(35 * SECOND).await;
        let config = with_rare_heartbeats(cluster.config(follower));
        let restarted = cluster.start_with(follower, builder(follower), config).await;
        nodes[follower] = restarted.expect("it starts");
        host.advance(17 * SECOND).await;
        assert!(!nodes.iter().any(reports_downtime), "the leader has run all the time");
        for (number, error) in errors.into_iter().enumerate() {
            cluster.power_cycle(number).await;
            cluster.host(number).step_wall(HOUR + error);
        }
        drop(nodes);
        let nodes = cluster.start_all_with(builder, with_rare_heartbeats).await;
        host.advance(17 * SECOND).await;
        (notes(&nodes[0]).await, nodes.iter().any(reports_downtime))
    })
}

#[test]
fn a_cluster_counts_a_downtime_if_its_clocks_agree_and_reports_it_otherwise() {
    assert_eq!(after_an_outage([Duration::ZERO; 3]), (vec!["sent".to_owned()], false));
    assert_eq!(after_an_outage([Duration::ZERO, HOUR, 2 * HOUR]), (Vec::new(), true));
}

#[test]
fn timers_keep_their_order_after_a_downtime_that_is_longer_than_the_journal_is_old() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            match select(saga.sleep(30 * MINUTE), saga.sleep(15 * MINUTE)).await {
                Either::Left(_) => ok("later"),
                Either::Right(_) => ok("earlier"),
            }
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.power_cut().await;
        app.pass(2 * HOUR).await;
        app.restart().await;
        assert_eq!(app.answer().await, ok("earlier"));
    });
}

#[test]
fn a_downtime_without_timers_is_not_reported_later() {
    run(1, async |host| {
        let (cluster, partner) = (TestCluster::on_raft(&host, 1, 3), Partner::new(&host));
        let builder = |_| {
            let office = Office { partner: partner.clone(), function: SLEEPER };
            shop().service(|_| office)
        };
        let nodes = cluster.start_all(builder).await;
        partner.set_transaction(|tx| {
            tx.send(note("sent")).after(SECOND);
            ok("")
        });
        nodes[0].send(Transact {}).await.expect("sent");
        host.advance(2 * SECOND).await;
        for number in 0..3 {
            cluster.power_cycle(number).await;
            cluster.host(number).step_wall(HOUR);
        }
        drop(nodes);
        let nodes = cluster.start_all(builder).await;
        host.advance(SECOND).await;
        // A retry waits like a timer, but records no reading of the clocks.
        partner.fail_only(&["a"]);
        partner.set_transaction(|tx| {
            tx.send(tell("a"));
            ok("")
        });
        nodes[0].send(Transact {}).await.expect("sent");
        host.advance(5 * SECOND).await;
        let follower = (leader(&nodes) + 1) % 3;
        cluster.power_cycle(follower).await;
        let restarted = cluster.start(follower, builder(follower)).await;
        host.advance(17 * SECOND).await;
        assert!(!reports_downtime(&restarted));
    });
}

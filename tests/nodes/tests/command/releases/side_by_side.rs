//! Releases with other schemas of an event run side by side.

mod fleet;
mod mishaps;
mod tills;

use catga::FaultCode;
use catga::admin::MembershipError;
use catga_testkit::run;
use catga_tests::name;

use self::fleet::{Fleet, LOGS, Log};
use self::tills::{Parts, Pay, SCHEMAS, second};

const WHOLE: [Parts; 3] = [Parts::All; 3];

/// Asserts that the newest event is of `release`, as the node `number` sees it.
async fn assert_writes(fleet: &Fleet, number: usize, release: usize) {
    let (name, version) = fleet.last_schema(number).await;
    assert_eq!((&*name, version), SCHEMAS[release]);
}

async fn assert_leadership_rests(fleet: &Fleet, number: usize) {
    fleet.pass(1).await;
    let term = fleet.node(number).cluster().status().term;
    fleet.pass(3).await;
    assert_eq!(fleet.node(number).cluster().status().term, term);
}

#[test]
fn three_changes_in_a_row_fail_no_request() {
    for log in LOGS {
        run(1, async |host| {
            let fleet = Fleet::new(&host, log, WHOLE).start_all([0; 3]).await;
            let steps = async {
                for (release, order) in [(1, [0, 1, 2]), (2, [2, 1, 0]), (3, [1, 0, 2])] {
                    for number in order {
                        fleet.pass(1).await;
                        assert_writes(&fleet, number, release - 1).await;
                        fleet.replace(number, release).await;
                    }
                    fleet.wait_until_written(order[0], release).await;
                }
            };
            Box::pin(fleet.under_load(steps)).await;
            assert!((0..3).all(|number| fleet.node(number).health().degraded.is_empty()));
        });
    }
}

#[test]
fn a_newer_node_returns_the_leadership_and_says_what_it_holds_back() {
    for log in LOGS {
        run(2, async |host| {
            let fleet = Fleet::new(&host, log, [Parts::Aggregate; 3]).start_all([0, 1, 1]).await;
            // A newer node leads meanwhile, and records nothing.
            fleet.replace(0, 0).await;
            let steps = async {
                assert_leadership_rests(&fleet, 0).await;
            };
            Box::pin(fleet.under_load(steps)).await;
            assert!(fleet.node(0).cluster().status().is_leader);
            assert_writes(&fleet, 0, 0).await;

            let why = "node1 runs an older release, which cannot read `till.paid` version 2";
            let health = fleet.node(1).health();
            assert!(health.ready && health.degraded[0].starts_with(why), "{health:?}");
            for asked in [0, 1] {
                let refused = fleet.node(asked).cluster().lead(name(1)).await;
                assert_eq!(
                    refused,
                    Err(MembershipError::Refused(format!("node2 cannot lead: {why}")))
                );
            }
            let publish = async || fleet.node(1).publish(second::Paid::new(0, 100)).await;
            let fault = publish().await.expect_err("the first node could not read it");
            assert_eq!(fault.code(), FaultCode::UpgradePending);
            assert!(fault.message().contains(why), "{fault}");

            fleet.replace(0, 1).await;
            fleet.node(0).cluster().lead(name(0)).await.expect("it leads");
            assert_eq!(publish().await, Ok(()));
        });
    }
}

#[test]
fn the_last_older_node_can_be_removed_although_it_leads() {
    run(2, async |host| {
        let fleet = Fleet::new(&host, Log::Raft, WHOLE).start_all([0, 1, 1]).await;
        assert_leadership_rests(&fleet, 0).await;
        fleet.node(1).cluster().remove(name(0)).await.expect("it is removed");
        fleet.pass(1).await;
        assert_eq!(fleet.node(1).cluster().status().members.len(), 2);
    });
}

#[test]
fn another_older_node_takes_over_from_a_killed_leader() {
    for log in LOGS {
        run(3, async |host| {
            let fleet = Fleet::new(&host, log, WHOLE).start_all([0, 1, 0]).await;
            let steps = async {
                fleet.kill(0).await;
                fleet.pass(6).await;
            };
            Box::pin(fleet.under_load(steps)).await;
            assert!(fleet.node(2).cluster().status().is_leader);
            assert_writes(&fleet, 2, 0).await;
        });
    }
}

/// The event is renamed, so the projection of the older release would skip it without an error.
#[test]
fn the_last_older_node_returns_to_newer_events_and_waits_for_its_upgrade() {
    for (log, is_killed) in [(Log::Raft, false), (Log::BalancedRaft, true), (Log::Server, false)] {
        run(4, async |host| {
            let fleet = Fleet::new(&host, log, WHOLE).start_all([1, 2, 2]).await;
            let steps = async {
                fleet.pass(1).await;
                assert_writes(&fleet, 1, 1).await;
                let older = if is_killed {
                    fleet.kill(0).await;
                    fleet.wait_until_written(1, 2).await;
                    fleet.start_aside(0, 1).await
                } else {
                    let older = fleet.take(0).await;
                    fleet.cluster.isolate(0);
                    fleet.wait_until_written(1, 2).await;
                    fleet.cluster.heal();
                    older
                };
                let is_outdated = || older.health().not_ready.concat().contains("newer release");
                fleet.cluster.wait_until("it has met the event", is_outdated).await;
                fleet.pass(1).await;
                let health = older.health();
                assert!(!health.ready, "{health:?}");
                let why = &health.not_ready[0];
                assert!(why.starts_with("the journal has `till.credited` version 1 from"), "{why}");
                assert!(why.ends_with("`till.paid` version 2: start the newer release"), "{why}");

                let refused = fleet.node(1).cluster().lead(name(0)).await;
                assert_eq!(
                    refused,
                    Err(MembershipError::Refused(format!("node1 cannot lead: {why}")))
                );
                older.shutdown().await;
                fleet.start(0, 2).await;
            };
            Box::pin(fleet.under_load(steps)).await;
        });
    }
}

#[test]
fn a_newer_node_that_was_cut_off_still_holds_its_events_back() {
    for log in [Log::BalancedRaft, Log::Server] {
        run(5, async |host| {
            let fleet = Fleet::new(&host, log, WHOLE).start_all([0, 0, 1]).await;
            let newer = fleet.take(2).await;
            fleet.cluster.isolate(2);
            fleet.pass(15).await;
            fleet.cluster.heal();
            while newer.send(Pay(0)).await.is_err() {
                fleet.cluster.wait_until("it is back", || newer.health().ready).await;
            }
            fleet.pass(1).await;
            assert_writes(&fleet, 0, 0).await;
        });
    }
}

#[test]
fn a_leader_without_handlers_leaves_the_commands_to_the_older_worker() {
    run(6, async |host| {
        let parts = [Parts::Projection, Parts::All, Parts::All];
        let fleet = Fleet::new(&host, Log::Server, parts).start_all([0, 1, 0]).await;
        let steps = async {
            fleet.pass(3).await;
            assert_writes(&fleet, 0, 0).await;
            // It cannot run the commands, so it does not hold the newer events back.
            let reader = fleet.take(0).await;
            fleet.replace(2, 1).await;
            fleet.pass(3).await;
            assert_writes(&fleet, 1, 1).await;
            assert!(!reader.health().ready && !reader.cluster().status().is_leader);
        };
        Box::pin(fleet.under_load(steps)).await;
    });
}

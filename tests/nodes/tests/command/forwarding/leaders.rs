//! Changing, overloaded and draining leaders.

use std::time::Duration;

use catga::errors::Outcome;
use catga::status::{MemberState, NodeState};
use catga::{FaultCode, Limits};
use catga_host::Host;
use catga_tests::shared_log::UnknownAppend;
use catga_tests::shop::{Runs, Sum, put, stock};
use catga_tests::simulated_peers::CallFailure;
use catga_tests::{NAMES, TestCluster, fault};

use crate::command::forwarding::fixture::{start, step};

#[test]
fn change_of_leader_only_delays_commands() {
    catga_testkit::run(5, async |host| {
        let (cluster, nodes, runs) = start(&host).await;
        // No leader for a while.
        cluster.log().elect(None);
        let sent = nodes[1].send(put("a", 1));
        let log = cluster.log().clone();
        let elect = async {
            host.sleep(Duration::from_secs(2)).await;
            log.elect(Some(2));
        };
        let (added, ()) = tokio::join!(sent, elect);
        assert_eq!(added.expect("added").before, 0);
        // The leader is deposed and does not answer.
        cluster.peers().lose([CallFailure::RequestLost, CallFailure::Delayed(1000)]);
        let sent = nodes[1].send(put("a", 2));
        let elect = async {
            host.sleep(Duration::from_millis(200)).await;
            cluster.log().elect(Some(0));
        };
        let (added, ()) = tokio::join!(sent, elect);
        assert_eq!(added.expect("added").before, 1);
        assert_eq!(runs.count(), 2);
    });
}

#[test]
fn command_does_not_wait_for_a_replaced_leader() {
    catga_testkit::run(5, async |host| {
        let (cluster, nodes, _runs) = start(&host).await;
        cluster.peers().lose([CallFailure::Delayed(8_000)]);
        let before = host.now();
        let sent = nodes[1].send(put("a", 1));
        let replace_leader = async {
            host.sleep(Duration::from_millis(200)).await;
            cluster.log().replace_leader(Some(2));
        };
        let (added, ()) = tokio::join!(sent, replace_leader);
        assert_eq!(added.expect("added").before, 0);
        assert!(host.now() - before < Duration::from_secs(1), "the first leader is not waited for");
    });
}

#[test]
fn deposed_leader_forwards_its_command() {
    catga_testkit::run(6, async |host| {
        let (cluster, [leader, _second, _third], runs) = start(&host).await;
        cluster.isolate(0);
        let sent = leader.send(put("a", 1));
        let depose = async {
            host.sleep(Duration::from_millis(100)).await;
            cluster.log().elect(Some(1));
            cluster.heal();
        };
        let (added, ()) = tokio::join!(sent, depose);
        assert_eq!(added.expect("added").before, 0);
        assert_eq!(runs.count(), 2, "once on each");
        // Unknown appends of a continuing leader.
        cluster.log().elect(Some(0));
        cluster.log().set_unknown_appends(0, [UnknownAppend::Lost, UnknownAppend::Committed]);
        assert_eq!(leader.send(put("a", 2)).await.expect("added").before, 1);
        assert_eq!(leader.send(put("a", 3)).await.expect("added").before, 3);
        assert_eq!(leader.ask(Sum).await, Ok(6));
        // The same through a follower.
        cluster.log().elect(Some(2));
        cluster.log().set_unknown_appends(2, [UnknownAppend::Lost, UnknownAppend::Committed]);
        assert_eq!(leader.send(put("a", 4)).await.expect("added").before, 6);
        assert_eq!(leader.send(put("a", 5)).await.expect("added").before, 10);
        assert_eq!(leader.ask(Sum).await, Ok(15));
    });
}

#[test]
fn overloaded_leader_rejects_without_executing() {
    catga_testkit::run(10, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        let builder = |number| {
            let mut limits = Limits::default();
            if number == 0 {
                limits.in_flight = 1;
            }
            stock(NAMES[number], &runs).limits(limits)
        };
        let [leader, follower, _other] = cluster.start_all(builder).await;
        // A command that waits for the log uses up the leader's limit.
        cluster.isolate(0);
        let mut busy = Box::pin(leader.send(put("a", 1)).into_future());
        assert!(futures_util::poll!(&mut busy).is_pending());
        step().await;
        assert!(futures_util::poll!(&mut busy).is_pending());
        let overloaded = {
            let log = cluster.log().clone();
            let heal = async {
                step().await;
                // Reachable again, while the append still waits.
                log.heal();
            };
            let (answer, ()) = tokio::join!(follower.send(put("a", 2)), heal);
            fault(answer)
        };
        assert_eq!(overloaded.code(), FaultCode::Overloaded);
        assert_eq!(overloaded.outcome(), Outcome::NotExecuted);
        assert!(overloaded.is_retryable());
        assert_eq!(runs.count(), 1);
    });
}

#[test]
fn draining_leader_transfers_leadership() {
    catga_testkit::run(11, async |host| {
        let (cluster, [leader, follower, _other], runs) = start(&host).await;
        let (drained, added) = tokio::join!(leader.shutdown(), follower.send(put("a", 1)));
        assert!(drained);
        assert_eq!(added.expect("added").before, 0);
        assert_eq!(cluster.log().leader(), Some(1), "leadership was handed over");
        assert_eq!(runs.count(), 1);
        let late = fault(leader.send(put("a", 1)).await);
        assert_eq!(late.code(), FaultCode::ShuttingDown);
    });
}

#[test]
fn status_shows_members_and_missing_quorum() {
    catga_testkit::run(16, async |host| {
        let (cluster, [leader, follower, _other], _) = start(&host).await;
        cluster.isolate(2);
        let status = follower.cluster().status();
        assert_eq!(status.state, NodeState::Follower);
        let seen: Vec<_> = status.members.iter().map(|it| (it.state, it.is_leader)).collect();
        let available = MemberState::Available;
        let unreachable = MemberState::Unreachable;
        assert_eq!(seen, [(available, true), (available, false), (unreachable, false)]);
        assert_eq!(leader.cluster().status().state, NodeState::Leader);
        cluster.log().elect(None);
        assert_eq!(follower.cluster().status().state, NodeState::NoQuorum);
        assert!(follower.health().ready, "commands wait for the next leader");
    });
}

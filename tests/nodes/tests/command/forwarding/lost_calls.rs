//! Lost requests to the leader and lost answers.

use std::time::Duration;

use catga::FaultCode;
use catga::errors::Outcome;
use catga::prelude::*;
use catga_host::Host;
use catga_tests::fault;
use catga_tests::shop::{Sum, put};
use catga_tests::simulated_peers::CallFailure;

use crate::command::forwarding::fixture::{position_of, start};

#[test]
fn lost_answer_is_requested_again_with_the_same_id() {
    catga_testkit::run(3, async |host| {
        let (cluster, [_leader, follower, _other], runs) = start(&host).await;
        // Prevent the node from seeing the effect itself.
        cluster.log().set_lagging(1, true);
        cluster.peers().lose([
            CallFailure::AnswerLost,
            CallFailure::RequestLost,
            CallFailure::NotSent,
        ]);
        let replied = follower.send(put("a", 3)).reported().await;
        assert_eq!(replied.answer.clone().expect("added").before, 0);
        assert_eq!(runs.count(), 1, "the second request found the effect");
        assert!(!replied.report.expect("a report").visible, "it does not show it in time");
        cluster.log().set_lagging(1, false);
        assert_eq!(follower.ask(Sum).after(position_of(&replied)).await, Ok(3));
    });
}

#[test]
fn follower_answers_from_its_own_log_if_the_leader_dies() {
    catga_testkit::run(4, async |host| {
        let (cluster, [_leader, follower, _other], runs) = start(&host).await;
        cluster.peers().lose([CallFailure::Timeout]);
        let before = host.now();
        let added = follower.send(put("a", 3)).await.expect("added");
        assert_eq!((added.before, runs.count()), (0, 1));
        assert!(
            host.now() - before < Duration::from_millis(50),
            "the dead leader is not waited for"
        );
        assert_eq!(cluster.peers().calls(), 3, "no request was repeated");
    });
}

#[test]
fn not_executed_is_reported_only_if_certain() {
    catga_testkit::run(7, async |host| {
        let (cluster, [_leader, follower, _other], runs) = start(&host).await;
        let second = Duration::from_secs(1);
        cluster.log().elect(None);
        let before = host.now();
        let none = fault(follower.send(put("a", 1)).deadline(second).await);
        assert_eq!(none.code(), FaultCode::DeadlineBeforeStart);
        assert_eq!(none.outcome(), Outcome::NotExecuted);
        assert!(host.now() - before < second + Duration::from_millis(10));
        // The leader is known, but unreachable.
        cluster.log().elect(Some(0));
        cluster.isolate(0);
        let unreached = fault(follower.send(put("a", 1)).deadline(second).await);
        assert_eq!(unreached.outcome(), Outcome::NotExecuted);
        assert!(unreached.message().contains("the request was not sent to node1"), "{unreached}");
        cluster.heal();
        assert_eq!(runs.count(), 0);
        // One request may have arrived, although the later ones certainly did not.
        cluster.peers().lose([CallFailure::RequestLost]);
        cluster.peers().lose(vec![CallFailure::NotSent; 1000]);
        let replied = follower.send(put("a", 1)).deadline(second).reported().await;
        let id = replied.report.expect("a report").message_id;
        let unknown = fault(replied.answer);
        assert_eq!(unknown.code(), FaultCode::DeadlineInDoubt);
        assert_eq!(unknown.outcome(), Outcome::Unknown);
        assert!(unknown.message().contains("`Idempotency-Key` over HTTP"), "{unknown}");
        cluster.peers().lose([]);
        cluster.log().elect(Some(1));
        assert_eq!(follower.send(put("a", 1)).id(id).await.expect("a retry is safe").before, 0);
        assert_eq!(runs.count(), 1);
    });
}

#[test]
fn retries_are_paced() {
    catga_testkit::run(8, async |host| {
        let (cluster, [_leader, follower, _other], _) = start(&host).await;
        let before = cluster.peers().calls();
        cluster.peers().lose(vec![CallFailure::NotSent; 10_000]);
        fault(follower.send(put("a", 1)).await);
        let calls = cluster.peers().calls() - before;
        assert!((100..250).contains(&calls), "{calls} calls in ten seconds");
    });
}

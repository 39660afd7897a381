//! Answers are the same at every node.

use catga::errors::Outcome;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::{Failure, FaultCode};
use catga_tests::shared_log::UnknownAppend;
use catga_tests::shop::{Runs, StockAdded, StockError, Sum, put, stock};
use catga_tests::simulated_peers::CallFailure;
use catga_tests::{TestCluster, fault};

use crate::command::forwarding::fixture::{position_of, start};

#[test]
fn follower_answers_and_shows_the_effect() {
    catga_testkit::run(1, async |host| {
        let (cluster, [leader, follower, other], runs) = start(&host).await;
        host.set_wall(catga_testkit::time("2027-03-04T05:06:07Z"));
        let replied = follower.send(put("a", 3)).reported().await;
        let added = replied.answer.clone().expect("added");
        assert_eq!((added.before, runs.count()), (0, 1));
        assert_eq!(added.at.to_string(), "2027-03-04T05:06:07.000Z");
        assert!(replied.report.expect("a report").visible);
        assert_eq!(
            follower.ask(Sum).level(ReadLevel::Local).await,
            Ok(3),
            "it reads its own write"
        );
        let seen = position_of(&replied);
        assert_eq!(other.ask(Sum).level(ReadLevel::Session).after(seen).await, Ok(3));
        assert_eq!(leader.send(put("a", 4)).await.expect("added").before, 3);
        assert_eq!(other.ask(Sum).level(ReadLevel::Linearizable).await, Ok(7));
        assert_eq!(cluster.peers().calls(), 3, "two sessions and one command");
    });
}

#[test]
fn rejections_and_keys_are_the_same_at_every_node() {
    catga_testkit::run(2, async |host| {
        let (_cluster, nodes, runs) = start(&host).await;
        for node in &nodes {
            let refused = node.send(put("a", 1001)).key("k").await;
            assert_eq!(refused, Err(Failure::Domain(StockError::TooMuch(1001))));
        }
        assert_eq!(runs.count(), 1, "the first refusal is recorded, and heard again");
        let first = nodes[1].send(put("a", 5)).key("five").reported().await;
        let again = nodes[2].send(put("a", 5)).key("five").reported().await;
        assert_eq!(first.answer, again.answer);
        assert_eq!(position_of(&first), position_of(&again));
        assert_eq!(first.report.map(|it| it.message_id), again.report.map(|it| it.message_id));
        let other = fault(nodes[2].send(put("a", 6)).key("five").await);
        assert_eq!(other.code(), FaultCode::PayloadMismatch);
        // Message ids are known at every node as well.
        let id = first.report.expect("a report").message_id;
        assert_eq!(nodes[2].send(put("a", 5)).id(id).await, first.answer);
        assert_eq!(nodes[0].send(put("a", 5)).id(id).await, first.answer);
        assert_eq!(runs.count(), 2);
    });
}

#[test]
fn command_unknown_to_the_leader_is_rejected() {
    catga_testkit::run(12, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        let _older = cluster.start(0, Catga::builder()).await;

        let newer = cluster.start(1, stock("node2", &runs)).await;
        let unknown = fault(newer.send(put("a", 1)).await);
        assert_eq!(unknown.code(), FaultCode::NoHandler);
        assert_eq!(unknown.outcome(), Outcome::NotExecuted);
        assert!(unknown.message().contains("the leader node1 has no handler"), "{unknown}");
        cluster.log().elect(Some(1));
        assert_eq!(newer.send(put("a", 1)).await.expect("added").before, 0);
    });
}

#[test]
fn published_event_is_forwarded_to_the_leader() {
    catga_testkit::run(13, async |host| {
        let (cluster, [leader, follower, _other], _) = start(&host).await;
        let grown = || StockAdded { shelf: "b".to_owned(), amount: 2 };
        follower.publish(grown()).await.expect("published");
        assert_eq!(follower.position(), leader.position(), "it shows it");
        cluster.peers().lose([CallFailure::AnswerLost, CallFailure::RequestLost]);
        cluster.log().set_lagging(1, true);
        follower.publish(grown()).await.expect("published");
        cluster.log().set_lagging(1, false);
        cluster.log().set_unknown_appends(0, [UnknownAppend::Committed]);
        follower.publish(grown()).await.expect("published");
        leader.publish(grown()).await.expect("published");
        assert_eq!(leader.ask(Sum).level(ReadLevel::Linearizable).await, Ok(8));
    });
}

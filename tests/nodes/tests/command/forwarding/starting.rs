//! Starts and restarts of nodes.

use std::time::Duration;

use catga::errors::Outcome;
use catga::messages::MessageId;
use catga::prelude::*;
use catga::{FaultCode, Limits};
use catga_host::Host;
use catga_tests::shop::{Runs, Sum, put, stock};
use catga_tests::{TestCluster, fault};

use crate::command::forwarding::fixture::start;

#[test]
fn id_of_a_closed_session_is_expired_at_every_leader() {
    catga_testkit::run(9, async |host| {
        let (cluster, [_leader, follower, other], runs) = start(&host).await;
        let first = follower.send(put("a", 1)).reported().await;
        let id = first.report.expect("a report").message_id;
        // A restart of the node closes the session.
        follower.shutdown().await;

        let again = cluster.start(1, stock("node2", &runs)).await;
        cluster.log().elect(Some(2));
        let expired = fault(again.send(put("a", 1)).id(id).await);
        assert_eq!((expired.code(), expired.outcome()), (FaultCode::Expired, Outcome::Unknown));
        let expired = fault(other.send(put("a", 1)).id(id).await);
        assert_eq!(expired.code(), FaultCode::Expired);
        let unknown = MessageId::new(id.session, 1 << 40);
        assert_eq!(fault(again.send(put("a", 1)).id(unknown).await).code(), FaultCode::Expired);
        assert_eq!(runs.count(), 1);
    });
}

#[test]
fn start_waits_for_a_leader_until_a_timeout() {
    catga_testkit::run(14, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        cluster.log().elect(None);
        let mut limits = Limits::default();
        limits.start_wait = Duration::from_secs(5);
        let started = cluster.try_start(1, Catga::builder().limits(limits.clone()));
        let error = started.await.expect_err("there is no leader").to_string();
        assert!(error.contains("no leader accepted this node within 5s"), "{error}");
        let elect = async {
            host.sleep(Duration::from_secs(3)).await;
            cluster.log().elect(Some(1));
        };
        let started = cluster.start(1, stock("node2", &runs).limits(limits));
        let (node, ()) = tokio::join!(started, elect);
        assert_eq!(node.send(put("a", 1)).await.expect("added").before, 0);
    });
}

#[test]
fn restarted_node_serves_no_stale_reads() {
    catga_testkit::run(15, async |host| {
        let (cluster, [leader, follower, _other], runs) = start(&host).await;
        follower.shutdown().await;
        leader.send(put("a", 9)).await.expect("added");
        cluster.log().set_lagging(1, true);
        let heal = async {
            host.sleep(Duration::from_secs(3)).await;
            cluster.log().set_lagging(1, false);
        };
        let before = host.now();

        let started = cluster.start(1, stock("node2", &runs));
        let (node, ()) = tokio::join!(started, heal);
        assert!(host.now() - before >= Duration::from_secs(3));
        assert_eq!(
            node.ask(Sum).level(catga::read_models::ReadLevel::Local).await,
            Ok(9),
            "the first local read shows it"
        );
    });
}

//! Concurrent commands are forwarded to the leader in batches, and do not delay each other.

use std::sync::Arc;

use std::time::Duration;

use catga::Failure;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::shop::{Runs, StockAdded, Sum, Total, stock_reader};
use catga_tests::simulated_peers::CallFailure;
use catga_tests::{NAMES, TestCluster, ms};
use futures_util::FutureExt;
use futures_util::future::join_all;

/// Adds an item after a delay, and returns the number of its run.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "bell.ring", reply = usize, error = BellError)]
struct Ring {
    after_ms: u64,
    /// Rejects with a transient error, which is not recorded.
    busy: bool,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
enum BellError {
    #[error("it is being cleaned")]
    #[rejection(transient)]
    Busy,
}

struct Bells {
    /// A command is answered once the views of its service show it.
    _total: View<Total>,
    node: &'static str,
    runs: Runs,
}

#[service]
impl Bells {
    async fn ring(&self, cmd: Ring, tx: &mut Tx) -> Answer<usize, BellError> {
        let run = self.runs.count();
        self.runs.note("ring", self.node);
        if cmd.after_ms > 0 {
            tokio::time::sleep(ms(cmd.after_ms)).await;
        }
        if cmd.busy {
            return Err(BellError::Busy.into());
        }
        tx.create(StockAdded::on_new_shelf(tx))?;
        Ok(run)
    }
}

/// A busy leader delays the notices of commits, but not for a follower whose callers wait for them.
#[test]
fn commands_in_a_row_are_as_fast_at_a_follower_of_raft() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let builder = |number: usize| {
            cluster.host(number).disk().set_sync_time(ms(1)..=ms(1));
            let (node, runs) = (NAMES[number], Runs::default());
            stock_reader().service(move |n| Bells { _total: n.projection(), node, runs })
        };
        let nodes = cluster.start_all(builder).await;
        cluster.network().set_latency(Duration::ZERO..=Duration::ZERO);
        let time_at = async |number: usize| {
            let start = host.now();
            for _ in 0..50 {
                nodes[number % 3].send(Ring { after_ms: 0, busy: false }).await.expect("rung");
            }
            host.now() - start
        };
        let leader = catga_tests::leader(&nodes);
        let (at_leader, at_follower) = (time_at(leader).await, time_at(leader + 1).await);
        assert!(at_follower <= at_leader + ms(10), "{at_follower:?} against {at_leader:?}");
    });
}

async fn start(host: &Arc<VirtualHost>) -> (TestCluster, [Node; 3], Runs) {
    let (cluster, runs) = (TestCluster::in_memory(host), Runs::default());
    let builder = |number: usize| {
        let (node, runs) = (NAMES[number], runs.clone());
        stock_reader().service(move |n| Bells { _total: n.projection(), node, runs })
    };
    let nodes = cluster.start_all(builder).await;
    (cluster, nodes, runs)
}

const RING: Ring = Ring { after_ms: 0, busy: false };

#[test]
fn concurrent_commands_share_a_request() {
    catga_testkit::run(1, async |host| {
        let (cluster, nodes, _) = start(&host).await;
        let before = cluster.peers().calls();
        let answers = join_all((0..50).map(|_| nodes[1].send(RING).into_future())).await;
        let mut runs: Vec<usize> = answers.into_iter().map(|it| it.expect("rung")).collect();
        runs.sort_unstable();
        assert_eq!(runs, Vec::from_iter(0..50), "each has the answer of its own run");
        assert_eq!(cluster.peers().calls() - before, 1);
        let many = (0..200).map(|_| nodes[1].send(RING).into_future());
        assert!(join_all(many).await.iter().all(Result::is_ok));
        assert_eq!(cluster.peers().calls() - before, 1 + 4, "at most 64 go together");
        assert_eq!(nodes[1].ask(Sum).await, Ok(250));
    });
}

#[test]
fn slow_command_does_not_delay_its_batch() {
    catga_testkit::run(2, async |host| {
        let (_cluster, nodes, runs) = start(&host).await;
        let began = host.now();
        let took = async |ring: Ring| {
            let answer = nodes[1].send(ring).await;
            (answer, (host.now() - began).as_millis())
        };
        let slow = Ring { after_ms: 400, busy: false };
        let busy = Ring { after_ms: 0, busy: true };
        let (slow, quick, busy) = futures_util::join!(took(slow), took(RING), took(busy));
        assert!(matches!(slow, (Ok(0), 400..=410)), "{slow:?}");
        assert!(matches!(quick, (Ok(1), 0..=5)), "its own node has applied it: {quick:?}");
        assert!(matches!(busy, (Err(Failure::Domain(BellError::Busy)), 0..=30)), "{busy:?}");
        assert_eq!(runs.count(), 4, "the busy one runs again once the leadership is confirmed");
        assert_eq!(nodes[1].ask(Sum).await, Ok(2));
    });
}

#[test]
fn lost_batch_is_retried_without_duplicates() {
    for loss in [
        CallFailure::NotSent,
        CallFailure::RequestLost,
        CallFailure::AnswerLost,
        CallFailure::Delayed(700),
    ] {
        catga_testkit::run(3, async move |host| {
            let (cluster, nodes, _) = start(&host).await;
            cluster.peers().lose([loss]);
            let many = (0..20).map(|_| nodes[1].send(RING).into_future());
            assert!(join_all(many).await.iter().all(Result::is_ok), "after {loss:?}");
            assert_eq!(nodes[1].ask(Sum).await, Ok(20), "after {loss:?}");
            host.sleep(Duration::from_secs(1)).await;
            assert_eq!(nodes[1].ask(Sum).await, Ok(20), "after {loss:?}");
        });
    }
}

#[test]
fn cancelled_command_is_not_sent() {
    catga_testkit::run(4, async |host| {
        let (cluster, nodes, runs) = start(&host).await;
        let before = cluster.peers().calls();
        let mut given_up = Box::pin(nodes[1].send(RING).into_future());
        assert!((&mut given_up).now_or_never().is_none());
        drop(given_up);
        host.sleep(Duration::from_secs(1)).await;
        assert_eq!((cluster.peers().calls() - before, runs.count()), (0, 0));
    });
}

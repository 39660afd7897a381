//! The tasks of a node belong to its machine: they pause and crash with it.

use std::time::Duration;

use catga_host::timeout;
use catga_journal::Log;
use openraft::async_runtime::WatchReceiver;

use crate::support::{Cluster, simulate};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn raft_pauses_and_resumes_with_its_machine() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(1, 1).await;
        let (machine, log) = (&cluster.hosts[0], cluster.at(0));
        machine.advance(SECOND).await;
        let before = log.progress().applied;
        machine.pause();
        // Only openraft's core is called: it needs no disk and no applier.
        let asked = timeout(&**machine, 60 * SECOND, log.raft().is_initialized()).await;
        asked.expect_err("a paused node does not answer");
        let written = timeout(&**machine, 60 * SECOND, log.raft().write_blank()).await;
        written.expect_err("a paused node does not answer");
        assert_eq!(log.progress().applied, before);
        machine.resume();
        log.raft().write_blank().await.expect("it leads, and answers");
        let both = before.map(|before| before + 2);
        assert_eq!(log.progress().applied, both, "the write of the paused node is applied too");
    });
}

#[test]
fn raft_stops_with_its_machine_and_restarts_on_its_data() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(1, 1).await;
        let machine = &cluster.hosts[0];
        for paused in [false, true] {
            let log = cluster.at(0);
            let mut metrics = log.raft().metrics();
            if paused {
                machine.pause();
            }
            cluster.stop(0, false).await;
            // openraft dropped its metrics, so its task is gone.
            while metrics.changed().await.is_ok() {}
            log.raft().write_blank().await.expect_err("the node has crashed");
            assert_eq!(machine.tasks(), [""; 0]);
            cluster.start(0).await;
            cluster.wait_for("a leader", || cluster.leader().is_some()).await;
            cluster.at(0).read_index().await.expect("it leads again on the same data");
        }
    });
}

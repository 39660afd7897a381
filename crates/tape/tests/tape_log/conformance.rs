//! The conformance suite of logs.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_journal::Log;
use catga_journal::conformance::{Abilities, Finding, LogHarness, Recorder, log_faults, log_suite};
use catga_tape::TapeLog;
use catga_tape::simulated::Faults;
use catga_virtual_host::run;

use crate::cluster::{Cluster, ms, name};

const ENTRY_BYTES_MAX: usize = 400_000;

struct Harness(Cluster);

impl Harness {
    fn new(nodes: usize, seed: u64, faults: Faults) -> Self {
        let mut cluster = Cluster::new(nodes, seed);
        cluster.server.set_faults(faults);
        cluster.configure = |options| {
            options.entry_bytes_max = ENTRY_BYTES_MAX;
            // A comparison must be able to end between two broken reads.
            options.retained_bytes = 16 << 10;
        };
        Self(cluster)
    }
}

impl LogHarness for Harness {
    type Log = TapeLog;

    fn nodes(&self) -> usize {
        self.0.logs.len()
    }

    fn host(&self) -> Arc<dyn Host> {
        self.0.host.clone()
    }

    fn abilities(&self) -> Abilities {
        Abilities { isolate: self.nodes() > 2, crash: true, install: self.nodes() > 1 }
    }

    fn largest_entry(&self) -> Option<usize> {
        Some(ENTRY_BYTES_MAX)
    }

    async fn open(&mut self, recorder: &Recorder) {
        self.0.recorder = recorder.clone();
        let starts: Vec<_> =
            (0..self.nodes()).map(|node| self.0.launch(node, name(node))).collect();
        for (node, start) in starts.into_iter().enumerate() {
            self.0.logs[node] = Some(Arc::new(start.await.expect("a machine").expect("a start")));
        }
    }

    fn log(&self, node: usize) -> Option<Arc<TapeLog>> {
        self.0.logs[node].clone()
    }

    async fn isolate(&mut self, node: usize) {
        self.0.server.isolate(&name(node));
    }

    async fn heal(&mut self) {
        self.0.server.heal();
    }

    async fn crash(&mut self, node: usize) {
        self.0.crash(node).await;
    }

    async fn restart(&mut self, node: usize, _: &Recorder) {
        self.0.start(node).await;
    }

    async fn install_snapshot(&mut self, node: usize) {
        let cluster = &self.0;
        cluster.server.isolate_from_store(&name(node));
        let (other, end) = (cluster.log((node + 1) % self.nodes()), cluster.end());
        let (mut read, deadline) = (0, cluster.host.now() + Duration::from_secs(300));
        let check_time = || assert!(cluster.host.now() < deadline, "the nodes do not catch up");
        while read < end + 3 {
            check_time();
            read = other.read_index().await.map_or(0, |index| index.index);
        }
        cluster.server.cut(read);
        cluster.server.heal();
        // The suite may crash any node next, so each must have the state below the cut.
        for node in 0..self.nodes() {
            while cluster.log(node).read_index().await.is_err() {
                check_time();
                cluster.host.advance(ms(1)).await;
            }
        }
    }
}

/// Returns the number of checks that do not apply.
fn suite(nodes: usize, faults: Faults) -> usize {
    run(1, async |_| {
        let seed = Cell::new(0);
        let harness = || Harness::new(nodes, seed.replace(seed.get() + 1), faults);
        let report = Box::pin(log_suite(harness)).await;
        report.assert_kept();
        report.not_applicable().count()
    })
}

#[test]
fn three_nodes_pass_log_suite() {
    assert_eq!(suite(3, Faults::default()), 0);
}

#[test]
fn three_nodes_pass_log_suite_on_a_faulty_server() {
    assert_eq!(suite(3, Faults::ALL), 0);
}

#[test]
fn single_node_passes_log_suite() {
    // Isolation and snapshot transfer need several nodes.
    assert_eq!(suite(1, Faults::default()), 2);
}

#[test]
fn three_nodes_pass_fault_suite() {
    for seed in 0..crate::random_faults::seeds(4) {
        let harness = || Harness::new(3, seed, Faults::ALL);
        let found = run(seed, async |_| Box::pin(log_faults(harness(), seed)).await);
        assert_eq!(found, Ok(Finding::Kept), "seed {seed}");
    }
}

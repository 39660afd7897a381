//! The conformance suite of logs, on one node and on three.

use std::cell::Cell;

use catga_fuzz::by_tier;
use catga_journal::conformance::{Finding, log_faults, log_suite};

use crate::support::{Cluster, simulate};

fn cluster(nodes: usize, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(nodes, seed);
    // The snapshots of these suites have thousands of entries, and each part takes a round trip.
    cluster.snapshot_part_bytes = 4096;
    cluster
}

/// Runs the suite on clusters of `nodes` nodes; returns the checks that do not apply.
fn suite(nodes: usize) -> Vec<&'static str> {
    simulate(1, async {
        let seed = Cell::new(0);
        let report = log_suite(|| {
            seed.set(seed.get() + 1);
            cluster(nodes, seed.get())
        });
        let report = Box::pin(report).await;
        report.assert_kept();
        report.not_applicable().collect()
    })
}

#[test]
fn three_nodes_pass_log_suite() {
    assert!(suite(3).is_empty(), "all checks apply to three nodes");
}

#[test]
fn cluster_of_one_passes_log_suite() {
    // Isolation and snapshot transfer need several nodes.
    assert_eq!(suite(1).len(), 2);
}

#[test]
fn three_nodes_pass_fault_suite() {
    for seed in 0..by_tier(2, 8) {
        let found = simulate(seed, async { Box::pin(log_faults(cluster(3, seed), seed)).await });
        assert_eq!(found, Ok(Finding::Kept), "seed {seed}");
    }
}

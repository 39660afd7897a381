//! A few fixed seeds. The campaigns of `cargo xtask sim` run many, and check that each rare case has happened.

use catga_fuzz::by_tier;
use catga_sim::{Coverage, Log, Nodes, Plan, run};

/// Runs the seeds and returns their total coverage.
fn exercise(nodes: Nodes, seeds: impl IntoIterator<Item = u64>, ticks: u64) -> Coverage {
    let flag = match nodes {
        Nodes::One => "--nodes 1".to_owned(),
        Nodes::Three => "--nodes 3".to_owned(),
        Nodes::ThreeWithSagas => "--sagas".to_owned(),
        Nodes::Applications => "--applications".to_owned(),
        Nodes::Shards => "--shards".to_owned(),
        Nodes::Workload(None) => "--workload".to_owned(),
        Nodes::Workload(Some(log)) => format!("--workload --log {}", log.name()),
    };
    let mut total = Coverage::default();
    for seed in seeds {
        let run = run(Plan { seed, nodes, ticks, bug: None, lines: false });
        assert_eq!(
            run.violation, None,
            "reproduce: cargo xtask sim {flag} --seed {seed} --ticks {ticks} --lines"
        );
        total += run.coverage;
    }
    total
}

fn repeat(nodes: Nodes, seeds: impl IntoIterator<Item = u64>) {
    for seed in seeds {
        let plan = Plan { seed, nodes, ticks: 3_000, bug: None, lines: false };
        let [first, second] = [0, 1].map(|_| run(plan));
        assert_eq!(first.trace, second.trace, "seed {seed} is not deterministic");
        assert_eq!(first.coverage, second.coverage);
    }
}

#[test]
fn single_node_neither_loses_nor_duplicates_acknowledged_orders() {
    let total = exercise(Nodes::One, 1..=4, 3_000);
    assert!(total.acknowledged > 100, "{total:?}");
}

#[test]
fn cluster_neither_loses_nor_duplicates_acknowledged_orders() {
    let total = exercise(Nodes::Three, 1..=2, 6_000);
    assert!(total.acknowledged > 300, "{total:?}");
}

#[test]
fn runs_of_a_single_node_are_deterministic() {
    repeat(Nodes::One, 7..=by_tier(7, 9));
}

#[test]
fn runs_of_a_cluster_are_deterministic() {
    repeat(Nodes::Three, 7..=by_tier(7, 9));
}

#[test]
fn sagas_stand_or_are_compensated_and_timers_fire_once() {
    exercise(Nodes::ThreeWithSagas, 1..=3, 3_000);
}

#[test]
fn the_workload_agrees_with_its_model_on_each_log() {
    for (log, seed) in Log::ALL.into_iter().zip(1..) {
        exercise(Nodes::Workload(Some(log)), [seed], 2_000);
    }
}

#[test]
fn runs_of_the_workload_are_deterministic() {
    for log in Log::ALL.into_iter().rev().take(by_tier(1, 5)) {
        // This seed has indexes, and no personal data, whose keys differ between runs.
        repeat(Nodes::Workload(Some(log)), [8]);
    }
}

/// Regressions: a leader replaced by another one of the same term, a member removed during a change
/// of leader, and a damaged newest checkpoint.
#[test]
fn seeds_that_once_failed_pass() {
    for seed in [61_493, 70_591, 600_166].into_iter().take(by_tier(1, 3)) {
        let plan = Plan { seed, nodes: Nodes::Three, ticks: 10_000, bug: None, lines: false };
        assert_eq!(run(plan).violation, None, "reproduce: cargo xtask sim --seed {seed} --lines");
    }
}

/// A retry waits behind a hung disk while all machines are suspended for 36 hours. Its key has expired when it commits,
/// so the second deposit is no violation.
#[test]
fn seeds_that_once_failed_pass_between_applications() {
    exercise(Nodes::Applications, [1_050_200], 10_000);
}

#[test]
fn applications_agree_after_calls_that_were_lost_doubled_and_delayed() {
    exercise(Nodes::Applications, 4..=6, 3_000);
}

#[test]
fn same_seed_gives_the_same_run_of_applications() {
    repeat(Nodes::Applications, by_tier(1..=1, 1..=5));
}

#[test]
fn steps_end_on_a_callee_whose_nodes_freeze_and_restart() {
    exercise(Nodes::Applications, (12..).step_by(12).take(by_tier(1, 6)), 3_000);
}

#[test]
fn shards_neither_lose_nor_double_a_cent() {
    // This seed has 16 shards, of which one is a cluster.
    exercise(Nodes::Shards, [16], 3_000);
    repeat(Nodes::Shards, (1..).take(by_tier(0, 2)));
}

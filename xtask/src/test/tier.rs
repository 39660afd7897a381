//! Which tests run when.
//!
//! A test waits for `--long` if the list `LONG` has a part of its name. The only test of a feature never does. The
//! exceptions are tests that compile Catga once more: those of the compiler's messages for mistakes in macros, and of a
//! program without optional features.

use std::ops::RangeInclusive;

/// The first run that has a test or a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// The part of `Main` that needs neither servers nor clusters of processes.
    Quick,
    /// The plain command, which is that of the README.
    Main,
    /// Before each merge. With the tiers before it, it tests every feature.
    Merge,
    /// Each night. It only repeats: no feature has its only test here.
    Long,
}

/// The tiers of a run.
pub(super) type Tiers = RangeInclusive<Tier>;

/// The test programs of whole nodes in one process, and of the parts below them.
const QUICK: &[&str] = &[
    "applications",
    "cluster",
    "commands",
    "dashboard",
    "engine",
    "http",
    "local_dispatch",
    "node",
    "raft",
    "sagas",
    "tape_log",
    "read_models",
];

/// The test programs of the adapters on their servers, and of a cluster of processes.
const MAIN: &[&str] =
    &["adapters", "mongodb", "nats", "postgres", "processes", "redis", "s3_bucket", "store"];

/// Parts of the names of tests that wait for `--long`, in any program.
const LONG: &[&str] = &[
    "searches::",
    // It compiles the library once more, to compare the wording of errors.
    "mistakes_have_the_expected_messages",
    // It asks the registry, whose answers change without a commit.
    "tables_and_sqlx_agree_on_one_sqlite",
    // Other moments for the same kills, and other seeds.
    "killed_in_bursts_loses_nothing",
    "killed_again_during_startup",
    "killed_repeatedly_during_catch_up",
    "cluster_passes_all_checks_under_faults",
    "seeds::runs_of_a_",
    "seeds::seeds_that_once_failed",
    "survives_repeated_crashes_in_the_middle_of_writes",
    // A rolling upgrade is a rolling restart.
    "a_rolling_restart_fails_no_request",
    // The workload runs on the same logs, under the same faults.
    "neither_loses_nor_duplicates_acknowledged_orders",
    // Like the searches, they test the tools of the campaigns, which run in this tier too.
    "false_acknowledgement_fails_the_run",
    "workload_names_the_faults_that_it_leaves_out",
    // Simulated nodes and the chaos run have the same faults.
    "a_cluster_whose_nodes_are_killed_at_once_loses_nothing",
    "corrupt_history_of_a_follower_is_repaired_and_never_served",
    "a_node_that_was_down_while_the_log_was_trimmed_catches_up",
    "a_resumed_leader_is_deposed_and_returns_no_stale_answers",
    // More nodes, and more changes of the same kind.
    "five_nodes_elect_a_leader_that_needs_a_slow_vote",
    "three_changes_in_a_row_fail_no_request",
    // Rare cases that need weeks of virtual time, thousands of sagas or long waits. Their modules test the usual ones.
    "a_paused_saga_holds_the_event_that_it_waits_for_and_health_names_it",
    "a_saga_beyond_the_limit_of_the_rehearsal_is_woken",
    "nothing_is_forgotten_on_the_report_of_a_former_process",
    "parallel_children_that_get_the_same_event",
    "rounds_whose_events_are_all_there",
    "the_key_of_a_forgotten_saga_is_refused_in_another_tenant",
    // How the costs of sagas grow with thousands of them. Their modules test the behaviour with a few.
    "parallel_children_that_end_at_once",
    "parallel_steps_that_fail_for_a_while",
    "sagas_that_one_event_wakes_share_their_search",
    // A single node trims by the same rule, sends leave room by the same limit, and the suite of logs has the faults too.
    "cluster_that_restarts_often_trims_its_logs",
    "transfers_that_wait_for_a_shard_leave_room_for_the_others",
    "three_nodes_pass_fault_suite",
    // The examples' other routes, and the same demo on a further server.
    "schemathesis_agree_with_the_api",
    "no_order_is_lost_or_doubled_over_redis",
    // The simulator's workload has the same faults, and downgrades too.
    "each_event_takes_effect_once_under_random_faults",
    "membership_changes_under_faults_lose_no_orders",
    "sagas_of_both_releases_end_after_a_downgrade",
    "subscribers_continue_after_the_repair_of_the_history",
];

/// How the names of the tests in `processes` begin that run only one node.
const SINGLE_NODE: &[&str] = &[
    "backup::errors_",
    "bucket::a_failing_",
    "bucket::other_urls_",
    "crashes::a_node_killed_during_",
    "crashes::a_node_killed_under_",
    "disk::",
    "single_node::",
];

/// Returns the tier of a test program. Unit tests and programs that are not listed run before each merge.
pub(super) fn of_program(program: &str) -> Tier {
    if QUICK.contains(&program) {
        Tier::Quick
    } else if MAIN.contains(&program) {
        Tier::Main
    } else {
        Tier::Merge
    }
}

pub(super) fn of_test(program: &str, test: &str) -> Tier {
    if LONG.iter().any(|part| test.contains(part)) { Tier::Long } else { of_program(program) }
}

/// Returns true if the program has tests that take many seconds.
pub(super) fn begins_first(program: &str) -> bool {
    ["adapters", "compile_fail", "raft", "s3_bucket", "sim"].contains(&program)
        || program.ends_with("_demo")
}

/// Returns true if the test keeps a cluster of processes under load. Two such tests would miss their timeouts.
pub(super) fn needs_all_cores(program: &str, test: &str) -> bool {
    match program {
        "processes" => {
            test.starts_with("disk::cluster::")
                || !SINGLE_NODE.iter().any(|start| test.starts_with(start))
        }
        "releases" => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::{Kind, Workspace};

    #[test]
    fn each_listed_program_exists_and_no_quick_one_needs_a_server() {
        let members = Workspace::load().unwrap().members;
        for &name in QUICK.iter().chain(MAIN) {
            let mut targets = members.iter().flat_map(|member| &member.targets);
            let program = targets.find(|target| target.kind == Kind::Test && target.name == name);
            let program = program.unwrap_or_else(|| panic!("there is no program `{name}`"));
            assert!(program.is_tested || of_program(name) == Tier::Main, "{name}");
        }
    }
}

//! Each failpoint of sagas and sends must violate its invariant within 200 seeds.

use catga_sim::{Failpoint, Invariant, Nodes, Plan, run_once};
use serde::Deserialize;

/// `cargo xtask sim --sagas --failpoints FILE` writes it.
const DETECTIONS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../reliability/saga-failpoints.json");

#[derive(Deserialize)]
struct Detection {
    bug: String,
    ticks: u64,
    seed: u64,
}

/// Starts with the seed that has detected the bug before.
fn assert_violates(bug: Failpoint, invariant: Invariant) {
    let text = std::fs::read_to_string(DETECTIONS).expect("the file exists");
    let all: Vec<Detection> = serde_json::from_str(&text).expect("the file is valid");
    let known = all.iter().find(|known| known.bug == bug.name()).expect("the file has the bug");
    let is_detected = (known.seed..known.seed + 200).any(|seed| {
        let plan = Plan {
            seed,
            nodes: Nodes::ThreeWithSagas,
            ticks: known.ticks,
            bug: Some(bug),
            lines: false,
        };
        run_once(plan).violation.is_some_and(|violation| violation.invariant == invariant)
    });
    assert!(is_detected, "{bug:?} has never violated {invariant:?}");
}

#[test]
fn detects_step_before_plan() {
    assert_violates(Failpoint::StepBeforePlan, Invariant::Sagas);
}

#[test]
fn detects_compensation_in_order() {
    assert_violates(Failpoint::CompensationInOrder, Invariant::Sagas);
}

#[test]
fn detects_tx_compensated_twice() {
    assert_violates(Failpoint::TxCompensatedTwice, Invariant::Sagas);
}

#[test]
fn detects_wait_after_read() {
    assert_violates(Failpoint::WaitAfterRead, Invariant::Liveness);
}

#[test]
fn detects_agenda_not_in_snapshot() {
    assert_violates(Failpoint::AgendaNotInSnapshot, Invariant::Liveness);
}

#[test]
fn detects_timer_by_wall_clock() {
    assert_violates(Failpoint::TimerByWallClock, Invariant::Timers);
}

#[test]
fn detects_timed_out_step_stands() {
    assert_violates(Failpoint::TimedOutStepStands, Invariant::Sagas);
}

#[test]
fn detects_rejected_step_stands() {
    assert_violates(Failpoint::RejectedStepStands, Invariant::Sagas);
}

#[test]
fn detects_uncounted_tx_compensated() {
    assert_violates(Failpoint::UncountedTxCompensated, Invariant::Sagas);
}

#[test]
fn detects_child_outlives_parent() {
    assert_violates(Failpoint::ChildOutlivesParent, Invariant::Sagas);
}

#[test]
fn detects_one_id_for_two_runs() {
    assert_violates(Failpoint::OneIdForTwoRuns, Invariant::Sagas);
}

#[test]
fn detects_wake_ups_merged() {
    assert_violates(Failpoint::WakeUpsMerged, Invariant::Liveness);
}

#[test]
fn detects_pointer_below_cursor() {
    assert_violates(Failpoint::PointerBelowCursor, Invariant::Liveness);
}

#[test]
fn detects_replaced_send_runs() {
    assert_violates(Failpoint::ReplacedSendRuns, Invariant::Timers);
}

//! Inserts one anomaly at a time and checks which checkers report it.

mod changes;

use catga_check::{
    Action, Anomaly, History, Level, Operation, Outcome, Record, Rejection, Reply, ReturnedOrder,
    RunData, Status, Verdict,
};
use catga_vocabulary::Position;
use serde_json::json;

use self::changes::*;
use super::reference_service::{correct_run, position};

/// Inserts an anomaly. Returns `None` if the run has no suitable operation.
type Change = fn(&mut RunData) -> Option<()>;

/// Name, change, and the checkers that must report it with the expected anomaly.
type Row = (&'static str, Change, &'static [(&'static str, Anomaly)]);

#[rustfmt::skip]
const TABLE: &[Row] = &[
    ("an acknowledged order is missing everywhere", lost_everywhere,
        &[("witness", Anomaly::Lost), ("readback", Anomaly::Lost)]),
    ("an acknowledged order is missing in a list", lost_in_a_list,
        &[("readback", Anomaly::Lost)]),
    ("an acknowledged cancellation is missing in a list", lost_cancellation,
        &[("readback", Anomaly::Lost)]),
    ("a list contains an order that was never sent", uncalled_in_a_list,
        &[("readback", Anomaly::Phantom)]),
    ("a list contains an order twice", doubled_in_a_list,
        &[("once", Anomaly::Duplicate)]),
    ("an acknowledged command is recorded twice", doubled_in_the_journals,
        &[("witness", Anomaly::Duplicate)]),
    ("a command with unknown outcome took effect twice", unknown_twice,
        &[("witness", Anomaly::Duplicate)]),
    ("a command reported as not executed is recorded", not_executed_and_recorded,
        &[("witness", Anomaly::Phantom)]),
    ("a command that was never sent is recorded", uncalled_in_the_journals,
        &[("witness", Anomaly::Phantom)]),
    ("a rejection without a command is recorded", uncalled_rejection,
        &[("witness", Anomaly::Phantom)]),
    ("two commands cancelled one order", cancelled_twice,
        &[("once", Anomaly::Duplicate), ("linearizable", Anomaly::NotLinearizable),
          ("witness", Anomaly::WrongState)]),
    ("a cancellation of an open order is rejected", rejected_too_early,
        &[("linearizable", Anomaly::NotLinearizable), ("witness", Anomaly::WrongState)]),
    ("a stale linearizable read with a current position", stale_content,
        &[("linearizable", Anomaly::NotLinearizable), ("witness", Anomaly::Stale)]),
    ("a stale linearizable read with a stale position", stale_and_honest,
        &[("linearizable", Anomaly::NotLinearizable), ("witness", Anomaly::Stale)]),
    ("a read shows a cancellation that was never sent", from_the_future,
        &[("linearizable", Anomaly::NotLinearizable), ("witness", Anomaly::WrongState)]),
    ("positions contradict the real-time order", positions_swapped,
        &[("witness", Anomaly::OutOfOrder)]),
    ("two commands share a position", position_shared,
        &[("witness", Anomaly::OutOfOrder)]),
    ("an answer without a position", no_position,
        &[("witness", Anomaly::OutOfOrder)]),
    ("a journal with two incarnations", another_incarnation,
        &[("witness", Anomaly::OutOfOrder)]),
    ("two clients get each other's replies", answers_swapped,
        &[("answers", Anomaly::WrongReply)]),
    ("a reply contains another quantity than requested", another_quantity,
        &[("answers", Anomaly::WrongReply)]),
    ("a retry gets another answer", another_answer,
        &[("once", Anomaly::ConflictingAnswers)]),
    ("a retry takes effect again", another_effect,
        &[("once", Anomaly::Duplicate)]),
    ("a key is accepted with another payload", another_payload,
        &[("once", Anomaly::WrongReply)]),
    ("a local read goes back", local_goes_back,
        &[("session", Anomaly::Stale)]),
    ("the position of a node goes back", node_position_goes_back,
        &[("session", Anomaly::Stale)]),
    ("a read ignores its token", token_without_effect,
        &[("session", Anomaly::Stale)]),
    ("an answer is behind its token", token_ahead,
        &[("session", Anomaly::Stale)]),
    ("the journals of two nodes differ", journals_differ,
        &[("witness", Anomaly::Divergence)]),
    ("the journal of a node is shorter", journal_short,
        &[("witness", Anomaly::Divergence)]),
    ("a journal has a gap", journal_gap,
        &[("witness", Anomaly::OutOfOrder)]),
];

/// Number of runs per anomaly.
const ENOUGH: usize = 10;

#[test]
fn checkers_report_each_anomaly() {
    for (name, change, by) in TABLE {
        let mut changed = 0;
        for seed in 0..60 {
            if changed == ENOUGH {
                break;
            }
            let mut run = correct_run(seed, 6, 800);
            if change(&mut run).is_none() {
                continue;
            }
            changed += 1;
            let verdicts = run.check();
            for (checker, anomaly) in *by {
                let (_, verdict) =
                    verdicts.iter().find(|(name, _)| name == checker).expect("a checker");
                let caught = verdict.findings().iter().any(|finding| finding.anomaly == *anomaly);
                assert!(caught, "{name}: seed {seed}, {checker}: {:?}", verdict.findings());
            }
        }
        assert!(changed == ENOUGH, "{name}: only {changed} suitable runs");
    }
}

#[test]
fn readback_is_undecided_without_lists() {
    let mut run = correct_run(1, 6, 300);
    let read = run.history.operations().filter(|it| !matches!(it.action, Action::List { .. }));
    let read: History = read.cloned().collect();
    run.history = read;
    let undecided = run.check().into_iter().filter(|(_, verdict)| !verdict.is_pass());
    let undecided: Vec<_> = undecided.collect();
    assert!(matches!(&undecided[..], [("readback", Verdict::Undecided(_))]), "{undecided:?}");
}

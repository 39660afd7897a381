//! Measures how many seeds the simulator needs to detect each failpoint.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use catga_sim::Failpoint;
use serde::{Deserialize, Serialize};

use crate::Options;
use crate::campaign::{check_passes_without, first_seed, run_seed};

const SEEDS_MAX: u64 = 200;

/// The first seed that detected a failpoint.
#[derive(Debug, Serialize, Deserialize)]
struct DetectedFailpoint {
    bug: String,
    what: String,
    nodes: u8,
    ticks: u64,
    /// Seeds start at 1, so this is also the number of runs that were needed.
    seed: u64,
    /// The violation or panic.
    said: String,
}

/// The failpoints of all scenarios.
pub(crate) fn all() -> impl Iterator<Item = Failpoint> {
    let later = Failpoint::OF_LEASES.into_iter().chain([
        Failpoint::PassOutlivesRestore,
        Failpoint::OutdatedViewCopy,
        Failpoint::BucketWithoutErasures,
        Failpoint::IndexKeepsFormerEntries,
        Failpoint::FailureEventApart,
        Failpoint::RejectedSendVanishes,
        Failpoint::FollowUpApart,
        Failpoint::NextOccurrenceFromNow,
        Failpoint::OwnerUnchecked,
        Failpoint::EventReadInPart,
    ]);
    Failpoint::ALL.into_iter().chain(Failpoint::OF_CALLS).chain(later)
}

/// Returns the number of nodes and simulated milliseconds for `bug`. A single node exposes storage bugs sooner.
fn setting(bug: Failpoint) -> (u8, u64) {
    match bug {
        Failpoint::AckBeforeSync
        | Failpoint::TornTailAccepted
        | Failpoint::CheckpointNotSynced
        | Failpoint::EntrySkippedAtStart => (1, 3_000),
        _ if of_sagas(bug).is_some() => (3, 3_000),
        _ if of_calls(bug).is_some() => (3, 40_000),
        _ => (3, 6_000),
    }
}

fn what(bug: Failpoint) -> &'static str {
    match bug {
        Failpoint::AckBeforeSync => "an append is acknowledged after its write, before its sync",
        Failpoint::TornTailAccepted => "a frame with a wrong checksum is accepted",
        Failpoint::CheckpointNotSynced => {
            "the log is trimmed before the checkpoint that covers it is synced"
        }
        Failpoint::AckBeforeQuorum => {
            "an entry counts as replicated to a follower once it was sent"
        }
        Failpoint::ReadIndexUnconfirmed => {
            "a leader serves a read index without confirmation by a quorum"
        }
        Failpoint::DedupNotInSnapshot => "a snapshot lacks the deduplication table",
        Failpoint::VoteNotPersisted => "a vote is granted without being persisted",
        Failpoint::EntrySkippedAtStart => "a start skips the first entry after its checkpoint",
        Failpoint::ReadIndexReused => {
            "a read index is reused for reads that began after it was requested"
        }
        Failpoint::AnswersSwapped => "commands forwarded in one batch get each other's replies",
        Failpoint::ConditionsDropped => "effects are proposed without their conditions",
        Failpoint::RemovedBelongs => "a removed member is told that it is still a member",
        Failpoint::WaitKept => "a cancelled wait for a command is never removed from the waiters",
        Failpoint::LinkTaskKept => "a lost connection to a peer leaks a task",
        Failpoint::PanicStaysUnderWay => "a command whose handler panicked stays in flight",
        Failpoint::WallNotInSnapshot => "a snapshot lacks the latest wall time",
        Failpoint::RulesTooEarly => {
            "a newer engine version is activated before all members support it"
        }
        Failpoint::DedupByClient => "deduplication compares only the client of a message id",
        Failpoint::ExpiryByWallClock => {
            "message ids and idempotency keys expire by each node's own wall clock"
        }
        Failpoint::DeadLetterAfterCursor => {
            "a dead letter is recorded after the cursor that skips its event"
        }
        Failpoint::CursorBeforeDelivery => "a cursor is recorded before its event is delivered",
        Failpoint::LookupInConnect => "the DNS lookup of a peer uses up the connect timeout",
        Failpoint::UndecidedStateAnswered => {
            "an unrecorded answer does not wait for the effect from whose state it was made"
        }
        Failpoint::UncountedStateCached => "the state of an effect that did not count is cached",
        _ => of_sagas(bug).or(of_workload(bug)).or(of_calls(bug)).unwrap_or_default(),
    }
}

/// Describes a bug that only the sagas and sends of the workload expose.
pub(crate) fn of_sagas(bug: Failpoint) -> Option<&'static str> {
    Some(match bug {
        Failpoint::StepBeforePlan => "a step of a saga begins before its plan is recorded",
        Failpoint::CompensationInOrder => "steps are compensated in the order of their begins",
        Failpoint::TxCompensatedTwice => {
            "the compensation of a command with a `Tx` is sent once more"
        }
        Failpoint::WaitAfterRead => {
            "a saga reads a stream before its wait for the event is recorded"
        }
        Failpoint::AgendaNotInSnapshot => "a snapshot lacks the pointers of the agenda",
        Failpoint::TimerByWallClock => "durations are measured by the wall clock",
        Failpoint::TimedOutStepStands => {
            "a step that has timed out is not compensated if the saga replies"
        }
        Failpoint::RejectedStepStands => "an external step that was rejected is not compensated",
        Failpoint::UncountedTxCompensated => {
            "a command with a `Tx` is compensated although it had no effect"
        }
        Failpoint::ChildOutlivesParent => "a saga neither cancels its children nor waits for them",
        Failpoint::OneIdForTwoRuns => "all runs of a saga get the same ids",
        Failpoint::WakeUpsMerged => {
            "the wake-ups of a saga share one pointer, so that two are removed as one"
        }
        Failpoint::PointerBelowCursor => {
            "a pointer that is written below the cursor of its scanner is missed"
        }
        Failpoint::ReplacedSendRuns => {
            "a send takes effect although another of its name has replaced it meanwhile"
        }
        Failpoint::EventsSinceSend => "a saga that a send begins misses the event of its cause",
        Failpoint::DowntimeNotCounted => "timers do not count the time in which no node runs",
        Failpoint::PayloadWithEachFailure => "each failed attempt of a send records its payload",
        _ => return None,
    })
}

/// Describes a bug that only the whole workload exposes.
pub(crate) fn of_workload(bug: Failpoint) -> Option<&'static str> {
    Some(match bug {
        Failpoint::PastVersionAsCurrent => {
            "a command of an older peer is read as the current version"
        }
        Failpoint::GuardIgnoresViews => {
            "a guard does not cover the older view that its handler has read"
        }
        Failpoint::ReadsUnguarded => "a list or a read model adds no condition to a transaction",
        Failpoint::ForgetsBeforeSubscribers => "events are forgotten before a subscriber has them",
        Failpoint::IndexKeepsFormerEntries => "an index keeps the entries of former values",
        Failpoint::OwnerUnchecked => "a tenant may use the stream of another",
        Failpoint::EventReadInPart => {
            "a release reads an event although it drops one of its values"
        }
        Failpoint::FailureEventApart => {
            "the failure event of a send is recorded in a second effect, after its dead letter"
        }
        Failpoint::RejectedSendVanishes => "a rejected send is removed without a dead letter",
        Failpoint::NextOccurrenceFromNow => "a schedule that is late skips occurrences",
        Failpoint::FollowUpApart => "the follow-up of a send is recorded in a second effect",
        Failpoint::ForgetsBeforeViews => "events are forgotten before a view has stored them",
        Failpoint::IncompleteViewUnreported => "a view that lacks forgotten events is no finding",
        Failpoint::PausedSagaUnreported => "a paused saga is no finding",
        Failpoint::ErrorTextInClear => "an error that quotes personal data is stored in the clear",
        Failpoint::ExpiryWithoutCondition => "leases expire although their holder has renewed them",
        Failpoint::RenewalWithoutCondition => {
            "a holder renews and releases leases that have expired"
        }
        Failpoint::LeaseCountsFromResponse => "a holder counts its time from the response",
        Failpoint::TokenIgnoresClock => {
            "tokens ignore the wall clock, so they fall after a restore"
        }
        Failpoint::PassOutlivesRestore => "a pass of the dashboard works after a restore",
        Failpoint::OutdatedViewCopy => {
            "the copy of a view is used again although events after it are forgotten"
        }
        Failpoint::BucketWithoutErasures => "a backup in a bucket lists no erased people",
        _ => return None,
    })
}

/// Describes a bug that only calls between applications expose.
fn of_calls(bug: Failpoint) -> Option<&'static str> {
    Some(match bug {
        Failpoint::JobKeyOfAttempt => "the key of a job changes with each attempt",
        Failpoint::CallKeyWithoutOwner => "the key of a direct call omits its owner",
        Failpoint::CompensatedWithoutWithdrawal => "a step is compensated without a withdrawal",
        Failpoint::ReplacedWithoutWithdrawal => "a compensation is replaced without a withdrawal",
        Failpoint::WithdrawalUnrecorded => "a withdrawal looks its key up, and records nothing",
        Failpoint::UnrecordedRejectionEndsJob => "an unrecorded rejection ends a job or a call",
        Failpoint::JobTimeUnchecked => "a callee runs a job whose key it may have forgotten",
        Failpoint::SagaWithoutJobKey => "a saga begins without the key of its job",
        Failpoint::NotSentHidesDoubt => "a call is not executed if its last attempt was not sent",
        Failpoint::RejectedCompensationKeepsKey => "a rejected compensation keeps its key",
        Failpoint::CallNotUpcast => "a command of another application is not upcast",
        Failpoint::CopyWithoutCondition => "the cursor of a copy moves without its condition",
        Failpoint::CopySkipsName => "a copy skips the events that only another release imports",
        Failpoint::ForgetsPastImporter => "events are forgotten before an importer has them",
        Failpoint::IncarnationIgnored => "a job runs on a callee that was restored",
        Failpoint::JobOnBothSides => "a job runs on both sides of a move",
        _ => return None,
    })
}

/// Searches for the first seed that detects each failpoint and writes the results to `out`.
///
/// # Errors
/// If a failpoint is not detected, or its seed also fails without it.
pub(crate) fn run(options: &Options, out: &Path) -> Result<()> {
    let (mut detected, mut undetected) = (Vec::new(), Vec::new());
    // Raft never uses the log in a way that shows this bug; the log's own crash states detect it
    // (`crates/raft/tests/raft/log_crashes.rs`).
    let bugs = all().filter(|bug| *bug != Failpoint::VoteAroundAppends);
    // About one seed in 200 shows it; `tests/nodes/tests/read_models/view_copies/backups.rs` always does.
    let bugs = bugs.filter(|bug| *bug != Failpoint::OutdatedViewCopy);
    let scenario = [options.sagas, options.workload, options.applications];
    let scenario_of = |bug| [of_sagas(bug), of_workload(bug), of_calls(bug)].map(|it| it.is_some());
    for bug in bugs.filter(|bug| scenario_of(*bug) == scenario) {
        let (nodes, ticks) = setting(bug);
        let runs = Options { nodes, ticks, bug: Some(bug), ..options.clone() };
        let found = first_seed(options, 1..=SEEDS_MAX, |seed| match run_seed(seed, &runs) {
            Ok(result) => result.violation,
            // A panic and a timeout also detect the bug.
            Err(error) => Some(last_line(&format!("{error:#}"))),
        })?;
        let Some((seed, said)) = found else {
            undetected.push(bug.name());
            continue;
        };
        check_passes_without(bug, seed, &runs)?;
        println!("{:>24} {seed:>4}  {said}", bug.name());
        let (bug, what) = (bug.name().to_owned(), what(bug).to_owned());
        detected.push(DetectedFailpoint { bug, what, nodes, ticks, seed, said });
    }
    let text = serde_json::to_string_pretty(&detected)? + "\n";
    fs::write(out, text).with_context(|| format!("write {}", out.display()))?;
    ensure!(undetected.is_empty(), "none of {SEEDS_MAX} seeds detected {}", undetected.join(", "));
    Ok(())
}

/// Returns the message of a panic's report, or the whole text if there was no panic.
fn last_line(said: &str) -> String {
    let mut lines = said.lines();
    match lines.find(|line| line.contains("panicked at")).and_then(|_| lines.next()) {
        Some(why) => format!("it panicked: {}", why.trim()),
        None => said.to_owned(),
    }
}

//! Each failpoint of the workload must violate its invariant within 200 seeds.

use catga_sim::{Failpoint, Invariant, Nodes, Plan, run_once};

use super::Detection;

/// `cargo xtask sim --failpoints FILE` writes them, with `--sagas` and with `--workload`.
const DETECTIONS: [(Nodes, &str); 2] = [
    (Nodes::ThreeWithSagas, include_str!("../../../../reliability/saga-failpoints.json")),
    (Nodes::Workload(None), include_str!("../../../../reliability/workload-failpoints.json")),
];

fn assert_violates(bug: Failpoint, invariant: Invariant) {
    let known =
        DETECTIONS.into_iter().find_map(|(nodes, file)| Some((nodes, Detection::of(bug, file)?)));
    let (nodes, Detection { ticks, seed: first, .. }) = known.expect("a file has the bug");
    let is_detected = (first..first + 200).any(|seed| {
        let plan = Plan { seed, nodes, ticks, bug: Some(bug), lines: false };
        run_once(plan).violation.is_some_and(|violation| violation.invariant == invariant)
    });
    assert!(is_detected, "{bug:?} has never violated {invariant:?}");
}

macro_rules! searches {
    ($($test:ident: $bug:ident violates $invariant:ident;)*) => {
        $(#[test]
        fn $test() {
            assert_violates(Failpoint::$bug, Invariant::$invariant);
        })*
    };
}

searches! {
    detects_step_before_plan: StepBeforePlan violates Sagas;
    detects_compensation_in_order: CompensationInOrder violates Sagas;
    detects_tx_compensated_twice: TxCompensatedTwice violates Sagas;
    detects_wait_after_read: WaitAfterRead violates Liveness;
    detects_agenda_not_in_snapshot: AgendaNotInSnapshot violates Liveness;
    detects_timer_by_wall_clock: TimerByWallClock violates Timers;
    detects_timed_out_step_stands: TimedOutStepStands violates Sagas;
    detects_rejected_step_stands: RejectedStepStands violates Sagas;
    detects_uncounted_tx_compensated: UncountedTxCompensated violates Sagas;
    detects_child_outlives_parent: ChildOutlivesParent violates Sagas;
    detects_one_id_for_two_runs: OneIdForTwoRuns violates Sagas;
    detects_wake_ups_merged: WakeUpsMerged violates Liveness;
    detects_pointer_below_cursor: PointerBelowCursor violates Liveness;
    detects_replaced_send_runs: ReplacedSendRuns violates Timers;
    detects_events_since_send: EventsSinceSend violates Completion;
    detects_downtime_not_counted: DowntimeNotCounted violates Completion;
    detects_payload_with_each_failure: PayloadWithEachFailure violates Resources;
    detects_past_version_as_current: PastVersionAsCurrent violates Replies;
    detects_guard_ignores_views: GuardIgnoresViews violates Conflicts;
    detects_reads_unguarded: ReadsUnguarded violates Conflicts;
    detects_forgets_before_subscribers: ForgetsBeforeSubscribers violates Completion;
    detects_forgets_before_views: ForgetsBeforeViews violates Completion;
    detects_index_keeps_former_entries: IndexKeepsFormerEntries violates Views;
    detects_incomplete_view_unreported: IncompleteViewUnreported violates Views;
    detects_paused_saga_unreported: PausedSagaUnreported violates Liveness;
    detects_error_text_in_clear: ErrorTextInClear violates Retention;
    detects_expiry_without_condition: ExpiryWithoutCondition violates Leases;
    detects_renewal_without_condition: RenewalWithoutCondition violates Leases;
    detects_lease_counts_from_response: LeaseCountsFromResponse violates Leases;
    detects_token_ignores_clock: TokenIgnoresClock violates Leases;
    detects_pass_outlives_restore: PassOutlivesRestore violates Durability;
    detects_bucket_without_erasures: BucketWithoutErasures violates Completion;
    detects_failure_event_apart: FailureEventApart violates Reads;
    detects_rejected_send_vanishes: RejectedSendVanishes violates Completion;
    detects_follow_up_apart: FollowUpApart violates Completion;
    detects_next_occurrence_from_now: NextOccurrenceFromNow violates Timers;
    detects_owner_unchecked: OwnerUnchecked violates Tenants;
    detects_event_read_in_part: EventReadInPart violates WholeValues;
}

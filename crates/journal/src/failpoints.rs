//! Failpoints: deliberate bugs that the simulator must detect. They need the feature `failpoints`, and
//! are inactive until a test activates one.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Failpoint {
    /// An append is acknowledged before it is synced.
    AckBeforeSync,
    /// A log segment gets records while it is still being filled with zeros.
    ZerosAfterRoll,
    /// A vote is made durable before earlier entries are.
    VoteAroundAppends,
    /// A frame with a wrong checksum is accepted.
    TornTailAccepted,
    /// The log is trimmed before the checkpoint is synced.
    CheckpointNotSynced,
    /// The leader counts an entry as replicated once it was sent.
    AckBeforeQuorum,
    /// A follower passes appends to Raft in the order of their tasks, not of their arrival.
    AppendOvertakes,
    /// A restarted leader continues in its old term.
    LeaderRestore,
    /// A read index is returned without a quorum's confirmation of the leader.
    ReadIndexUnconfirmed,
    /// The response to an earlier append counts as the response to a later heartbeat, and confirms the leader.
    ReadConfirmedByEarlierAppend,
    /// A snapshot lacks the ids and keys that have counted.
    DedupNotInSnapshot,
    /// A vote is granted without being stored.
    VoteNotPersisted,
    /// A start from a checkpoint skips the first entry after it.
    EntrySkippedAtStart,
    /// An older read index is returned for later requests.
    ReadIndexReused,
    /// Commands that were forwarded in one batch get each other's answers.
    AnswersSwapped,
    /// Effects are proposed without their conditions.
    ConditionsDropped,
    /// The batcher keeps waiting for answered callers after such waits have timed out.
    WaitNeverGivenUp,
    /// A removed member is told that it is still a member.
    RemovedBelongs,
    /// A cancelled wait for a command is never removed.
    WaitKept,
    /// A lost connection to a peer leaks a task.
    LinkTaskKept,
    /// A command whose handler panicked stays in flight.
    PanicStaysUnderWay,
    /// A snapshot lacks the latest wall time.
    WallNotInSnapshot,
    /// A new engine version is activated before all members support it.
    RulesTooEarly,
    /// Commands are deduplicated by client instead of by id.
    DedupByClient,
    /// Ids and keys expire by each node's own wall clock.
    ExpiryByWallClock,
    /// A dead letter is recorded after the cursor that has passed its event.
    DeadLetterAfterCursor,
    /// A subscriber's cursor is recorded before its event is delivered.
    CursorBeforeDelivery,
    /// The name lookup of a peer counts against the connection timeout.
    LookupInConnect,
    /// An unrecorded answer is returned before the effect whose state it read has a verdict.
    UndecidedStateAnswered,
    /// The state after an effect is cached although the effect did not count.
    UncountedStateCached,
    /// A step of a saga begins before its plan is recorded.
    StepBeforePlan,
    /// Steps are compensated in start order instead of in reverse.
    CompensationInOrder,
    /// The compensation of a command with a `Tx` is sent once more.
    TxCompensatedTwice,
    /// A saga reads a stream before its wait for the event is recorded.
    WaitAfterRead,
    /// A snapshot lacks the pointers of the agenda.
    AgendaNotInSnapshot,
    /// Durations are measured by the wall clock.
    TimerByWallClock,
    /// A step that has timed out is not compensated if the saga replies.
    TimedOutStepStands,
    /// An external step that was rejected is not compensated.
    RejectedStepStands,
    /// A command with a `Tx` is compensated although it had no effect.
    UncountedTxCompensated,
    /// A saga neither cancels its children nor waits for them.
    ChildOutlivesParent,
    /// All runs of a saga get the same ids.
    OneIdForTwoRuns,
    /// The wake-ups of a saga share one pointer, so that two are removed as one.
    WakeUpsMerged,
    /// A pointer that is written below the cursor of its scanner is missed.
    PointerBelowCursor,
    /// A send takes effect although a newer send with the same name has replaced it.
    ReplacedSendRuns,
    /// A command of a peer is decoded as the current version, whichever it has.
    PastVersionAsCurrent,
    /// The condition on a tag begins at the applied offset, although the handler has read an older view.
    GuardIgnoresViews,
    /// A saga that a send begins counts events from its own start, not from its cause.
    EventsSinceSend,
    /// Events are forgotten although a subscriber has not read them.
    ForgetsBeforeSubscribers,
    /// Events are forgotten although a projection or a table has not stored them.
    ForgetsBeforeViews,
    /// A view that has missed forgotten events is no finding.
    IncompleteViewUnreported,
    /// A paused saga is no finding.
    PausedSagaUnreported,
    /// A node with root keys records error texts without encrypting them.
    ErrorTextInClear,
    /// Timers do not count the time in which no node runs.
    DowntimeNotCounted,
    /// Each failed attempt of a send records its payload again.
    PayloadWithEachFailure,
    /// A tape record is chained to the preceding record, even if that record is void.
    ChainOverVoidRecords,
    /// A restarted node uses the leadership claim of its previous process.
    ClaimOutlivesProcess,
    /// A leader that finds another record at its write position immediately writes its entries again.
    WriteOnAfterMismatch,
    /// A node that resumes reading before its applied position delivers the entries in between again.
    ResumeAtEarlierPlace,
    /// A node compares only its last record with the tape.
    LastRecordCompared,
    /// A node claims the leadership without asking how far its peers have read.
    ClaimWithoutAsking,
    /// A record that was delivered on its acknowledgement is not compared when it is read.
    EarlyDeliveryUncompared,
    /// The parts of an abandoned write are prepended to the next entry.
    PartsJoinedAcrossRewrite,
    /// A deposed leader rejects its pending entries although the store may lose the new leader's claim.
    RejectionByLostClaim,
    /// A node takes the genesis record from the tape, where trimming may have removed it.
    BirthOnlyOnTape,
    /// The key of a job for another application changes with each attempt.
    JobKeyOfAttempt,
    /// The key of a direct call omits its owner.
    CallKeyWithoutOwner,
    /// A step of another application is compensated without a withdrawal.
    CompensatedWithoutWithdrawal,
    /// A compensation of another application is replaced without a withdrawal.
    ReplacedWithoutWithdrawal,
    /// A withdrawal looks its key up, and records nothing.
    WithdrawalUnrecorded,
    /// A rejection that the callee has not recorded ends a job.
    UnrecordedRejectionEndsJob,
    /// A callee runs a job whose key it may have forgotten.
    JobTimeUnchecked,
    /// The saga of a job begins without recording the key of that job.
    SagaWithoutJobKey,
    /// A call is reported as not executed because its last attempt was not sent.
    NotSentHidesDoubt,
    /// The retry of a compensation that another application has rejected keeps its key.
    RejectedCompensationKeepsKey,
    /// A command of another application is not upcast.
    CallNotUpcast,
    /// The cursor of a copy moves without its condition.
    CopyWithoutCondition,
    /// A copy moves past the events that only another release imports.
    CopySkipsName,
    /// Events are forgotten before an importer has copied them.
    ForgetsPastImporter,
    /// A job runs on a callee that was restored.
    IncarnationIgnored,
    /// The new application of a move keeps the jobs that were not handed over.
    JobOnBothSides,
    /// The leases of a holder expire although it has renewed them meanwhile.
    ExpiryWithoutCondition,
    /// A holder renews leases that have expired.
    RenewalWithoutCondition,
    /// A holder counts the time of its leases from the response to a renewal.
    LeaseCountsFromResponse,
    /// Fencing tokens ignore the wall clock, so they fall after a restore.
    TokenIgnoresClock,
}

impl Failpoint {
    /// The former name of [`Self::RejectionByLostClaim`].
    #[deprecated(note = "renamed to `RejectionByLostClaim`")]
    #[allow(non_upper_case_globals, reason = "it was a variant")]
    pub const RefusalByLostClaim: Self = Self::RejectionByLostClaim;

    /// The former name of [`Self::DeadLetterAfterCursor`].
    #[deprecated(note = "renamed to `DeadLetterAfterCursor`")]
    #[allow(non_upper_case_globals, reason = "it was a variant")]
    pub const LetterAfterCursor: Self = Self::DeadLetterAfterCursor;

    /// The failpoints of a log on a server, which the tests of `catga-tape` detect.
    pub const OF_TAPE: [Self; 10] = [
        Self::ChainOverVoidRecords,
        Self::ClaimOutlivesProcess,
        Self::WriteOnAfterMismatch,
        Self::ResumeAtEarlierPlace,
        Self::LastRecordCompared,
        Self::ClaimWithoutAsking,
        Self::EarlyDeliveryUncompared,
        Self::PartsJoinedAcrossRewrite,
        Self::RejectionByLostClaim,
        Self::BirthOnlyOnTape,
    ];

    /// The failpoints of calls between applications, which simulated runs of three applications detect.
    pub const OF_CALLS: [Self; 16] = [
        Self::JobKeyOfAttempt,
        Self::CallKeyWithoutOwner,
        Self::CompensatedWithoutWithdrawal,
        Self::ReplacedWithoutWithdrawal,
        Self::WithdrawalUnrecorded,
        Self::UnrecordedRejectionEndsJob,
        Self::JobTimeUnchecked,
        Self::SagaWithoutJobKey,
        Self::NotSentHidesDoubt,
        Self::RejectedCompensationKeepsKey,
        Self::CallNotUpcast,
        Self::CopyWithoutCondition,
        Self::CopySkipsName,
        Self::ForgetsPastImporter,
        Self::IncarnationIgnored,
        Self::JobOnBothSides,
    ];

    /// The failpoints of leases.
    pub const OF_LEASES: [Self; 4] = [
        Self::ExpiryWithoutCondition,
        Self::RenewalWithoutCondition,
        Self::LeaseCountsFromResponse,
        Self::TokenIgnoresClock,
    ];

    /// The failpoints that the simulator can inject. The tests of `catga-cluster` detect the failpoints that are in
    /// no list.
    pub const ALL: [Self; 50] = [
        Self::AckBeforeSync,
        Self::VoteAroundAppends,
        Self::TornTailAccepted,
        Self::CheckpointNotSynced,
        Self::AckBeforeQuorum,
        Self::LeaderRestore,
        Self::ReadIndexUnconfirmed,
        Self::DedupNotInSnapshot,
        Self::VoteNotPersisted,
        Self::EntrySkippedAtStart,
        Self::ReadIndexReused,
        Self::AnswersSwapped,
        Self::ConditionsDropped,
        Self::RemovedBelongs,
        Self::WaitKept,
        Self::LinkTaskKept,
        Self::PanicStaysUnderWay,
        Self::WallNotInSnapshot,
        Self::RulesTooEarly,
        Self::DedupByClient,
        Self::ExpiryByWallClock,
        Self::DeadLetterAfterCursor,
        Self::CursorBeforeDelivery,
        Self::LookupInConnect,
        Self::UndecidedStateAnswered,
        Self::UncountedStateCached,
        Self::StepBeforePlan,
        Self::CompensationInOrder,
        Self::TxCompensatedTwice,
        Self::WaitAfterRead,
        Self::AgendaNotInSnapshot,
        Self::TimerByWallClock,
        Self::TimedOutStepStands,
        Self::RejectedStepStands,
        Self::UncountedTxCompensated,
        Self::ChildOutlivesParent,
        Self::OneIdForTwoRuns,
        Self::WakeUpsMerged,
        Self::PointerBelowCursor,
        Self::ReplacedSendRuns,
        Self::PastVersionAsCurrent,
        Self::GuardIgnoresViews,
        Self::EventsSinceSend,
        Self::ForgetsBeforeSubscribers,
        Self::ForgetsBeforeViews,
        Self::IncompleteViewUnreported,
        Self::PausedSagaUnreported,
        Self::ErrorTextInClear,
        Self::DowntimeNotCounted,
        Self::PayloadWithEachFailure,
    ];

    /// The name on command lines and in tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AckBeforeSync => "ack-before-sync",
            Self::ZerosAfterRoll => "zeros-after-roll",
            Self::VoteAroundAppends => "vote-around-appends",
            Self::TornTailAccepted => "torn-tail-accepted",
            Self::CheckpointNotSynced => "checkpoint-not-synced",
            Self::AckBeforeQuorum => "ack-before-quorum",
            Self::AppendOvertakes => "append-overtakes",
            Self::LeaderRestore => "leader-restore",
            Self::ReadIndexUnconfirmed => "read-index-unconfirmed",
            Self::ReadConfirmedByEarlierAppend => "read-confirmed-by-earlier-append",
            Self::DedupNotInSnapshot => "dedup-not-in-snapshot",
            Self::VoteNotPersisted => "vote-not-persisted",
            Self::EntrySkippedAtStart => "entry-skipped-at-start",
            Self::ReadIndexReused => "read-index-reused",
            Self::AnswersSwapped => "answers-swapped",
            Self::ConditionsDropped => "conditions-dropped",
            Self::WaitNeverGivenUp => "wait-never-given-up",
            Self::RemovedBelongs => "removed-belongs",
            Self::WaitKept => "wait-kept",
            Self::LinkTaskKept => "link-task-kept",
            Self::PanicStaysUnderWay => "panic-stays-under-way",
            Self::WallNotInSnapshot => "wall-not-in-snapshot",
            Self::RulesTooEarly => "rules-too-early",
            Self::DedupByClient => "dedup-by-client",
            Self::ExpiryByWallClock => "expiry-by-wall-clock",
            Self::DeadLetterAfterCursor => "letter-after-cursor",
            Self::CursorBeforeDelivery => "cursor-before-delivery",
            Self::LookupInConnect => "lookup-in-connect",
            Self::UndecidedStateAnswered => "undecided-state-answered",
            Self::UncountedStateCached => "uncounted-state-cached",
            Self::StepBeforePlan => "step-before-plan",
            Self::CompensationInOrder => "compensation-in-order",
            Self::TxCompensatedTwice => "tx-compensated-twice",
            Self::WaitAfterRead => "wait-after-read",
            Self::AgendaNotInSnapshot => "agenda-not-in-snapshot",
            Self::TimerByWallClock => "timer-by-wall-clock",
            Self::TimedOutStepStands => "timed-out-step-stands",
            Self::RejectedStepStands => "rejected-step-stands",
            Self::UncountedTxCompensated => "uncounted-tx-compensated",
            Self::ChildOutlivesParent => "child-outlives-parent",
            Self::OneIdForTwoRuns => "one-id-for-two-runs",
            Self::WakeUpsMerged => "wake-ups-merged",
            Self::PointerBelowCursor => "pointer-below-cursor",
            Self::ReplacedSendRuns => "replaced-send-runs",
            Self::PastVersionAsCurrent => "past-version-as-current",
            Self::GuardIgnoresViews => "guard-ignores-views",
            Self::EventsSinceSend => "events-since-send",
            Self::ForgetsBeforeSubscribers => "forgets-before-subscribers",
            Self::ForgetsBeforeViews => "forgets-before-views",
            Self::IncompleteViewUnreported => "incomplete-view-unreported",
            Self::PausedSagaUnreported => "paused-saga-unreported",
            Self::ErrorTextInClear => "error-text-in-clear",
            Self::DowntimeNotCounted => "downtime-not-counted",
            Self::PayloadWithEachFailure => "payload-with-each-failure",
            Self::ChainOverVoidRecords => "chain-over-void-records",
            Self::ClaimOutlivesProcess => "claim-outlives-process",
            Self::WriteOnAfterMismatch => "write-on-after-mismatch",
            Self::ResumeAtEarlierPlace => "resume-at-earlier-place",
            Self::LastRecordCompared => "last-record-compared",
            Self::ClaimWithoutAsking => "claim-without-asking",
            Self::EarlyDeliveryUncompared => "early-delivery-uncompared",
            Self::PartsJoinedAcrossRewrite => "parts-joined-across-rewrite",
            Self::RejectionByLostClaim => "refusal-by-lost-claim",
            Self::BirthOnlyOnTape => "birth-only-on-tape",
            Self::JobKeyOfAttempt => "job-key-of-attempt",
            Self::CallKeyWithoutOwner => "call-key-without-owner",
            Self::CompensatedWithoutWithdrawal => "compensated-without-withdrawal",
            Self::ReplacedWithoutWithdrawal => "replaced-without-withdrawal",
            Self::WithdrawalUnrecorded => "withdrawal-unrecorded",
            Self::UnrecordedRejectionEndsJob => "unrecorded-rejection-ends-job",
            Self::JobTimeUnchecked => "job-time-unchecked",
            Self::SagaWithoutJobKey => "saga-without-job-key",
            Self::NotSentHidesDoubt => "not-sent-hides-doubt",
            Self::RejectedCompensationKeepsKey => "rejected-compensation-keeps-key",
            Self::CallNotUpcast => "call-not-upcast",
            Self::CopyWithoutCondition => "copy-without-condition",
            Self::CopySkipsName => "copy-skips-name",
            Self::ForgetsPastImporter => "forgets-past-importer",
            Self::IncarnationIgnored => "incarnation-ignored",
            Self::JobOnBothSides => "job-on-both-sides",
            Self::ExpiryWithoutCondition => "expiry-without-condition",
            Self::RenewalWithoutCondition => "renewal-without-condition",
            Self::LeaseCountsFromResponse => "lease-counts-from-response",
            Self::TokenIgnoresClock => "token-ignores-clock",
        }
    }

    /// True if the failpoint is active on this thread.
    #[inline]
    pub fn is_active(self) -> bool {
        #[cfg(feature = "failpoints")]
        return ACTIVE.get() == Some(self);
        #[cfg(not(feature = "failpoints"))]
        return false;
    }

    /// True if the failpoint is active on this thread.
    #[deprecated(note = "renamed to `is_active`")]
    pub fn is_here(self) -> bool {
        self.is_active()
    }
}

#[cfg(feature = "failpoints")]
thread_local! {
    /// Per thread, since a simulation runs on a single one.
    static ACTIVE: std::cell::Cell<Option<Failpoint>> = const { std::cell::Cell::new(None) };
}

/// Activates a failpoint on this thread, or deactivates the current one.
#[cfg(feature = "failpoints")]
pub fn activate(failpoint: Option<Failpoint>) {
    ACTIVE.set(failpoint);
}

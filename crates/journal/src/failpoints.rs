//! Failpoints: deliberate bugs that the simulator must detect. They need the feature `failpoints`, and
//! are inactive until a test activates one.

/// Declares the failpoints, each with its name.
macro_rules! failpoints {
    ($($(#[$doc:meta])* $failpoint:ident = $name:literal,)*) => {
        /// A deliberate bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Failpoint {
            $($(#[$doc])* $failpoint,)*
        }

        impl Failpoint {
            /// The name on command lines and in tables.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$failpoint => $name,)*
                }
            }
        }
    };
}

failpoints! {
    /// An append is acknowledged before it is synced.
    AckBeforeSync = "ack-before-sync",
    /// A vote is made durable before earlier entries are.
    VoteAroundAppends = "vote-around-appends",
    /// A frame with a wrong checksum is accepted.
    TornTailAccepted = "torn-tail-accepted",
    /// The log is trimmed before the checkpoint is synced.
    CheckpointNotSynced = "checkpoint-not-synced",
    /// The leader counts an entry as replicated once it was sent.
    AckBeforeQuorum = "ack-before-quorum",
    /// A follower passes appends to Raft in the order of their tasks, not of their arrival.
    AppendOvertakes = "append-overtakes",
    /// A read index is returned without a quorum's confirmation of the leader.
    ReadIndexUnconfirmed = "read-index-unconfirmed",
    /// A snapshot lacks the ids and keys that have counted.
    DedupNotInSnapshot = "dedup-not-in-snapshot",
    /// A vote is granted without being stored.
    VoteNotPersisted = "vote-not-persisted",
    /// A start from a checkpoint skips the first entry after it.
    EntrySkippedAtStart = "entry-skipped-at-start",
    /// An older read index is returned for later requests.
    ReadIndexReused = "read-index-reused",
    /// Commands that were forwarded in one batch get each other's answers.
    AnswersSwapped = "answers-swapped",
    /// Effects are proposed without their conditions.
    ConditionsDropped = "conditions-dropped",
    /// The batcher keeps waiting for answered callers after such waits have timed out.
    WaitNeverGivenUp = "wait-never-given-up",
    /// A removed member is told that it is still a member.
    RemovedBelongs = "removed-belongs",
    /// A cancelled wait for a command is never removed.
    WaitKept = "wait-kept",
    /// A lost connection to a peer leaks a task.
    LinkTaskKept = "link-task-kept",
    /// A command whose handler panicked stays in flight.
    PanicStaysUnderWay = "panic-stays-under-way",
    /// A snapshot lacks the latest wall time.
    WallNotInSnapshot = "wall-not-in-snapshot",
    /// A new engine version is activated before all members support it.
    RulesTooEarly = "rules-too-early",
    /// Commands are deduplicated by client instead of by id.
    DedupByClient = "dedup-by-client",
    /// Ids and keys expire by each node's own wall clock.
    ExpiryByWallClock = "expiry-by-wall-clock",
    /// A dead letter is recorded after the cursor that has passed its event.
    DeadLetterAfterCursor = "letter-after-cursor",
    /// A subscriber's cursor is recorded before its event is delivered.
    CursorBeforeDelivery = "cursor-before-delivery",
    /// The name lookup of a peer counts against the connection timeout.
    LookupInConnect = "lookup-in-connect",
    /// An unrecorded answer is returned before the effect whose state it read has a verdict.
    UndecidedStateAnswered = "undecided-state-answered",
    /// The state after an effect is cached although the effect did not count.
    UncountedStateCached = "uncounted-state-cached",
    /// A step of a saga begins before its plan is recorded.
    StepBeforePlan = "step-before-plan",
    /// Steps are compensated in start order instead of in reverse.
    CompensationInOrder = "compensation-in-order",
    /// The compensation of a command with a `Tx` is sent once more.
    TxCompensatedTwice = "tx-compensated-twice",
    /// A saga reads a stream before its wait for the event is recorded.
    WaitAfterRead = "wait-after-read",
    /// A snapshot lacks the pointers of the agenda.
    AgendaNotInSnapshot = "agenda-not-in-snapshot",
    /// Durations are measured by the wall clock.
    TimerByWallClock = "timer-by-wall-clock",
    /// A step that has timed out is not compensated if the saga replies.
    TimedOutStepStands = "timed-out-step-stands",
    /// An external step that was rejected is not compensated.
    RejectedStepStands = "rejected-step-stands",
    /// A command with a `Tx` is compensated although it had no effect.
    UncountedTxCompensated = "uncounted-tx-compensated",
    /// A saga neither cancels its children nor waits for them.
    ChildOutlivesParent = "child-outlives-parent",
    /// All runs of a saga get the same ids.
    OneIdForTwoRuns = "one-id-for-two-runs",
    /// The wake-ups of a saga share one pointer, so that two are removed as one.
    WakeUpsMerged = "wake-ups-merged",
    /// A pointer that is written below the cursor of its scanner is missed.
    PointerBelowCursor = "pointer-below-cursor",
    /// A job takes effect although a newer job with the same name has replaced it.
    ReplacedSendRuns = "replaced-send-runs",
    /// A command of a peer is decoded as the current version, whichever it has.
    PastVersionAsCurrent = "past-version-as-current",
    /// The condition on a tag begins at the applied offset, although the handler has read an older view.
    GuardIgnoresViews = "guard-ignores-views",
    /// The states, lists and read models that a handler has read add no condition to its effect.
    ReadsUnguarded = "reads-unguarded",
    /// A saga that a job begins counts events from its own start, not from its cause.
    EventsSinceSend = "events-since-send",
    /// Events are forgotten although a subscriber has not read them.
    ForgetsBeforeSubscribers = "forgets-before-subscribers",
    /// Events are forgotten although a projection or a table has not stored them.
    ForgetsBeforeViews = "forgets-before-views",
    /// An index keeps the entries of a value that an aggregate no longer has.
    IndexKeepsFormerEntries = "index-keeps-former-entries",
    /// A view that has missed forgotten events is no finding.
    IncompleteViewUnreported = "incomplete-view-unreported",
    /// A paused saga is no finding.
    PausedSagaUnreported = "paused-saga-unreported",
    /// A node with root keys records error texts without encrypting them.
    ErrorTextInClear = "error-text-in-clear",
    /// Timers do not count the time in which no node runs.
    DowntimeNotCounted = "downtime-not-counted",
    /// Each failed attempt of a job records its payload again.
    PayloadWithEachFailure = "payload-with-each-failure",
    /// A tape record is chained to the preceding record, even if that record is void.
    ChainOverVoidRecords = "chain-over-void-records",
    /// A restarted node uses the leadership claim of its previous process.
    ClaimOutlivesProcess = "claim-outlives-process",
    /// A leader that finds another record at its write position immediately writes its entries again.
    WriteOnAfterMismatch = "write-on-after-mismatch",
    /// A node that resumes reading before its applied position delivers the entries in between again.
    ResumeAtEarlierPlace = "resume-at-earlier-place",
    /// A node compares only its last record with the tape.
    LastRecordCompared = "last-record-compared",
    /// A node claims the leadership without asking how far its peers have read.
    ClaimWithoutAsking = "claim-without-asking",
    /// A record that was delivered on its acknowledgement is not compared when it is read.
    EarlyDeliveryUncompared = "early-delivery-uncompared",
    /// The parts of an abandoned write are prepended to the next entry.
    PartsJoinedAcrossRewrite = "parts-joined-across-rewrite",
    /// A deposed leader rejects its pending entries although the store may lose the new leader's claim.
    RejectionByLostClaim = "refusal-by-lost-claim",
    /// A node takes the genesis record from the tape, where trimming may have removed it.
    BirthOnlyOnTape = "birth-only-on-tape",
    /// The key of a job for another application changes with each attempt.
    JobKeyOfAttempt = "job-key-of-attempt",
    /// The key of a direct call omits its owner.
    CallKeyWithoutOwner = "call-key-without-owner",
    /// A step of another application is compensated without a withdrawal.
    CompensatedWithoutWithdrawal = "compensated-without-withdrawal",
    /// A compensation of another application is replaced without a withdrawal.
    ReplacedWithoutWithdrawal = "replaced-without-withdrawal",
    /// A withdrawal looks its key up, and records nothing.
    WithdrawalUnrecorded = "withdrawal-unrecorded",
    /// A rejection that the callee has not recorded ends a job.
    UnrecordedRejectionEndsJob = "unrecorded-rejection-ends-job",
    /// A callee runs a job whose key it may have forgotten.
    JobTimeUnchecked = "job-time-unchecked",
    /// The saga of a job begins without recording the key of that job.
    SagaWithoutJobKey = "saga-without-job-key",
    /// A call is reported as not executed because its last attempt was not sent.
    NotSentHidesDoubt = "not-sent-hides-doubt",
    /// The retry of a compensation that another application has rejected keeps its key.
    RejectedCompensationKeepsKey = "rejected-compensation-keeps-key",
    /// A command of another application is not upcast.
    CallNotUpcast = "call-not-upcast",
    /// The cursor of a copy moves without its condition.
    CopyWithoutCondition = "copy-without-condition",
    /// A copy moves past the events that only another release imports.
    CopySkipsName = "copy-skips-name",
    /// Events are forgotten before an importer has copied them.
    ForgetsPastImporter = "forgets-past-importer",
    /// A job runs on a callee that was restored.
    IncarnationIgnored = "incarnation-ignored",
    /// The new application of a move keeps the jobs that were not handed over.
    JobOnBothSides = "job-on-both-sides",
    /// The leases of a holder expire although it has renewed them meanwhile.
    ExpiryWithoutCondition = "expiry-without-condition",
    /// A holder renews leases that have expired.
    RenewalWithoutCondition = "renewal-without-condition",
    /// A holder counts the time of its leases from the response to a renewal.
    LeaseCountsFromResponse = "lease-counts-from-response",
    /// Fencing tokens ignore the wall clock, so they fall after a restore.
    TokenIgnoresClock = "token-ignores-clock",
    /// A pass of the dashboard works after a restore.
    PassOutlivesRestore = "pass-outlives-restore",
    /// The copy of a view is used again although events after it are forgotten.
    OutdatedViewCopy = "outdated-view-copy",
    /// A backup in a bucket lists no erased people.
    BucketWithoutErasures = "bucket-without-erasures",
    /// The failure event of a job is recorded in a second effect, after its dead letter.
    FailureEventApart = "failure-event-apart",
    /// A rejected send is removed although the program has not taken the rejection.
    RejectedSendVanishes = "rejected-send-vanishes",
    /// The follow-up of a job is recorded in a second effect, after the job is removed.
    FollowUpApart = "follow-up-apart",
    /// A schedule goes on after the present time, not after the occurrence that has ended.
    NextOccurrenceFromNow = "next-occurrence-from-now",
    /// A tenant may use the stream of another.
    OwnerUnchecked = "owner-unchecked",
    /// A release reads an event although it drops one of its values.
    EventReadInPart = "event-read-in-part",
}

impl Failpoint {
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

    /// The failpoints that the simulator can inject. The tests of `catga-raft` detect the failpoints that are in
    /// no list.
    pub const ALL: [Self; 50] = [
        Self::AckBeforeSync,
        Self::VoteAroundAppends,
        Self::TornTailAccepted,
        Self::CheckpointNotSynced,
        Self::AckBeforeQuorum,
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
        Self::ReadsUnguarded,
        Self::EventsSinceSend,
        Self::ForgetsBeforeSubscribers,
        Self::ForgetsBeforeViews,
        Self::IncompleteViewUnreported,
        Self::PausedSagaUnreported,
        Self::ErrorTextInClear,
        Self::DowntimeNotCounted,
        Self::PayloadWithEachFailure,
    ];

    /// True if the failpoint is active on this thread.
    #[inline]
    pub fn is_active(self) -> bool {
        #[cfg(feature = "failpoints")]
        return ACTIVE.get() == Some(self);
        #[cfg(not(feature = "failpoints"))]
        return false;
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

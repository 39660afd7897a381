//! The record of an open saga: when the saga is due, which steps are failing, and what blocks it.
//!
//! The [`SagaState`] is not stored, but derived from the record:
//!
//! | state | when | next state |
//! |---|---|---|
//! | `Running` | a step runs or is due | `Waiting`, `Paused`, or `Compensating` once the run has its outcome |
//! | `Waiting` | nothing is due | `Running` at an alarm or a wake-up |
//! | `Paused` | a [`Blocker`] stops the function | `Running` once unblocked, or `Compensating` after a cancel |
//! | `Compensating` | the run has its outcome | `Stuck`, `Ended`, or `Running` in the next run |
//! | `Stuck` | a [`Blocker`] stops a compensation | `Compensating` once unblocked |
//! | `Ended` | the record is deleted | none |
//!
//! A run has its *outcome* once the function has ended or the saga was cancelled. One effect may take a saga through
//! several states: a saga that replies and has nothing to compensate ends at once.

use catga_vocabulary::payload_hash;
use catga_vocabulary::saga::StepRequest;
use prost::Message;

use super::event::{MissedEvents, Plan, SagaChange, Skip};
use crate::base::error_texts::shortened;
use crate::sagas::SagaState;
use crate::scheduler::failures::Failures;
use crate::scheduler::time::{Clock, Time};

/// The record of an open saga. Each effect of the saga writes the record, on condition that no other effect has changed
/// it since it was read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SagaRecord {
    /// The version of the saga's stream.
    #[prost(uint64, tag = "1")]
    pub(crate) version: u64,
    /// The version of the stream before the current run. A load reads the events after this version.
    #[prost(uint64, tag = "2")]
    pub(crate) run_start: u64,
    /// The times at which the scheduler must run the saga. For each alarm there is a pointer, a separate record by
    /// which the scheduler finds due sagas. A running saga has a single alarm, which is always due. Any other saga
    /// has at most two: its next due time in journal time, and its next due time on the wall clock.
    #[prost(message, repeated, tag = "3")]
    pub(crate) alarms: Vec<Time>,
    /// The failed attempts, sorted by step. If `has_failure_records` is set, this holds only the step that has failed
    /// most often.
    #[prost(message, repeated, tag = "4")]
    pub(crate) failures: Vec<FailingStep>,
    /// `Some` while the saga is paused or stuck.
    #[prost(message, optional, tag = "5")]
    pub(crate) block: Option<Blocker>,
    /// The incarnation of the journal that the saga belongs to. After a restore, the scheduler holds back the sagas of
    /// an older incarnation until an operator resumes them.
    #[prost(fixed64, tag = "6")]
    pub(crate) incarnation: u64,
    /// The build that has planned all steps of the run; `None` if several builds have planned steps. If a replay by
    /// that same build asks for other steps, the function is not deterministic.
    #[prost(fixed64, optional, tag = "7")]
    pub(crate) build: Option<u64>,
    /// A copy of [`RunStart::digest`](super::event::RunStart::digest). This field and the next three repeat facts of
    /// the stream, so that callers and listings need not read it.
    #[prost(fixed64, tag = "8")]
    pub(crate) digest: u64,
    /// The wall time at which the current run began.
    #[prost(uint64, tag = "9")]
    pub(crate) began_ms: u64,
    /// True once the run has its outcome, even if no step needs a compensation.
    #[prost(bool, tag = "10")]
    pub(crate) is_compensating: bool,
    /// True if the run has used more than half of its step limit or of its byte limit.
    #[prost(bool, tag = "11")]
    pub(crate) is_half_full: bool,
    /// True if each failing step has a [separate record](super::failure_records).
    #[prost(bool, tag = "14")]
    pub(crate) has_failure_records: bool,
    /// A copy of [`RunStart::tuple_order`](super::event::RunStart::tuple_order).
    #[prost(fixed64, tag = "15")]
    pub(crate) tuple_order: u64,
    /// A node that takes over the sagas retries each saga that is [blocked by code](Blocker::is_by_code). During
    /// that retry, this field keeps the wall time of the original block. If the saga is blocked again, the new blocker
    /// inherits that time. Reset to zero once the saga records an event or waits.
    #[prost(uint64, tag = "20")]
    pub(crate) retried_block_ms: u64,
}

/// The failed attempts at one step. Encoded like an entry of a map, since stored records have the failures as a map.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FailingStep {
    #[prost(uint32, tag = "1")]
    pub(crate) step: u32,
    #[prost(message, required, tag = "2")]
    pub(crate) failures: Failures,
}

/// Why a saga is paused or stuck, and which repairs an operator can make.
///
/// A common cause is that the function makes a request (asks for a step), and the replay cannot tell whether it means a
/// recorded step or a new one. `step` is then that recorded step. `digest`, `name` and `asked` say how the request
/// differs from it, so that `sagas accept` can adapt the step to the request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Blocker {
    /// The text for operators. Up to the first `: `, it has only Catga's words and names. The rest may quote data of
    /// the program, so the rest is encrypted, and withheld after an erasure.
    #[prost(string, tag = "1")]
    pub(crate) reason: String,
    /// True if the program's code is the cause, so that another release may be able to continue. Each node that takes
    /// over the sagas retries such a saga.
    #[prost(bool, tag = "2")]
    pub(crate) is_by_code: bool,
    /// The step that an operator may skip.
    #[prost(uint32, optional, tag = "3")]
    pub(crate) step: Option<u32>,
    /// The digest of the request, if `step` is recorded with another input.
    #[prost(fixed64, optional, tag = "4")]
    pub(crate) digest: Option<u64>,
    /// The name of the request, if `step` is recorded with another name.
    #[prost(string, optional, tag = "5")]
    pub(crate) name: Option<String>,
    /// The kind and the operation of the request. Set if `sagas accept` must plan `step` again, as when `step` is
    /// recorded with another command. If this is set and `digest` is not, an operator can skip the step but cannot
    /// accept the change.
    #[prost(message, optional, boxed, tag = "6")]
    pub(crate) asked: Option<Box<Plan>>,
    /// When and by which error the saga was blocked. `None` if the record was stored without that.
    #[prost(message, optional, boxed, tag = "7")]
    pub(crate) origin: Option<Box<BlockOrigin>>,
    /// True if running the saga has crashed the process several times. A starting node skips such a saga in its
    /// rehearsal, the test replay of all open sagas.
    #[prost(bool, tag = "15")]
    pub(crate) is_by_crash: bool,
    /// The [identity](Plan::identity) of the request that `sagas skip` lets run as a separate step.
    #[prost(fixed64, optional, tag = "16")]
    pub(crate) request: Option<u64>,
    /// True if the saga or its child may miss an event. Its ancestors pause too, rather than time it out.
    #[prost(bool, tag = "17")]
    pub(crate) is_by_event: bool,
    /// The events in question, if `step` is a wait for them.
    #[prost(message, optional, boxed, tag = "18")]
    pub(crate) missed: Option<Box<MissedEvents>>,
}

/// When and by which error a saga was blocked.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlockOrigin {
    /// The wall time.
    #[prost(uint64, tag = "1")]
    pub(crate) at_ms: u64,
    /// The code of a rejection or a fault. It is a constant of the program, so it is not encrypted.
    #[prost(string, optional, tag = "2")]
    pub(crate) code: Option<String>,
}

impl Blocker {
    /// A blocker that another release may remove, such as a panic of the function or a missing handler.
    pub(crate) fn by_code(reason: impl AsRef<str>) -> Self {
        Self { reason: shortened(reason.as_ref()), is_by_code: true, ..Self::default() }
    }

    /// A blocker for a step or a compensation that has failed. A node that takes over the sagas does not retry
    /// such a saga.
    pub(crate) fn by_step(step: u32, reason: &str) -> Self {
        Self { reason: shortened(reason), step: Some(step), ..Self::default() }
    }

    /// A blocker for a saga that may miss an event.
    pub(crate) fn by_event(reason: impl AsRef<str>) -> Self {
        Self { is_by_event: true, ..Self::by_code(reason) }
    }

    /// Keeps a new owner from retrying the saga. That is for a cause which only a child shows: the child may be retried
    /// too, or be forgotten by then, and the saga would go on without its event.
    pub(crate) fn until_repaired(self) -> Self {
        Self { is_by_code: false, ..self }
    }

    /// Lets an operator accept or skip the `missed` events, which have the type and the stream of the step `wait`.
    pub(crate) fn missing(self, wait: u32, missed: MissedEvents) -> Self {
        Self { missed: Some(Box::new(missed)), ..self.at(wait) }
    }

    /// Lets an operator's skip declare `request` as a separate step.
    pub(crate) fn of_request(self, request: &StepRequest) -> Self {
        Self { request: Some(Plan::identity_of(request)), ..self }
    }

    /// Lets an operator skip `step`.
    pub(crate) fn at(self, step: u32) -> Self {
        Self { step: Some(step), ..self }
    }

    /// Lets an operator skip `step`, or accept `digest` as its input.
    pub(crate) fn by_input(self, step: u32, digest: u64) -> Self {
        Self { digest: Some(digest), ..self.at(step) }
    }

    /// Adds the code of the rejection or the fault that blocks the saga.
    pub(crate) fn with_code(mut self, code: Option<&str>) -> Self {
        self.origin.get_or_insert_default().code = code.map(str::to_owned);
        self
    }

    /// The change that `sagas skip` records if the function and the recorded steps disagree, or an event is in doubt.
    /// `None` if a step is failing.
    pub(crate) fn skipping(&self) -> Option<SagaChange> {
        if let Some(missed) = &self.missed {
            return Some(SagaChange::EventsSkipped(**missed));
        }
        let is_in_doubt = self.digest.is_some() || self.name.is_some() || self.is_by_event;
        is_in_doubt.then_some(SagaChange::StepSkipped(Skip { added: self.request }))
    }

    /// The change that `sagas accept` records; `None` if there is no changed name or input, and no event, to accept.
    pub(crate) fn acceptance(&self) -> Option<SagaChange> {
        if let Some(missed) = &self.missed {
            return missed.first.is_some().then_some(SagaChange::EventsAccepted(**missed));
        }
        if let Some(name) = &self.name
            && self.asked.is_none()
        {
            return Some(SagaChange::RenameAccepted(name.clone()));
        }
        self.digest.map(SagaChange::InputAccepted)
    }
}

impl SagaRecord {
    /// The version that an operator passes with a repair, so that the repair applies only to the state that the
    /// operator has seen.
    ///
    /// Usually that is the version of the stream. But a release can move the blocker to another step without recording
    /// an event, so if the blocker is caused by code and names a step, its hash is mixed into the upper bits.
    pub(crate) fn version_for_repairs(&self) -> u64 {
        let may_move = |block: &&Blocker| block.is_by_code && block.step.is_some();
        let Some(block) = self.block.as_ref().filter(may_move) else { return self.version };

        // Leave the text and the origin out of the hash, since they do not affect which repairs are possible.
        let block = Blocker { reason: String::new(), origin: None, ..block.clone() };
        // The hash fills bits 24 to 47. The result stays below 2⁵³, so even a JSON reader that uses `f64` reads it
        // exactly.
        let upper_bits = payload_hash(&block.encode_to_vec()) >> 40 << 24;
        self.version ^ upper_bits
    }

    /// The wall time since which the saga is blocked; zero if it is not blocked, or the time is unknown.
    pub(crate) fn blocked_ms(&self) -> u64 {
        let origin = self.block.as_ref().and_then(|block| block.origin.as_ref());
        origin.map_or(0, |origin| origin.at_ms)
    }

    /// True if the saga has work to do at once, whether a step or a compensation.
    pub(crate) fn is_running(&self) -> bool {
        self.alarms.iter().any(|alarm| alarm.clock() == Clock::Ready)
    }

    /// The failures of the step with the most failed attempts.
    pub(crate) fn most_failures(&self) -> Option<&Failures> {
        let of_each_step = self.failures.iter().map(|failing| &failing.failures);
        of_each_step
            .filter(|failures| failures.attempts > 0)
            .max_by_key(|failures| failures.attempts)
    }

    /// True if the saga is blocked, or a step is being retried.
    pub(crate) fn has_trouble(&self) -> bool {
        self.block.is_some() || self.most_failures().is_some()
    }

    /// Never `Ended`, since a saga that has ended has no record.
    pub(crate) fn state(&self) -> SagaState {
        match &self.block {
            Some(_) if self.is_compensating => SagaState::Stuck,
            Some(_) => SagaState::Paused,
            None if self.is_compensating => SagaState::Compensating,
            None if self.is_running() => SagaState::Running,
            None => SagaState::Waiting,
        }
    }
}

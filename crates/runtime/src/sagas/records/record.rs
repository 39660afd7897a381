use catga_core::payload_hash;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::event::{Plan, SagaChange};

use crate::base::error_texts::shortened;
use crate::scheduler::failures::Failures;
use crate::scheduler::time::{Clock, Time};

/// The record of an open saga. Each of its effects writes it, on condition that it is unchanged.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SagaRecord {
    /// The version of the stream.
    #[prost(uint64, tag = "1")]
    pub(crate) version: u64,
    /// Its version before the current run.
    #[prost(uint64, tag = "2")]
    pub(crate) run_start: u64,
    /// The times of the saga's own pointers: a ready pointer while it runs, else the next due time of each clock.
    #[prost(message, repeated, tag = "3")]
    pub(crate) alarms: Vec<Time>,
    /// The failed attempts, by step, as far as they are [stored here](super::failure_records).
    #[prost(message, repeated, tag = "4")]
    pub(crate) failures: Vec<FailingStep>,
    #[prost(message, optional, tag = "5")]
    pub(crate) block: Option<Blocker>,
    #[prost(fixed64, tag = "6")]
    pub(crate) incarnation: u64,
    /// The build that has planned all steps of the run; none if there are several.
    #[prost(fixed64, optional, tag = "7")]
    pub(crate) build: Option<u64>,
    // Copies from the history, for callers and listings.
    #[prost(fixed64, tag = "8")]
    pub(crate) digest: u64,
    #[prost(uint64, tag = "9")]
    pub(crate) began_ms: u64,
    #[prost(bool, tag = "10")]
    pub(crate) is_compensating: bool,
    #[prost(bool, tag = "11")]
    pub(crate) is_half_full: bool,
    /// True if the failures have [records of their own](super::failure_records).
    #[prost(bool, tag = "14")]
    pub(crate) has_failure_records: bool,
    #[prost(fixed64, tag = "15")]
    pub(crate) tuple_order: u64,
    /// While a new owner retries a blocked saga, the wall time of that block. Zero once the saga advances or waits.
    #[prost(uint64, tag = "20")]
    pub(crate) retried_block_ms: u64,
}

/// It is encoded like an entry of a map, as earlier builds read it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FailingStep {
    #[prost(uint32, tag = "1")]
    pub(crate) step: u32,
    #[prost(message, required, tag = "2")]
    pub(crate) failures: Failures,
}

/// Why a saga is paused or stuck.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Blocker {
    /// Up to its first `: `, it has only Catga's own words and names. What follows may quote the program, so it is
    /// encrypted, and withheld after an erasure.
    #[prost(string, tag = "1")]
    pub(crate) reason: String,
    /// True if another release may be able to continue. Each new owner retries such a saga.
    #[prost(bool, tag = "2")]
    pub(crate) is_by_code: bool,
    /// The step that an operator may skip.
    #[prost(uint32, optional, tag = "3")]
    pub(crate) step: Option<u32>,
    /// The digest of the request, if that step has another input.
    #[prost(fixed64, optional, tag = "4")]
    pub(crate) digest: Option<u64>,
    /// The name of the request, if that step has another name.
    #[prost(string, optional, tag = "5")]
    pub(crate) name: Option<String>,
    /// The kind and the operation of the request, if that step has another command.
    #[prost(message, optional, boxed, tag = "6")]
    pub(crate) asked: Option<Box<Plan>>,
    /// None if an earlier build has blocked the saga.
    #[prost(message, optional, boxed, tag = "7")]
    pub(crate) origin: Option<Box<BlockOrigin>>,
    /// True if the saga has ended the process several times. It is not rehearsed then.
    #[prost(bool, tag = "15")]
    pub(crate) is_by_crash: bool,
}

/// When and by what a saga was blocked.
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
    /// An operator may accept `digest` as the input of `step`.
    pub(crate) fn by_input(self, step: u32, digest: u64) -> Self {
        Self { digest: Some(digest), ..self.at(step) }
    }

    pub(crate) fn at(self, step: u32) -> Self {
        Self { step: Some(step), ..self }
    }

    pub(crate) fn with_code(mut self, code: Option<&str>) -> Self {
        self.origin.get_or_insert_default().code = code.map(str::to_owned);
        self
    }

    /// The event that accepts a changed name or input; none if no such change blocks the saga.
    pub(crate) fn acceptance(&self) -> Option<SagaChange> {
        let name = self.name.clone().filter(|_| self.asked.is_none());
        name.map(SagaChange::RenameAccepted).or(self.digest.map(SagaChange::InputAccepted))
    }

    pub(crate) fn by_code(reason: impl AsRef<str>) -> Self {
        Self { reason: shortened(reason.as_ref()), is_by_code: true, ..Self::default() }
    }

    pub(crate) fn by_step(step: u32, reason: &str) -> Self {
        Self { reason: shortened(reason), step: Some(step), ..Self::default() }
    }
}

impl SagaRecord {
    /// What a repair names to apply only to this state. A release can move the blocker to another step without an
    /// event, so the upper bits have its hash.
    pub(crate) fn version_for_repairs(&self) -> u64 {
        let Some(block) = self.block.as_ref().filter(|it| it.is_by_code && it.step.is_some())
        else {
            return self.version;
        };
        let block = Blocker { reason: String::new(), origin: None, ..block.clone() };
        // Below 2⁵³, where every reader of JSON is exact.
        self.version ^ (payload_hash(&block.encode_to_vec()) >> 40 << 24)
    }

    /// The wall time since which it is blocked; zero if that is unknown.
    pub(crate) fn blocked_ms(&self) -> u64 {
        self.block.as_ref().and_then(|it| it.origin.as_ref()).map_or(0, |it| it.at_ms)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.alarms.iter().any(|alarm| alarm.clock() == Clock::Ready)
    }

    /// The failures of the step with the most failed attempts.
    pub(crate) fn most_failures(&self) -> Option<&Failures> {
        let all = self.failures.iter().map(|it| &it.failures);
        all.filter(|it| it.attempts > 0).max_by_key(|it| it.attempts)
    }

    /// True if it is blocked, or a step is being retried.
    pub(crate) fn has_trouble(&self) -> bool {
        self.block.is_some() || self.most_failures().is_some()
    }

    pub(crate) fn state(&self) -> SagaState {
        match (self.block.is_some(), self.is_compensating) {
            (true, true) => SagaState::Stuck,
            (true, false) => SagaState::Paused,
            (false, true) => SagaState::Compensating,
            (false, false) if self.is_running() => SagaState::Running,
            (false, false) => SagaState::Waiting,
        }
    }
}

/// The state of a saga.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SagaState {
    /// A step runs or is due.
    Running,
    /// It waits for a timer, an event, a child or a retry.
    Waiting,
    /// Its function is blocked until an operator intervenes or a new release is deployed.
    Paused,
    /// Its function has ended, and children or compensations are left.
    Compensating,
    /// A compensation is blocked until an operator intervenes.
    Stuck,
    /// Nothing is left to do.
    Ended,
}

impl SagaState {
    /// The state in metrics, logs and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
            Self::Compensating => "compensating",
            Self::Stuck => "stuck",
            Self::Ended => "ended",
        }
    }
}

//! The replies of `/cluster/sagas`: pages of sagas, their groups, and the status of one saga.
//!
//! A program gets most of these types from its node too, so `catga` exports them.

use std::fmt;
use std::str::FromStr;

use catga_vocabulary::{Fault, Position, Timestamp};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;

/// A page of sagas, their groups, or what a viewer sees of those.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagas))]
#[serde(untagged)]
pub enum SagaList {
    /// Without the parameter `group`.
    Page(FoundSagas),
    /// With `group=cause`.
    Groups(SagaGroups),
    /// For a viewer.
    Counts(SagaCounts),
}

/// A page of sagas. It is sorted by name, or newest first if the filter includes ended sagas. If more than 256 keys
/// begin with the key of such a filter, the sagas with exactly that key come first, on a page of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaPage))]
#[serde(rename_all = "camelCase")]
pub struct FoundSagas {
    /// At most 1,000 sagas.
    pub items: Vec<FoundSaga>,
    /// Where the next page begins; none after the last page.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub next: Option<String>,
    /// False if the time ran out before the page was full.
    pub complete: bool,
    /// The number of sagas that the search has read for this page. Those that it could skip do not count.
    pub examined: u64,
    /// The time back to which the search has read the history; none if it has read no event for this page.
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub back_to: Option<Timestamp>,
}

/// A saga that a search has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaItem))]
#[serde(rename_all = "camelCase")]
pub struct FoundSaga {
    /// The name and the state of the saga.
    #[serde(flatten)]
    pub summary: SagaSummary,
    /// When the saga ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub ended: Option<Timestamp>,
    /// The kind of answer of an ended saga: `reply`, `rejection` or `fault`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// The code of the answer, if that is a rejection or a fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_code: Option<String>,
    /// What an open saga waits for. Each entry is the kind of a step or the word `retry`, followed by a name, as in
    /// `event order.paid` or `retry charge`.
    pub awaits: Vec<String>,
    /// The field and the value that match the text of the filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
}

/// The command, the key and the principal that identify a saga.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaName))]
pub struct SagaName {
    /// The name of the saga's command.
    pub command: String,
    /// The key that the caller has given, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub principal: Option<String>,
}

/// A saga in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaSummary))]
pub struct SagaSummary {
    /// The name of the saga's command.
    pub command: String,
    /// The key that the caller has given, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub principal: Option<String>,
    /// The state of the saga.
    pub state: SagaState,
    /// Why the saga is paused or stuck. For any other saga, it is set only if the saga waits for `resume` after a
    /// restore.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub reason: Option<String>,
    /// When the current run began.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub began: Timestamp,
    /// The value for `SagaHandle::at_version`, and for the parameter `version` of a repair. It changes with each
    /// event of the saga, and when another step blocks the saga.
    pub version: u64,
    /// Which of `retry`, `skip`, `accept`, `replace` and `cancel` apply to the saga.
    pub actions: Vec<String>,
    /// The code of the rejection or the fault that blocks the saga, or with which a step keeps failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Since when the saga has been paused or stuck; none also if its record lacks that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub blocked: Option<Timestamp>,
    /// The id of the saga's group, if the saga is blocked or failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The failed attempts at the open step that has failed most often; none if the saga is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<FailedAttempts>,
}

/// The state of a saga.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaState))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SagaState {
    /// A step runs or is due.
    Running,
    /// The saga waits for a timer, an event, a child or a retry.
    Waiting,
    /// The function is blocked until an operator intervenes or a new release is deployed.
    Paused,
    /// The function has ended, and children or compensations are left.
    Compensating,
    /// A compensation is blocked until an operator intervenes.
    Stuck,
    /// Nothing is left to do.
    Ended,
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

impl SagaState {
    /// The name of the state in metrics, logs and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
            Self::Compensating => "compensating",
            Self::Stuck => "stuck",
            Self::Ended => "ended",
            Self::Unknown => "unknown",
        }
    }
}

/// The open sagas, counted by state and grouped by cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaGroups))]
pub struct SagaGroups {
    /// The number of sagas for each command and state.
    pub counts: Vec<SagaCount>,
    /// At most 100 groups. Paused and stuck sagas come before failing ones, and then larger groups before smaller ones.
    pub groups: Vec<SagaGroup>,
    /// False if the time ran out or groups are left out. Each count is then a lower bound.
    pub complete: bool,
}

/// The number of sagas of one command in one state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaCount))]
pub struct SagaCount {
    /// The name of the command.
    pub command: String,
    /// The state of the counted sagas.
    pub state: SagaState,
    /// The number of sagas.
    pub count: u64,
}

/// The sagas of one command that are blocked, or keep failing, for the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaGroup))]
pub struct SagaGroup {
    /// Pass this as the filter's `cause` to select the sagas of this group.
    pub id: String,
    /// The moment at which the group was read. Pass it as the filter's `seen` when repairing the group, to leave out
    /// sagas that have joined the group since.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub seen: SagasSeen,
    /// The name of the command.
    pub command: String,
    /// `paused`, `stuck`, or `failing` while a step is still retried.
    pub state: String,
    /// The text of the error, without numbers, ids and quoted parts.
    pub cause: String,
    /// The code of the rejection or the fault.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub code: Option<String>,
    /// The number of sagas.
    pub count: u64,
    /// The earliest time at which a saga of the group was blocked.
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub since: Option<Timestamp>,
    /// One saga of the group.
    pub example: SagaSummary,
}

/// The moment at which `Sagas::groups` began to read.
///
/// It can be formatted as text and parsed again. That text is valid on any node of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SagasSeen {
    /// How far the node had applied the journal.
    #[doc(hidden)]
    pub position: Position,
    /// The journal's clock at that moment. It tells whether a step was already failing then.
    #[doc(hidden)]
    pub journal_ms: u64,
}

/// The text is `POSITION.JOURNAL_MS`.
impl fmt::Display for SagasSeen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.position, self.journal_ms)
    }
}

impl FromStr for SagasSeen {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        let parsed = text.split_once('.').and_then(|(position, ms)| {
            Some(Self { position: position.parse().ok()?, journal_ms: ms.parse().ok()? })
        });
        parsed
            .ok_or_else(|| Fault::invalid(format!("expected the `seen` of a group, got `{text}`")))
    }
}

impl Serialize for SagasSeen {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SagasSeen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// The open sagas as a viewer sees them.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaCounts))]
pub struct SagaCounts {
    /// By command and state.
    pub counts: Vec<SagaCount>,
    /// The blocked and the failing sagas, by command, state and code.
    pub groups: Vec<CountOfCode>,
    /// False if each count is only a lower bound.
    pub complete: bool,
}

/// The sagas of a command that are blocked or failing with the same code.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaCodeCount))]
pub struct CountOfCode {
    /// The name of the command.
    pub command: String,
    /// `paused`, `stuck` or `failing`.
    pub state: String,
    /// The code of the rejection or the fault.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub code: Option<String>,
    /// The number of sagas.
    pub count: u64,
}

/// A saga with the steps of its current run. It is the JSON of `SagaStatus`, which explains each field.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaRun))]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "`SagaStatus` has the same fields")]
pub struct SagaRun {
    #[serde(flatten)]
    pub summary: SagaSummary,
    pub run: u64,
    pub input: Value,
    pub steps: Vec<StepStatus>,
    #[cfg_attr(feature = "schemas", schema(required))]
    pub answer: Option<SagaAnswer>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_code: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub answered: Option<Timestamp>,
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub ended: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forgotten: bool,
    pub stream: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub position: Option<Position>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<SagaName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_step: Option<u32>,
    pub repairs: Vec<SagaRepair>,
}

/// The answer of a saga or the result of a step, decoded without its type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaAnswer))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SagaAnswer {
    /// A reply or an event.
    Reply(Value),
    /// A domain error.
    Rejection(Value),
    /// The code and the message of a fault.
    Fault(String),
}

/// A step of a saga.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaStep))]
#[serde(rename_all = "camelCase")]
pub struct StepStatus {
    /// The name that the function has given to the step, or else the name of its command or event.
    pub name: String,
    /// The name of the command or event, even if the step has a name of its own.
    pub operation: String,
    /// `call`, `command`, `child`, `timer`, `event`, `compensation`, `keep` or `deadline`.
    #[cfg_attr(feature = "schemas", schema(value_type = StepKinds))]
    pub kind: String,
    /// The state of the step.
    pub state: StepState,
    /// When the step was planned.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub began: Timestamp,
    /// When the step got its result.
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub ended: Option<Timestamp>,
    /// When the function dropped the step, or ended without the step's result.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub abandoned: Option<Timestamp>,
    /// The version, in the saga's stream, of the event that planned the step.
    pub first_version: u64,
    /// The version of the event that ended the step. Two steps overlap if their ranges of versions do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_version: Option<u64>,
    /// The position of the effect that recorded the result, or else of the effect that planned the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub position: Option<Position>,
    /// When a timer fires, or another step times out; none once the step has a result or is abandoned.
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub due: Option<Timestamp>,
    /// Depending on `kind`: the stream of the awaited event, the child saga's command and key, or the other application
    /// that runs the command.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub target: Option<String>,
    /// True while another application has yet to say whether it has run the step or its compensation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsettled: bool,
    /// The input, if the step is a command whose payload has at most 512 bytes.
    #[cfg_attr(feature = "schemas", schema(value_type = Value))]
    pub input: Option<Value>,
    /// The result of the step.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub result: Option<SagaAnswer>,
    /// The code of the result, if that is a rejection or a fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// All failed attempts at the step. They stay here after the step has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<FailedAttempts>,
    /// The child saga that the step has begun.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub child: Option<SagaName>,
    /// The other application that runs the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub callee: Option<Callee>,
    /// The number of failed attempts at the step while it is open, or at its compensation while that is due.
    pub attempts: u32,
    /// The error of the last of these attempts, or else why the step blocks the saga.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub last_error: Option<String>,
    /// The name of the command that compensates the step.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub compensation: Option<String>,
    /// The input of the compensation.
    #[cfg_attr(feature = "schemas", schema(value_type = Value))]
    pub compensation_input: Option<Value>,
    /// The state of the compensation.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub compensation_state: Option<CompensationState>,
    /// When the compensation became the next to run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub compensation_began: Option<Timestamp>,
    /// When the compensation was done or skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub compensation_ended: Option<Timestamp>,
    /// The code of the rejection or the fault at which the compensation is stuck.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_code: Option<String>,
    /// All failed attempts at the compensation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_failures: Option<FailedAttempts>,
    /// The other application that runs the compensation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensation_callee: Option<Callee>,
}

// The values of `StepStatus::kind`, which programs compare with texts.
#[cfg(feature = "schemas")]
#[derive(utoipa::ToSchema)]
#[schema(as = CatgaSagaStepKind, rename_all = "kebab-case")]
#[expect(dead_code, reason = "it only lists the values for the schema")]
enum StepKinds {
    Call,
    Command,
    Child,
    Timer,
    Event,
    Compensation,
    Keep,
    Deadline,
}

/// The state of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaStepState))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum StepState {
    /// The step has no result yet.
    Open,
    /// The step has succeeded.
    Done,
    /// The result is a rejection.
    Rejected,
    /// The result is a fault, as when the step has timed out or its child has failed.
    Faulted,
    /// The function has dropped the step, or has ended without the step's result.
    Abandoned,
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

impl StepState {
    /// The state in metrics, logs and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Done => "done",
            Self::Rejected => "rejected",
            Self::Faulted => "faulted",
            Self::Abandoned => "abandoned",
            Self::Unknown => "unknown",
        }
    }
}

/// The state of the compensation of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaCompensationState))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CompensationState {
    /// The outcome of the saga decides whether it runs.
    Recorded,
    /// It has to run.
    Due,
    /// It has run.
    Done,
    /// An operator has skipped it.
    Skipped,
    /// It never runs.
    NotNeeded,
    /// It has to run, and waits for an operator.
    Stuck,
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

/// The failed attempts at a step or at a compensation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaFailures))]
#[serde(rename_all = "camelCase")]
pub struct FailedAttempts {
    /// The number of failed attempts.
    pub count: u32,
    /// The error of the last failed attempt. Once the step has finished, the text has at most 256 bytes.
    pub last_error: String,
    /// The due time of the attempt after the last failure. It is in the future while the step waits for that retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub retried: Option<Timestamp>,
}

impl FailedAttempts {
    /// Adds the count of the `earlier` attempts to `self`. The error and the time remain those of `self`.
    #[doc(hidden)]
    pub fn after(self, earlier: Option<&Self>) -> Self {
        let earlier_count = earlier.map_or(0, |earlier| earlier.count);
        Self { count: self.count.saturating_add(earlier_count), ..self }
    }
}

/// Another application that runs a step or a compensation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaCallee))]
pub struct Callee {
    /// The name of the application.
    pub application: String,
    /// The position of the command's effect in that application's journal. None until the application has answered
    /// that the command has run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schema(value_type = Option<String>))]
    pub position: Option<Position>,
}

/// A request of an operator that has changed a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSagaRepair))]
pub struct SagaRepair {
    /// When the repair was recorded.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub at: Timestamp,
    /// `retry`, `skip`, `accept`, `replace` or `settle`.
    pub action: String,
    /// The index of the repaired step; none for `retry`.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub step: Option<u32>,
    /// The operator's name, if it was given with `SagaHandle::by`.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub operator: Option<String>,
}

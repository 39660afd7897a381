//! The tree of causes, as its route returns it.
//!
//! The tree is not sampled. It lacks causes from before engine version 4, and knows the node of an effect only until
//! that node restarts. If a trusted application names a user in a step or a send, only the user is recorded.

use catga_runtime::{SagaName, Trail};
use catga_vocabulary::Position;
use serde::Serialize;

/// A page of the tree to which an effect belongs.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseTree))]
#[non_exhaustive]
pub struct CauseTree {
    /// The position that was asked for, in the present incarnation.
    pub position: String,
    /// What the effects of this page have begun or changed. A cause replaces an earlier page's cause with the same id.
    pub causes: Vec<Cause>,
    /// At most 500 effects, oldest first.
    pub effects: Vec<CauseEffect>,
    /// Where the tree is incomplete.
    pub gaps: Vec<Gap>,
    /// The `after` of the next page; null if the search has reached the end of the journal.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub next: Option<String>,
}

/// A node of the tree.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCause))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Cause {
    /// Unique in its tree.
    pub id: String,
    /// The id of its cause; null for the root.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub parent: Option<String>,
    /// What it is.
    pub kind: CauseKind,
    /// The name of the command, step, subscriber or event. That of a command without an idempotency key is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its state when the tree was read.
    pub state: CauseState,
    /// The effect that has last changed it; absent if it has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// When it began, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began: Option<String>,
    /// The kind of a step, the step that a compensation undoes, the name of a send, or the operator of a repair.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The code of its rejection, or its last error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The number of its failed attempts, if it has had any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<u32>,
    /// The stream and the version of an event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<CauseEvent>,
    /// The saga that it is or belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saga: Option<NamedSaga>,
    /// The position of the event that a step has awaited, which has a tree of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited: Option<String>,
    /// The application that has called, was called, or is the source of a copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote: Option<Remote>,
}

/// The kind of a [`Cause`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseKind))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CauseKind {
    /// A command, or other work of the program or the node.
    #[default]
    Command,
    /// A command of another application.
    Call,
    /// Events that an import has copied.
    Copy,
    /// A recorded event.
    Event,
    /// The delivery of an event.
    Subscriber,
    /// A command that a transaction has sent.
    Send,
    /// A saga.
    Saga,
    /// A step of a saga.
    Step,
    /// The compensation of a step.
    Compensation,
    /// The request of an operator to a saga.
    Repair,
    /// An effect whose events are forgotten.
    Forgotten,
}

/// The state of a [`Cause`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseState))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CauseState {
    /// It has succeeded.
    #[default]
    Done,
    /// It has no result yet.
    Open,
    /// A delivery waits behind a failed event of its stream.
    Parked,
    /// It has failed, and is retried.
    Failing,
    /// It has failed, and is no longer retried.
    DeadLetter,
    /// Its result is a rejection.
    Rejected,
    /// Its result is a fault.
    Faulted,
    /// A step was dropped or skipped, a send was replaced or removed, or a dead letter was discarded.
    Dropped,
    /// A saga or its step waits for an operator or a new release.
    Paused,
    /// A compensation waits for an operator.
    Stuck,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseEvent))]
pub struct CauseEvent {
    pub stream: String,
    pub version: u64,
    /// The number of the event within its effect, from 0.
    pub index: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaNamedSaga))]
pub struct NamedSaga {
    pub command: String,
    pub key: String,
    #[cfg_attr(feature = "schemas", schema(required))]
    pub principal: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseRemote))]
pub struct Remote {
    /// Null for a job of another application that has run as a user.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub application: Option<String>,
    /// The position of the effect in the journal of that application.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub position: Option<String>,
}

/// An effect of the tree. The route of its position returns its events.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseEffect))]
#[serde(rename_all = "camelCase")]
pub struct CauseEffect {
    pub position: String,
    /// The id of the cause to which it belongs.
    pub cause: String,
    pub at: String,
    pub message_id: String,
    /// The node that was called; null if it has restarted since.
    pub node: Option<String>,
    pub principal: Option<String>,
    pub job: Option<super::EffectJob>,
    pub tenant: Option<String>,
    pub correlation: Option<String>,
    pub traceparent: Option<String>,
}

/// A reason why a tree is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseGap))]
#[serde(rename_all = "kebab-case")]
pub enum Gap {
    /// The position is from before a restore, and its effect was in the backup.
    BeforeRestore,
    /// The root has a cause that has recorded nothing.
    CauseNotRecorded,
    /// The root has a cause, and the search for it has reached its time or its depth.
    EarlierCauses,
    /// Retention has removed events or the steps of a saga.
    Forgotten,
    /// An effect has more than 100 events.
    MoreEvents,
    /// The tree has more than 10,000 effects.
    MoreEffects,
}

/// Why a position has no tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongPosition {
    /// This node has applied the journal only up to this position.
    Future(Position),
    /// Retention has removed what was recorded there.
    Forgotten,
    /// It is of another partition.
    OtherPartition,
    /// It was recorded after the backup from which this journal was restored.
    LostInRestore,
    /// It is of another journal, or has the offset zero.
    Unknown,
}

impl From<SagaName> for NamedSaga {
    fn from(SagaName { command, key, principal, .. }: SagaName) -> Self {
        Self { command, key, principal }
    }
}

impl CauseEffect {
    pub(super) fn of(
        trail @ Trail { effect, .. }: &Trail,
        position: String,
        cause: String,
    ) -> Self {
        let metadata = &effect.metadata;
        let text = |text: Option<&str>| text.map(str::to_owned);
        Self {
            position,
            cause,
            at: effect.at.to_string(),
            message_id: effect.id.to_string(),
            node: text(effect.node.as_deref()),
            principal: text(metadata.principal.as_deref()),
            job: super::EffectJob::of(trail),
            tenant: text(metadata.tenant.as_deref()),
            correlation: text(metadata.correlation.as_deref()),
            traceparent: metadata.trace.map(catga_vocabulary::TraceContext::to_traceparent),
        }
    }
}

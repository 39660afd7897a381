//! The replies of `/cluster/history`: recorded events, former states and their differences, searches, and trees of
//! causes.

#![expect(missing_docs, reason = "a field has a comment only if its name does not say all")]

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::RecordedEvent;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::sagas::{FoundSaga, SagaName};

/// A page of recorded events.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryPage))]
#[serde(rename_all = "camelCase")]
pub struct EventList {
    /// The events.
    pub events: Vec<Event>,
    /// The query string of the next page, relative to the request URL. On the last page, it points to future events.
    #[cfg_attr(feature = "schemas", schema(example = "?limit=100&after=1a2b-0-ff"))]
    pub next: String,
    /// False if there are no more events yet. If few events match, a page may be empty although more follow.
    pub has_more: bool,
}

/// The events that one command recorded.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryEffect))]
pub struct Effect {
    /// Their position in the journal.
    pub position: String,
    /// The events, in order.
    pub events: Vec<Event>,
}

/// A recorded event. Its payload is decoded without its type: bytes are hexadecimal, unless they are a UUID.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryEvent))]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// The position of the command's events in the journal.
    pub position: String,
    /// The number of this event among them, from 0.
    pub index: u32,
    /// The stream.
    #[cfg_attr(feature = "schemas", schema(example = "order/17"))]
    pub stream: String,
    /// The version in the stream, from 1.
    pub version: u64,
    /// The name of the event.
    #[cfg_attr(feature = "schemas", schema(example = "order.placed"))]
    pub name: String,
    /// The version of its schema.
    pub schema: u32,
    /// The time of the command, by the clock of the node that received it.
    pub at: String,
    /// The tags.
    pub tags: Vec<String>,
    /// The payload.
    pub data: Value,
    /// The id of the command.
    pub message_id: String,
    /// The correlation id of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub correlation: Option<String>,
    /// The message that caused the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub causation: Option<String>,
    /// The caller of the command, or the one on whose behalf `job` has run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<EffectJob>,
    /// The tenant of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The W3C trace context of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// Background work that has recorded an effect on behalf of its principal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaEffectJob))]
pub struct EffectJob {
    /// `timer`, `send`, `schedule`, `subscriber`, `step`, `compensation`, `saga` or `follow-up`.
    pub kind: String,
    /// The name of the job or the subscriber, or the command of the saga.
    pub name: Option<String>,
    /// The application or shard that has the job or the saga, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// The saga in that application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saga: Option<SagaName>,
}

/// The aggregates that the program names with `Routes::history`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaAggregates))]
pub struct ServedAggregates {
    /// The categories of their streams.
    pub categories: Vec<String>,
}

/// A state that an aggregate had.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryState))]
pub struct PastState {
    /// The stream of the aggregate.
    #[cfg_attr(feature = "schemas", schema(example = "order/17"))]
    pub stream: String,
    /// The last event in the state.
    #[serde(flatten)]
    pub version: StateVersion,
    /// The serialized state.
    pub state: Value,
    /// Present with `origins=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origins: Option<Origins>,
}

/// The last event in a state.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryStateVersion))]
pub struct StateVersion {
    /// Its version in the stream.
    pub version: u64,
    /// Its position in the journal.
    pub position: String,
    /// Its time.
    pub at: String,
}

/// The versions that last set the fields of a state.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaStateOrigins))]
pub struct Origins {
    /// By JSON pointer. A field that is not listed has the version of its closest listed parent.
    pub fields: BTreeMap<String, u64>,
    /// The events up to this version were not searched. They have set the fields without a version.
    pub unsearched: u64,
}

/// The differences between two states of an aggregate.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryStateChanges))]
pub struct StateChanges {
    /// The stream of the aggregate.
    #[cfg_attr(feature = "schemas", schema(example = "order/17"))]
    pub stream: String,
    /// The first state; null before the first event.
    pub from: Option<StateVersion>,
    /// The second state.
    pub to: StateVersion,
    /// The values that differ.
    pub changes: Vec<Change>,
}

/// A value that differs between two states.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = HistoryStateChange))]
pub struct Change {
    /// The path of the value, as a JSON pointer (RFC 6901); empty for the whole state.
    #[cfg_attr(feature = "schemas", schema(example = "/items/0/quantity"))]
    pub path: String,
    /// The old value; absent if it was added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Value>,
    /// The new value; absent if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Value>,
}

/// The streams that changed last.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaRecentStreams))]
pub struct RecentStreams {
    /// At most 100 streams, the newest first.
    pub items: Vec<StreamHead>,
    /// False if the time ran out. There are then at least these streams.
    pub complete: bool,
    /// The categories that the program declares, and those that the search has passed.
    pub categories: BTreeSet<String>,
}

/// A stream, with its last event.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaStreamHead))]
pub struct StreamHead {
    pub stream: String,
    pub version: u64,
    /// The name of the event.
    pub event: String,
    pub at: String,
    pub position: String,
    /// The field and the value that a search has matched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
}

impl From<&RecordedEvent> for StreamHead {
    fn from(RecordedEvent { name, meta, .. }: &RecordedEvent) -> Self {
        Self {
            stream: meta.stream.to_string(),
            version: meta.version,
            event: name.to_string(),
            at: meta.at.to_string(),
            position: meta.position.to_string(),
            matched: None,
        }
    }
}

/// All that an id stands for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaFoundIds))]
#[serde(rename_all = "camelCase")]
pub struct FoundIds {
    /// The streams with this name or this key.
    pub streams: Vec<StreamHead>,
    /// The sagas with this key, caller or value. The first page begins with those that have this key, or else with open
    /// ones. Later pages may repeat them.
    pub sagas: Vec<FoundSaga>,
    /// The jobs that have not run, with this id in their names or values.
    pub sends: Vec<String>,
    /// Of each other stream, the last event with this caller, trace id or value.
    pub events: Vec<StreamHead>,
    /// The position of the effect with this message id, or the id itself if it is a position.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub position: Option<String>,
    /// The last event with this correlation id.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub correlated: Option<StreamHead>,
    /// False if the search has not ended. The id then stands for at least these.
    pub complete: bool,
    /// Where the search goes on.
    pub next: Option<String>,
    /// The number of sagas that this page has looked at.
    pub examined: u64,
    /// The time back to which it has read the history.
    pub back_to: Option<String>,
    /// The only shard that was searched, if the program has shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
}

impl FoundIds {
    /// The `next` of a short page, with which a node answers at once if a saga has the wanted key. The page from there
    /// begins the search again with all its time, so it has all matches of the short page too.
    pub const AFTER_KEY: &str = "start";
}

/// A page of the tree to which an effect belongs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseTree))]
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
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCause))]
#[serde(rename_all = "camelCase")]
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
    /// The kind of a step, the step that a compensation undoes, the name of a job, or the operator of a repair.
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
    pub saga: Option<SagaName>,
    /// The position of the event that a step has awaited, which has a tree of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited: Option<String>,
    /// The application that has called, was called, or is the source of a copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote: Option<Remote>,
}

/// The kind of a [`Cause`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseKind))]
#[serde(rename_all = "kebab-case")]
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
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

/// The state of a [`Cause`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseState))]
#[serde(rename_all = "kebab-case")]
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
    /// A step was dropped or skipped, a job was replaced or removed, or a dead letter was discarded.
    Dropped,
    /// A saga or its step waits for an operator or a new release.
    Paused,
    /// A compensation waits for an operator.
    Stuck,
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseEvent))]
pub struct CauseEvent {
    pub stream: String,
    pub version: u64,
    /// The number of the event within its effect, from 0.
    pub index: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCauseRemote))]
pub struct Remote {
    /// Null for background work of another application that has run as a user.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub application: Option<String>,
    /// The position of the effect in the journal of that application.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub position: Option<String>,
}

/// An effect of the tree. The route of its position returns its events.
#[derive(Clone, Debug, Serialize, Deserialize)]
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
    pub job: Option<EffectJob>,
    pub tenant: Option<String>,
    pub correlation: Option<String>,
    pub traceparent: Option<String>,
}

/// A reason why a tree is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

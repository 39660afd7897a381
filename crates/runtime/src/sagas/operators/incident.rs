//! Encodes and decodes an incident file, which carries recorded data from production into a test.
//!
//! A node exports one run of a saga, or events and the outcome of the command that followed them. A test loads the
//! file to reproduce a problem.
//!
//! The file is JSON, and has each payload as it is stored, in base64. A reader ignores unknown fields, and rejects a
//! file with another version.

use std::collections::HashMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use bytes::Bytes;
use catga_vocabulary::{
    EventMeta, MessageId, Position, RecordedEvent, SessionId, StreamName, Tag, Timestamp,
    TraceContext,
};
use serde::{Deserialize, Serialize};

/// The value of the field `format`, which tells an incident file from other JSON.
const FORMAT: &str = "catga-incident";

/// The only version of the file that this release writes and reads.
const VERSION: u64 = 1;

/// The content of an incident file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incident {
    /// A run of a saga.
    pub saga: Option<IncidentRun>,
    /// The events of the chosen streams, in the order of the journal.
    pub events: Vec<RecordedEvent>,
    /// The outcome of the command before which the events end.
    pub outcome: Option<IncidentOutcome>,
}

/// What the journal keeps of one command. It keeps neither the command itself nor what its handler has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncidentOutcome {
    /// The time of the command.
    pub at: Timestamp,
    /// Its caller.
    pub principal: Option<Arc<str>>,
    /// The tenant for which it has acted.
    pub tenant: Option<Arc<str>>,
    /// Its correlation id.
    pub correlation: Option<Arc<str>>,
    /// True if it was rejected.
    pub is_rejection: bool,
    /// The code of that rejection, if the journal has it.
    pub code: Option<String>,
    /// The events that it has recorded.
    pub events: Vec<RecordedEvent>,
}

/// One run of a saga, from [`SagaHandle::export`](crate::SagaHandle::export).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncidentRun {
    /// The stream of the saga.
    pub stream: StreamName,
    /// Why the saga was paused or stuck at the time of the export.
    pub reason: Option<String>,
    /// The payloads of the run's events, oldest first.
    pub events: Vec<Bytes>,
}

/// The fields that every version of the file has. They are read first, so that another version gets a clear error.
#[derive(Deserialize)]
struct Header {
    format: String,
    version: u64,
}

/// An [`Incident`] as it is written in the file.
#[derive(Serialize, Deserialize)]
struct File {
    format: String,
    version: u64,
    saga: Option<StoredRun>,
    events: Vec<StoredEvent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<StoredOutcome>,
}

/// An [`IncidentOutcome`] as it is written in the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredOutcome {
    at: Timestamp,
    principal: Option<String>,
    tenant: Option<String>,
    correlation: Option<String>,
    is_rejection: bool,
    code: Option<String>,
    events: Vec<StoredEvent>,
}

/// An [`IncidentRun`] as it is written in the file.
#[derive(Serialize, Deserialize)]
struct StoredRun {
    stream: String,
    reason: Option<String>,
    events: Vec<String>,
}

/// A [`RecordedEvent`] as it is written in the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredEvent {
    stream: String,
    version: u64,
    name: String,
    schema: u32,
    position: Position,
    index: u32,
    at: Timestamp,
    tags: Vec<String>,
    message_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    causation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<String>,
    payload: String,
}

impl Incident {
    /// The maximum size of a file.
    pub const BYTES_MAX: usize = 32 << 20;

    /// True for the events of the program, and for its claims of unique values. False for Catga's other events.
    pub fn includes(event: &RecordedEvent) -> bool {
        event.name.strip_prefix("catga.").is_none_or(|name| name.starts_with("unique."))
    }

    /// Returns the bytes of the file; `None` if it would be larger than [`BYTES_MAX`](Self::BYTES_MAX).
    pub fn encode(&self) -> Option<Vec<u8>> {
        let saga = self.saga.as_ref().map(|run| StoredRun {
            stream: run.stream.as_str().to_owned(),
            reason: run.reason.clone(),
            events: run.events.iter().map(|payload| BASE64.encode(payload)).collect(),
        });
        let events = self.events.iter().map(StoredEvent::of).collect();
        let outcome = self.outcome.as_ref().map(StoredOutcome::of);
        let file = File { format: FORMAT.to_owned(), version: VERSION, saga, events, outcome };

        let mut bytes = serde_json::to_vec_pretty(&file).ok()?;
        bytes.push(b'\n');
        (bytes.len() <= Self::BYTES_MAX).then_some(bytes)
    }

    /// Reads the bytes of a file.
    ///
    /// # Errors
    /// When `file` is not an incident file, has another version, or is damaged.
    pub fn decode(file: &[u8]) -> Result<Self, String> {
        let text = catga_host::decode_text(file)
            .map_err(|error| format!("it is not an incident file: {error}"))?;
        let file = text.as_bytes();
        let header: Header = serde_json::from_slice(file)
            .map_err(|error| format!("it is not an incident file: {error}"))?;
        if header.format != FORMAT {
            return Err(format!("it is not an incident file: its format is not `{FORMAT}`"));
        }
        if header.version != VERSION {
            return Err(format!(
                "it has version {}, and this release reads version {VERSION}; use the release of the node that \
                 exported it",
                header.version
            ));
        }
        Self::decode_current(file).map_err(|why| format!("it is damaged: {why}"))
    }

    /// Reads a file that is known to have the current version.
    fn decode_current(file: &[u8]) -> Result<Self, String> {
        let File { saga, events, outcome, .. } =
            serde_json::from_slice(file).map_err(|error| error.to_string())?;
        let saga = saga.map(|StoredRun { stream, reason, events }| {
            let events =
                events.iter().map(|text| decode_payload(text)).collect::<Result<_, _>>()?;
            Ok::<_, String>(IncidentRun { stream: StreamName::from_stored(stream), reason, events })
        });
        let outcome = outcome.map(StoredOutcome::decode).transpose()?;
        Ok(Self { saga: saga.transpose()?, events: decode_events(events)?, outcome })
    }
}

impl StoredOutcome {
    fn of(outcome: &IncidentOutcome) -> Self {
        Self {
            at: outcome.at,
            principal: outcome.principal.as_deref().map(str::to_owned),
            tenant: outcome.tenant.as_deref().map(str::to_owned),
            correlation: outcome.correlation.as_deref().map(str::to_owned),
            is_rejection: outcome.is_rejection,
            code: outcome.code.clone(),
            events: outcome.events.iter().map(StoredEvent::of).collect(),
        }
    }

    fn decode(self) -> Result<IncidentOutcome, String> {
        Ok(IncidentOutcome {
            at: self.at,
            principal: self.principal.map(Arc::from),
            tenant: self.tenant.map(Arc::from),
            correlation: self.correlation.map(Arc::from),
            is_rejection: self.is_rejection,
            code: self.code,
            events: decode_events(self.events)?,
        })
    }
}

fn decode_events(stored: Vec<StoredEvent>) -> Result<Vec<RecordedEvent>, String> {
    let events = stored.into_iter().map(StoredEvent::decode).collect::<Result<Vec<_>, _>>()?;
    check_order(&events)?;
    Ok(events)
}

/// Checks that `events` are in the order of the journal, and that the versions of each stream ascend.
fn check_order(events: &[RecordedEvent]) -> Result<(), String> {
    let mut versions = HashMap::new();
    let mut last_place = None;
    for RecordedEvent { meta, .. } in events {
        let place = (meta.position.offset, meta.index);
        let previous_place = last_place.replace(place);
        let previous_version = versions.insert(&meta.stream, meta.version).unwrap_or(0);
        if Some(place) <= previous_place || meta.version <= previous_version {
            return Err(format!("version {} of {} is out of order", meta.version, meta.stream));
        }
    }
    Ok(())
}

impl StoredEvent {
    fn of(event: &RecordedEvent) -> Self {
        let meta = &event.meta;
        let text = |text: &Option<Arc<str>>| text.as_deref().map(Into::into);
        Self {
            stream: meta.stream.as_str().to_owned(),
            version: meta.version,
            name: event.name.to_string(),
            schema: event.schema,
            position: meta.position,
            index: meta.index,
            at: meta.at,
            tags: event.tags.iter().map(|tag| tag.as_str().to_owned()).collect(),
            message_id: meta.message_id.to_string(),
            causation: meta.causation.map(|id| id.to_string()),
            correlation: text(&meta.correlation),
            principal: text(&meta.principal),
            tenant: text(&meta.tenant),
            traceparent: meta.trace.map(TraceContext::to_traceparent),
            payload: BASE64.encode(&event.payload),
        }
    }

    fn decode(self) -> Result<RecordedEvent, String> {
        let stream = StreamName::from_stored(self.stream);
        let mut meta = EventMeta::new(self.position, stream, self.version, self.at);
        meta.index = self.index;
        meta.message_id = parse_message_id(&self.message_id)?;
        meta.causation = self.causation.as_deref().map(parse_message_id).transpose()?;
        meta.correlation = self.correlation.map(Arc::from);
        meta.principal = self.principal.map(Arc::from);
        meta.tenant = self.tenant.map(Arc::from);
        meta.trace = self.traceparent.as_deref().and_then(TraceContext::parse);
        Ok(RecordedEvent {
            name: self.name.into(),
            schema: self.schema,
            payload: decode_payload(&self.payload)?,
            tags: self.tags.into_iter().map(Tag::from_stored).collect(),
            meta,
        })
    }
}

fn decode_payload(text: &str) -> Result<Bytes, String> {
    BASE64
        .decode(text)
        .map(Bytes::from)
        .map_err(|error| format!("a payload is not base64: {error}"))
}

/// Parses `SESSION.SEQUENCE`.
fn parse_message_id(text: &str) -> Result<MessageId, String> {
    let parse = || {
        let (session, sequence) = text.split_once('.')?;
        Some(MessageId::new(SessionId(session.parse().ok()?), sequence.parse().ok()?))
    };
    parse().ok_or_else(|| format!("{text:?} is not a message id"))
}

use std::collections::BTreeMap;

use catga_broker::BrokerMessage;
use catga_core::{NewEvent, RecordedEvent, StreamName};
use serde::{Deserialize, Serialize};

use crate::base::error_texts::shortened;

/// The name of the event that keeps a failed message.
pub(crate) const FAILED: &str = "catga.inbox.failed";

const SCHEMA: u32 = 1;

/// The maximum size of the event. It equals the upper bound of `limits.answer_bytes`.
const BYTES_MAX: usize = 4 << 20;

/// A message that an inbox could not run. The owner of the inbox makes each such event a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedMessage {
    /// None if it was too large to keep, or if this is about a partition.
    pub(crate) message: Option<BrokerMessage>,
    pub(crate) attempts: u32,
    pub(crate) error: String,
    pub(crate) partition: Option<PartitionNotice>,
}

/// Messages of a partition were removed before they were read, or the partition is another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PartitionNotice {
    pub(super) name: String,
    /// The offset from which a retry reads; none if the partition is not halted.
    pub(super) retry_from: Option<u64>,
    /// How often the partition was halted.
    pub(super) halts: u32,
}

/// The payload is JSON, so that operators can read the message in the history.
#[derive(Serialize, Deserialize)]
struct Payload {
    message: Option<StoredMessage>,
    attempts: u32,
    error: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partition: Option<PartitionNotice>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredMessage {
    id: Option<String>,
    key: Option<String>,
    route: Option<String>,
    content_type: Option<String>,
    attributes: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: Body,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Body {
    Text(String),
    Bytes(Vec<u8>),
}

impl FailedMessage {
    pub(super) fn into_event(self, stream: StreamName) -> NewEvent {
        let Self { message, attempts, error, partition } = self;
        let mut payload = Payload {
            message: message.map(Into::into),
            attempts,
            error: shortened(&error),
            partition,
        };
        let encode = |payload: &Payload| serde_json::to_vec(payload).expect("all keys are text");
        let mut bytes = encode(&payload);
        if bytes.len() > BYTES_MAX {
            payload.message = None;
            bytes = encode(&payload);
        }
        let payload = bytes.into();
        NewEvent { stream, name: FAILED.into(), schema: SCHEMA, tags: Vec::new(), payload }
    }

    pub(crate) fn of(event: &RecordedEvent) -> Result<Self, String> {
        Self::decode(event.schema, &event.payload).map_err(|why| {
            format!("cannot decode the failed message at {}: {why}", event.meta.position)
        })
    }

    pub(super) fn decode(schema: u32, payload: &[u8]) -> Result<Self, String> {
        if schema > SCHEMA {
            return Err(format!("it has version {schema}, and this node supports {SCHEMA}"));
        }
        let Payload { message, attempts, error, partition } =
            serde_json::from_slice(payload).map_err(|error| error.to_string())?;
        Ok(Self { message: message.map(Into::into), attempts, error, partition })
    }
}

impl From<BrokerMessage> for StoredMessage {
    fn from(message: BrokerMessage) -> Self {
        let BrokerMessage { id, key, route, content_type, attributes, headers, body, .. } = message;
        let body = match String::from_utf8(body.into()) {
            Ok(text) => Body::Text(text),
            Err(error) => Body::Bytes(error.into_bytes()),
        };
        Self { id, key, route, content_type, attributes, headers, body }
    }
}

impl From<StoredMessage> for BrokerMessage {
    fn from(stored: StoredMessage) -> Self {
        let mut message = Self::default();
        (message.id, message.key, message.route) = (stored.id, stored.key, stored.route);
        (message.attributes, message.headers) = (stored.attributes, stored.headers);
        message.content_type = stored.content_type;
        message.body = match stored.body {
            Body::Text(text) => text.into(),
            Body::Bytes(bytes) => bytes.into(),
        };
        message
    }
}

//! The event that keeps a message which an inbox could not run.
//!
//! The message may have personal data, and the inbox cannot know whose. So a node with root keys encrypts the body as
//! the data of a person of its own, and erases that person once the dead letter is retried or discarded.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use catga_broker::BrokerMessage;
use catga_core::{Fault, NewEvent, Person, RecordedEvent, StagedPerson, StreamName, person_id};
use catga_engine::RecordWrite;
use serde::{Deserialize, Serialize};

use crate::base::error_texts::shortened;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::keys::{
    OF_FAILED_MESSAGE, RecordedPerson, key_record, people_added, person_erased,
};

/// The name of the event that keeps a failed message.
pub(crate) const FAILED: &str = "catga.inbox.failed";

const SCHEMA: u32 = 1;

/// The maximum size of the event, before its encryption. It equals the upper bound of `limits.answer_bytes`.
const BYTES_MAX: usize = 4 << 20;

/// A message that an inbox could not run. The owner of the inbox makes each such event a dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FailedMessage {
    /// None if it was too large to keep, or if this is about a partition.
    pub(crate) message: Option<BrokerMessage>,
    pub(crate) attempts: u32,
    pub(crate) error: String,
    pub(crate) partition: Option<PartitionNotice>,
    /// The person with whose key the body is encrypted.
    pub(crate) person: Option<String>,
    /// The seed for the ids of its sends. None if another message has that, or if an earlier build has kept this one.
    pub(crate) origin: Option<String>,
}

/// Messages of a partition were removed before they were read, or the partition is another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PartitionNotice {
    pub(crate) name: String,
    /// The offset from which a retry reads; none if the partition is not halted.
    pub(crate) retry_from: Option<u64>,
    /// How often the partition was halted.
    pub(crate) halts: u32,
}

/// The payload is JSON, so that operators can read the message in the history.
#[derive(Serialize, Deserialize)]
struct Payload {
    message: Option<StoredMessage>,
    attempts: u32,
    error: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partition: Option<PartitionNotice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<String>,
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
    /// An earlier build cannot decode this, and keeps the dead letter.
    Encrypted {
        person: String,
        base64: String,
    },
}

impl FailedMessage {
    /// Encrypts the body if the node has root keys. Returns the writes that record its key.
    pub(super) fn encrypt(&mut self, commands: &Commands) -> Result<Writes, Fault> {
        let (Ok(cipher), Some(message)) = (commands.people.person_cipher(), &mut self.message)
        else {
            return Ok(Writes::default());
        };
        let high = commands.node.host.random();
        let low = commands.node.host.random();
        let id = person_id(&format!("{OF_FAILED_MESSAGE}{high:016x}{low:016x}"));
        let failed = |error| Fault::internal(format!("cannot encrypt a failed message: {error}"));
        let key = cipher.create_key(&id).map_err(failed)?;
        message.body = cipher.encrypt(&id, &key, &message.body).map_err(failed)?;
        self.person = Some(id.to_string());
        let person = StagedPerson { person: Person::new(id, key, cipher.clone()), recorded: None };
        let (events, records) = people_added(&[person]);
        Ok(Writes { events, records, conditions: Vec::new() })
    }

    pub(crate) async fn decrypt(&mut self, commands: &Commands) -> Result<(), String> {
        let (Some(id), Some(message)) = (self.person.take(), &mut self.message) else {
            return Ok(());
        };
        let failed = |why: &dyn std::fmt::Display| format!("cannot decrypt the message: {why}");
        let person = commands.people.recorded_person(&id).await.map_err(|fault| failed(&fault))?;
        let RecordedPerson::Known { key, .. } = person else {
            return Err(failed(&"its key was erased; discard it"));
        };
        let cipher = commands.people.person_cipher().map_err(|fault| failed(&fault))?;
        message.body = cipher.decrypt(&id, &key, &message.body).map_err(|why| failed(&why))?.into();
        Ok(())
    }

    /// The write that erases the key of the failed message `event`, if it has one. A restore brings the key back, since
    /// it may have lost the effect of the retry.
    pub(crate) fn erasure(event: &RecordedEvent) -> Option<RecordWrite> {
        Some(key_record(&Self::of(event).ok()?.person?, Bytes::new()))
    }

    /// As [`erasure`](Self::erasure), with the event that makes a restore erase the key again.
    pub(crate) fn final_erasure(event: &RecordedEvent) -> Writes {
        let mut writes = Writes::default();
        if let Ok(Self { person: Some(id), .. }) = Self::of(event) {
            writes.events.push(person_erased(&id, "the message was discarded").0);
            writes.records.push(key_record(&id, Bytes::new()));
        }
        writes
    }

    pub(crate) fn into_event(self, stream: StreamName) -> NewEvent {
        let Self { message, attempts, error, partition, person, origin } = self;
        let bytes_max = if person.is_some() { BYTES_MAX / 3 * 4 } else { BYTES_MAX };
        let message = message.map(|message| StoredMessage::of(message, person));
        let mut payload =
            Payload { message, attempts, error: shortened(&error), partition, origin };
        let encode = |payload: &Payload| serde_json::to_vec(payload).expect("all keys are text");
        let mut bytes = encode(&payload);
        if bytes.len() > bytes_max {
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

    pub(crate) fn decode(schema: u32, payload: &[u8]) -> Result<Self, String> {
        if schema > SCHEMA {
            return Err(format!("it has version {schema}, and this node supports {SCHEMA}"));
        }
        let Payload { message, attempts, error, partition, origin } =
            serde_json::from_slice(payload).map_err(|error| error.to_string())?;
        let (message, person) = message.map(StoredMessage::open).transpose()?.unzip();
        Ok(Self { message, attempts, error, partition, person: person.flatten(), origin })
    }
}

impl StoredMessage {
    fn of(message: BrokerMessage, person: Option<String>) -> Self {
        let BrokerMessage { id, key, route, content_type, attributes, headers, body, .. } = message;
        let body = match person {
            Some(person) => Body::Encrypted { person, base64: BASE64_STANDARD.encode(body) },
            None => String::from_utf8(body.into())
                .map_or_else(|it| Body::Bytes(it.into_bytes()), Body::Text),
        };
        Self { id, key, route, content_type, attributes, headers, body }
    }

    /// Returns the message, and the person if its body is encrypted.
    fn open(self) -> Result<(BrokerMessage, Option<String>), String> {
        let mut message = BrokerMessage::default();
        (message.id, message.key, message.route) = (self.id, self.key, self.route);
        (message.attributes, message.headers) = (self.attributes, self.headers);
        message.content_type = self.content_type;
        let (body, person) = match self.body {
            Body::Text(text) => (text.into_bytes(), None),
            Body::Bytes(bytes) => (bytes, None),
            Body::Encrypted { person, base64 } => {
                (BASE64_STANDARD.decode(base64).map_err(|error| error.to_string())?, Some(person))
            }
        };
        message.body = body.into();
        Ok((message, person))
    }
}

//! If an inbox cannot run a message, it stores the message in the event that this file defines, so that an operator can
//! read it and retry it. The same event also carries notices about a partition, such as that unread messages were
//! removed.
//!
//! The message may have personal data, and the inbox cannot know whose. So a node that encrypts personal data (it has
//! *root keys*) makes up a person for this one message, and encrypts the body with that person's key. The key is erased
//! once the dead letter is retried with success, or discarded. Only a retry decrypts the body, and `tx.person` refuses
//! the data of an erased person. After any erasure, the key gets no new root key, so the body does not outlast the
//! root key whose destruction makes that erasure final.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use catga_broker::BrokerMessage;
use catga_engine::RecordWrite;
use catga_vocabulary::{
    Fault, NewEvent, Person, RecordedEvent, StagedPerson, StreamName, person_id,
};
use serde::{Deserialize, Serialize};

use crate::base::error_texts::shortened;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::keys::{
    FAILED_MESSAGE_PREFIX, OF_ERASED_SUFFIX, RecordedPerson, key_record, people_added,
    person_erased,
};

/// The name of the event that keeps a failed message.
pub(crate) const FAILED: &str = "catga.inbox.failed";

/// The version of the event's payload. Stored events of version 1 have the same fields.
const SCHEMA: u32 = 2;

/// The maximum size of the event's payload, not counting the growth of an encrypted body. It equals the upper bound of
/// `limits.answer_bytes`.
const BYTES_MAX: usize = 4 << 20;

/// The decoded event: a message that an inbox could not run, or a notice about a partition. The node that runs the
/// inbox makes each such event a dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FailedMessage {
    /// `None` if the message was too large to keep or has a password, or if this is a notice about a partition.
    pub(crate) message: Option<BrokerMessage>,
    /// How many attempts at the message have failed.
    pub(crate) attempts: u32,
    /// The name of the message and its last error, or the text of the notice.
    pub(crate) error: String,
    /// Set if this is a notice about a partition.
    pub(crate) partition: Option<PartitionNotice>,
    /// The id of the made-up person with whose key the body is encrypted; `None` if the body is plain.
    pub(crate) person: Option<String>,
    /// The text from which the ids of the command's jobs derive. A retry reuses it, and so gets the same ids. `None`
    /// if an earlier message with the same id has used that text, or if the event was stored without it.
    pub(crate) origin: Option<String>,
}

/// Tells operators of one of two problems with a partition:
/// - The broker has removed unread messages.
/// - The messages are no longer those that the inbox has read, as when a topic is created again. The partition is then
///   halted until the notice is retried or discarded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PartitionNotice {
    /// The name of the partition.
    pub(crate) name: String,
    /// The offset from which the inbox reads after a retry of this notice; `None` if the notice halts nothing.
    pub(crate) retry_from: Option<u64>,
    /// How often the partition was halted, including by this notice.
    pub(crate) halts: u32,
}

/// The stored form of a [`FailedMessage`]. It is JSON, so that operators can read the message in the history.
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

/// The stored form of a [`BrokerMessage`].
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

/// The stored form of a body.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Body {
    /// A plain body that is valid UTF-8.
    Text(String),
    /// Any other plain body.
    Bytes(Vec<u8>),
    /// A body that is encrypted with the key of `person`.
    Encrypted { person: String, base64: String },
}

impl FailedMessage {
    /// Encrypts the body with a new key, if the node has root keys. Returns the writes that record the new key, which
    /// must be committed with the event. `is_of_erased` says that the message names a person who is erased already.
    pub(super) fn encrypt(
        &mut self,
        commands: &Commands,
        is_of_erased: bool,
    ) -> Result<Writes, Fault> {
        let Ok(cipher) = commands.people.person_cipher() else { return Ok(Writes::default()) };
        let Some(message) = &mut self.message else { return Ok(Writes::default()) };

        let high = commands.node.host.random();
        let low = commands.node.host.random();
        let suffix = if is_of_erased { OF_ERASED_SUFFIX } else { "" };
        let id = person_id(&format!("{FAILED_MESSAGE_PREFIX}{high:016x}{low:016x}{suffix}"));

        let to_fault = |error| Fault::internal(format!("cannot encrypt a failed message: {error}"));
        let key = cipher.create_key(&id).map_err(to_fault)?;
        message.body = cipher.encrypt(&id, &key, &message.body).map_err(to_fault)?;
        self.person = Some(id.to_string());

        let person = StagedPerson { person: Person::new(id, key, cipher.clone()), recorded: None };
        let (events, records) = people_added(&[person]);
        Ok(Writes { events, records, conditions: Vec::new() })
    }

    /// Decrypts the body, if it is encrypted. Fails if its key was erased.
    pub(super) async fn decrypt(&mut self, commands: &Commands) -> Result<(), String> {
        let Some(id) = self.person.take() else { return Ok(()) };
        let Some(message) = &mut self.message else { return Ok(()) };

        let to_error = |why: &dyn std::fmt::Display| format!("cannot decrypt the message: {why}");
        let person =
            commands.people.recorded_person(&id).await.map_err(|fault| to_error(&fault))?;
        let RecordedPerson::Known { key, .. } = person else {
            return Err(to_error(&"its key was erased; discard it"));
        };

        let cipher = commands.people.person_cipher().map_err(|fault| to_error(&fault))?;
        let body = cipher.decrypt(&id, &key, &message.body).map_err(|why| to_error(&why))?;
        message.body = body.into();
        Ok(())
    }

    /// The write that erases the encryption key of the failed message in `event`, to be committed with a successful
    /// retry. `None` if the message is not encrypted.
    ///
    /// Restoring an earlier backup brings the key back. That is intended: the restore has lost the effect of the retry,
    /// so the message must be retried again.
    pub(super) fn erasure_after_retry(event: &RecordedEvent) -> Option<RecordWrite> {
        let id = Self::of(event).ok()?.person?;
        Some(key_record(&id, Bytes::new()))
    }

    /// The writes that erase the encryption key of the failed message in `event` for good; empty if it is not
    /// encrypted.
    ///
    /// Unlike [`erasure_after_retry`](Self::erasure_after_retry), they include an event that makes a restore erase the
    /// key again.
    pub(super) fn erasure_after_discard(event: &RecordedEvent) -> Writes {
        let mut writes = Writes::default();
        if let Ok(Self { person: Some(id), .. }) = Self::of(event) {
            // Take only the event from `person_erased`. Its records would also erase all stored error texts, which only
            // the erasure of a real person requires.
            let (erased, _records) = person_erased(&id, None, "the message was discarded");
            writes.events.push(erased);
            writes.records.push(key_record(&id, Bytes::new()));
        }
        writes
    }

    /// Encodes the event for `stream`. If it would be too large, the message is left out, and only its error is kept.
    pub(crate) fn into_event(self, stream: StreamName) -> NewEvent {
        let Self { message, attempts, error, partition, person, origin } = self;
        // Base64 makes an encrypted body a third larger.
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

    /// Decodes the failed message that `event` keeps. An encrypted body stays encrypted.
    pub(super) fn of(event: &RecordedEvent) -> Result<Self, String> {
        Self::decode(event.schema, &event.payload).map_err(|why| {
            format!("cannot decode the failed message at {}: {why}", event.meta.position)
        })
    }

    /// Decodes the `payload` of an event with the version `schema`.
    pub(crate) fn decode(schema: u32, payload: &[u8]) -> Result<Self, String> {
        if schema > SCHEMA {
            return Err(format!("it has version {schema}, and this node supports {SCHEMA}"));
        }

        let Payload { message, attempts, error, partition, origin } =
            serde_json::from_slice(payload).map_err(|error| error.to_string())?;
        let decoded = message.map(StoredMessage::into_message).transpose()?;
        let (message, person) = decoded.unzip();
        Ok(Self { message, attempts, error, partition, person: person.flatten(), origin })
    }
}

impl StoredMessage {
    /// `person` is set if the body of `message` is encrypted.
    fn of(message: BrokerMessage, person: Option<String>) -> Self {
        let BrokerMessage { id, key, route, content_type, attributes, headers, body, .. } = message;
        let body = match person {
            Some(person) => Body::Encrypted { person, base64: BASE64_STANDARD.encode(body) },
            None => match String::from_utf8(body.into()) {
                Ok(text) => Body::Text(text),
                Err(not_text) => Body::Bytes(not_text.into_bytes()),
            },
        };
        Self { id, key, route, content_type, attributes, headers, body }
    }

    /// Returns the message and, if its body is encrypted, the id of the made-up person whose key decrypts it.
    fn into_message(self) -> Result<(BrokerMessage, Option<String>), String> {
        let mut message = BrokerMessage::default();
        message.id = self.id;
        message.key = self.key;
        message.route = self.route;
        message.content_type = self.content_type;
        message.attributes = self.attributes;
        message.headers = self.headers;

        let (body, person) = match self.body {
            Body::Text(text) => (text.into_bytes(), None),
            Body::Bytes(bytes) => (bytes, None),
            Body::Encrypted { person, base64 } => {
                let bytes = BASE64_STANDARD.decode(base64).map_err(|error| error.to_string())?;
                (bytes, Some(person))
            }
        };
        message.body = body.into();
        Ok((message, person))
    }
}

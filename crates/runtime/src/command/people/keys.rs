//! Reads the records that hold the keys of people, and builds the events and records that add or erase a person.
//!
//! The person `17` has the record `catga.person/17`, and a stream of the same name. The record has three states:
//!
//! | state | record | transition | next state |
//! |---|---|---|---|
//! | unknown | none | a transaction that has asked for the person commits | known |
//! | known | the key, encrypted with a root key | the root key is rotated | known |
//! | unknown, known | | the person is erased | erased |
//! | erased | an empty key | none: the person never gets another key | |

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_engine::RecordWrite;
use catga_vocabulary::{
    Fault, FaultCode, NewEvent, Offset, Person, PersonCipher, StagedPerson, person_record,
    split_owner,
};
use prost::Message;

use super::AllShards;
use crate::base::context::NodeContext;
use crate::base::error_texts::ANY_PERSON;

/// The event that records the creation of a person's key. Scanning for it lists all people.
pub(crate) const ADDED: &str = "catga.person.added";

/// The event that records the erasure of a person.
const ERASED: &str = catga_journal::ErasedPeople::EVENT;

/// The event that records that a failed inbox message's key was erased. See [`FAILED_MESSAGE_PREFIX`].
const MESSAGE_ERASED: &str = catga_journal::ErasedPeople::MESSAGE_EVENT;

/// An inbox encrypts each failed message with its own key, which is stored like the key of a person. The id of such a
/// key has this prefix.
pub(crate) const FAILED_MESSAGE_PREFIX: &str = "catga.inbox.";

/// Ends the id of such a key if the message has failed because it names an erased person.
pub(crate) const OF_ERASED_SUFFIX: &str = ".erased";

/// The value of the record of a person.
#[derive(Clone, PartialEq, Message)]
struct KeyRecord {
    /// The key, encrypted with a root key; empty once the person is erased.
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

/// The recorded state of a person.
#[derive(Clone, Debug)]
pub(crate) enum RecordedPerson {
    /// There is no record of the person.
    Unknown,
    Erased,
    Known {
        /// The key of the person, encrypted with a root key.
        key: Bytes,
        /// The offset of the effect that has last written the record.
        recorded: Offset,
    },
}

/// Reads and creates the keys of people.
#[derive(Debug)]
pub(crate) struct PersonKeys {
    pub(crate) node: Arc<NodeContext>,
    /// `None` if the program has no root keys.
    pub(crate) cipher: Option<Arc<dyn PersonCipher>>,
    /// Asks the other shards about a person. It is set only if this node belongs to a shard, before any handler runs.
    pub(crate) shards: OnceLock<Box<dyn AllShards>>,
    /// True if an id means the same person in all tenants.
    pub(crate) ids_are_global: bool,
}

impl PersonKeys {
    /// Reads the record of the person `id`, as this node has applied it.
    pub(crate) async fn recorded_person(&self, id: &str) -> Result<RecordedPerson, Fault> {
        let Some(head) = self.node.journal.record(&person_record(id)).await? else {
            return Ok(RecordedPerson::Unknown);
        };
        let record = KeyRecord::decode(head.value).map_err(|error| {
            let message = format!("cannot decode the record of person `{id}`: {error}");
            Fault::new(FaultCode::Unreadable, message)
        })?;
        if record.key.is_empty() {
            return Ok(RecordedPerson::Erased);
        }
        Ok(RecordedPerson::Known { key: record.key, recorded: head.offset })
    }

    /// Returns the person `id` for a transaction that encrypts data. A new person gets a key, which is recorded with
    /// the effect of the transaction.
    ///
    /// # Errors
    /// `PersonErased` if the person was erased. Other faults if the key cannot be read or created.
    pub(crate) async fn person_to_encrypt(&self, id: &Arc<str>) -> Result<StagedPerson, Fault> {
        let cipher = self.person_cipher()?;
        let (key, recorded) = match self.recorded_person(id).await? {
            RecordedPerson::Known { key, recorded } => (key, Some(recorded)),
            RecordedPerson::Unknown => {
                let key = cipher.create_key(id).map_err(|error| {
                    Fault::internal(format!("cannot create a key for person `{id}`: {error}"))
                })?;
                (key, None)
            }
            RecordedPerson::Erased => {
                let message = format!(
                    "person `{}` was erased, so no more data is recorded; use a new id for new data of this person",
                    person_record(split_owner(id).0).key()
                );
                return Err(Fault::new(FaultCode::PersonErased, message));
            }
        };

        let shard = self.shards.get().map_or(0, |shards| shards.own());
        let person = Person::new(id.clone(), key, cipher.clone()).on_shard(shard);
        Ok(StagedPerson { person, recorded })
    }

    /// The cipher for personal data.
    ///
    /// # Errors
    /// When the program has no root keys.
    pub(crate) fn person_cipher(&self) -> Result<&Arc<dyn PersonCipher>, Fault> {
        self.cipher.as_ref().ok_or_else(|| {
            Fault::internal(
                "personal data needs root keys: call `.personal_data(RootKeys::read(…)?)` on the builder",
            )
        })
    }
}

/// Builds an [`ADDED`] event and a key record for each new person in `people`.
pub(crate) fn people_added(people: &[StagedPerson]) -> (Vec<NewEvent>, Vec<RecordWrite>) {
    let new_people = people.iter().filter(|staged| staged.recorded.is_none());
    let additions = new_people.map(|StagedPerson { person, .. }| {
        let event = person_event(person.stored_id(), ADDED, Bytes::from_static(b"{}"));
        let record = key_record(person.stored_id(), person.key().clone());
        (event, record)
    });
    additions.unzip()
}

/// The event and the records that erase the person `id`.
///
/// The record of the person is emptied and not deleted, so that the person gets no new key. The record of the
/// pseudo-person [`ANY_PERSON`], to whom all error texts belong, is written too. That erases all error texts stored so
/// far, since any of them may quote the person.
pub(crate) fn person_erased(
    id: &str,
    tenant: Option<&str>,
    reason: &str,
) -> (NewEvent, Vec<RecordWrite>) {
    let (plain_id, _) = split_owner(id);
    let mut payload =
        serde_json::json!({ "person": person_record(plain_id).key(), "reason": reason });
    if let Some(tenant) = tenant {
        payload["tenant"] = tenant.into();
    }
    let payload = payload.to_string();
    let name = if id.starts_with(FAILED_MESSAGE_PREFIX) { MESSAGE_ERASED } else { ERASED };
    let event = person_event(id, name, payload.into());
    let records = vec![key_record(id, Bytes::new()), key_record(ANY_PERSON, Bytes::new())];
    (event, records)
}

/// The write that stores the encrypted `key` of the person `id`. An empty key erases the person.
pub(crate) fn key_record(id: &str, key: Bytes) -> RecordWrite {
    let value = KeyRecord { key }.encode_to_vec();
    RecordWrite { key: person_record(id), value: Some(value.into()) }
}

/// An event in the stream of the person `id`.
fn person_event(id: &str, name: &'static str, payload: Bytes) -> NewEvent {
    NewEvent { stream: person_record(id), name: name.into(), schema: 1, tags: Vec::new(), payload }
}

/// True if `record` stores the key of a person. The leader accepts such a write from any node, so that each node can
/// erase people.
pub(crate) fn is_of_person(record: &RecordWrite) -> bool {
    record.key.category() == person_record("").category()
}

/// If `event` belongs to a person's stream, returns that person's id.
pub(crate) fn person_of(event: &catga_vocabulary::RecordedEvent) -> Option<&str> {
    let prefix = person_record("");
    event.meta.stream.as_str().strip_prefix(prefix.as_str())
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::person_id;

    use super::*;

    #[test]
    fn the_id_of_a_person_is_the_key_of_the_stream() {
        let id = person_id(&("eu/west", 17));
        assert_eq!(&*id, "eu%2Fwest/17");
        assert_eq!(person_record(&id).as_str(), "catga.person/eu%2Fwest/17");
    }
}

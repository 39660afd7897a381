//! Encrypts the personal values in an imported line, and adds the people that the journal does not know yet. Each
//! *person* has an encryption key in the journal, and is *erased* once that key has been destroyed.
//!
//! A line has such a value as `{"person": ID, "plain": VALUE}`, or as `{"person": ID, "erased": true}`. Both become
//! `{"person": ID, "encrypted": HEX}`, which the event's type can deserialize. This module sees only JSON, and does not
//! know the types of the values. So [`event_types`](super::event_types) later decrypts each value, checks it against
//! its type, and encrypts it again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{
    Decryption, Fault, Person, PersonalForm, add_shard_mark, owned_name, person_record, split_owner,
};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::line::{Line, json_error_text};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::keys::{PersonKeys, RecordedPerson, people_added, person_erased};

/// The people that the lines of one batch have named so far, by their ids. An erased person is `None`.
///
/// A person that an earlier line of the batch has added is not in the journal yet, so later lines must find that
/// person's key here.
#[derive(Default)]
pub(super) struct BatchPeople(BTreeMap<Arc<str>, Option<Person>>);

/// The person to whom one personal value in a line belongs.
struct Mention {
    id: Arc<str>,
    /// True if the line says that the person is erased.
    is_erased: bool,
}

/// Calls `found` for each personal value in `json`, with the id of its person. If personal values are nested, the inner
/// ones come first.
pub(super) fn visit_values(json: &mut Value, found: &mut dyn FnMut(&str, &mut Value)) {
    match json {
        Value::Array(items) => {
            for item in items {
                visit_values(item, found);
            }
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                visit_values(field, found);
            }

            // A personal value has exactly two fields: `person`, and either `plain` or `erased`.
            if fields.len() == 2 && (fields.contains_key("plain") || json["erased"] == true) {
                match json["person"].clone() {
                    Value::String(id) => found(&id, json),
                    Value::Number(id) => found(&id.to_string(), json),
                    _ => {}
                }
            }
        }
        _ => {}
    }
}

impl BatchPeople {
    /// Returns the `data` of `line`, encrypted, and a [`Decryption`] with the keys of their people. Adds the
    /// events and records of new people to `writes`.
    ///
    /// `data` is returned unchanged if it has no personal values, or if the node has no cipher for personal data.
    pub(super) async fn encrypt(
        &mut self,
        commands: &Commands,
        line: &Line,
        writes: &mut Writes,
    ) -> Result<(Box<RawValue>, Decryption), Fault> {
        let keys = &commands.people;
        let data = &*line.data;
        let invalid = |error| Fault::invalid(json_error_text(&error));
        let mut people = Decryption::in_form(PersonalForm::Encrypted);
        let Some(cipher) = &keys.cipher else { return Ok((data.to_owned(), people)) };

        // The callback of `visit_values` cannot await. So a first visit collects the ids, then the people are loaded,
        // and a second visit encrypts the values.
        let mut json: Value = serde_json::from_str(data.get()).map_err(invalid)?;
        let mut mentions = Vec::new();
        visit_values(&mut json, &mut |id, value| {
            mentions.push(Mention { id: Arc::from(id), is_erased: value["erased"] == true });
        });
        if mentions.is_empty() {
            return Ok((data.to_owned(), people));
        }

        let mut stored_ids = BTreeMap::new();
        for Mention { id: written, is_erased } in mentions {
            let id = self.stored_id(commands, &written, line.tenant.as_deref()).await?;
            stored_ids.insert(written, id.clone());
            let person = match self.0.get(&id) {
                Some(known) => known.clone(),
                None => find_or_add(keys, &id, is_erased, writes).await?,
            };
            if is_erased && person.is_some() {
                let message = format!("person `{id}` is erased in the line; erase them here too");
                return Err(Fault::invalid(message));
            }
            self.0.insert(id.clone(), person.clone());
            people.add(id, person);
        }

        let own_shard = keys.shards.get().map_or(0, |shards| shards.own());
        let mut result = Ok(());
        visit_values(&mut json, &mut |written, value| {
            let id: &str = &stored_ids[written];
            let encrypted = match self.0.get(id).and_then(Option::as_ref) {
                Some(person) => cipher.encrypt(id, person.key(), &plain_bytes(&value["plain"])),
                // The value of an erased person is dropped. Its mark lets other shards ask this one for that person.
                None => Ok(add_shard_mark(own_shard, Bytes::new())),
            };
            let mut digits = String::new();
            match encrypted {
                Ok(bytes) => digits = hex::encode(bytes),
                Err(error) => result = Err(Fault::invalid(format!("person `{id}`: {error}"))),
            }
            *value = json!({ "person": id, "encrypted": digits });
        });
        let encrypted_data = to_raw_value(&json).map_err(invalid)?;
        result?;
        Ok((encrypted_data, people))
    }

    /// The id under which the person `id` in a line of `tenant` is stored. Each tenant gets a person of its own,
    /// unless one has the plain id already and belongs to no other tenant.
    async fn stored_id(
        &self,
        commands: &Commands,
        id: &Arc<str>,
        tenant: Option<&str>,
    ) -> Result<Arc<str>, Fault> {
        let tenants = &commands.streams.tenants;
        let has_owners = tenants.are_separate() && !commands.people.ids_are_global;
        let Some(tenant) = tenant else { return Ok(id.clone()) };
        if !has_owners || id.trim().is_empty() || split_owner(id).1.is_some() {
            return Ok(id.clone());
        }
        let keeps_plain_id = match tenants.owner(&person_record(id)).await? {
            Some(owner) => owner.is_none_or(|owner| *owner == *tenant),
            None => self.0.contains_key(id),
        };
        Ok(if keeps_plain_id { id.clone() } else { owned_name(id, tenant).into() })
    }
}

/// Returns the person `id`, or `None` if the person is erased.
///
/// A person that the journal does not know is added to `writes`: as erased if the line says so (`is_erased`), and
/// otherwise with a new key.
async fn find_or_add(
    keys: &PersonKeys,
    id: &Arc<str>,
    is_erased: bool,
    writes: &mut Writes,
) -> Result<Option<Person>, Fault> {
    if id.trim().is_empty() || id.starts_with("catga.") {
        return Err(Fault::invalid(format!("the id `{id}` of a person is blank or reserved")));
    }

    match keys.recorded_person(id).await? {
        RecordedPerson::Erased => Ok(None),
        RecordedPerson::Unknown if is_erased => {
            let (event, records) =
                person_erased(id, split_owner(id).1.as_deref(), "erased before the import");
            add_new_person(
                id,
                Writes { events: vec![event], records, conditions: Vec::new() },
                writes,
            );
            Ok(None)
        }
        RecordedPerson::Unknown | RecordedPerson::Known { .. } => {
            let staged = keys.person_to_encrypt(id).await?;
            let person = staged.person.clone();
            let (events, records) = people_added(&[staged]);
            let is_new = !events.is_empty();
            if is_new {
                add_new_person(id, Writes { events, records, conditions: Vec::new() }, writes);
            }
            Ok(Some(person))
        }
    }
}

/// Appends `creation`, which records the new person `id`, to `writes`. Also adds the condition that the person has no
/// record yet, so that the import cannot overwrite a key that a command has created meanwhile.
fn add_new_person(id: &str, creation: Writes, writes: &mut Writes) {
    writes.append(creation);
    writes.require(person_record(id), None);
}

/// Encodes a plain personal value into the bytes that are encrypted.
///
/// The format of personal data is MessagePack. Its decoder also accepts a string, an array or an object in JSON, so
/// these stay JSON. Only a number, a boolean or null must be converted.
fn plain_bytes(value: &Value) -> Vec<u8> {
    if matches!(value, Value::String(_) | Value::Array(_) | Value::Object(_)) {
        return value.to_string().into_bytes();
    }
    let mut bytes = Vec::new();
    let scalar = rmpv::ext::to_value(value).expect("it is a scalar");
    rmpv::encode::write_value(&mut bytes, &scalar).expect("a vector takes all bytes");
    bytes
}

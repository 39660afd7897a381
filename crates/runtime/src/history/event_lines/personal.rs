//! Encrypts the personal values of a line: `{"person": ID, "plain": VALUE}` or `{"person": ID, "erased": true}`.
//!
//! It does not know their types, so the type of the event decrypts, checks and encrypts each of them again.

use std::sync::Arc;

use bytes::Bytes;
use catga_core::sorted::VecMap;
use catga_core::{Decryption, Fault, Person, PersonalForm, person_record};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::line::reason;
use crate::base::hex::push_hex;
use crate::command::commit::Writes;
use crate::command::people::keys::{PersonKeys, RecordedPerson, people_added, person_erased};

/// The people of one batch. An erased person is none.
#[derive(Default)]
pub(super) struct BatchPeople(VecMap<Arc<str>, Option<Person>>);

/// Calls `found` with each personal value and the id of its person, inner values first.
pub(super) fn visit(json: &mut Value, found: &mut dyn FnMut(&str, &mut Value)) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(|it| visit(it, found)),
        Value::Object(fields) => {
            fields.values_mut().for_each(|it| visit(it, found));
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
    /// Returns `data` with its personal values encrypted, and their people. `writes` gets the keys of new people.
    pub(super) async fn encrypt(
        &mut self,
        keys: &PersonKeys,
        data: &RawValue,
        writes: &mut Writes,
    ) -> Result<(Box<RawValue>, Decryption), Fault> {
        let invalid = |error| Fault::invalid(reason(&error));
        let mut people = Decryption::in_form(PersonalForm::Encrypted);
        let mut ids = Vec::new();
        let Some(cipher) = &keys.cipher else { return Ok((data.to_owned(), people)) };
        let mut json: Value = serde_json::from_str(data.get()).map_err(invalid)?;
        visit(&mut json, &mut |id, value| ids.push((Arc::from(id), value["erased"] == true)));
        if ids.is_empty() {
            return Ok((data.to_owned(), people));
        }
        for (id, is_erased) in ids {
            let person = match self.0.get(&id) {
                Some(known) => known.clone(),
                None => look_up(keys, &id, is_erased, writes).await?,
            };
            if is_erased && person.is_some() {
                let message = format!("person `{id}` is erased in the line; erase them here too");
                return Err(Fault::invalid(message));
            }
            self.0.insert(id.clone(), person.clone());
            people.add(id, person);
        }
        let mut result = Ok(());
        visit(&mut json, &mut |id, value| {
            let person = self.0.get(id).and_then(Option::as_ref);
            let encrypted =
                person.map(|it| cipher.encrypt(id, it.key(), &encoded(&value["plain"])));
            let mut hex = String::new();
            match encrypted.unwrap_or(Ok(Bytes::new())) {
                Ok(bytes) => bytes.iter().for_each(|byte| push_hex(&mut hex, (*byte).into(), 2)),
                Err(error) => result = Err(Fault::invalid(format!("person `{id}`: {error}"))),
            }
            *value = json!({ "person": id, "encrypted": hex });
        });
        result.and(Ok((to_raw_value(&json).map_err(invalid)?, people)))
    }
}

/// Finds the person `id`, or adds a new one to `writes`.
async fn look_up(
    keys: &PersonKeys,
    id: &Arc<str>,
    is_erased: bool,
    writes: &mut Writes,
) -> Result<Option<Person>, Fault> {
    if id.trim().is_empty() || id.starts_with("catga.") {
        return Err(Fault::invalid(format!("the id `{id}` of a person is blank or reserved")));
    }
    let (person, (events, records)) = match keys.recorded_person(id).await? {
        RecordedPerson::Erased => return Ok(None),
        RecordedPerson::Unknown if is_erased => {
            let (event, records) = person_erased(id, "erased before the import");
            (None, (vec![event], records))
        }
        _ => {
            let staged = keys.person_to_encrypt(id).await?;
            (Some(staged.person.clone()), people_added(&[staged]))
        }
    };
    if !events.is_empty() {
        writes.append(Writes { events, records, conditions: Vec::new() });
        writes.require(person_record(id), None);
    }
    Ok(person)
}

/// The format of personal data is MessagePack, which also decodes the texts, arrays and objects of JSON.
fn encoded(value: &Value) -> Vec<u8> {
    if matches!(value, Value::String(_) | Value::Array(_) | Value::Object(_)) {
        return value.to_string().into_bytes();
    }
    let mut bytes = Vec::new();
    let scalar = rmpv::ext::to_value(value).expect("it is a scalar");
    rmpv::encode::write_value(&mut bytes, &scalar).expect("a vector takes all bytes");
    bytes
}

//! Hashes what a client has sent for a command, so that each release recognizes the retry of that request.
//!
//! The hash is stored, so the way in which it is computed must never change. It leaves out the fields that the server
//! fills from the credential: the caller and its tenant own the key anyway, and a release may fill one more field.

#[cfg(test)]
mod fuzz;
mod json_hash;

use std::io;

use axum::extract::RawPathParams;
use catga_host::without_mark;
use catga_runtime::SentRequest;
use serde_json::{Map, Value};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::json_hash::json_hash;
use crate::request::message::draft::Draft;
use crate::request::message::json_with_params::is_same;

/// The parts of a request from which its command is read.
pub(crate) struct Sent<'r> {
    pub(crate) path: Option<&'r RawPathParams>,
    pub(crate) if_match: &'r [u8],
    pub(crate) body: &'r [u8],
}

impl Sent<'_> {
    /// Hashes the request from which `command` was read. None if it may have a password at an unknown place.
    pub(crate) fn hash(&self, command: &dyn Draft) -> Option<SentRequest> {
        let has_password = command.write_json(&mut io::sink())?.has_password;
        let body = without_mark(self.body);
        let body: &[u8] = if body.is_empty() { b"{}" } else { body };
        let path = || self.path.into_iter().flat_map(RawPathParams::iter);

        let mut hash = if has_password {
            let read: Value = serde_json::from_slice(&command.to_json()).ok()?;
            if !path().all(|(name, text)| is_same(&read[name], text)) {
                return None;
            }
            let blank = without_passwords(&serde_json::from_slice(body).ok()?, &read)?;
            json_hash(blank.to_string().as_bytes())?
        } else {
            json_hash(body)?
        };

        // A client does not know the names of the parameters in the path, so a release may change them.
        let in_path = path().map(|(_name, text)| text.as_bytes());
        for part in [self.if_match].into_iter().chain(in_path) {
            hash = xxh3_64_with_seed(part, hash);
        }
        Some(SentRequest { hash, has_password })
    }
}

/// The JSON that was `sent`, with an empty text for each password. `read` is the JSON of its command, which has those
/// empty texts. None if the command has anything that was sent in another form, such as a field under an alias.
fn without_passwords(sent: &Value, read: &Value) -> Option<Value> {
    match (sent, read) {
        (Value::Object(sent), Value::Object(read)) => {
            let fields = sent.iter().map(|(name, value)| {
                Some((name.clone(), without_passwords(value, read.get(name)?)?))
            });
            fields.collect::<Option<Map<_, _>>>().map(Value::Object)
        }
        (Value::Array(sent), Value::Array(read)) if sent.len() == read.len() => {
            let items = sent.iter().zip(read).map(|(sent, read)| without_passwords(sent, read));
            items.collect::<Option<_>>().map(Value::Array)
        }
        (Value::String(_), Value::String(blank)) if blank.is_empty() => Some(read.clone()),
        // A `Value` rounds long numbers, so different ones would get the same hash.
        _ if sent == read && !sent.is_f64() => Some(read.clone()),
        _ => None,
    }
}

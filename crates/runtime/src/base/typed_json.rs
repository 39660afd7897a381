//! Decodes JSON strictly: an unknown field is an error.
//!
//! serde skips unknown fields by default. That is wrong for JSON that a person or another program has written, because
//! a misspelt field such as `"ammount"` would be lost without notice.

use catga_vocabulary::Decryption;
use serde::de::{DeserializeOwned, Error as _};
use serde_ignored::Path;
use serde_json::de::{Deserializer, SliceRead};

/// A function that reads one value from the deserializer, and passes the path of each unknown field to the callback.
///
/// It is a trait object, so that [`read_strictly`] is compiled once and not for each type of message.
type ReadValue<'a> = dyn FnMut(&mut Deserializer<SliceRead<'_>>, &mut dyn FnMut(Path<'_>)) -> serde_json::Result<()>
    + 'a;

/// Decodes `json` as a `T`, and rejects a field that `T` lacks.
pub(crate) fn decode<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    let mut value = None;
    read_strictly(json, &mut |reader, on_unknown_field| {
        value = Some(serde_ignored::deserialize(reader, on_unknown_field)?);
        Ok(())
    })?;
    Ok(value.expect("the value was read"))
}

/// Runs `read_value` on `json`, and fails if there is an unknown field or anything after the value.
fn read_strictly(json: &[u8], read_value: &mut ReadValue<'_>) -> serde_json::Result<()> {
    // While this guard lives, personal data in the JSON may be in its stored, encrypted form. The guard has no effect
    // if the caller has already marked the input as coming from outside.
    let _stored = Decryption::allow_stored();

    let mut first_unknown = None;
    let mut read = |json: &[u8]| {
        let mut reader = Deserializer::from_slice(json);
        read_value(&mut reader, &mut |path| {
            first_unknown.get_or_insert_with(|| path.to_string());
        })?;
        reader.end()
    };
    let result = match read(json) {
        // People write `{}` for a message without fields, but serde expects `null` for a unit struct.
        Err(error) if json == b"{}" => read(b"null").or(Err(error)),
        result => result,
    };

    // An unknown field is reported before any other error: a misspelt field usually causes a "missing field" too.
    match first_unknown {
        Some(field) => Err(serde_json::Error::custom(format_args!("it has no field `{field}`"))),
        None => result,
    }
}

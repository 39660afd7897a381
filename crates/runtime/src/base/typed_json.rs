//! Reads JSON that a person or another program has written, where a misspelt field must not be skipped.

use catga_core::Decryption;
use serde::de::{DeserializeOwned, Error as _};

/// Decodes `json` as a `T`, and rejects a field that `T` lacks.
pub(crate) fn decode<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    let mut unknown = None;
    let mut read = |json: &[u8]| {
        let mut reader = serde_json::Deserializer::from_slice(json);
        // A trait object, so that all messages share the code that reads the types of their fields.
        let note: &mut dyn FnMut(serde_ignored::Path<'_>) =
            &mut |path| _ = unknown.get_or_insert_with(|| path.to_string());
        let value: T =
            Decryption::allow_stored_in(|| serde_ignored::deserialize(&mut reader, note))?;
        reader.end().map(|()| value)
    };
    // A unit struct is `null`.
    let value = read(json)
        .or_else(|error| if json == b"{}" { read(b"null").or(Err(error)) } else { Err(error) });
    match unknown {
        Some(field) => Err(serde_json::Error::custom(format_args!("it has no field `{field}`"))),
        None => value,
    }
}

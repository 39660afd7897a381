//! Reads JSON that a person or another program has written, where a misspelt field must not be skipped.

use catga_core::Decryption;
use serde::de::{DeserializeOwned, Error as _};
use serde_ignored::Path;
use serde_json::de::{Deserializer, SliceRead};

/// Reads a value and notes its unknown fields. Trait objects let all messages share the code around it.
type ReadValue<'a> = dyn FnMut(&mut Deserializer<SliceRead<'_>>, &mut dyn FnMut(Path<'_>)) -> serde_json::Result<()>
    + 'a;

/// Decodes `json` as a `T`, and rejects a field that `T` lacks.
pub(crate) fn decode<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    let mut value = None;
    read_strictly(json, &mut |reader, note| {
        value = Some(serde_ignored::deserialize(reader, note)?);
        Ok(())
    })?;
    Ok(value.expect("the value was read"))
}

fn read_strictly(json: &[u8], read_value: &mut ReadValue<'_>) -> serde_json::Result<()> {
    let _stored = Decryption::allow_stored();
    let mut unknown = None;
    let mut read = |json: &[u8]| {
        let mut reader = Deserializer::from_slice(json);
        read_value(&mut reader, &mut |path| _ = unknown.get_or_insert_with(|| path.to_string()))?;
        reader.end()
    };
    // A unit struct is `null`.
    let result = read(json)
        .or_else(|error| if json == b"{}" { read(b"null").or(Err(error)) } else { Err(error) });
    match unknown {
        Some(field) => Err(serde_json::Error::custom(format_args!("it has no field `{field}`"))),
        None => result,
    }
}

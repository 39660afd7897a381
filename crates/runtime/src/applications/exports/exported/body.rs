//! Converts the body of a request into the payload that the handler of its message decodes.
//!
//! A Catga node encodes a message in the format that its type declares (`M::Format`), whereas a script may send JSON.
//! Either caller may have an older version of the message. The payload is always in the declared format and the current
//! version.

use bytes::Bytes;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{Decryption, Fault, FaultCode, Format, Request, encoded, read_back};
use serde_json::Value;

use crate::base::typed_json;
use crate::calls::request::CallHeaders;
use crate::command::schemas::CommandSchemas;

/// Converts `body` into a payload of the current version of `M`. The `headers` give the body's format and version.
pub(super) fn to_payload<M: Request>(
    headers: &CallHeaders,
    mut body: Bytes,
) -> Result<Bytes, Fault> {
    let is_current = headers.version == M::VERSION || Failpoint::CallNotUpcast.is_active();
    if !is_current && M::past_command(headers.version).is_none() {
        let message = format!(
            "the callee has no past schema for `{}` in version {}",
            M::NAME,
            headers.version
        );
        return Err(Fault::new(FaultCode::UpgradePending, message));
    }

    if headers.is_json {
        let json = json_text(&body);
        body = if is_current {
            from_json::<M>(json)?
        } else {
            // An older version cannot be decoded as an `M`. Only convert it from JSON to `M::Format` here; the upcast
            // below converts its fields.
            let value: Value =
                serde_json::from_slice(json).map_err(|error| malformed::<M>(&error))?;
            encoded::<M::Format, _>(&value).map_err(|error| malformed::<M>(&error))?
        };
    }
    let schemas = CommandSchemas::of::<M>();
    // `from_json` has already rejected unknown fields.
    if !(is_current && headers.is_json) {
        schemas.check_whole(if is_current { M::VERSION } else { headers.version }, &body)?;
    }
    if !is_current {
        let upcast = schemas.command.upcast(Some(headers.version), &body);
        body = upcast.map_err(|error| malformed::<M>(&error))?;
    }

    // Decoded only as a check, so that a malformed request fails before anything is recorded under its key.
    let (decoded, has_personal) =
        Decryption::watch_in(|| M::Format::decode_stored::<M>(&body).map(drop));
    decoded.map_err(|error| malformed::<M>(&error))?;
    if has_personal && !headers.accepts_personal {
        return Err(personal_refused(M::NAME));
    }
    Ok(body)
}

/// The JSON in `body`, without a byte order mark. An empty body stands for a message without fields.
fn json_text(body: &[u8]) -> &[u8] {
    match catga_host::without_mark(body).trim_ascii() {
        [] => b"{}",
        text => text,
    }
}

/// Converts the JSON of the current version of `M` into the format of `M`.
fn from_json<M: Request>(json: &[u8]) -> Result<Bytes, Fault> {
    let message = typed_json::decode::<M>(json).map_err(|error| malformed::<M>(&error))?;
    // Serialization normally leaves out a `Password`. Keep it here, since this payload goes to the handler.
    let read = with_passwords(|| read_back::<M::Format, M>(&message));
    read.map(|read| read.bytes).map_err(|error| error.fault(format_args!("`{}`", M::NAME)))
}

#[cold]
fn personal_refused(name: &str) -> Fault {
    Fault::denied(format!(
        "`{name}` has a `Personal`, which could be that of any person; send the plain value, or add \
         `.people()` to the export if its callers may read all personal data"
    ))
}

/// The fault for a body that cannot be decoded as an `M`.
pub(super) fn malformed<M: Request>(why: &dyn std::fmt::Display) -> Fault {
    Fault::invalid(format!("cannot decode the body as `{}`: {why}", M::NAME))
}

//! Encodes a command, and computes the hashes by which a retry of the command is recognized. Also refuses a command
//! that a different one could be mistaken for.
//!
//! Passwords need care here. The handler must get them, possibly on another node, but no stored hash may depend on
//! them. So a command with a `Password` is encoded twice: with blank passwords for the hashes, and in full for the
//! handler.

use std::any::{TypeId, type_name};

use bytes::Bytes;
use catga_vocabulary::secret_fields::{with_blank_passwords, with_passwords};
use catga_vocabulary::{
    EncodeError, Fault, Format, Request, Shape, encoded, payload_hash, read_back_encoded,
};

use super::typed_call::TypedCall;
use crate::command::admission::stored_shapes::in_stored_shape;
use crate::command::admission::{FormerHashes, PayloadHashes, Rehashed};
use crate::command::faults::unencodable;
use crate::command::payload_order::{command_hash, has_unordered_data, list_order, tuple_order};

/// An encoded command on the way to its handler.
pub(crate) struct Payload {
    /// The encoded command. It contains the passwords, so it must never be stored.
    pub(crate) bytes: Bytes,
    /// The hashes of the command without its passwords.
    pub(crate) hashes: PayloadHashes,
    /// True if the command has `Private` fields, so its hashes must be keyed with a secret before they are recorded.
    pub(crate) has_private: bool,
    /// True if the command has a password, and a reply that a retry with another password must not get. Such a reply
    /// must not be recorded.
    pub(crate) has_secret_reply: bool,
}

/// Encodes the command in `message`, and hashes it.
///
/// On a node with peers, the payload is also decoded again, and the result replaces `message`. So the handler sees the
/// same value on whichever node it runs, and a command that peers could not decode is rejected at once.
pub(crate) fn payload<M: Request>(
    message: &mut Option<M>,
    has_peers: bool,
) -> Result<Payload, Fault> {
    let command = kept_message(message);
    let failed = |error| unencodable(M::NAME, error);

    let (blank, fields) = with_blank_passwords(|| encoded_with_hashes(command));
    let (mut bytes, hashes) = blank.map_err(failed)?;
    if fields.has_password {
        bytes = with_passwords(|| encoded::<M::Format, _>(command)).map_err(failed)?;
    }

    if has_peers {
        let read = with_passwords(|| read_back_encoded::<M::Format, _>(command, &bytes));
        let read = read.map_err(|error| error.fault(format_args!("command `{}`", M::NAME)))?;
        *message = Some(read.value);
        bytes = read.bytes;
    }
    let has_secret_reply = fields.has_password
        && !M::HAS_PUBLIC_REPLY
        && TypeId::of::<M::Reply>() != TypeId::of::<()>();
    Ok(Payload { bytes, hashes, has_private: fields.has_private, has_secret_reply })
}

fn encoded_with_hashes<M: Request>(command: &M) -> Result<(Bytes, PayloadHashes), EncodeError> {
    let bytes = encoded::<M::Format, _>(command)?;
    let of_bytes = payload_hash(&bytes);
    let content = command_hash(M::NAME, command).unwrap_or(of_bytes);
    let exact = if has_unordered_data(command) { content } else { of_bytes };
    let origin = payload_hash(type_name::<M>().as_bytes());
    Ok((bytes, PayloadHashes::new(exact, origin, content)))
}

/// Refuses a command that `payload` does not decode to. Two different commands could otherwise have one payload, as
/// with `Some(None)` and `None`, and under one key the second would get the answer of the first.
///
/// Unlike [`payload`] on a node with peers, this leaves the message as it is.
pub(super) fn check_read_back(
    name: &str,
    typed: &dyn TypedCall,
    payload: &Bytes,
) -> Result<(), Fault> {
    with_passwords(|| typed.read_back(payload))
        .map_err(|error| error.fault(format_args!("command `{name}`")))
}

/// Decodes and hashes `payload`, to compare it with a recorded command whose hashes differ. `stored` has the shapes
/// in which that command may have been sent.
#[cold]
pub(crate) fn rehash<M: Request>(payload: &[u8], stored: &[Shape]) -> Vec<Rehashed> {
    let Ok(command) = &M::Format::decode_stored::<M>(payload) else { return Vec::new() };
    without_and_with_passwords(&|| {
        let (bytes, hashes) = encoded_with_hashes(command).ok()?;
        let former = FormerHashes {
            exact: exact_hashes::<M::Format>(
                &bytes,
                &Shape::of::<M::Format, M>(),
                stored,
                recoded::<M>,
            ),
            digest: M::Format::digest(&bytes),
            orders: [list_order(command), tuple_order(command), 0],
        };
        Some(Rehashed { hashes, former })
    })
}

/// The hash of `payload`, and those that it has in the `stored` shapes.
fn exact_hashes<F: Format>(
    payload: &Bytes,
    own: &Shape,
    stored: &[Shape],
    recoded: fn(&[u8]) -> Option<Bytes>,
) -> Vec<u64> {
    let shorter = stored.iter().filter_map(|shape| in_stored_shape::<F>(payload, own, shape));
    // A field that was left out must come back as it was. Otherwise it has not had its default.
    let same = shorter.filter(|shorter| recoded(shorter).as_ref() == Some(payload));
    same.chain([payload.clone()]).map(|bytes| payload_hash(&bytes)).collect()
}

fn recoded<M: Request>(payload: &[u8]) -> Option<Bytes> {
    encoded::<M::Format, _>(&M::Format::decode_stored::<M>(payload).ok()?).ok()
}

/// The part of [`rehash`] that is compiled once for all commands.
fn without_and_with_passwords(hash: &dyn Fn() -> Option<Rehashed>) -> Vec<Rehashed> {
    let (blank, fields) = with_blank_passwords(hash);
    // A release in which the field was a plain `String` has hashed the password too.
    let clear = if fields.has_password { with_passwords(hash) } else { None };
    blank.into_iter().chain(clear).collect()
}

/// The message of a call, which the handler must not have taken yet.
pub(super) fn kept_message<M>(message: &Option<M>) -> &M {
    message.as_ref().expect("a call has its message until the handler takes it")
}

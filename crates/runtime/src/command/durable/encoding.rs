//! Encodes a command, and computes the hashes by which a retry of the command is recognized. Also refuses a command
//! that a different one could be mistaken for.
//!
//! Passwords need care here. The handler must get them, possibly on another node, but no stored hash may depend on
//! them. So a command with a `Password` is encoded twice: with blank passwords for the hashes, and in full for the
//! handler.

use std::any::TypeId;

use bytes::Bytes;
use catga_core::secret_fields::{with_blank_passwords, with_passwords};
use catga_core::{Fault, Format, Request, encoded, read_back_encoded};

use super::added_fields::{Codec, former_payloads};
use super::typed_call::TypedCall;
use crate::command::admission::{PayloadForm, PayloadHashes, PayloadShape};
use crate::command::faults::unencodable;
use crate::command::payload_order::{list_order, tuple_order};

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
    let encode = || encoded::<M::Format, _>(command).map_err(|error| unencodable(M::NAME, error));

    let (blank, fields) = with_blank_passwords(encode);
    let mut bytes = blank?;
    let hashes = PayloadHashes::of::<M::Format>(&bytes);
    if fields.has_password {
        bytes = with_passwords(encode)?;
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

/// Decodes `payload`, to compare it with a recorded command whose bytes differ.
#[cold]
pub(super) fn shape_of<M: Request>(payload: &[u8]) -> PayloadShape {
    let Ok(message) = &M::Format::decode_stored::<M>(payload) else {
        // Nothing is known about the payload, so assume that equal commands may be encoded differently.
        return PayloadShape { has_unordered_data: true, ..PayloadShape::default() };
    };

    let form = || {
        let bytes = encoded::<M::Format, _>(message).ok()?;
        let hashes = PayloadHashes::of::<M::Format>(&bytes);
        Some(PayloadForm { hashes, orders: [list_order(message), tuple_order(message)] })
    };
    let mut shape = shape(&form, &|| catga_core::has_unordered_data(message));
    let encode_again = |bytes: &[u8]| {
        let message = M::Format::decode_stored::<M>(bytes).ok()?;
        encoded::<M::Format, _>(&message).ok()
    };
    add_former_forms::<M::Format>(&mut shape, payload, &encode_again);
    shape
}

/// Adds the forms in which a release with fewer fields would have recorded `payload`. It is compiled once for a format.
fn add_former_forms<F: Format>(
    shape: &mut PayloadShape,
    payload: &[u8],
    encode_again: &dyn Fn(&[u8]) -> Option<Bytes>,
) {
    let blank = |bytes: &[u8]| with_blank_passwords(|| encode_again(bytes)).0;
    let Some(payload) = blank(payload) else { return };
    let digest = F::digest(&payload);
    let codec = Codec {
        decode: |bytes| F::decode(bytes).ok(),
        encode: |value| encoded::<F, _>(value).ok(),
        is_same_command: &|former| blank(former).is_some_and(|again| F::digest(&again) == digest),
    };
    for former in former_payloads(&payload, &codec) {
        let hashes = PayloadHashes::of::<F>(&former);
        shape.other_forms.push(PayloadForm { hashes, orders: shape.orders });
    }
}

/// The part of [`shape_of`] that is compiled once for all commands.
fn shape(
    form: &dyn Fn() -> Option<PayloadForm>,
    has_unordered_data: &dyn Fn() -> bool,
) -> PayloadShape {
    let (blank, fields) = with_blank_passwords(form);
    let orders = blank.as_ref().map(|form| form.orders).unwrap_or_default();

    let mut other_forms = Vec::new();
    if fields.has_password {
        // A release in which the field was a plain `String` hashed the password too. So offer the hashes both without
        // and with the password for the comparison.
        other_forms.extend(blank);
        other_forms.extend(with_passwords(form));
    }
    PayloadShape { has_unordered_data: with_passwords(has_unordered_data), orders, other_forms }
}

/// The message of a call, which the handler must not have taken yet.
pub(super) fn kept_message<M>(message: &Option<M>) -> &M {
    message.as_ref().expect("a call has its message until the handler takes it")
}

use std::any::type_name;
use std::borrow::Cow;

use bytes::Bytes;

use crate::fault::quote::quoting;
use crate::{Fault, Message, check, read_back};

/// A command as the journal stores it until it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedCommand {
    /// The command's name.
    pub name: Cow<'static, str>,
    /// The schema version of the payload.
    pub schema: u32,
    /// The payload in the command's format.
    pub payload: Bytes,
    /// The name of its Rust type, which is not stored.
    pub rust_name: &'static str,
}

impl EncodedCommand {
    /// Validates and encodes `command`.
    ///
    /// # Errors
    /// When it is invalid, or would be decoded as another value.
    pub fn of<C: Message>(command: &C) -> Result<Self, Fault> {
        if let Err(fault) = check(command) {
            return Err(invalid(C::NAME, &fault));
        }
        match read_back::<C::Format, C>(command) {
            Ok(read) => Ok(Self {
                name: Cow::Borrowed(C::NAME),
                schema: C::VERSION,
                payload: read.bytes,
                rust_name: type_name::<C>(),
            }),
            Err(error) => Err(error.fault(format_args!("command `{}`", C::NAME))),
        }
    }
}

/// Not `invalid-message`, which would blame the caller of the handler.
#[cold]
fn invalid(command: &str, fault: &Fault) -> Fault {
    Fault::internal(quoting(&format!("command `{command}` is invalid"), &fault.message()))
}

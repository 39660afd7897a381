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
        // Not `invalid-message`, which would blame the caller of the handler.
        check(command).map_err(|fault| {
            Fault::internal(quoting(&format!("command `{}` is invalid", C::NAME), &fault.message()))
        })?;
        let read = read_back::<C::Format, C>(command);
        let read = read.map_err(|error| error.fault(format_args!("command `{}`", C::NAME)))?;
        let rust_name = type_name::<C>();
        Ok(Self { name: C::NAME.into(), schema: C::VERSION, payload: read.bytes, rust_name })
    }
}

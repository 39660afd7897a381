//! Decodes a message of a known type, for the code that reads requests of any type.
//!
//! A `Deserialize` is compiled once for each type of deserializer. So no such type here depends on the message or on a
//! closure, and all messages share the code for the types of their fields.

use std::io::Write;

use catga_vocabulary::secret_fields::{SecretFields, with_blank_passwords};
use catga_vocabulary::{FieldFaults, Message};
use serde_json::Error;
use serde_json::de::SliceRead;

use super::json_with_params::JsonWithParams;
use super::watch::Watch;
use crate::request::params::param_value::{ParamValue, ParamsDeserializer};

/// A message of any type, while it is read.
pub(crate) trait Draft: Send {
    /// Keeps the first message that is decoded. Later calls only tell whether `source` has one.
    fn decode(&mut self, source: Source<'_, '_>, watch: &Watch<'_>) -> Result<(), Error>;

    fn check(&self, faults: &mut FieldFaults);

    /// Writes the message, with an empty text for a password. None if it cannot be written as JSON.
    fn write_json(&self, out: &mut dyn Write) -> Option<SecretFields>;

    /// What [`write_json`](Self::write_json) writes; empty if that fails.
    fn to_json(&self) -> Vec<u8> {
        let mut json = Vec::with_capacity(128);
        if self.write_json(&mut json).is_none() {
            json.clear();
        }
        json
    }
}

/// Where the fields of a message are.
pub(crate) enum Source<'a, 'de> {
    Params(Values<'a, 'de>),
    Body(Json<'a, 'de>),
    BodyAndPath(JsonWithParams<'de, Json<'a, 'de>>),
}

type Values<'a, 'de> = &'a mut dyn Iterator<Item = (&'de str, ParamValue<'de>)>;

type Json<'a, 'de> = &'a mut serde_json::Deserializer<SliceRead<'de>>;

/// The draft of an `M`.
pub(crate) struct DraftOf<M> {
    pub(crate) message: Option<M>,
    decode: fn(Source<'_, '_>, &Watch<'_>) -> Result<M, Error>,
}

impl<M: Message> DraftOf<M> {
    pub(crate) fn with_body() -> Self {
        Self { message: None, decode: with_body::<M> }
    }

    /// Compiles no code for a body.
    pub(crate) fn without_body() -> Self {
        Self { message: None, decode: without_body::<M> }
    }

    pub(crate) fn take(&mut self) -> M {
        self.message.take().expect("the message was read")
    }
}

impl<M: Message> Draft for DraftOf<M> {
    fn decode(&mut self, source: Source<'_, '_>, watch: &Watch<'_>) -> Result<(), Error> {
        let message = (self.decode)(source, watch)?;
        if self.message.is_none() {
            self.message = Some(message);
        }
        Ok(())
    }

    fn check(&self, faults: &mut FieldFaults) {
        if let Some(message) = &self.message {
            message.check(faults);
        }
    }

    fn write_json(&self, out: &mut dyn Write) -> Option<SecretFields> {
        let (written, fields) = with_blank_passwords(|| serde_json::to_writer(out, &self.message));
        written.is_ok().then_some(fields)
    }
}

fn with_body<M: Message>(source: Source<'_, '_>, watch: &Watch<'_>) -> Result<M, Error> {
    match source {
        Source::Body(json) => watch.read(json),
        Source::BodyAndPath(merged) => watch.read(merged),
        params => without_body(params, watch),
    }
}

fn without_body<M: Message>(source: Source<'_, '_>, watch: &Watch<'_>) -> Result<M, Error> {
    match source {
        Source::Params(values) => watch.read(ParamsDeserializer(values)),
        Source::Body(_) | Source::BodyAndPath(_) => unreachable!("the body of a GET is not read"),
    }
}

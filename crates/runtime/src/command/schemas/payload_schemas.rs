//! Upcasts the payloads of one command, or of its reply: decodes them with a past schema, and encodes the value again
//! in the current schema.
//!
//! The Rust type of the payload is hidden behind function pointers, so that code which knows a command only by its
//! name can upcast it.

use std::panic::catch_unwind;

use bytes::Bytes;
use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{
    DecodeError, Format, ReadBackError, ReadPast, Request, Wire, next_past, panic_message,
    read_back,
};

use crate::command::payload_order::PayloadOrder;

/// The current and the past schemas of a command, or of its reply.
///
/// In the methods, a parameter named `schema` is `Some(version)` for a past schema, and `None` for the current one.
pub(crate) struct PayloadSchemas {
    /// The version of the command in this build.
    version: u32,
    /// True if the program declares a past schema for a version.
    pub(crate) has_past: fn(u32) -> bool,
    /// Decodes a payload with a schema, and encodes the value in the current schema.
    recode: fn(Option<u32>, &[u8]) -> Recoded,
    /// Hashes an encoded payload, ignoring the order of its elements.
    digest: fn(&[u8]) -> u64,
    /// Hashes the order of the elements in a payload of the current schema; `None` if the payload does not decode.
    pub(super) order: fn(&[u8]) -> Option<PayloadOrder>,
}

/// The outer error means that the payload does not decode. The inner error means that the decoded value cannot be
/// encoded in the current schema and read back.
type Recoded = Result<Result<Bytes, ReadBackError>, DecodeError>;

impl PayloadSchemas {
    pub(super) const fn of_command<M: Request>() -> Self {
        Self {
            version: M::VERSION,
            has_past: |version| M::past_command(version).is_some(),
            recode: |schema, payload| recode::<M::Format, M>(M::past_command, schema, payload),
            digest: M::Format::digest,
            order: order::<M::Format, M>,
        }
    }

    pub(super) const fn of_reply<M: Request>() -> Self {
        Self {
            version: M::VERSION,
            has_past: |version| M::past_reply(version).is_some(),
            recode: |schema, payload| recode::<M::Format, M::Reply>(M::past_reply, schema, payload),
            digest: M::Format::digest,
            // Do not compile `order` for a command at version 1, as most are. A reply needs it only to compare what
            // several schemas decode, and version 1 has only one schema.
            order: if M::VERSION > 1 { order::<M::Format, M::Reply> } else { |_| None },
        }
    }

    /// The versions that have a past schema, in ascending order. This tries every lower number, so it is slow if the
    /// program uses dates as versions, such as 20250131.
    pub(crate) fn past_versions(&self) -> Vec<u32> {
        (1..self.version).filter(|version| (self.has_past)(*version)).collect()
    }

    /// Decodes `payload` with `schema`, and encodes it in the current schema. Missing fields get their defaults.
    pub(crate) fn upcast(&self, schema: Option<u32>, payload: &[u8]) -> Result<Bytes, String> {
        self.read(schema, payload).map_err(|error| error.to_string())?
    }

    /// Upcasts a payload that was stored under `version`; `None` if no past schema applies.
    ///
    /// If `version` has no past schema of its own, the next higher past schema is used, provided that it decodes the
    /// payload. For example, a payload of version 1 is read with the past schema of version 2, just as it was while
    /// version 2 was current.
    pub(super) fn upcast_stored(
        &self,
        version: u32,
        payload: &[u8],
    ) -> Option<Result<Bytes, String>> {
        if (self.has_past)(version) {
            return Some(self.upcast(Some(version), payload));
        }
        // Zero means that the payload's version was not recorded.
        if version == 0 {
            return None;
        }
        let if_past = |later: u32| (self.has_past)(later).then_some(later);
        let next = next_past(version, self.version, if_past)?;
        self.read(Some(next), payload).ok()
    }

    /// The schema that [`upcast_stored`](Self::upcast_stored) applies to `payload`: a version with a past schema, or
    /// `None` for the current one.
    pub(super) fn past_that_reads(&self, version: u32, payload: &[u8]) -> Option<u32> {
        if (self.has_past)(version) {
            return Some(version);
        }
        if version == 0 {
            return None;
        }
        let if_past = |later: u32| (self.has_past)(later).then_some(later);
        next_past(version, self.version, if_past)
            .filter(|next| self.read(Some(*next), payload).is_ok())
    }

    /// Upcasts a payload whose version is unknown, by trying the `past` schemas and the current one.
    ///
    /// # Errors
    /// When no schema decodes the payload, or two schemas decode it to different values.
    pub(crate) fn unversioned(&self, past: &[u32], payload: &Bytes) -> Result<Bytes, String> {
        if past.is_empty() {
            return Ok(payload.clone());
        }

        let schemas = past.iter().copied().map(Some).chain([None]);
        let readings: Result<Vec<_>, _> =
            schemas.filter_map(|schema| self.read(schema, payload).ok()).collect();
        let mut readings = readings.map_err(|why| format!("cannot be upcast: {why}"))?;
        // Two readings count as the same value if they have the same digest and the same order within tuples.
        readings.dedup_by_key(|reading| {
            let digest = (self.digest)(reading);
            let tuple_order = (self.order)(reading).map_or(0, |order| order.tuples);
            (digest, tuple_order)
        });

        match &readings[..] {
            [reading] => Ok(reading.clone()),
            [] => Err("has no version, and no schema decodes it".to_owned()),
            _ => Err("has no version, and several schemas decode it to different values; \
                      give the new schema a shape of its own"
                .to_owned()),
        }
    }

    /// Upcasts `payload` from `schema`. The outer error means that `schema` does not decode the payload, and the inner
    /// error that the upcast has failed afterwards.
    ///
    /// A panic is an inner error: only the program's conversion can panic, and that runs after the decoding.
    fn read(
        &self,
        schema: Option<u32>,
        payload: &[u8],
    ) -> Result<Result<Bytes, String>, DecodeError> {
        // A `Password` is normally not serialized. Here it must be: otherwise, upcasting a command that an older peer
        // has forwarded would lose the password.
        let caught = with_passwords(|| catch_unwind(|| (self.recode)(schema, payload)));
        let upcast = match caught {
            Ok(recoded) => recoded?.map_err(|error| format!("the result {error}")),
            Err(panic) => Err(format!("its conversion panicked: {}", panic_message(&*panic))),
        };
        Ok(upcast)
    }
}

/// Decodes `payload` with `schema`, and encodes the value as a `T`. `past` returns the decoder of a past version.
fn recode<F: Format, T: Wire>(
    past: fn(u32) -> Option<ReadPast<T>>,
    schema: Option<u32>,
    payload: &[u8],
) -> Recoded {
    let value = match schema {
        Some(version) => past(version).expect("only versions with a past schema are read")(payload),
        None => F::decode_stored(payload),
    };
    Ok(read_back::<F, T>(&value?).map(|read| read.bytes))
}

/// Hashes the order of the elements in `payload`; `None` if it does not decode as a `T`.
fn order<F: Format, T: Wire>(payload: &[u8]) -> Option<PayloadOrder> {
    let order = catch_unwind(|| {
        let value = F::decode_stored::<T>(payload).ok()?;
        Some(PayloadOrder::of(&value))
    });
    order.unwrap_or(None)
}

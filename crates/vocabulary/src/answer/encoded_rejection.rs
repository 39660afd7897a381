//! Reads a rejection whose variant another release has named differently.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, iter, mem};

use bytes::Bytes;
use serde::Deserialize;
use serde::de::value::{MapDeserializer, StrDeserializer};
use serde::de::{self, IgnoredAny};

use crate::{DecodeError, DomainError, Format, encoded};

/// A rejection as it is stored and sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedRejection {
    /// The value in the format of its message. It names the variant as serde does.
    pub payload: Bytes,
    /// Its [code](DomainError::code); none if it was stored without one.
    pub code: Option<Arc<str>>,
}

/// The texts of a payload, one of which names the variant.
#[derive(Deserialize)]
#[serde(untagged)]
enum Texts {
    Text(String),
    Map(BTreeMap<String, Texts>),
    Other(IgnoredAny),
}

/// An error of serde. For an unknown variant, it has that name and those of the known variants.
#[derive(Debug)]
struct UnknownVariant(Option<(String, &'static [&'static str])>);

impl EncodedRejection {
    /// Decodes it. If `E` has no variant of the stored name, the one with the stored code reads the fields.
    ///
    /// # Errors
    /// When no variant fits, or several do.
    pub fn decode<F: Format, E: DomainError>(&self) -> Result<E, DecodeError> {
        F::decode_stored(&self.payload).or_else(|error| self.by_code::<F, E>().ok_or(error))
    }

    #[cold]
    fn by_code<F: Format, E: DomainError>(&self) -> Option<E> {
        let code = self.code.as_deref()?;
        let (former, names) = match F::decode(&self.payload).ok()? {
            Texts::Text(name) => UnknownVariant::of::<E>(StrDeserializer::new(&name)),
            // The name is a key, or with `#[serde(tag = …)]` a value.
            Texts::Map(entries) => entries.iter().find_map(|(key, value)| {
                let value = if let Texts::Text(text) = value { text.as_str() } else { "" };
                let entry = MapDeserializer::new(iter::once((key.as_str(), value)));
                UnknownVariant::of::<E>(StrDeserializer::new(key))
                    .or_else(|| UnknownVariant::of::<E>(entry))
            }),
            Texts::Other(_) => None,
        }?;
        let renamed = names.iter().filter_map(|name| self.renamed::<F, E>(&former, name));
        let mut fitting = renamed.filter(|rejection| rejection.code() == code);
        let first = fitting.next()?;
        // The names include aliases.
        fitting.all(|other| mem::discriminant(&other) == mem::discriminant(&first)).then_some(first)
    }

    /// Decodes the payload with `name` in place of `former`, which serde has written before the fields. Those stay
    /// as they are, since no generic value holds all that a format can.
    fn renamed<F: Format, E: DomainError>(&self, former: &str, name: &str) -> Option<E> {
        let replaced = |encode: fn(&str) -> Option<Bytes>| {
            let former = encode(former)?;
            let name = encode(name)?;
            let (before, rest) =
                self.payload.split_at(memchr::memmem::find(&self.payload, &former)?);
            F::decode_stored(&[before, &name[..], &rest[former.len()..]].concat()).ok()
        };
        let otherwise = |text: &str| {
            let mut bytes = Vec::new();
            F::encode_otherwise(text, &mut bytes).ok()?.then(|| Bytes::from(bytes))
        };
        replaced(|text| encoded::<F, _>(text).ok()).or_else(|| replaced(otherwise))
    }
}

impl UnknownVariant {
    fn of<'de, E: DomainError>(
        input: impl de::Deserializer<'de, Error = Self>,
    ) -> Option<(String, &'static [&'static str])> {
        E::deserialize(input).err()?.0
    }
}

impl de::Error for UnknownVariant {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self(None)
    }

    fn unknown_variant(name: &str, known: &'static [&'static str]) -> Self {
        Self(Some((name.to_owned(), known)))
    }
}

crate::format_by!(Display for UnknownVariant, |_, f| f.write_str("cannot decode the variant"));

impl std::error::Error for UnknownVariant {}

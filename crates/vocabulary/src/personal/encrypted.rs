//! The encrypted form: the id of the person and the bytes, which are hexadecimal in human-readable formats. In SQL it
//! is one text, `encrypted BYTES PERSON`.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::ser::{Error as _, SerializeStruct};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    Person, PersonId, Personal, PersonalForm, add_shard_mark, decryption, split_shard_mark,
};
use crate::shape::{Root, note_personal};
use crate::{Fault, Format, SqlValue, ToSqlValue, Wire};

impl<T: Wire, F: Format> Serialize for Personal<T, F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let id = &self.person.stored;
        let Some((form, person)) = decryption::current(id, &self.encrypted) else {
            return with_person(serializer, id, "encrypted", &Encrypted(self.encrypted.clone()));
        };
        let failed = |fault: Fault| S::Error::custom(fault.message());
        let decrypt = |person: &Person| match form {
            PersonalForm::Value => person.decrypt_known_fields(self),
            _ => person.decrypt(self),
        };
        let value = person.as_ref().map(decrypt).transpose().map_err(failed)?;
        match (form, person.zip(value.as_ref())) {
            (PersonalForm::Value, _) => value.serialize(serializer),
            (PersonalForm::WithPerson, Some(_)) => with_person(serializer, id, "plain", &value),
            (PersonalForm::WithPerson, None) => with_person(serializer, id, "erased", &true),
            (PersonalForm::Encrypted, known) => {
                let again = known.map(|(person, value)| person.encrypt::<T, F>(value));
                let bytes = again.transpose().map_err(failed)?.map(|again| again.encrypted);
                // An erased person's value keeps only its mark, which names the shard that knows of the erasure.
                let (shard, _ciphertext) = split_shard_mark(&self.encrypted);
                let bytes = bytes.unwrap_or_else(|| add_shard_mark(shard, Bytes::new()));
                with_person(serializer, id, "encrypted", &Encrypted(bytes))
            }
        }
    }
}

fn with_person<S: Serializer>(
    serializer: S,
    id: &str,
    field: &'static str,
    value: &impl Serialize,
) -> Result<S::Ok, S::Error> {
    let mut fields = serializer.serialize_struct("Personal", 2)?;
    fields.serialize_field("person", id)?;
    fields.serialize_field(field, value)?;
    fields.end()
}

impl<'de, T: Wire, F: Format> Deserialize<'de> for Personal<T, F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Fields {
            person: String,
            encrypted: Encrypted,
        }
        struct Read<T, F>(PhantomData<fn() -> (T, F)>);
        impl<'de, T, F> Visitor<'de> for Read<T, F> {
            type Value = Personal<T, F>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("encrypted personal data")
            }

            fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Self::Value, A::Error> {
                let Fields { person, encrypted } =
                    Fields::deserialize(MapAccessDeserializer::new(fields))?;
                Ok(Personal {
                    person: PersonId::new(person),
                    encrypted: encrypted.0,
                    of: PhantomData,
                })
            }

            /// Parses the SQL form.
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                let parts = text.strip_prefix(PREFIX).and_then(|text| text.split_once(' '));
                let (encrypted, person) =
                    parts.ok_or_else(|| E::custom("it is text that was never encrypted"))?;
                let encrypted = parse_hex(encrypted).ok_or_else(|| E::custom(NOT_HEX))?;
                Ok(Personal { person: PersonId::new(person), encrypted, of: PhantomData })
            }
        }
        if decryption::is_refused() {
            return Err(de::Error::custom(
                "a caller or a producer cannot send a `Personal`; the service must take the plain value, and \
                 encrypt it with `tx.person`. Only if the program has written these bytes itself, read them with \
                 `catga::MessagePack::decode`, or let their inbox `trust_personal`",
            ));
        }
        deserializer
            .deserialize_any(Read(PhantomData))
            .inspect(|_| decryption::note_read())
            .inspect_err(|_| note_personal(Root::of::<F, T>()))
    }
}

impl<T, F> ToSqlValue for Personal<T, F> {
    fn to_sql_value(&self) -> SqlValue {
        SqlValue::Text(format!("{PREFIX}{} {}", hex::encode(&self.encrypted), self.stored_person()))
    }
}

/// Distinguishes encrypted data from a text that was stored before it was personal.
const PREFIX: &str = "encrypted ";

const NOT_HEX: &str = "it is not hexadecimal";

fn parse_hex(text: &str) -> Option<Bytes> {
    hex::decode(text).ok().map(Bytes::from)
}

struct Encrypted(Bytes);

impl Serialize for Encrypted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return serializer.serialize_bytes(&self.0);
        }
        serializer.serialize_str(&hex::encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Encrypted {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Read;
        impl Visitor<'_> for Read {
            type Value = Encrypted;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("encrypted personal data")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Encrypted, E> {
                Ok(Encrypted(Bytes::copy_from_slice(bytes)))
            }

            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Encrypted, E> {
                Ok(Encrypted(bytes.into()))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Encrypted, E> {
                parse_hex(text).map(Encrypted).ok_or_else(|| E::custom(NOT_HEX))
            }
        }
        // serde's buffer for `flatten` and `tag` claims to be human-readable and has bytes.
        deserializer.deserialize_any(Read)
    }
}

//! Encrypted data about a person: its stored form, the ids of people, and the port to the cipher. A value is
//! decrypted while it is serialized for a caller.

mod cipher;
mod decryption;
mod encrypted;
mod id;
mod shard_mark;
mod unread_fields;

use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;

pub use self::cipher::{CipherError, Person, PersonCipher};
pub use self::decryption::{Decryption, PersonalForm};
use self::id::PersonId;
pub use self::shard_mark::{add_shard_mark, split_shard_mark};
pub use self::unread_fields::UnreadFields;
use crate::{StreamKey, StreamName};

/// The category of the records that hold people's keys, and of the events about people.
const CATEGORY: &str = "catga.person";

/// Begins the id under which the key of a blind index is kept, like that of a person.
const OF_INDEX: &str = "catga.index.";

/// Data about a person, encrypted with a key of that person.
///
/// It stays encrypted wherever it is stored: in events, answers, views, tables, checkpoints and backups. A handler
/// makes it with [`Tx::person`](crate::Tx::person). Once the person is erased, it cannot be decrypted any more.
///
/// An HTTP response has the decrypted value, and `null` for a person who was erased. In a type with `ToSchema` the
/// field needs `#[schema(value_type = Option<T>)]`.
///
/// A value from outside could be the data of another person, so routes, exports and inboxes refuse it, and so does
/// deserializing it yourself. Read your own stored values with `catga::MessagePack::decode` or `catga::Json::decode`,
/// and never give those the bytes of a caller.
///
/// Encryption does not hide the id of the person, the length of the data, or whether two values of one person are
/// equal.
pub struct Personal<T, F> {
    person: PersonId,
    encrypted: Bytes,
    of: PhantomData<fn() -> (T, F)>,
}

impl<T, F> Personal<T, F> {
    /// The id of the person, as the program has written it. For an id of several parts see [`StreamName::key`].
    pub fn person(&self) -> &str {
        self.person.text()
    }

    /// The id of the person, as [`person_id`] returns it.
    #[doc(hidden)]
    pub fn stored_person(&self) -> &str {
        &self.person.stored
    }

    /// The ciphertext.
    #[doc(hidden)]
    pub fn encrypted(&self) -> &Bytes {
        &self.encrypted
    }
}

impl<T, F> Clone for Personal<T, F> {
    fn clone(&self) -> Self {
        Self { person: self.person.clone(), encrypted: self.encrypted.clone(), of: PhantomData }
    }
}

impl<T, F> PartialEq for Personal<T, F> {
    fn eq(&self, other: &Self) -> bool {
        self.person == other.person && self.encrypted == other.encrypted
    }
}

impl<T, F> Eq for Personal<T, F> {}

impl<T, F> Hash for Personal<T, F> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.person, &self.encrypted).hash(state);
    }
}

crate::debug_struct!([T, F] Personal<T, F>, |personal| person: personal.person());

/// The id of a person as it is stored: the parts of the key, separated by `/`. Within a part, `/` and `%` are
/// percent-encoded.
pub fn person_id(key: &(impl StreamKey + ?Sized)) -> Arc<str> {
    let name = StreamName::new(CATEGORY, key);
    name.as_str()[CATEGORY.len() + 1..].into()
}

/// The name of the record with the key of the person `id`, and of the stream of events about the person.
pub fn person_record(id: &str) -> StreamName {
    StreamName::from_stored(format!("{CATEGORY}/{id}"))
}

/// The stored id of the key of the blind index `name`.
#[doc(hidden)]
pub fn blind_index_id(name: &str) -> Arc<str> {
    person_id(&format!("{OF_INDEX}{name}"))
}

/// True if the stored `id` is that of a blind index, and no person.
#[doc(hidden)]
pub fn is_of_blind_index(id: &str) -> bool {
    id.starts_with(OF_INDEX)
}

use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::{PersonId, Personal, UnreadFields, add_shard_mark, split_shard_mark};
use crate::format::encoded::Buffer;
use crate::{Fault, FaultCode, Format, Wire};

/// Encrypts personal data. Each person has a key, which is stored encrypted with a root key.
///
/// # Contract
/// 1. Encryption is deterministic for the same text and person.
/// 2. Data encrypted for one person cannot be decrypted for another.
/// 3. No error contains a key or a plaintext.
pub trait PersonCipher: fmt::Debug + Send + Sync + 'static {
    /// Creates the key of `person` and returns it encrypted with the current root key.
    ///
    /// # Errors
    /// When the machine has no random numbers.
    fn create_key(&self, person: &str) -> Result<Bytes, CipherError>;

    /// Re-encrypts the key of `person` with the current root key; none if it already uses that root key.
    ///
    /// # Errors
    /// When the root key of `key` is missing, or `key` is corrupt.
    fn rotate_key(&self, person: &str, key: &[u8]) -> Result<Option<Bytes>, CipherError>;

    /// Encrypts `text` with the key of `person`.
    ///
    /// # Errors
    /// When the root key of `key` is missing, or `key` is damaged.
    fn encrypt(&self, person: &str, key: &[u8], text: &[u8]) -> Result<Bytes, CipherError>;

    /// Decrypts what [`encrypt`](Self::encrypt) returned.
    ///
    /// # Errors
    /// When the root key of `key` is missing, or `key` or `encrypted` is damaged.
    fn decrypt(&self, person: &str, key: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError>;
}

/// Why personal data cannot be encrypted or decrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CipherError {
    /// This process does not have the root key with this id.
    NoRootKey(String),
    /// The data was changed, or belongs to another person.
    Corrupt,
    /// The operating system returns no random numbers.
    NoRandomness,
}

impl fmt::Display for CipherError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoRootKey(id) => {
                write!(f, "this node lacks the root key {id}: add it to the file of its root keys")
            }
            Self::Corrupt => f.write_str("the data is damaged, or belongs to another person"),
            Self::NoRandomness => f.write_str("the operating system returns no random numbers"),
        }
    }
}

impl std::error::Error for CipherError {}

/// A person whose data can be encrypted and decrypted.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::Personal;
///
/// async fn encrypt_name(customer: u64, name: String, tx: &mut Tx) -> Result<Personal<String>, Fault> {
///     let person = tx.person(&("customer", customer)).await?;
///     person.encrypt(&name)
/// }
/// ```
#[derive(Clone)]
pub struct Person {
    id: PersonId,
    /// Encrypted with a root key.
    key: Bytes,
    cipher: Arc<dyn PersonCipher>,
    shard: u16,
    unread: UnreadFields,
}

impl Person {
    /// The person with the [stored](crate::person_id) `id`, whose `key` is as [`PersonCipher::create_key`] returned it.
    pub fn new(id: Arc<str>, key: Bytes, cipher: Arc<dyn PersonCipher>) -> Self {
        Self { id: PersonId::new(id), key, cipher, shard: 0, unread: UnreadFields::default() }
    }

    /// Says that the key is that of a shard.
    #[doc(hidden)]
    #[must_use]
    pub fn on_shard(self, shard: u16) -> Self {
        Self { shard, ..self }
    }

    /// Says which values this release must not drop when it decrypts.
    #[doc(hidden)]
    #[must_use]
    pub fn guarding(self, unread: UnreadFields) -> Self {
        Self { unread, ..self }
    }

    /// The id, as [`Personal::person`] returns it.
    pub fn id(&self) -> &str {
        self.id.text()
    }

    /// The id, as [`person_id`](crate::person_id) returns it.
    #[doc(hidden)]
    pub fn stored_id(&self) -> &str {
        &self.id.stored
    }

    /// The key, encrypted with a root key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Encrypts `value`.
    ///
    /// # Errors
    /// When it cannot be encoded, or this node lacks the root key.
    pub fn encrypt<T: Wire, F: Format>(&self, value: &T) -> Result<Personal<T, F>, Fault> {
        let mut buffer = Buffer::take();
        // The format's error may contain part of the value, and errors are logged and stored.
        F::encode(value, &mut buffer.0).map_err(|_| {
            Fault::internal(format!("cannot encode a `{}`, which is personal", type_name::<T>()))
        })?;
        let encrypted = self.cipher.encrypt(&self.id.stored, &self.key, &buffer.0);
        let encrypted = add_shard_mark(self.shard, encrypted.map_err(|error| self.fault(&error))?);
        Ok(Personal { person: self.id.clone(), encrypted, of: PhantomData })
    }

    /// Decrypts `data`, which must belong to this person, and on shards to this shard.
    ///
    /// # Errors
    /// When this node lacks the root key, the data is damaged, or it cannot be decoded as a `T`. With
    /// `upgrade-pending` when another release has stored a value in it that `T` would drop.
    pub fn decrypt<T: Wire, F: Format>(&self, data: &Personal<T, F>) -> Result<T, Fault> {
        let text = self.decrypt_bytes(&data.encrypted)?;
        self.unread.check::<F, T>(&text)?;
        self.decode::<T, F>(&text)
    }

    /// As [`decrypt`](Self::decrypt), for a response: no caller of this release asks for a field that `T` lacks.
    pub(super) fn decrypt_known_fields<T: Wire, F: Format>(
        &self,
        data: &Personal<T, F>,
    ) -> Result<T, Fault> {
        self.decode::<T, F>(&self.decrypt_bytes(&data.encrypted)?)
    }

    fn decode<T: Wire, F: Format>(&self, text: &[u8]) -> Result<T, Fault> {
        F::decode_stored(text).map_err(|_| {
            let message =
                format!("cannot decode data of person `{}` as `{}`", self.id(), type_name::<T>());
            Fault::new(FaultCode::Unreadable, message)
        })
    }

    /// A hash of `text` that only this key gives. The ciphertext is deterministic and looks random to anyone without
    /// the key, so a plain hash of it will do.
    #[doc(hidden)]
    pub fn keyed_hash(&self, text: &[u8]) -> Result<u128, Fault> {
        let encrypted = self.cipher.encrypt(&self.id.stored, &self.key, text);
        Ok(xxh3_128(&encrypted.map_err(|error| self.fault(&error))?))
    }

    /// Decrypts a value without decoding it.
    #[doc(hidden)]
    pub fn decrypt_bytes(&self, encrypted: &[u8]) -> Result<Vec<u8>, Fault> {
        let (shard, ciphertext) = split_shard_mark(encrypted);
        self.cipher.decrypt(&self.id.stored, &self.key, ciphertext).map_err(|error| match error {
            CipherError::Corrupt if shard != self.shard => {
                self.fault(&"another shard has encrypted the data; use `People::decrypt`")
            }
            error => self.fault(&error),
        })
    }

    #[cold]
    fn fault(&self, error: &dyn fmt::Display) -> Fault {
        let message = format!("cannot use the key of person `{}`: {error}", self.id());
        Fault::new(FaultCode::Unreadable, message)
    }
}

crate::debug_struct!(Person, |person| id: person.id());

//! Keyed hashes, by which a program finds a value that it has encrypted.

use std::sync::Arc;

use catga_core::{Fault, IndexName, Person, StreamKey, StreamName, Tx, blind_index_id};

use super::People;
use super::keys::RecordedPerson;

/// A hash has 128 bits.
const DIGITS_MAX: usize = 32;

/// Hashes values with a secret key, so that a view can find a [`Personal`](catga_core::Personal) value by equality.
///
/// Each index has a key of its own. It is created at its first use, stored in the journal under the root key, and
/// included in backups and in `people rotate`. So all nodes get the same hashes, and no further secret is needed.
///
/// ```
/// # use catga::prelude::*;
/// use catga::{BlindIndex, People};
///
/// const EMAILS: BlindIndex = BlindIndex::new("customer.email");
/// let builder = Catga::builder().index(EMAILS);
///
/// async fn to_record(email: &str, tx: &mut Tx) -> Result<String, Fault> {
///     EMAILS.hash(tx, email).await
/// }
///
/// async fn to_look_up(email: &str, people: &People) -> Result<Option<String>, Fault> {
///     EMAILS.find(people, email).await
/// }
/// ```
///
/// A hash outlasts the erasure of its person. Whoever has the root key and the journal can then confirm a guessed
/// value, unless the hash is [short](Self::digits).
#[derive(Clone, Copy, Debug)]
pub struct BlindIndex {
    name: &'static str,
    digits: usize,
}

impl From<BlindIndex> for IndexName {
    fn from(index: BlindIndex) -> Self {
        Self::new(index.name, Some(index.digits))
    }
}

impl BlindIndex {
    /// The index with this name. [Declare](crate::Builder::index) it, and keep the name: another one has another key.
    pub const fn new(name: &'static str) -> Self {
        Self { name, digits: DIGITS_MAX }
    }

    /// Keeps only the first `digits` of the 32 hexadecimal digits of each hash. Different values then share hashes,
    /// so decrypt what you find and compare it. With another number it is a new index.
    ///
    /// # Panics
    /// Unless `digits` is between 1 and 32.
    #[must_use]
    pub const fn digits(self, digits: usize) -> Self {
        assert!(digits >= 1 && digits <= DIGITS_MAX, "a hash has 1 to 32 digits");
        Self { digits, ..self }
    }

    /// The hash of `value`, for an event of `tx`. Values are compared exactly, so normalize them first.
    ///
    /// # Errors
    /// When the node lacks the root key, or the index is [undeclared or renamed](crate::Builder::index).
    ///
    /// # Cancel safety
    /// After dropping the future, the transaction records at most the name of the index.
    pub async fn hash(
        self,
        tx: &mut Tx,
        value: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<String, Fault> {
        tx.use_index(IndexName::from(self).for_value(value)).await?;
        self.hash_with(&tx.blind_index_key(self.name).await?, value)
    }

    /// The hash under which `value` would be recorded, for a lookup. None if the index has no hash yet.
    ///
    /// # Errors
    /// As [`hash`](Self::hash).
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn find(
        self,
        people: &People,
        value: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<String>, Fault> {
        let running = people.0.get()?;
        let id = blind_index_id(self.name);
        running.commands().indexes.admit(IndexName::from(self).for_value(value)).await?;
        let keys = &running.commands().people;
        let cipher = Arc::clone(keys.person_cipher()?);
        let RecordedPerson::Known { key, .. } = keys.recorded_person(&id).await? else {
            return Ok(None);
        };
        self.hash_with(&Person::new(id, key, cipher), value).map(Some)
    }

    fn hash_with(self, key: &Person, value: &(impl StreamKey + ?Sized)) -> Result<String, Fault> {
        let hash = key.keyed_hash(StreamName::new("", value).as_str().as_bytes())?;
        let mut hash = format!("{hash:032x}");
        hash.truncate(self.digits);
        Ok(hash)
    }
}

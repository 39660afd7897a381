//! [`BlindIndex`]: keyed hashes by which a program finds a value that it has stored encrypted.
//!
//! For example, an event contains a customer's encrypted email, and beside it the hash of that email. A view maps the
//! hashes to customers. The key of an index is stored like the key of a person, under a reserved id.

use std::sync::Arc;

use catga_vocabulary::{
    Fault, IndexName, Person, Source, StreamKey, StreamName, Tx, blind_index_id,
};

use super::People;
use super::keys::RecordedPerson;

/// The number of hexadecimal digits in a whole hash, which has 128 bits.
const DIGITS_MAX: usize = 32;

/// Hashes values with a secret key, so that a view can find a [`Personal`](catga_vocabulary::Personal) value by equality.
///
/// Each index has a key of its own, which is created when the index is first used. The journal stores that key
/// encrypted with the root key, and backups and `people rotate` include it. So all nodes compute the same hashes, and
/// no further secret is needed.
///
/// ```
/// # use catga::prelude::*;
/// use catga::BlindIndex;
/// use catga::admin::People;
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
/// Erasing a person does not remove the hashes of the person's values. Anyone who has the root key and the journal can
/// then still confirm a guessed value, unless the hash is [short](Self::digits).
#[derive(Clone, Copy, Debug)]
pub struct BlindIndex {
    name: &'static str,
    /// How many hexadecimal digits of each hash are kept.
    digits: usize,
}

impl From<BlindIndex> for IndexName {
    fn from(index: BlindIndex) -> Self {
        Self::new(index.name, Some(index.digits))
    }
}

impl BlindIndex {
    /// The index with this name. [Declare](crate::Builder::index) the index on the builder, and never rename it: an
    /// index with another name has another key.
    pub const fn new(name: &'static str) -> Self {
        Self { name, digits: DIGITS_MAX }
    }

    /// Keeps only the first `digits` of the 32 hexadecimal digits of each hash. Different values then share hashes,
    /// so decrypt what you find and compare it. Changing the number of digits makes a new index.
    ///
    /// # Panics
    /// Unless `digits` is between 1 and 32.
    #[must_use]
    pub const fn digits(self, digits: usize) -> Self {
        assert!(digits >= 1 && digits <= DIGITS_MAX, "a hash has 1 to 32 digits");
        Self { digits, ..self }
    }

    /// Returns the hash of `value`, to be recorded in an event of `tx`. Values are compared exactly, so normalize them
    /// first.
    ///
    /// # Errors
    /// When the node lacks the root key, or the index is [undeclared or renamed](crate::Builder::index). When
    /// `value` belongs to [another shard](crate::Shards::index).
    ///
    /// # Cancel safety
    /// After dropping the future, the transaction records at most the name of the index.
    pub async fn hash(
        self,
        tx: &mut Tx,
        value: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<String, Fault> {
        tx.admit_hashed(self.name, &value)?;
        tx.use_index(IndexName::from(self).for_value(value)).await?;
        let key = tx.blind_index_key(self.name).await?;
        self.hash_with(&key, value)
    }

    /// Returns the hash under which `value` would be recorded, for a lookup. Returns `None` if no value has been
    /// recorded with this index yet.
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
        running.commands().streams.admit_hashed(self.name, &value)?;
        running.commands().indexes.admit(IndexName::from(self).for_value(value)).await?;

        running.commands().node.before_read().await?;
        let keys = &running.commands().people;
        let cipher = Arc::clone(keys.person_cipher()?);
        let RecordedPerson::Known { key, .. } = keys.recorded_person(&id).await? else {
            return Ok(None);
        };
        self.hash_with(&Person::new(id, key, cipher), value).map(Some)
    }

    /// Hashes `value` with the `key` of this index, and cuts the hash to its digits.
    fn hash_with(self, key: &Person, value: &(impl StreamKey + ?Sized)) -> Result<String, Fault> {
        // Format the value as a stream key. That format never gives two different values the same text.
        let text = StreamName::new("", value);
        let hash = key.keyed_hash(text.as_str().as_bytes())?;
        let mut hash = format!("{hash:032x}");
        hash.truncate(self.digits);
        Ok(hash)
    }
}

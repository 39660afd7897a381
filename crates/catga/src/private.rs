use std::any::type_name;
use std::fmt;

use catga_vocabulary::secret_fields::note_private;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A value that must not appear in logs, spans and errors, such as the number of a card.
///
/// `Debug` shows `•••`, there is no `Display`, and errors do not quote an invalid input. It is stored and sent as `T`,
/// so a field can become private without a new event version. It is not encrypted, and tools that read the journal
/// show it. For encryption, use [`Personal`](crate::Personal).
///
/// The journal keeps a fast hash of each command, against which the owner of a backup can test guesses. So give a
/// password or a PIN the type [`Password`](crate::Password).
///
/// ```
/// use catga::Private;
///
/// let card = Private::new("4111 1111 1111 1111".to_owned());
/// assert_eq!(format!("{card:?}"), "•••");
/// assert!(card.expose().ends_with("1111"));
/// assert_eq!(card.into_inner().len(), 19);
/// ```
///
/// Unlike a password, the value counts in a retry: another value under the same key gets `payload-mismatch`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Private<T>(T);

impl<T> Private<T> {
    /// Hides `value`.
    pub const fn new(value: T) -> Self {
        Self(value)
    }

    /// Borrows the value.
    pub const fn expose(&self) -> &T {
        &self.0
    }

    /// Returns the value.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> From<T> for Private<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<T: Serialize> fmt::Debug for Private<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        catga_vocabulary::debug_redacted("•••", &self.0, f)
    }
}

impl<T: Serialize> Serialize for Private<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        note_private();
        self.0.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Private<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Serde reports a missing field through this call too. Its deserializer for that is not public, and has no input.
        if type_name::<D>().contains("::MissingFieldDeserializer<") {
            return T::deserialize(deserializer).map(Self);
        }
        #[cfg(feature = "http")]
        let read = catga_http::hide_keys_in(|| T::deserialize(deserializer));
        #[cfg(not(feature = "http"))]
        let read = T::deserialize(deserializer);
        // The errors of serde and of validators quote the value.
        read.map(Self).map_err(|_| de::Error::custom("invalid private value"))
    }
}

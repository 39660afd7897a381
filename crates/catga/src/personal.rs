//! Personal data, which is stored encrypted so that it can be erased.
//!
//! A [`Personal`] value is encrypted with the key of its [`Person`]. An erasure destroys that key, and records
//! [`PersonErased`]. A [`BlindIndex`] finds a person by such a value. The feature `personal` adds the `RootKeys`, which
//! encrypt the keys of people.
//!
//! ```
//! use catga::Personal;
//! use catga::prelude::*;
//!
//! #[derive(Event, Serialize, Deserialize)]
//! #[event(name = "customer.moved", stream = Customer, key = customer)]
//! struct Moved {
//!     customer: u64,
//!     address: Personal<String>,
//! }
//!
//! #[derive(Clone, Default)]
//! struct Customer;
//!
//! #[aggregate(name = "customer")]
//! impl Customer {
//!     fn moved(&mut self, _event: &Moved) {}
//! }
//! ```
//!
//! The guide is `docs/guide/personal-data.md`.

#[cfg(feature = "personal")]
mod root_keys;

pub use catga_runtime::BlindIndex;
pub use catga_vocabulary::{CipherError, Person, PersonCipher};

#[cfg(feature = "personal")]
pub use self::root_keys::{RootKeys, RootKeysError};
use crate::MessagePack;

/// Data about a person, encrypted until the person is erased.
///
/// See [`Tx::person`](crate::Tx::person), [`People`](crate::admin::People) and, for what stays visible,
/// [the generic type](catga_vocabulary::Personal).
pub type Personal<T> = catga_vocabulary::Personal<T, MessagePack>;

/// A person was erased. A subscriber can delete copies outside of the journal, such as in a mailing list.
///
/// ```
/// use catga::PersonErased;
/// use catga::prelude::*;
///
/// struct Newsletter;
///
/// #[service]
/// impl Newsletter {
///     #[subscriber(name = "newsletter", each = "cluster", from = "now")]
///     async fn unsubscribe(&self, event: &PersonErased) -> Result<(), String> {
///         println!("unsubscribe customer {}", event.person);
///         Ok(())
///     }
/// }
/// ```
#[derive(crate::Event, Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[event(name = "catga.person.erased", stream = PersonStream, key = person, crate = "crate")]
pub struct PersonErased {
    /// The id of the person, as [`Personal::person`](catga_vocabulary::Personal::person) returns it.
    pub person: String,
    /// The reason.
    pub reason: String,
    /// The tenant of the person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// The category of the streams that hold the events about people, such as [`PersonErased`].
#[derive(Debug)]
pub enum PersonStream {}

impl crate::Stream for PersonStream {
    const CATEGORY: &'static str = "catga.person";
}

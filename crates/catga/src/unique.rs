//! Values that have one owner at a time, declared as [`Unique`]. Each value has a stream, whose last event names its owner.
//!
//! ```
//! # use catga::prelude::*;
//! use catga::Unique;
//!
//! const EMAILS: Unique = Unique::new("user.email");
//! let builder = Catga::builder().index(EMAILS);
//!
//! #[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
//! #[error("another user has this address")]
//! struct Taken;
//!
//! async fn change(user: u64, former: &str, new: &str, tx: &mut Tx) -> Answer<(), Taken> {
//!     EMAILS.release(tx, former, &user).await?;
//!     EMAILS.claim(tx, new, &user, Taken).await
//! }
//! ```

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use catga_vocabulary::{Answer, EventMeta, Failure, Fault, IndexName, StreamKey, StreamName, Tx};

/// A kind of value that must be unique, such as the e-mail addresses of users.
///
/// A claim is recorded in one effect with the other events of its transaction. Of two concurrent claims, the second
/// conflicts, runs again and is rejected.
///
/// Values and owners are compared by their text, so normalize a value first. A tuple such as `&(tenant, email)` is
/// unique within its tenant. All values must have the same number of parts, unless the index is
/// [mixed](crate::Builder::mixed_index).
///
/// Values and owners are stored unencrypted for ever: for personal data, claim its
/// [hash](crate::BlindIndex).
#[derive(Clone, Copy, Debug)]
pub struct Unique {
    name: &'static str,
    owners_are_global: bool,
}

/// The event by which a [`Unique`] value gets or loses its owner.
#[derive(crate::Event, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[event(name = "catga.unique.changed", stream = UniqueValue, key = (name, value), crate = "crate")]
pub struct OwnerChanged {
    name: String,
    value: String,
    owner: Option<String>,
}

/// The aggregate of a [`Unique`] value.
#[derive(Clone, Debug, Default)]
pub struct UniqueValue {
    owner: Option<String>,
    /// The tenant for which the value was claimed.
    tenant: Option<Arc<str>>,
}

#[crate::aggregate(name = "catga.unique", crate = "crate")]
impl UniqueValue {
    fn changed(&mut self, event: &OwnerChanged, meta: &EventMeta) {
        self.owner.clone_from(&event.owner);
        self.tenant.clone_from(&meta.tenant);
    }
}

impl From<Unique> for IndexName {
    fn from(unique: Unique) -> Self {
        Self::new(unique.name, None)
    }
}

impl Unique {
    /// The values with this name. [Declare](crate::Builder::index) them, and keep the name: an index with
    /// another name is empty, so a node refuses it until the former is declared too.
    pub const fn new(name: &'static str) -> Self {
        Self { name, owners_are_global: false }
    }

    /// Declares that an owner is the same in all tenants, as a user who is a member of several. Without this, user 1 of
    /// one tenant and user 1 of another are two owners.
    #[must_use]
    pub const fn owners_are_global(self) -> Self {
        Self { owners_are_global: true, ..self }
    }

    /// Makes `owner` the owner of `value`. It records nothing if that is so already.
    ///
    /// # Errors
    /// The rejection `taken` if the value has another owner. A fault as for [`owner`](Self::owner).
    ///
    /// # Cancel safety
    /// After dropping the future, the transaction records at most the name of the index.
    pub async fn claim<E>(
        self,
        tx: &mut Tx,
        value: &(impl StreamKey + Sync + ?Sized),
        owner: &(impl StreamKey + Sync + ?Sized),
        taken: E,
    ) -> Answer<(), E> {
        let state = self.state(tx, value).await.map_err(Failure::Fault)?;
        if state.owner.is_none() {
            tx.append(self.claimed(value, owner));
        } else if !self.belongs_to(&state, &stored(owner), tx).map_err(Failure::Fault)? {
            return Err(Failure::Domain(taken));
        }
        Ok(())
    }

    /// Frees `value` if it belongs to `owner`. Otherwise it records nothing.
    ///
    /// # Errors
    /// As [`owner`](Self::owner).
    ///
    /// # Cancel safety
    /// After dropping the future, the transaction records at most the name of the index.
    pub async fn release(
        self,
        tx: &mut Tx,
        value: &(impl StreamKey + Sync + ?Sized),
        owner: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<(), Fault> {
        let state = self.state(tx, value).await?;
        if self.belongs_to(&state, &stored(owner), tx)? {
            tx.append(self.released(value));
        }
        Ok(())
    }

    /// The text of the owner of `value`; none if it is free. The transaction conflicts if that changes. An owner of
    /// several parts has them joined by `/`.
    ///
    /// # Errors
    /// When the stream of the value cannot be read, or the index is [undeclared or renamed](crate::Builder::index).
    /// `denied` if the transaction has a tenant, and the owner belongs to another.
    ///
    /// # Cancel safety
    /// After dropping the future, the transaction records at most the name of the index.
    pub async fn owner(
        self,
        tx: &mut Tx,
        value: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<String>, Fault> {
        let state = self.state(tx, value).await?;
        if state.owner.is_some() && tx.context().tenant.is_some() && !self.is_of_tenant(&state, tx)
        {
            return Err(Fault::denied(format!(
                "this value of `{}` belongs to another tenant",
                self.name
            )));
        }
        Ok(state.owner.map(|owner| StreamName::from_stored(format!("/{owner}")).key().into_owned()))
    }

    /// The event of [`claim`](Self::claim), for the `given` and `then` of a test.
    pub fn claimed(
        self,
        value: &(impl StreamKey + ?Sized),
        owner: &(impl StreamKey + ?Sized),
    ) -> OwnerChanged {
        OwnerChanged { owner: Some(stored(owner)), ..self.released(value) }
    }

    /// The event of [`release`](Self::release), for the `given` and `then` of a test.
    pub fn released(self, value: &(impl StreamKey + ?Sized)) -> OwnerChanged {
        OwnerChanged { name: self.name.to_owned(), value: stored(value), owner: None }
    }

    fn belongs_to(self, state: &UniqueValue, owner: &str, tx: &Tx) -> Result<bool, Fault> {
        if state.owner.as_deref() != Some(owner) {
            return Ok(false);
        }
        let is_of_tenant = self.is_of_tenant(state, tx);
        if !is_of_tenant && tx.context().tenant.is_none() {
            return Err(Fault::denied(format!(
                "this value of `{}` belongs to a tenant, and the call has none; write `tx.for_tenant(…)` first, or \
                 declare the values with `.owners_are_global()`",
                self.name
            )));
        }
        Ok(is_of_tenant)
    }

    /// True if the owner can be one of the tenant of `tx`. A value that was claimed without a tenant can be of any.
    fn is_of_tenant(self, state: &UniqueValue, tx: &Tx) -> bool {
        self.owners_are_global || state.tenant.is_none() || state.tenant == tx.context().tenant
    }

    async fn state(
        self,
        tx: &mut Tx,
        value: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<UniqueValue, Fault> {
        tx.use_index(IndexName::from(self).for_value(value)).await?;
        let state = tx.load::<UniqueValue>(&(self.name, stored(value))).await?;
        Ok(state.map(|state| state.into_state()).unwrap_or_default())
    }
}

/// The parts of `key`, escaped and joined as in the name of a stream.
fn stored(key: &(impl StreamKey + ?Sized)) -> String {
    StreamName::new("", key).as_str().strip_prefix('/').unwrap_or_default().to_owned()
}

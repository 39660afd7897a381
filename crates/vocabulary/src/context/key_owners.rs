//! The owners of idempotency keys that are not callers. Each has a blank, so none is the id of a caller.

use std::sync::Arc;

use super::Context;

/// All requests without a caller. The name is stored.
pub const GUEST: &str = "anonymous caller";

/// The client of a request without an authenticated caller: its principal, or else [`GUEST`]. Earlier releases have
/// recorded such a call as one of the program, without a principal.
pub const OF_CLIENT: &str = "client of the request";

/// The caller that a server has authenticated.
pub const OF_CALLER: &str = "authenticated caller";

/// The caller of the request whose axum handler sets the key. In earlier releases such a key was the program's.
pub const OF_REQUEST: &str = "caller of the request";

/// With a tenant, the program. The name is stored.
const PROGRAM: &str = "the program";

impl Context {
    /// Who owns the idempotency key of this call; none for the program outside of any tenant.
    ///
    /// It is the [`qualified_principal`](Self::qualified_principal), such as `7 (acme)`. If the call has inherited its
    /// principal, it is the program, as in `the program (acme)`.
    pub fn owner_of_key(&self) -> Option<Arc<str>> {
        let principal = || self.principal.clone().filter(|id| !id.is_empty());
        let caller = match self.key_owner.as_deref() {
            None | Some(OF_CALLER | OF_REQUEST) => principal(),
            Some("") => None,
            Some(OF_CLIENT) => Some(principal().unwrap_or_else(|| GUEST.into())),
            Some(_) => return self.key_owner.clone(),
        };
        match &self.tenant {
            Some(tenant) => Some(qualified(caller.as_deref().unwrap_or(PROGRAM), tenant)),
            None => caller,
        }
    }

    /// The owner under which an earlier release has recorded the key of this call, if that differs from the
    /// [present one](Self::owner_of_key). It is empty for the program.
    #[doc(hidden)]
    pub fn former_owner_of_key(&self) -> Option<&str> {
        match self.key_owner.as_deref() {
            Some(OF_REQUEST | OF_CLIENT) => Some(""),
            _ if self.tenant.is_none() => None,
            None => Some(self.principal.as_deref().unwrap_or_default()),
            Some("") => Some(""),
            Some(_) => None,
        }
    }

    /// True if a call that was recorded under the [former owner](Self::former_owner_of_key), for this `principal` and
    /// `tenant`, came from the sender of this call.
    #[doc(hidden)]
    pub fn is_former_sender(&self, principal: Option<&str>, tenant: Option<&str>) -> bool {
        let is_same_principal = match self.key_owner.as_deref() {
            Some(OF_REQUEST) => principal == self.principal.as_deref(),
            Some(OF_CLIENT) => principal.is_none_or(str::is_empty),
            _ => true,
        };
        is_same_principal && tenant == self.tenant.as_deref()
    }

    /// True in an axum handler, whose keys belong to the sender of its request.
    #[doc(hidden)]
    pub fn is_of_request(&self) -> bool {
        matches!(self.key_owner.as_deref(), Some(OF_REQUEST | OF_CLIENT))
    }

    /// The principal with its tenant, such as `7 (acme)`; the principal alone if there is no tenant.
    ///
    /// The id of an authenticated caller has no blanks, so different callers have different names. The names are
    /// stored with idempotency keys and sagas.
    pub fn qualified_principal(&self) -> Option<Arc<str>> {
        let principal = self.principal.as_ref()?;
        Some(match &self.tenant {
            Some(tenant) => qualified(principal, tenant),
            None => Arc::clone(principal),
        })
    }
}

fn qualified(owner: &str, tenant: &str) -> Arc<str> {
    format!("{owner} ({tenant})").into()
}

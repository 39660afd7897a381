use super::{Audience, CallerFields};
use crate::Rate;
use crate::auth::principal::PrincipalReader;
use crate::auth::session_cookie::CookieChange;

/// The suffix of errors about options that need callers. The advice is appended once, to the last such error.
pub(crate) const NEEDS_CALLERS: &str = "needs callers";

/// The access rules of a message route.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policy {
    pub(crate) is_open: bool,
    /// True if the route ignores all credentials. Such a route is open too.
    pub(crate) is_anonymous: bool,
    pub(crate) for_operators: bool,
    pub(crate) grants: Vec<String>,
    pub(crate) fields: CallerFields,
    pub(crate) cookie: Option<CookieChange>,
    /// True if the route is not bound to the tenant of its caller.
    pub(crate) is_for_any_tenant: bool,
    pub(crate) rate: Option<Rate>,
    pub(crate) rate_per_tenant: Option<Rate>,
}

impl Policy {
    /// True if the route serves guests and callers, and its message tells them apart.
    pub(crate) fn has_optional_caller(&self) -> bool {
        self.is_open && self.fields.names().next().is_some()
    }

    /// The field that gets the token of a new session cookie.
    pub(crate) fn new_token_field(&self) -> Option<&str> {
        self.cookie.as_ref()?.token_field.as_deref()
    }

    /// The option that has opened the route.
    pub(crate) fn opening_option(&self) -> &'static str {
        if self.is_anonymous { "anonymous" } else { "open" }
    }

    /// The server's `reader` of principals, as this route uses it. An anonymous route gets a reader that finds no
    /// principal, so that its requests have the idempotency keys of guests.
    pub(crate) fn principal(&self, reader: Option<&PrincipalReader>) -> Option<PrincipalReader> {
        let reader = reader?;
        Some(if self.is_anonymous { PrincipalReader::new(|_| None) } else { reader.clone() })
    }

    pub(crate) fn audience(&self) -> Audience {
        if self.for_operators {
            Audience::Operators
        } else if self.is_open {
            Audience::Anyone
        } else {
            Audience::Callers
        }
    }
}

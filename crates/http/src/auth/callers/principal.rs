use std::sync::Arc;

use catga_vocabulary::key_owners::OF_CALLER;
use catga_vocabulary::{Context, Grants, Timestamp};

/// The longest id, tenant and prefix.
const NAME_BYTES_MAX: usize = 255;

/// The maximum total size of a caller's grants. They are sent to the leader with each command.
const GRANTS_BYTES_MAX: usize = 16 << 10;

/// An authenticated caller.
///
/// # Example
/// ```
/// use catga_http::Principal;
///
/// let ann = Principal::new("7").with_tenant("acme").with_grants(["orders:ship"]);
/// assert!(ann.grants.contains("orders:ship"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Principal {
    /// 1 to 255 bytes without blanks. It is recorded with events permanently, so prefer an opaque id to a mail address.
    pub id: Arc<str>,
    /// The organization within which the id is unique: 1 to 255 bytes.
    pub tenant: Option<Arc<str>>,
    /// What the caller is permitted to do.
    pub grants: Grants,
    /// When the credential expires.
    pub until: Option<Timestamp>,
}

impl Principal {
    /// Creates a caller without a tenant and without grants.
    pub fn new(id: impl Into<Arc<str>>) -> Self {
        Self { id: id.into(), tenant: None, grants: Grants::NONE, until: None }
    }

    /// Sets the tenant.
    #[must_use]
    pub fn with_tenant(mut self, tenant: impl Into<Arc<str>>) -> Self {
        self.tenant = Some(tenant.into());
        self
    }

    /// Sets the grants.
    #[must_use]
    pub fn with_grants(mut self, grants: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.grants = grants.into_iter().collect();
        self
    }

    /// Sets when the credential expires. Requests are rejected from then on, and open streams end.
    #[must_use]
    pub fn with_expiry(mut self, until: Timestamp) -> Self {
        self.until = Some(until);
        self
    }

    /// Makes this the caller of a call, and the owner of its idempotency key.
    pub(crate) fn write_to(&self, context: &mut Context) {
        context.principal = Some(Arc::clone(&self.id));
        context.tenant.clone_from(&self.tenant);
        context.grants = self.grants.clone();
        context.key_owner = Some(OF_CALLER.into());
    }

    /// # Errors
    /// Which limit is exceeded.
    pub(super) fn check(&self) -> Result<(), String> {
        if !is_name(&self.id) {
            return Err(format!(
                "the id of a caller must be 1 to {NAME_BYTES_MAX} bytes without blanks"
            ));
        }
        if self.tenant.as_deref().is_some_and(|tenant| !is_line(tenant)) {
            return Err(format!(
                "a tenant must be 1 to {NAME_BYTES_MAX} bytes without control characters"
            ));
        }
        // Forwarding between nodes adds up to four bytes per grant.
        match self.grants.iter().map(|grant| grant.len() + 4).sum() {
            0..=GRANTS_BYTES_MAX => Ok(()),
            bytes => Err(format!(
                "the grants of the caller take {bytes} bytes, and the limit is {GRANTS_BYTES_MAX}"
            )),
        }
    }
}

pub(super) fn is_name(text: &str) -> bool {
    is_line(text) && !text.contains(char::is_whitespace)
}

fn is_line(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

use std::sync::Arc;

use catga_host::Host;

use super::authenticator::ProgramVerifier;
use super::{Authenticator, CredentialOptions, Verifier};

/// Starts a verifier, or returns why its options are invalid.
type Start = Box<dyn FnOnce(&Arc<dyn Host>) -> Result<Box<dyn Verifier>, String> + Send>;

/// One kind of credential, for [`Routes::callers`](crate::Routes::callers): API keys, tokens, certificates, or an
/// [`Authenticator`].
///
/// Programs need the type only to give a prefix to an authenticator:
///
/// ```
/// # use catga_http::{Authentication, Authenticator, Routes};
/// # fn example(by_session: impl Authenticator) -> Routes {
/// Routes::new("Shop").callers(Authentication::from(by_session).prefix("web:"))
/// # }
/// ```
#[must_use = "it authenticates no caller before it is given to `Routes::callers`"]
pub struct Authentication {
    pub(super) start: Start,
    pub(super) prefix: String,
    /// Set if the configuration can override these options.
    pub(super) options: Option<CredentialOptions>,
}

impl Authentication {
    pub(super) fn new<V: Verifier>(
        start: impl FnOnce(&Arc<dyn Host>) -> Result<V, String> + Send + 'static,
    ) -> Self {
        let start: Start = Box::new(move |host| Ok(Box::new(start(host)?)));
        Self { start, prefix: String::new(), options: None }
    }

    /// Prefixes the ids of these callers, so that they cannot collide with ids from other kinds of credential.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }
}

impl<A: Authenticator> From<A> for Authentication {
    fn from(authenticator: A) -> Self {
        Self::new(|host| Ok(ProgramVerifier { authenticator, host: Arc::clone(host) }))
    }
}

catga_host::debug_fields!(Authentication { prefix, .. });

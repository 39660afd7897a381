use std::collections::HashMap;
use std::future;
use std::sync::Arc;

use axum::http::request::Parts;
use catga_host::BoxFuture;
use catga_vocabulary::Grants;
use utoipa::openapi::security::SecurityScheme;

use super::selection::Selection;
use super::{Authentication, Found, Principal, Tenants, Throttle, Verifier};
use crate::auth::access::AccessError;
use crate::connections::https::ClientCertificate;

/// Authenticates callers by client certificates from the CAs set by [`Https::clients`](crate::Https::clients).
///
/// Each certificate of these CAs is a caller. Its id is the first URI among the alternative names, such as a SPIFFE
/// id; else the first DNS name; else the common name. So a server can have only one `Certificates`.
///
/// An open connection is verified again after 30 s, in case its certificate has expired or its CA is no longer trusted.
/// There are no revocation lists, so issue short-lived certificates.
///
/// # Example
/// ```
/// use catga_http::{Certificates, Routes};
///
/// let routes = Routes::new("Shop").callers(Certificates::new().grant("billing", ["orders:read"]));
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "it authenticates no caller before it is given to `Routes::callers`"]
// The module has the same condition, but docs.rs labels the re-export in `catga` only by this one.
#[cfg(feature = "https")]
pub struct Certificates {
    grants: HashMap<String, Grants>,
    prefix: String,
}

impl Certificates {
    /// Creates the authentication. Callers have no grants by default.
    pub fn new() -> Self {
        Self::default()
    }

    /// Gives grants to the caller whose certificate has `name`.
    pub fn grant(
        mut self,
        name: impl Into<String>,
        grants: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let all = self.grants.entry(name.into()).or_default();
        *all = all.iter().map(str::to_owned).chain(grants.into_iter().map(Into::into)).collect();
        self
    }

    /// Prefixes the ids of these callers, so that they cannot collide with ids from other kinds of credential.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }
}

impl From<Certificates> for Authentication {
    fn from(Certificates { grants, prefix }: Certificates) -> Self {
        Self::new(|_| Ok(CertificateVerifier(grants))).prefix(prefix)
    }
}

struct CertificateVerifier(HashMap<String, Grants>);

impl CertificateVerifier {
    fn find(&self, request: &Parts) -> Result<Found, AccessError> {
        let Some(certificate) = request.extensions.get::<Arc<ClientCertificate>>() else {
            return Ok(Found::Nothing);
        };
        let mut caller = Principal::new(certificate.name().map_err(AccessError::Unauthenticated)?);
        caller.grants = self.0.get(&*caller.id).cloned().unwrap_or_default();
        Ok(Found::Caller(caller))
    }
}

impl Verifier for CertificateVerifier {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        _: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(future::ready(self.find(request)))
    }

    fn expected(&self) -> &'static str {
        "a client certificate"
    }

    fn selection(&self) -> Option<Selection> {
        Some(Selection::default())
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        let description = None;
        let deprecated = None;
        let extensions = None;
        ("certificates", SecurityScheme::MutualTls { description, deprecated, extensions })
    }

    fn tenants(&self) -> Tenants {
        Tenants::Never
    }

    fn reads_certificates(&self) -> bool {
        true
    }
}

use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use catga_core::{CatchPanic, SideEffects, count_side_effects};
use catga_host::{BoxFuture, Host, timeout};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};

use super::{Found, Principal, Tenants, Throttle, Verifier};
use crate::auth::access::AccessError;

/// How long an authenticator of the program may take.
const AUTHENTICATION_WAIT: Duration = Duration::from_secs(10);

/// Authenticates a request by a custom credential, such as a session cookie.
///
/// An async function that takes the request head implements this trait:
///
/// ```
/// use catga::axum::http::request::Parts;
/// use catga::http::{AuthenticationError, Principal, Routes};
///
/// # async fn user_of_session(_: &[u8]) -> Option<String> { None }
/// async fn by_session(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
///     let Some(session) = request.headers.get("x-session") else { return Ok(None) };
///     match user_of_session(session.as_bytes()).await {
///         Some(user) => Ok(Some(Principal::new(user))),
///         None => Err(AuthenticationError::invalid("the session has ended: log in again")),
///     }
/// }
///
/// let routes = Routes::new("Shop").callers(by_session);
/// ```
///
/// # Contract
/// 1. It returns `None` only if the request has no credential of its kind. A wrong credential is an error.
/// 2. It answers within 10 s, and may be called again for a request whose response is still being streamed.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot authenticate callers",
    note = "write `async fn(request: &Parts) -> Result<Option<Principal>, AuthenticationError>`, or \
            implement `Authenticator` for a type that holds state"
)]
pub trait Authenticator: Send + Sync + 'static {
    /// The caller of `request`; none if it has no credential of this kind.
    fn authenticate(
        &self,
        request: &Parts,
    ) -> impl Future<Output = Result<Option<Principal>, AuthenticationError>> + Send;

    /// The credential as OpenAPI describes it. The default is a bearer token.
    fn security_scheme(&self) -> SecurityScheme {
        SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer))
    }
}

/// A function whose future may borrow the request.
pub trait AuthenticatorFn<'a>: Fn(&'a Parts) -> Self::Future {
    /// The future that the function returns.
    type Future: Future<Output = Result<Option<Principal>, AuthenticationError>> + Send;
}

impl<'a, F, R> AuthenticatorFn<'a> for F
where
    F: Fn(&'a Parts) -> R,
    R: Future<Output = Result<Option<Principal>, AuthenticationError>> + Send,
{
    type Future = R;
}

impl<F: for<'a> AuthenticatorFn<'a> + Send + Sync + 'static> Authenticator for F {
    async fn authenticate(
        &self,
        request: &Parts,
    ) -> Result<Option<Principal>, AuthenticationError> {
        self(request).await
    }
}

/// Why an [`Authenticator`] did not accept a credential. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct AuthenticationError {
    reason: String,
    is_temporary: bool,
}

impl AuthenticationError {
    /// The credential is wrong: 401.
    pub fn invalid(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_temporary: false }
    }

    /// The credential cannot be checked now: 503.
    pub fn unavailable(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_temporary: true }
    }
}

impl From<AuthenticationError> for AccessError {
    fn from(error: AuthenticationError) -> Self {
        match error.is_temporary {
            true => Self::Unavailable(error.reason),
            false => Self::Unauthenticated(error.reason),
        }
    }
}

/// Runs an authenticator of the program.
pub(super) struct ProgramVerifier<A> {
    pub(super) authenticator: A,
    pub(super) host: Arc<dyn Host>,
}

impl<A: Authenticator> Verifier for ProgramVerifier<A> {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        throttle: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(async move {
            throttle()?;
            let found = CatchPanic::new(async { self.authenticator.authenticate(request).await });
            let (found, effects) =
                SideEffects::of(timeout(&*self.host, AUTHENTICATION_WAIT, found)).await;
            // Its calls may be repeated, by its contract.
            count_side_effects(-effects);
            match found {
                Ok(Ok(Ok(principal))) => Ok(principal.map_or(Found::Nothing, Found::Caller)),
                Ok(Ok(Err(error))) => Err(error.into()),
                Ok(Err(panic)) => Err(AccessError::Panicked(panic)),
                Err(_) => Err(AccessError::Unavailable(format!(
                    "the credential was not checked within {AUTHENTICATION_WAIT:?}; try again"
                ))),
            }
        })
    }

    fn expected(&self) -> &'static str {
        "a credential of this service"
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        ("callers", self.authenticator.security_scheme())
    }

    fn tenants(&self) -> Tenants {
        Tenants::Unknown
    }
}

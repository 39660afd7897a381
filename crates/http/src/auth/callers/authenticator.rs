use std::time::Duration;

use axum::http::request::Parts;
use catga_host::{BoxFuture, timeout};
use catga_runtime::Node;
use catga_vocabulary::{
    CatchPanic, DomainError, Failure, Fault, RejectionKind, SideEffects, count_side_effects,
};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};

use super::{Found, Principal, Tenants, Throttle, Verifier};
use crate::auth::access::AccessError;

/// How long an authenticator of the program may take.
const AUTHENTICATION_WAIT: Duration = Duration::from_secs(10);

/// Authenticates a request by a custom credential, such as a header of your own.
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
/// To get the node, or for an async closure with state, use [`Authentication::from_fn`](crate::Authentication::from_fn).
/// [`Authentication::token`](crate::Authentication::token) and [`cookie`](crate::Authentication::cookie) are shorter.
///
/// # Contract
/// 1. It returns `None` only if the request has no credential of its kind. A wrong credential is an error.
/// 2. It answers within 10 s, and may be called again for the same request: while its response is being streamed, and
///    if it has read a `View` that may have lacked an acknowledged write.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot authenticate callers",
    note = "write `async fn(request: &Parts) -> Result<Option<Principal>, AuthenticationError>`; give a \
            function or a closure that also takes a `Node` to `Authentication::from_fn`"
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

/// As [`AuthenticatorFn`], with the node. An async closure whose future borrows its state is no `Fn`.
pub trait AuthenticatorFnOnce<'a>: FnOnce(Node, &'a Parts) -> Self::Future {
    /// The future that the closure returns.
    type Future: Future<Output = Result<Option<Principal>, AuthenticationError>> + Send;
}

impl<'a, F, R> AuthenticatorFnOnce<'a> for F
where
    F: FnOnce(Node, &'a Parts) -> R,
    R: Future<Output = Result<Option<Principal>, AuthenticationError>> + Send,
{
    type Future = R;
}

/// The function of [`Authentication::from_fn`](crate::Authentication::from_fn), with the node that it gets.
pub(super) struct ClonedForEachRequest<F> {
    pub(super) authenticate: F,
    pub(super) node: Node,
}

impl<F> Authenticator for ClonedForEachRequest<F>
where
    F: for<'a> AuthenticatorFnOnce<'a> + Clone + Send + Sync + 'static,
{
    async fn authenticate(
        &self,
        request: &Parts,
    ) -> Result<Option<Principal>, AuthenticationError> {
        self.authenticate.clone()(self.node.clone(), request).await
    }
}

/// Why an [`Authenticator`] did not accept a credential. The text is sent to the client.
///
/// `?` converts a fault, or the failure of a call. The client then gets 503, and only the log has the text. The
/// exception is a rejection of the kind `Unauthenticated`, which gives 401 with its text.
///
/// # Example
/// ```
/// use catga::http::{AuthenticationError, Principal};
///
/// fn caller_of(user: Option<String>) -> Result<Principal, AuthenticationError> {
///     user.map(Principal::new).ok_or_else(|| AuthenticationError::invalid("the session has ended: log in again"))
/// }
///
/// assert!(caller_of(None).is_err());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct AuthenticationError {
    reason: String,
    is_temporary: bool,
    /// What only the log may show.
    cause: Option<Fault>,
}

impl AuthenticationError {
    /// The credential is wrong: 401.
    pub fn invalid(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_temporary: false, cause: None }
    }

    /// The credential cannot be checked now: 503.
    pub fn unavailable(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_temporary: true, cause: None }
    }
}

impl From<Fault> for AuthenticationError {
    fn from(fault: Fault) -> Self {
        let unavailable = Self::unavailable("the credential cannot be checked now; try again");
        Self { cause: Some(fault), ..unavailable }
    }
}

impl<E: DomainError> From<Failure<E>> for AuthenticationError {
    fn from(failure: Failure<E>) -> Self {
        match failure {
            Failure::Domain(error) if error.kind() == RejectionKind::Unauthenticated => {
                Self::invalid(error.to_string())
            }
            Failure::Domain(error) => Fault::internal(error.to_string()).into(),
            Failure::Fault(fault) => fault.into(),
        }
    }
}

impl From<AuthenticationError> for AccessError {
    fn from(error: AuthenticationError) -> Self {
        match error.cause {
            Some(cause) => Self::AuthenticatorFailed(error.reason, cause),
            None if error.is_temporary => Self::Unavailable(error.reason),
            None => Self::Unauthenticated(error.reason),
        }
    }
}

/// Runs the program's code that finds a caller. It may panic, or take too long.
pub(super) async fn run_authenticator<F>(
    node: &Node,
    find_caller: impl Fn() -> F,
) -> Result<Found, AccessError>
where
    F: Future<Output = Result<Option<Principal>, AuthenticationError>>,
{
    let caller = async { node.with_current_views(find_caller).await? };
    let found = timeout(&**node.host(), AUTHENTICATION_WAIT, CatchPanic::new(caller));
    let (found, effects) = SideEffects::of(found).await;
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
}

/// Runs an authenticator of the program.
pub(super) struct ProgramVerifier<A> {
    pub(super) authenticator: A,
    pub(super) node: Node,
}

impl<A: Authenticator> Verifier for ProgramVerifier<A> {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        throttle: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(async move {
            throttle()?;
            let find_caller = move || async move { self.authenticator.authenticate(request).await };
            run_authenticator(&self.node, find_caller).await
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

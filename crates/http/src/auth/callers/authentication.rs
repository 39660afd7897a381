use std::sync::Arc;

use catga_host::Host;
use catga_runtime::Node;

use super::authenticator::{AuthenticatorFnOnce, ClonedForEachRequest, ProgramVerifier};
use super::own_token::{CheckToken, CookieVerifier, SchemeVerifier};
use super::{ApiKeys, AuthenticationError, Authenticator, CredentialOptions, Principal, Verifier};
use crate::auth::secret_token::SecretToken;
use crate::auth::session_cookie::SessionCookie;

/// Starts a verifier, or returns why its options are invalid.
type Start = Box<dyn FnOnce(&Node) -> Result<Box<dyn Verifier>, String> + Send>;

/// One kind of credential, for [`Routes::callers`](crate::Routes::callers): API keys, tokens, certificates, or an
/// [`Authenticator`].
///
/// [`token`](Self::token), [`cookie`](Self::cookie) and [`from_fn`](Self::from_fn) make one of a closure. It also gives a prefix to an
/// authenticator.
///
/// # Example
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
        Self::with_node(move |node| start(node.host()))
    }

    pub(crate) fn api_keys(&self) -> Option<&ApiKeys> {
        match self.options.as_ref()? {
            CredentialOptions::ApiKeys(keys) => Some(keys),
            #[cfg(feature = "tokens")]
            CredentialOptions::Tokens(_) => None,
        }
    }

    /// The verifier may keep the node. Only the routers own a verifier, and they have the node anyway.
    fn with_node<V: Verifier>(
        start: impl FnOnce(&Node) -> Result<V, String> + Send + 'static,
    ) -> Self {
        let start: Start = Box::new(move |node| Ok(Box::new(start(node)?)));
        Self { start, prefix: String::new(), options: None }
    }

    /// Authenticates callers by `Authorization: SCHEME token`, with a `scheme` such as `"Bearer"` or `"Token"` in any
    /// case. `check` gets the node that serves the routes and a token, and returns the caller of that token. A request
    /// without `Authorization` is a guest.
    ///
    /// `check` is cloned for each request, as in [`from_fn`](Self::from_fn), and must answer within 10 s.
    /// [`AuthenticationError`] says which response `?` gives. OpenAPI and `WWW-Authenticate` name the scheme.
    ///
    /// It decides about each token of its scheme. So with `"Bearer"`, add `Tokens` and API keys before it.
    ///
    /// ```
    /// use catga::http::{Authentication, AuthenticationError, Principal, Routes};
    /// # use catga::prelude::*;
    /// # #[derive(Query, Serialize, Deserialize)]
    /// # #[query(name = "session.find", reply = Option<String>)]
    /// # struct FindSession { token: String }
    ///
    /// async fn by_session(node: Node, token: String) -> Result<Principal, AuthenticationError> {
    ///     match node.ask(FindSession { token }).await? {
    ///         Some(user) => Ok(Principal::new(user)),
    ///         None => Err(AuthenticationError::invalid("the session has ended: log in again")),
    ///     }
    /// }
    ///
    /// let routes = Routes::new("Blog").callers(Authentication::token("Token", by_session));
    /// ```
    pub fn token<F, R>(scheme: &'static str, check: F) -> Self
    where
        F: FnOnce(Node, String) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<Principal, AuthenticationError>> + Send + 'static,
    {
        let check: CheckToken = Box::new(move |node, token| Box::pin(check.clone()(node, token)));
        Self::with_node(move |node| SchemeVerifier::start(node, scheme, check))
    }

    /// As [`token`](Self::token), for the token in `cookie`, which a route [sets](crate::Route::sets_cookie). A request
    /// without the cookie is a guest. A form of another origin gets 403, as [`callers`](crate::Routes::callers) explains.
    ///
    /// A page cannot remove the cookie of a session that has ended. So the 401 of an [open](crate::Route::open) route
    /// or of a [logout](crate::Route::clears_cookie) removes it.
    ///
    /// ```
    /// use catga::http::{Authentication, AuthenticationError, Principal, Routes, SecretToken, SessionCookie};
    /// # use catga::prelude::*;
    /// # #[derive(Query, Serialize, Deserialize)]
    /// # #[query(name = "session.find", reply = Option<String>)]
    /// # struct FindSession { hash: String }
    ///
    /// const SESSION: SessionCookie = SessionCookie::new("session");
    ///
    /// async fn by_session(node: Node, token: SecretToken) -> Result<Principal, AuthenticationError> {
    ///     let user = node.ask(FindSession { hash: token.hash() }).await?;
    ///     user.map(Principal::new).ok_or_else(|| AuthenticationError::invalid("the session has ended: log in again"))
    /// }
    ///
    /// let routes = Routes::new("Blog").callers(Authentication::cookie(SESSION, by_session));
    /// ```
    pub fn cookie<F, R>(cookie: SessionCookie, check: F) -> Self
    where
        F: FnOnce(Node, SecretToken) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<Principal, AuthenticationError>> + Send + 'static,
    {
        let check: CheckToken =
            Box::new(move |node, token| Box::pin(check.clone()(node, SecretToken::from(token))));
        Self::with_node(move |node| CookieVerifier::start(node, cookie, check))
    }

    /// Makes an [`Authenticator`] of an async function or closure that also gets the node that serves the routes.
    ///
    /// Each request gets a clone of the closure. So put state that is large or changes into an `Arc`.
    ///
    /// ```
    /// use catga::axum::http::request::Parts;
    /// use catga::http::{Authentication, AuthenticationError, Principal, Routes};
    /// # use catga::prelude::*;
    /// # #[derive(Query, Serialize, Deserialize)]
    /// # #[query(name = "session.find", reply = Option<String>)]
    /// # struct FindSession { session: Vec<u8> }
    ///
    /// # fn routes() -> Routes {
    /// Routes::new("Blog").callers(Authentication::from_fn(async move |node: Node, request: &Parts| {
    ///     let Some(session) = request.headers.get("x-session") else { return Ok(None) };
    ///     match node.ask(FindSession { session: session.as_bytes().to_vec() }).await? {
    ///         Some(user) => Ok(Some(Principal::new(user))),
    ///         None => Err(AuthenticationError::invalid("the session has ended: log in again")),
    ///     }
    /// }))
    /// # }
    /// ```
    pub fn from_fn<F>(authenticate: F) -> Self
    where
        F: for<'a> AuthenticatorFnOnce<'a> + Clone + Send + Sync + 'static,
    {
        Self::with_node(move |node| {
            let authenticator = ClonedForEachRequest { authenticate, node: node.clone() };
            Ok(ProgramVerifier { authenticator, node: node.clone() })
        })
    }

    /// Prefixes the ids of these callers, so that they cannot collide with ids from other kinds of credential.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }
}

impl<A: Authenticator> From<A> for Authentication {
    fn from(authenticator: A) -> Self {
        Self::with_node(|node| Ok(ProgramVerifier { authenticator, node: node.clone() }))
    }
}

catga_host::debug_fields!(Authentication { prefix, .. });

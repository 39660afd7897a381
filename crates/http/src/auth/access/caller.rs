use std::convert::Infallible;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, OptionalFromRequestParts};
use axum::http::request::Parts;
use catga_vocabulary::{Context, Fault};
use tokio::sync::Notify;

use super::{AccessError, Guard};
use crate::base::trace::RequestTrace;
use crate::request::call_headers::CallHeaders;
use crate::response::problem::current_trace;
use crate::{Principal, Problem};

/// How often [`Caller::ended`] asks the authenticator.
const ENDED_INTERVAL: Duration = Duration::from_secs(5);

/// The authenticated caller, as an extractor for the handlers of [`Routes::merge`](crate::Routes::merge).
///
/// Without a caller it rejects the request with 401; `Option<Caller>` does not. It dereferences to the
/// [`Principal`], and converts into the context of a call.
///
/// Close a WebSocket when [`ended`](Self::ended) or [`Draining`](crate::Draining) completes.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::axum::extract::State;
/// use catga::http::{Caller, Problem};
///
/// # #[derive(Query, Serialize, Deserialize)]
/// # #[query(name = "report.get", reply = String)]
/// # struct GetReport { customer: String }
/// async fn report(State(node): State<Node>, caller: Caller) -> Result<String, Problem> {
///     caller.needs("reports:read")?;
///     let query = GetReport { customer: caller.id.to_string() };
///     Ok(node.ask(query).context(caller.into()).await?)
/// }
/// ```
#[derive(Clone)]
pub struct Caller {
    authenticated: AuthenticatedCaller,
    request: Arc<Parts>,
}

/// The request extension that the guard of a route inserts.
#[derive(Clone)]
pub(super) struct AuthenticatedCaller {
    pub(super) principal: Principal,
    pub(super) guard: Arc<Guard>,
}

/// The extension of a request whose caller is unknown. It lets `Option<Caller>`, which cannot fail, end the request.
#[derive(Clone, Default)]
pub(super) struct CallerWanted(pub(super) Arc<Notify>);

impl Caller {
    /// Checks that the caller has `grant`.
    ///
    /// # Errors
    /// 403, with the name of the grant.
    pub fn needs(&self, grant: &str) -> Result<(), Problem> {
        if self.grants.contains(grant) {
            Ok(())
        } else {
            Err(Fault::denied(format!("this route needs the grant `{grant}`")).into())
        }
    }

    /// Completes once the credential has expired, is revoked, cannot be checked, or has lost a grant. The credential
    /// is rechecked every 5 s. A long-running handler, such as a WebSocket, should then end.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let Self { authenticated: AuthenticatedCaller { principal, guard }, request } =
            self.clone();
        async move { guard.credential_ended(principal, &request, ENDED_INTERVAL).await }
    }

    /// Checks the credential now, as [`ended`](Self::ended) does. Call it before each message that a revoked caller
    /// must not get.
    pub async fn is_valid(&self) -> bool {
        let AuthenticatedCaller { principal, guard } = &self.authenticated;
        guard.recheck(principal, &self.request).await.is_some()
    }

    pub(crate) async fn extract(request: &Parts) -> Option<Self> {
        let Some(CallerWanted(wanted)) = request.extensions.get() else { return Self::of(request) };
        // The guard drops this future, and responds itself.
        wanted.notify_one();
        std::future::pending().await
    }

    pub(crate) fn of(request: &Parts) -> Option<Self> {
        let authenticated = request.extensions.get::<AuthenticatedCaller>()?.clone();
        Some(Self { authenticated, request: Arc::new(request.clone()) })
    }
}

impl Deref for Caller {
    type Target = Principal;

    fn deref(&self) -> &Principal {
        &self.authenticated.principal
    }
}

/// Builds a context from the caller and the request headers: correlation id, trace, position and deadline. An
/// idempotency key added to this context is scoped to the caller.
impl From<Caller> for Context {
    fn from(caller: Caller) -> Self {
        headers_of_caller(&caller, &caller.request).context().clone()
    }
}

pub(super) fn headers_of_caller(caller: &Principal, request: &Parts) -> CallHeaders {
    let mut headers = CallHeaders::read(&request.headers, false);
    caller.write_to(headers.context_mut());
    if let Some(RequestTrace(trace)) = request.extensions.get() {
        headers.set_trace(*trace);
    }
    headers
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Problem> {
        Self::extract(request).await.ok_or_else(|| {
            let missing = || AccessError::unauthenticated("this route needs a caller");
            request.extensions.get().cloned().unwrap_or_else(missing).problem(current_trace())
        })
    }
}

impl<S: Sync> OptionalFromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Option<Self>, Infallible> {
        Ok(Self::extract(request).await)
    }
}

/// Omits the request, which contains the credential.
impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Caller").field(&self.authenticated.principal).finish()
    }
}

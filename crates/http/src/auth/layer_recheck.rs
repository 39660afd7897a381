//! Asks the program's tower layers whether they still admit the request of a lasting response.
//!
//! The request is sent through the layers again, up to a stand-in for the handler. A *stranger* is that request without
//! its credentials: it shows whether the layers authenticate at all.
//!
//! A rate limit counts each of these requests, so they are paced by time, not sent for each message.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_METHOD,
    CACHE_CONTROL, CONTENT_TYPE, COOKIE, HOST, ORIGIN, SET_COOKIE, UPGRADE,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use catga_host::timeout;
use catga_runtime::FindingCode;
use catga_vocabulary::CatchPanic;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tower::ServiceExt;

use super::access::{Access, RECHECK_INTERVAL};
use super::layer_probe::{REACHED, STRANGER};
use super::principal::PrincipalReader;
use crate::base::handler::handler;
use crate::request::detached::detached;
use crate::response::sse;

/// How long the admission by layers lasts if they refuse strangers. Otherwise it lasts for [`RECHECK_INTERVAL`].
const ADMISSION_LIFETIME: Duration = Duration::from_secs(5);

const WAIT: Duration = Duration::from_secs(5);

/// An extension of the requests by which the server asks the [layers](crate::Routes::layer) whether an open stream may
/// go on. They reach no handler, and no client can set it.
///
/// A layer that counts requests can let them pass. No client gets their responses, so do not rotate a cookie for them:
/// that is the finding `cookie-lost`.
///
/// The server rechecks server-sent events, long polls, and the [`ended`](crate::Caller::ended) and
/// [`is_valid`](crate::Caller::is_valid) of a WebSocket's caller. It does so before it sends a message, if the layers'
/// last answer is older than 5 s. If the layers admit requests without credentials, their answer lasts a minute.
///
/// A refusal ends the stream, and a failure such as a 503 does not. But if the layers demand credentials, a minute of
/// failures ends it too.
///
/// The server cannot recheck these, so a logout does not end their streams:
///
/// - a ticket that the layers accept only once;
/// - a layer around the result of [`into_router`](crate::Routes::into_router);
/// - a WebSocket on a server without callers, which must check its session itself.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Recheck;

/// The layers of a server, with no handler behind them.
pub(crate) struct LayerRecheck {
    layers: Router,
    access: Arc<Access>,
    principal: Option<PrincipalReader>,
}

/// The admission of one request by the layers, and an extension of that request.
pub(crate) struct Admission {
    server: Arc<LayerRecheck>,
    /// As it was outside of the layers.
    request: Parts,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// None until the layers have decided on a stranger.
    refuses_strangers: Option<bool>,
    asked_at: Duration,
    passed_at: Duration,
    /// The request as the layers last passed it on.
    passed: Option<Arc<Parts>>,
    /// True if the layers refuse even an immediate repetition, as with a single-use ticket. That rules out rechecks.
    is_single_use: bool,
    /// The immediate repetition, as the layers passed it on.
    repeated: Option<Arc<Parts>>,
    /// True once a repetition has got a new value for a cookie.
    has_rotated: bool,
    has_ended: bool,
}

/// Receives the request that has passed the layers. It cannot be in the response, which a layer may replace.
#[derive(Clone, Default)]
struct Reached(Arc<Mutex<Option<Arc<Parts>>>>);

enum Decision {
    Passed(Option<Arc<Parts>>),
    Refused,
    /// A rate limit, an overload or a failure.
    Undecided,
}

impl LayerRecheck {
    /// `layered` puts the layers around a router.
    pub(crate) fn new(
        access: Arc<Access>,
        principal: Option<PrincipalReader>,
        layered: impl Fn(Router) -> Router,
    ) -> Arc<Self> {
        let reached = handler(|request| {
            let mut request = request.into_parts().0;
            if let Some(Reached(slot)) = request.extensions.remove() {
                *slot.lock() = Some(Arc::new(request));
            }
            (REACHED, [(CACHE_CONTROL, "no-store")]).into_response()
        });
        // A fallback keeps the matched path and the parameters that the request has.
        Arc::new(Self { layers: layered(Router::new().fallback(reached)), access, principal })
    }

    /// Adds an admission to a request whose response may last: a stream, a long poll or a WebSocket.
    pub(crate) fn remember(self: Arc<Self>, request: Request) -> (Request, Option<Arc<Admission>>) {
        let headers = request.headers();
        let may_last = match *request.method() {
            Method::GET => {
                sse::is_expected(headers)
                    || headers.contains_key("prefer")
                    || headers.contains_key(UPGRADE)
            }
            // Opens a WebSocket over HTTP/2 (RFC 8441).
            Method::CONNECT => true,
            _ => false,
        };
        if !may_last {
            return (request, None);
        }
        let (mut parts, body) = request.into_parts();
        let now = self.access.host.now();
        let state = Mutex::new(State { asked_at: now, passed_at: now, ..State::default() });
        let admission =
            Arc::new(Admission { server: self, request: detached(parts.clone()), state });
        parts.extensions.insert(Arc::clone(&admission));
        (Request::from_parts(parts, body), Some(admission))
    }

    /// Also returns the headers of the response.
    async fn ask(&self, mut request: Parts) -> (Decision, HeaderMap) {
        let reached = Reached::default();
        request.extensions.insert(Recheck);
        request.extensions.insert(reached.clone());
        let call = self.layers.clone().oneshot(Request::from_parts(request, Body::empty()));
        let Ok(Ok(Ok(response))) = timeout(&*self.access.host, WAIT, CatchPanic::new(call)).await
        else {
            return (Decision::Undecided, HeaderMap::new());
        };
        let passed = reached.0.lock().take();
        let decision = match response.status() {
            status if passed.is_some() || status == REACHED => Decision::Passed(passed),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT => Decision::Undecided,
            status if status.is_server_error() => Decision::Undecided,
            _ => Decision::Refused,
        };
        (decision, response.into_parts().0.headers)
    }
}

impl Admission {
    /// None without layers, or if the response does not last.
    pub(crate) fn of(request: &Parts) -> Option<&Self> {
        request.extensions.get::<Arc<Self>>().map(Arc::as_ref)
    }

    /// The request as the layers last passed it on. They may add the caller to it.
    pub(crate) fn passed(&self) -> Option<Arc<Parts>> {
        self.state.lock().passed.clone()
    }

    /// The request as the layers passed it on when it was repeated at once. If it lacks the caller, the caller came
    /// from a single-use ticket, and only the original request can be checked.
    pub(crate) fn repeated(&self) -> Option<Arc<Parts>> {
        self.state.lock().repeated.clone()
    }

    /// True if the layers let pages of `origin` send the user's cookie. Browsers apply no CORS to a WebSocket, so the
    /// server makes the preflight request itself.
    pub(crate) async fn allows_credentials_from(&self, origin: &HeaderValue) -> bool {
        let mut preflight = self.as_stranger();
        preflight.method = Method::OPTIONS;
        preflight.headers.insert(ORIGIN, origin.clone());
        preflight.headers.insert(ACCESS_CONTROL_REQUEST_METHOD, HeaderValue::from_static("GET"));
        let (_, headers) = self.server.ask(preflight).await;
        headers.get(ACCESS_CONTROL_ALLOW_ORIGIN) == Some(origin)
            && headers.get(ACCESS_CONTROL_ALLOW_CREDENTIALS).is_some_and(|value| value == "true")
    }

    /// Notes that the layers have named the caller again, so it came from no ticket.
    pub(crate) fn confirm_caller(&self) {
        self.state.lock().repeated = None;
    }

    /// True if the layers still admit the request, with the principal that it had in `first`.
    pub(crate) async fn holds_for(&self, first: &Parts) -> bool {
        if !self.holds().await {
            return false;
        }
        let Some((reader, passed)) = self.server.principal.as_ref().zip(self.passed()) else {
            return true;
        };
        let is_same =
            |request: &Parts| reader.read(&request.headers) == reader.read(&first.headers);
        if is_same(&passed) {
            self.confirm_caller();
            return true;
        }
        // If even the immediate repetition lacked the principal, it came from a single-use ticket.
        self.repeated().is_some_and(|repeated| !is_same(&repeated))
    }

    /// Ends server-sent events, whichever route sends them, once the layers refuse the request.
    pub(crate) async fn guard(self: Arc<Self>, response: Response) -> Response {
        let media_type = response.headers().get(CONTENT_TYPE);
        let has_events = media_type.is_some_and(|media_type| {
            media_type.as_bytes().starts_with(sse::MEDIA_TYPE.as_bytes())
        });
        let is_socket = response.status() == StatusCode::SWITCHING_PROTOCOLS
            || (self.request.method == Method::CONNECT && response.status().is_success());
        if has_events || is_socket {
            match self.repeat().await {
                Decision::Passed(request) => self.state.lock().repeated = request,
                Decision::Refused => self.state.lock().is_single_use = true,
                Decision::Undecided => {}
            }
        }
        if !has_events {
            return response;
        }
        response.map(|body| {
            Body::from_stream(body.into_data_stream().take_while(move |_| {
                let admission = Arc::clone(&self);
                async move { admission.holds().await }
            }))
        })
    }

    async fn holds(&self) -> bool {
        let now = self.server.access.host.now();
        let is_due = {
            let state = self.state.lock();
            let lifetime = if state.refuses_strangers == Some(false) {
                RECHECK_INTERVAL
            } else {
                ADMISSION_LIFETIME
            };
            !state.has_ended && !state.is_single_use && now >= state.asked_at + lifetime
        };
        if is_due {
            // Boxed, so that a waiting stream does not hold the memory of a call.
            Box::pin(self.renew(now)).await;
        }
        !self.state.lock().has_ended
    }

    /// Sends the request through the layers again, and reports it if that costs the client a cookie.
    async fn repeat(&self) -> Decision {
        let (decision, headers) = self.server.ask(self.request.clone()).await;
        let rotated = rotated_cookies(&self.request.headers, &headers);
        if matches!(decision, Decision::Passed(_))
            && !rotated.is_empty()
            && !std::mem::replace(&mut self.state.lock().has_rotated, true)
        {
            // If a stranger gets the cookie too, it only begins a new session, and the client has lost nothing.
            let (stranger, fresh) = self.server.ask(self.as_stranger()).await;
            if !matches!(stranger, Decision::Undecided)
                && rotated.iter().any(|name| cookies_set_by(&fresh).all(|(set, _)| set != *name))
            {
                let finding = FindingCode::CookieLost.finding(
                    "a layer has given a cookie a new value at the recheck of an open stream, and no client gets that \
                     value; let the layer set no cookie for a request with the extension `Recheck`",
                );
                self.server.access.findings.warn(finding);
            }
        }
        decision
    }

    async fn renew(&self, now: Duration) {
        let decision = self.repeat().await;
        let mut refuses_strangers = self.state.lock().refuses_strangers;
        if refuses_strangers.is_none() && !matches!(decision, Decision::Refused) {
            refuses_strangers = match self.server.ask(self.as_stranger()).await.0 {
                Decision::Refused => Some(true),
                // The layers are overloaded, so the stranger is tried again.
                Decision::Undecided if matches!(decision, Decision::Undecided) => None,
                _ => Some(false),
            };
        }
        let mut state = self.state.lock();
        state.asked_at = now;
        state.refuses_strangers = refuses_strangers;
        match decision {
            Decision::Passed(request) => {
                state.passed_at = now;
                state.passed = request;
            }
            Decision::Refused => state.has_ended = true,
            // A client must not keep its stream by using up a rate limit in front of the authentication.
            Decision::Undecided => {
                let is_overdue = now >= state.passed_at + RECHECK_INTERVAL;
                state.has_ended |= is_overdue && refuses_strangers == Some(true);
            }
        }
    }

    /// The request without what may be a credential.
    fn as_stranger(&self) -> Parts {
        let mut request = self.request.clone();
        request.uri = request.uri.path().parse().unwrap_or_default();
        request.headers =
            request.headers.remove(HOST).map(|host| (HOST, host)).into_iter().collect();
        request.extensions.insert(ConnectInfo(STRANGER));
        request
    }
}

/// The names and values of the cookies that `response` sets, except those that it removes.
fn cookies_set_by(response: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = response.get_all(SET_COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    lines
        .filter(|line| {
            !line.split(';').any(|attribute| attribute.trim().eq_ignore_ascii_case("max-age=0"))
        })
        .filter_map(|line| line.split(';').next()?.trim().split_once('='))
        .filter(|(_, value)| !value.is_empty())
}

/// The names of the cookies of `request` to which `response` gives a new value.
fn rotated_cookies<'a>(request: &HeaderMap, response: &'a HeaderMap) -> Vec<&'a str> {
    let sent = || {
        let lines = request.get_all(COOKIE).into_iter().filter_map(|line| line.to_str().ok());
        lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='))
    };
    cookies_set_by(response)
        .filter(|(name, _)| sent().any(|(sent_name, _)| sent_name == *name))
        .filter(|new| !sent().any(|old| old == *new))
        .map(|(name, _)| name)
        .collect()
}

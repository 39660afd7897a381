//! Decides which redirects are followed, and what their targets get.

use bytes::Bytes;
use catga_host::BoxFuture;
use http::header::{ACCEPT, CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use tower::{ServiceExt, service_fn};
use tower_http::follow_redirect::FollowRedirect;
use tower_http::follow_redirect::policy::{Action, Attempt, Policy};

use crate::url::{address, host, is_loopback, is_tls};
use crate::{Client, Error};

const REDIRECTS_MAX: usize = 10;

/// Marks a request that follows a redirect.
#[derive(Clone)]
struct Redirected;

pub(crate) fn follow(
    client: &Client,
    request: Request<Full<Bytes>>,
) -> BoxFuture<'static, Result<Response<Incoming>, Error>> {
    let client = client.clone();
    let hop = service_fn(move |request: Request<Full<Bytes>>| -> BoxFuture<'static, _> {
        let target = request.extensions().get::<Redirected>().map(|_| address(request.uri()));
        let response = client.send_once(request);
        Box::pin(async move {
            response.await.map_err(|error| match target {
                // Not `NotSent`: the first server has received the request.
                Some(target) => Error::Redirect(format!("it redirects to {target}: {error}")),
                None => error,
            })
        })
    });
    Box::pin(FollowRedirect::with_policy(hop, SafeRedirects::default()).oneshot(request))
}

#[derive(Clone, Default)]
struct SafeRedirects {
    followed: usize,
    has_left_origin: bool,
}

impl Policy<Full<Bytes>, Error> for SafeRedirects {
    fn redirect(&mut self, attempt: &Attempt<'_>) -> Result<Action, Error> {
        let from = attempt.previous();
        let to = attempt.location();
        let drops_body = attempt.method() != attempt.previous_method()
            && attempt.status() != StatusCode::SEE_OTHER;
        let refusal = refusal(from, to)
            .or(drops_body.then_some("with a status that drops the body of the request"))
            .or((self.followed == REDIRECTS_MAX).then_some("after ten other redirects"));
        if let Some(why) = refusal {
            return Err(Error::Redirect(format!("it redirects to {}, {why}", address(to))));
        }
        self.followed += 1;
        self.has_left_origin |=
            is_tls(from) != is_tls(to) || !address(from).eq_ignore_ascii_case(&address(to));
        Ok(Action::Follow)
    }

    fn on_request(&mut self, request: &mut Request<Full<Bytes>>) {
        if self.followed > 0 {
            request.extensions_mut().insert(Redirected);
        }
        if self.has_left_origin {
            // Any other header may be a credential, as `x-api-key` is.
            let mut all = std::mem::take(request.headers_mut());
            for name in [ACCEPT, CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT] {
                request.headers_mut().extend(all.remove(&name).map(|value| (name, value)));
            }
        }
    }

    fn clone_body(&self, body: &Full<Bytes>) -> Option<Full<Bytes>> {
        Some(body.clone())
    }
}

/// Why a server at `from` must not send the client to `to`.
pub(crate) fn refusal(from: &Uri, to: &Uri) -> Option<&'static str> {
    let is_same_machine =
        host(from).eq_ignore_ascii_case(host(to)) || is_loopback(from) && is_loopback(to);
    if !is_tls(to) && (is_tls(from) || !is_same_machine) {
        return Some("without TLS");
    }
    (is_loopback(to) && !is_loopback(from)).then_some("which is this machine")
}

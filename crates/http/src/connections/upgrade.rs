#[cfg(test)]
mod fuzz;

use std::io::Cursor;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use catga_host::{BoxFuture, Connection, Host};
use hyper::upgrade::{OnUpgrade, Parts, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt;

use crate::base::handler::get;
use crate::base::trace::{new_trace, trace_of};
use crate::connections::client_stream::ClientStream;
use crate::response::problem::Problem;

/// The path that peers connect to.
pub(crate) const PATH: &str = "/catga/peer";

/// The protocol of peer connections, in the `Upgrade` header.
const PROTOCOL: &str = "catga/1";

/// Takes the connection of a peer. The future ends when the connection closes.
pub(crate) type AcceptPeer = Arc<dyn Fn(Connection) -> BoxFuture<'static, ()> + Send + Sync>;

/// Upgrades requests at [`PATH`] and hands their connections to `accept`.
pub(crate) fn router(host: &Arc<dyn Host>, accept: AcceptPeer) -> Router {
    let host = host.clone();
    Router::new().route(
        PATH,
        get(move |mut request| match take_upgrade(&mut request) {
            Some(upgrade) => switch_protocols(&*host, upgrade, accept.clone()),
            None => upgrade_required(&*host, &request),
        }),
    )
}

/// None if the request does not ask for a peer connection, or if its connection cannot be upgraded.
fn take_upgrade(request: &mut Request) -> Option<OnUpgrade> {
    let headers = request.headers();
    if has_token(headers, CONNECTION, "upgrade") && has_token(headers, UPGRADE, PROTOCOL) {
        request.extensions_mut().remove::<OnUpgrade>()
    } else {
        None
    }
}

/// True if the list in `header` has `token`.
fn has_token(headers: &HeaderMap, header: HeaderName, token: &str) -> bool {
    let lists = headers.get_all(header).into_iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|item| item.trim().eq_ignore_ascii_case(token))
}

fn switch_protocols(host: &dyn Host, upgrade: OnUpgrade, accept: AcceptPeer) -> Response {
    let serve = async move {
        match upgrade.await {
            Ok(upgraded) => {
                let closed = accept(connection(upgraded));
                // `accept` holds the node, which a long-lived connection must not keep alive.
                drop(accept);
                closed.await;
            }
            Err(error) => tracing::debug!(%error, "a peer disconnected during the upgrade"),
        }
    };
    // The task ends with the connection.
    drop(host.spawn("peer", Box::pin(serve)));
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    set_upgrade_headers(&mut response);
    response
}

/// Returns the underlying connection, preceded by the bytes that hyper read past the head.
fn connection(upgraded: Upgraded) -> Connection {
    match upgraded.downcast::<TokioIo<ClientStream>>() {
        Ok(Parts { io, read_buf, .. }) if read_buf.is_empty() => io.into_inner().into_inner(),
        Ok(Parts { io, read_buf, .. }) => {
            let (reader, writer) = tokio::io::split(io.into_inner().into_inner());
            let reader = Cursor::new(read_buf).chain(reader);
            Connection::new(tokio::io::join(reader, writer))
        }
        Err(upgraded) => Connection::new(TokioIo::new(upgraded)),
    }
}

fn upgrade_required(host: &dyn Host, request: &Request) -> Response {
    let trace = trace_of(request).unwrap_or_else(|| new_trace(host));
    let detail = format!("`{PATH}` is only for nodes: a request must upgrade to {PROTOCOL}");
    let status = StatusCode::UPGRADE_REQUIRED;
    let mut response = Problem::new(status, "upgrade-required", &detail, trace).into_response();
    set_upgrade_headers(&mut response);
    response
}

fn set_upgrade_headers(response: &mut Response) {
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(PROTOCOL));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_in_lists_and_repeated_headers() {
        let mut headers = HeaderMap::new();
        headers.append(CONNECTION, HeaderValue::from_static("keep-alive, Upgrade"));
        headers.append(UPGRADE, HeaderValue::from_static("h2c"));
        headers.append(UPGRADE, HeaderValue::from_static("catga/1"));
        assert!(has_token(&headers, CONNECTION, "upgrade"));
        assert!(has_token(&headers, UPGRADE, PROTOCOL));
        headers.insert(UPGRADE, HeaderValue::from_static("catga/10"));
        assert!(!has_token(&headers, UPGRADE, PROTOCOL));
    }
}

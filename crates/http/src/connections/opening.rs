//! Distinguishes TLS from plain HTTP on one port, and HTTP/2 from HTTP/1.1, by the first bytes of a connection.
//!
//! hyper-util's `auto` would tell the versions apart, but it has no timeout for that, and cannot set the size of a head.

use std::{fmt, io};

use axum::Router;
use axum::extract::Request;
use axum::http::{Extensions, StatusCode};
use catga_host::{BoxFuture, Connection, Host, timeout};
use tokio::io::AsyncReadExt;

use super::head_timer::HeadTimeouts;
use crate::base::handler::handler;
use crate::base::trace::trace_of;
use crate::response::problem::{Problem, current_trace};

/// The type of the first record of TLS (RFC 8446, 5.1). No HTTP method begins with it.
const HANDSHAKE: u8 = 22;

/// How the preface of HTTP/2 begins. The method is reserved for it (RFC 9113, 3.4).
const HTTP2_START: &[u8] = b"PRI ";

/// The server side of TLS. It is a trait, so that only the feature `https` depends on rustls.
pub(crate) trait Encryption: fmt::Debug + Send + Sync + 'static {
    /// Performs the handshake. Returns the decrypted connection, and the extensions to add to each request.
    fn accept(
        &self,
        connection: Connection,
    ) -> BoxFuture<'static, io::Result<(Connection, Extensions)>>;

    fn verifies_clients(&self) -> bool;

    /// A warning for `/health`.
    fn warning(&self) -> Option<String>;
}

/// A connection that is ready for HTTP.
pub(super) struct ReadyConnection {
    pub(super) connection: Connection,
    /// The first bytes of HTTP, which were read to detect its version.
    pub(super) start: Vec<u8>,
    pub(super) is_plain: bool,
    pub(super) extensions: Extensions,
}

impl ReadyConnection {
    /// Waits up to the idle timeout for a first byte, and up to the head timeout for each step after one.
    pub(super) async fn open(
        mut connection: Connection,
        tls: Option<&dyn Encryption>,
        host: &dyn Host,
        timeouts: HeadTimeouts,
    ) -> io::Result<Self> {
        let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
        let mut start = Vec::new();
        let mut extensions = Extensions::new();
        let first = timeout(host, timeouts.idle, read_more(&mut connection, &mut start));
        first.await.map_err(timed_out)??;
        let is_plain = tls.is_none() || start[0] != HANDSHAKE;
        if !is_plain && let Some(tls) = tls {
            let (reader, writer) = tokio::io::split(connection);
            let reader = io::Cursor::new(std::mem::take(&mut start)).chain(reader);
            let accepted = tls.accept(Connection::new(tokio::io::join(reader, writer)));
            (connection, extensions) =
                timeout(host, timeouts.head, accepted).await.map_err(timed_out)??;
            let first = timeout(host, timeouts.idle, read_more(&mut connection, &mut start));
            first.await.map_err(timed_out)??;
        }
        let rest = async {
            while start.len() < HTTP2_START.len() && HTTP2_START.starts_with(&start) {
                read_more(&mut connection, &mut start).await?;
            }
            io::Result::Ok(())
        };
        timeout(host, timeouts.head, rest).await.map_err(timed_out)??;
        Ok(Self { connection, start, is_plain, extensions })
    }

    pub(super) fn is_http2(&self) -> bool {
        self.start == HTTP2_START
    }
}

/// Adds at least one byte to `start`, up to the length that tells the version.
async fn read_more(connection: &mut Connection, start: &mut Vec<u8>) -> io::Result<()> {
    let mut bytes = [0; HTTP2_START.len()];
    let count = connection.read(&mut bytes[start.len()..]).await?;
    start.extend(&bytes[start.len()..][..count]);
    if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

/// Serves the plain connections of a server with TLS: the routes of `always`, and 403 for all other requests.
///
/// A redirect would let a client go on sending its credential in the clear without noticing.
pub(crate) fn plain_router(always: Router) -> Router {
    let reject = |request: Request| {
        let trace = trace_of(&request).unwrap_or_else(current_trace);
        let why = "this port serves only probes and peers over plain HTTP: use https://, and replace a \
                   credential that this request has exposed";
        Problem::new(StatusCode::FORBIDDEN, "https-required", why, trace).into_response()
    };
    always.fallback(handler(reject)).method_not_allowed_fallback(handler(reject))
}

//! Distinguishes TLS from plain HTTP on one port, by the first byte of a connection.

use std::{fmt, io};

use axum::Router;
use axum::extract::Request;
use axum::http::{Extensions, StatusCode};
use catga_host::{BoxFuture, Connection, Host, timeout};
use tokio::io::AsyncReadExt;

use super::head_timer::HeadTimeouts;
use crate::response::problem::{Problem, current_trace};
use crate::server::observer::trace_of;

/// The type of the first record of TLS (RFC 8446, 5.1). No HTTP method begins with it.
const HANDSHAKE: u8 = 22;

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
    /// The first byte of a plain connection, if TLS detection consumed it.
    pub(super) plain_start: Option<u8>,
    pub(super) extensions: Extensions,
}

impl ReadyConnection {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, plain_start: None, extensions: Extensions::new() }
    }

    /// Detects TLS. Waits up to the idle timeout for the first byte, and up to the head timeout for the handshake.
    pub(super) async fn detect(
        mut connection: Connection,
        tls: &dyn Encryption,
        host: &dyn Host,
        timeouts: HeadTimeouts,
    ) -> io::Result<Self> {
        let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
        let first =
            timeout(host, timeouts.idle, connection.read_u8()).await.map_err(timed_out)??;
        if first != HANDSHAKE {
            return Ok(Self { plain_start: Some(first), ..Self::new(connection) });
        }
        let (reader, writer) = tokio::io::split(connection);
        let whole = Connection::new(tokio::io::join([HANDSHAKE].as_slice().chain(reader), writer));
        let accepted = timeout(host, timeouts.head, tls.accept(whole));
        let (connection, extensions) = accepted.await.map_err(timed_out)??;
        Ok(Self { extensions, ..Self::new(connection) })
    }
}

/// Serves the plain connections of a server with TLS: the routes of `always`, and 403 for all other requests.
///
/// A redirect would let a client go on sending its credential in the clear without noticing.
pub(crate) fn plain_router(always: Router) -> Router {
    let reject = async |request: Request| {
        let trace = trace_of(&request).unwrap_or_else(current_trace);
        let why = "this port serves only probes and peers over plain HTTP: use https://, and replace a \
                   credential that this request has exposed";
        Problem::new(StatusCode::FORBIDDEN, "https-required", why, trace)
    };
    always.fallback(reject).method_not_allowed_fallback(reject)
}

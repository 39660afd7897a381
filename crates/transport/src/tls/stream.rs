use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use catga_host::{Connection, Host, timeout};
use rustls::CommonState;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::Credentials;
use super::certificate_names::CertificateNames;
use super::errors::describe_error;
use super::keys::ALPN;
use crate::encryption::{buffered, unused_server_name};
use crate::handshake::HandshakeError;

/// How much input of a rejected peer is read and discarded, so that the peer can read the alert.
const DISCARD_BYTES: u64 = 64 << 10;

const DISCARD_TIMEOUT: Duration = Duration::from_millis(100);

impl Credentials {
    /// Starts TLS on an outbound connection, from which `read` was read already.
    pub(crate) async fn dial(
        &self,
        stream: Connection,
        read: &BytesMut,
    ) -> Result<(Connection, CertificateNames), HandshakeError> {
        if !read.is_empty() {
            // In TLS the dialler sends first.
            let why = "the peer does not use TLS, which is configured on this node";
            return Err(HandshakeError::Rejected(why.to_owned()));
        }
        let connector = TlsConnector::from(Arc::clone(&self.keys().client));
        match connector.connect(unused_server_name(), buffered(stream)).into_fallible().await {
            Ok(stream) => {
                let names = peer_certificate(stream.get_ref().1)?;
                Ok((Connection::new(stream), names))
            }
            Err((error, stream)) => Err(handshake_failed(&*self.host, &error, stream).await),
        }
    }

    /// Starts TLS on an inbound connection.
    pub(crate) async fn accept(
        &self,
        stream: Connection,
    ) -> Result<(Connection, CertificateNames), HandshakeError> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.keys().server));
        match acceptor.accept(buffered(stream)).into_fallible().await {
            Ok(stream) => {
                let names = peer_certificate(stream.get_ref().1)?;
                Ok((Connection::new(stream), names))
            }
            Err((error, stream)) => Err(handshake_failed(&*self.host, &error, stream).await),
        }
    }
}

fn peer_certificate(state: &CommonState) -> Result<CertificateNames, HandshakeError> {
    if state.alpn_protocol() != Some(ALPN) {
        return Err(HandshakeError::Rejected(
            "the peer uses TLS, but not the protocol catga/1 inside".to_owned(),
        ));
    }
    // rustls has verified the certificate, if the peer sent one.
    let certificate = state.peer_certificates().and_then(<[_]>::first);
    let Some(certificate) = certificate else {
        return Err(HandshakeError::Rejected("the peer has no certificate".to_owned()));
    };
    CertificateNames::read(certificate)
        .map_err(|why| HandshakeError::Rejected(format!("the peer's certificate: {why}")))
}

/// Describes the error. If TLS itself failed, rustls has sent an alert, and the peer gets time to read it:
/// dropping a stream with unread input may discard what was written last.
async fn handshake_failed(
    host: &dyn Host,
    error: &io::Error,
    mut stream: BufReader<Connection>,
) -> HandshakeError {
    let Some(why) = describe_error(error) else {
        return HandshakeError::Failed(format!("during the TLS handshake: {error}"));
    };
    // An error changes nothing: the stream is dropped next.
    let _ = stream.shutdown().await;
    let discard = async {
        let mut sink = tokio::io::sink();
        tokio::io::copy(&mut stream.take(DISCARD_BYTES), &mut sink).await
    };
    let _ = timeout(host, DISCARD_TIMEOUT, discard).await;
    HandshakeError::Rejected(why)
}

//! Encrypts a connection whose ends have proved the cluster's secret, with TLS 1.3.
//!
//! Both ends derive one Ed25519 key from the secret and the hellos of this connection, and present it as a raw public
//! key (RFC 7250). Each accepts only that key. So a relay that has passed the [handshake](crate::handshake) on can
//! neither read the connection nor take the place of an end. TLS agrees on its own traffic keys, so a secret that leaks
//! later decrypts no recording.
//!
//! TLS begins after the proofs. Before them, the key would let any client test its guesses of the secret.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use catga_host::Connection;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    ServerConfig, SignatureScheme,
};
use tokio::io::BufReader;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::connection::FramedStream;
use crate::handshake::HandshakeError;
use crate::secret::ConnectionSide;

/// Bytes per read, also before the peer is authenticated.
const READ_BYTES: usize = 16 << 10;

/// What precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410, 7).
const BEFORE_SEED: [u8; 16] = *b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The seed of the key of one connection.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct LinkKey(pub(crate) [u8; 32]);

impl LinkKey {
    /// Starts TLS on `framed`, whose handshake has ended. The caller sets the timeout.
    pub(crate) async fn encrypt(
        &self,
        framed: FramedStream,
        side: ConnectionSide,
    ) -> Result<FramedStream, HandshakeError> {
        let (client, server) = self.configs().map_err(io::Error::other).map_err(failed)?;
        let stream = buffered(framed.into_connection());
        let encrypted = match side {
            ConnectionSide::Dialler => {
                let connector = TlsConnector::from(Arc::new(client));
                connector.connect(unused_server_name(), stream).await.map(Connection::new)
            }
            ConnectionSide::Acceptor => {
                TlsAcceptor::from(Arc::new(server)).accept(stream).await.map(Connection::new)
            }
        };
        Ok(FramedStream::new(encrypted.map_err(failed)?, BytesMut::new()))
    }

    fn configs(&self) -> Result<(ClientConfig, ServerConfig), Error> {
        let provider = Arc::new(provider());
        let private_key = ring::sign::any_eddsa_type(&[&BEFORE_SEED[..], &self.0].concat().into())?;
        let public_key = private_key.public_key().expect("ring has the public key").into_owned();
        let key = Arc::new(CertifiedKey::new(vec![public_key.to_vec().into()], private_key));
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Arc::new(SameKey { public_key, algorithms });

        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                key.clone(),
            )));
        client.enable_sni = false;
        client.resumption = Resumption::disabled();

        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok((client, server))
    }
}

/// An error of TLS is logged as a rejection. After valid proofs, it means that something on the way changes the stream.
fn failed(error: io::Error) -> HandshakeError {
    let why = format!("cannot encrypt the connection: {error}");
    if error.get_ref().is_some_and(|cause| cause.is::<Error>()) {
        HandshakeError::Rejected(why)
    } else {
        HandshakeError::Failed(why)
    }
}

catga_host::debug_fields!(LinkKey { .. });

/// ring's defaults, with the cipher first that is fastest on processors with AES instructions.
pub(crate) fn provider() -> CryptoProvider {
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let mut provider = ring::default_provider();
    let first = CipherSuite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != first);
    provider
}

/// rustls requires a server name. It is neither sent nor verified.
pub(crate) fn unused_server_name() -> ServerName<'static> {
    ServerName::try_from("node.catga.invalid").expect("a valid DNS name")
}

/// Buffers reads, because rustls reads 4 KiB at a time and a system call for each costs more than the
/// decryption.
pub(crate) fn buffered(stream: Connection) -> BufReader<Connection> {
    BufReader::with_capacity(READ_BYTES, stream)
}

/// Accepts only a peer that signs with the key of this end.
#[derive(Debug)]
struct SameKey {
    public_key: SubjectPublicKeyInfoDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl SameKey {
    fn check_key(&self, presented: &[u8]) -> Result<(), Error> {
        if presented == self.public_key.as_ref() {
            Ok(())
        } else {
            Err(CertificateError::UnknownIssuer.into())
        }
    }

    fn check_signature(
        &self,
        message: &[u8],
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &self.public_key, signature, &self.algorithms)
    }
}

/// The methods that the verifiers of both sides have.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("peers use only TLS 1.3".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            _: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.check_signature(message, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for SameKey {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(presented).map(|()| ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for SameKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(presented).map(|()| ClientCertVerified::assertion())
    }

    signature_methods!();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the dialler and the acceptor complete TLS.
    async fn connect(client: ClientConfig, server: ServerConfig) -> (bool, bool) {
        let (here, there) = tokio::io::duplex(64 << 10);
        let dialled = TlsConnector::from(Arc::new(client)).connect(unused_server_name(), here);
        let accepted = TlsAcceptor::from(Arc::new(server)).accept(there);
        let (dialled, accepted) = tokio::join!(dialled, accepted);
        (dialled.is_ok(), accepted.is_ok())
    }

    #[tokio::test]
    async fn each_end_accepts_only_a_peer_with_its_own_key() {
        let configs = |seed| LinkKey([seed; 32]).configs().expect("any seed is a key");
        let (client, server) = configs(1);
        let (other_client, other_server) = configs(2);
        assert_eq!(connect(client.clone(), server.clone()).await, (true, true));
        assert_eq!(connect(client.clone(), other_server).await, (false, false));

        // This dialler accepts the acceptor, and lacks its key.
        let mut stranger = client;
        stranger.client_auth_cert_resolver = other_client.client_auth_cert_resolver;
        let (_, is_accepted) = connect(stranger, server).await;
        assert!(!is_accepted);
    }
}

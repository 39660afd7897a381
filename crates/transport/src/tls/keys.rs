use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, Error, InconsistentKeys, RootCertStore, ServerConfig,
};

use super::Tls;
use super::certificate_names::CertificateNames;
use super::clock::HostClock;
use super::errors::describe_certificate_error;
use super::files::{ParsedFiles, TlsError, TlsFileContents};
use super::verifier::IssuerVerifier;
use crate::encryption::{provider, unused_server_name};

/// The protocol inside TLS.
pub(super) const ALPN: &[u8] = b"catga/1";

/// The validated TLS configuration of both ends.
#[derive(Debug)]
pub(super) struct TlsKeys {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    /// The start and end of the certificate's validity, since the Unix epoch.
    pub(super) valid: [Duration; 2],
    /// The digest of the files.
    pub(super) digest: [u8; 32],
}

/// The node that the certificate must name.
#[derive(Clone, Debug)]
pub(super) struct CertificateOwner {
    pub(super) cluster: String,
    pub(super) node: String,
}

impl TlsKeys {
    /// Validates the `contents` of the files of `tls`.
    ///
    /// # Errors
    /// All invalid files and inconsistencies.
    pub(super) fn new(
        host: &Arc<dyn Host>,
        tls: &Tls,
        owner: &CertificateOwner,
        contents: TlsFileContents,
    ) -> Result<Self, TlsError> {
        let digest = contents.digest();
        let parts = contents.parse(tls)?;
        let one = |fault| TlsError { faults: vec![fault] };
        let roots = Arc::new(roots(&parts, tls).map_err(one)?);
        let provider = Arc::new(provider());
        let names = CertificateNames::read(&parts.chain[0]);
        let named = names.and_then(|names| names.verify(&owner.cluster, &owner.node));
        let named = named.map_err(|why| wrong_certificate(tls, &why));
        let verifiers = Verifiers::new(host, &provider, &roots).map_err(one)?;
        let checked = verifiers.check(&parts, tls);
        let valid = verifiers.validity(&parts, tls);
        let ParsedFiles { chain, key, .. } = parts;
        let key = CertifiedKey::from_der(chain, key, &provider).map_err(|error| {
            let key = tls.key.display();
            let certificate = tls.certificate.display();
            match error {
                Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                    format!("the key in {key} does not belong to the certificate in {certificate}")
                }
                error => format!("the key in {key} cannot be used: {error}"),
            }
        });
        match (named, checked, valid, key) {
            (Ok(()), Ok(()), Ok(valid), Ok(key)) => {
                let (client, server) =
                    verifiers.configs(key).map_err(|error| one(error.to_string()))?;
                Ok(Self { client, server, valid, digest })
            }
            (named, checked, valid, key) => {
                // The validity of a rejected certificate is not relevant.
                let valid = if checked.is_ok() { valid.err() } else { None };
                let faults = [named.err(), checked.err(), valid, key.err()];
                Err(TlsError { faults: faults.into_iter().flatten().collect() })
            }
        }
    }
}

fn wrong_certificate(tls: &Tls, why: &str) -> String {
    format!("the certificate in {} cannot be used by this node: {why}", tls.certificate.display())
}

fn roots(parts: &ParsedFiles, tls: &Tls) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for (index, ca) in parts.cas.iter().enumerate() {
        roots.add(ca.clone()).map_err(|error| {
            let number = index + 1;
            let file = tls.ca.display();
            format!("certificate {number} in {file} is not a CA certificate: {error}")
        })?;
    }
    Ok(roots)
}

/// Verifies the certificates of peers, and this node's own before it is used.
struct Verifiers {
    clock: Arc<HostClock>,
    provider: Arc<CryptoProvider>,
    acceptor: Arc<dyn rustls::server::danger::ClientCertVerifier>,
    dialler: Arc<IssuerVerifier>,
}

impl Verifiers {
    fn new(
        host: &Arc<dyn Host>,
        provider: &Arc<CryptoProvider>,
        roots: &Arc<RootCertStore>,
    ) -> Result<Self, String> {
        let acceptor =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider));
        let acceptor = acceptor.build().map_err(|error| error.to_string())?;
        let algorithms = provider.signature_verification_algorithms;
        let dialler = Arc::new(IssuerVerifier { roots: Arc::clone(roots), algorithms });
        let clock = Arc::new(HostClock(Arc::clone(host)));
        Ok(Self { clock, provider: Arc::clone(provider), acceptor, dialler })
    }

    /// Checks that peers with the same CAs accept this node's certificate at both ends.
    fn check(&self, parts: &ParsedFiles, tls: &Tls) -> Result<(), String> {
        let now = self.clock.now();
        let own = &parts.chain[0];
        let intermediates = &parts.chain[1..];
        let dialled = self.verify_server(parts, now);
        let accepted = self.acceptor.verify_client_cert(own, intermediates, now).map(|_| ());
        dialled.and(accepted).map_err(|error| {
            let certificate = tls.certificate.display();
            let ca = tls.ca.display();
            let why = describe_certificate_error(&error);
            format!(
                "peers with the CAs in {ca} would reject the certificate in {certificate}: {why}"
            )
        })
    }

    fn verify_server(&self, parts: &ParsedFiles, now: UnixTime) -> Result<(), Error> {
        let own = &parts.chain[0];
        let intermediates = &parts.chain[1..];
        let name = unused_server_name();
        self.dialler.verify_server_cert(own, intermediates, &name, &[], now).map(|_| ())
    }

    /// The start and end of the certificate's validity. They are taken from the verifier's errors
    /// for the first and last possible time, so that they come from the parser that peers use.
    fn validity(&self, parts: &ParsedFiles, tls: &Tls) -> Result<[Duration; 2], String> {
        let at = |s| self.verify_server(parts, UnixTime::since_unix_epoch(Duration::from_secs(s)));
        let not_before = match at(0) {
            Err(Error::InvalidCertificate(CertificateError::NotValidYetContext {
                not_before,
                ..
            })) => not_before.as_secs(),
            _ => 0,
        };
        match at(u64::MAX) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) => Ok([not_before, not_after.as_secs()].map(Duration::from_secs)),
            other => {
                Err(wrong_certificate(tls, &format!("cannot determine its expiry time: {other:?}")))
            }
        }
    }

    fn configs(&self, key: CertifiedKey) -> Result<(Arc<ClientConfig>, Arc<ServerConfig>), Error> {
        let key = Arc::new(SingleCertAndKey::from(key));
        let provider = &self.provider;
        let clock = &self.clock;
        let client = ClientConfig::builder_with_details(provider.clone(), clock.clone());
        let client = client.with_protocol_versions(&[&TLS13])?;
        let client = client.dangerous().with_custom_certificate_verifier(self.dialler.clone());
        let mut client = client.with_client_cert_resolver(key.clone());
        client.alpn_protocols = vec![ALPN.to_vec()];
        client.enable_sni = false;
        // A resumed session does not verify certificates again.
        client.resumption = Resumption::disabled();
        let server = ServerConfig::builder_with_details(provider.clone(), clock.clone());
        let server = server.with_protocol_versions(&[&TLS13])?;
        let server = server.with_client_cert_verifier(self.acceptor.clone());
        let mut server = server.with_cert_resolver(key);
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok((Arc::new(client), Arc::new(server)))
    }
}

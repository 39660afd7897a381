use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::EndEntityCert;

use super::TlsServer;

/// How long a verification is cached. A connection may outlast its certificate, or the trust in its CA.
const VERIFIED_FOR: Duration = Duration::from_secs(30);

/// The certificate with which the client of one connection authenticated.
pub(crate) struct ClientCertificate {
    chain: Vec<CertificateDer<'static>>,
    server: TlsServer,
    /// The verified name, and when the verification expires.
    verified: Mutex<Option<(Duration, Arc<str>)>>,
}

impl ClientCertificate {
    pub(super) fn new(chain: Vec<CertificateDer<'static>>, server: TlsServer) -> Self {
        Self { chain, server, verified: Mutex::default() }
    }

    /// Returns the name in the certificate. Verifies it on the first request too, since a resumed TLS session does
    /// not.
    ///
    /// # Errors
    /// Why the certificate is not valid now, or has no name.
    pub(crate) fn name(&self) -> Result<Arc<str>, String> {
        let mut verified = self.verified.lock();
        let host = &self.server.host;
        if let Some((_, name)) = verified.as_ref().filter(|(until, _)| host.now() < *until) {
            return Ok(Arc::clone(name));
        }
        let (own, intermediates) =
            self.chain.split_first().ok_or("the client has no certificate")?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(host.wall_ms()));
        let checked = self.server.config().clients.verify_client_cert(own, intermediates, now);
        checked.map_err(|error| format!("the client certificate is no longer valid: {error}"))?;
        let name = name_in(own)
            .ok_or("the client certificate has neither a URI, a DNS name nor one common name")?;
        *verified = Some((host.now() + VERIFIED_FOR, Arc::clone(&name)));
        Ok(name)
    }
}

fn name_in(der: &CertificateDer<'_>) -> Option<Arc<str>> {
    let certificate = EndEntityCert::try_from(der).ok()?;
    let alternative = certificate.valid_uri_names().chain(certificate.valid_dns_names()).next();
    alternative.or_else(|| common_name(der)).map(Arc::from)
}

/// None if the subject has no or several common names.
pub(super) fn common_name(der: &[u8]) -> Option<&str> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let names = Vec::from_iter(certificate.subject.iter_common_name());
    let [name] = names[..] else { return None };
    name.as_str().ok()
}

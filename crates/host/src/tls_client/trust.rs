//! Decides whether the certificate of a server is trusted.

use std::path::Path;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

use super::certificate::{Algorithm, Certificate};
use super::explanation::refusal;
use super::{TlsClient, Verify};
use crate::pem::read_certificates;

/// The certificates of a file, or of the system.
pub(super) struct Trust {
    /// Where they are from, for errors.
    source: String,
    roots: RootCertStore,
    /// The same certificates. rustls refuses a server whose certificate is marked as a CA, as `openssl req -x509` does.
    pinned: Vec<CertificateDer<'static>>,
    checks_name: bool,
    accepts_legacy: bool,
}

impl Trust {
    pub(super) fn read(options: &TlsClient) -> Result<Self, String> {
        let (source, pinned) = match &options.ca {
            Some(path) => (path.display().to_string(), read_certificates(path)?),
            None => ("the CAs of the system".to_owned(), of_system()?),
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(pinned.iter().cloned());
        if let Some(path) = &options.ca
            && roots.is_empty()
        {
            return Err(no_valid_certificate(path));
        }
        let accepts_legacy = options.accepts_legacy && options.ca.is_some();
        let checks_name = options.verify == Verify::Full;
        Ok(Self { source, roots, pinned, checks_name, accepts_legacy })
    }

    pub(super) fn check(
        &self,
        (der, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        server: &ServerName<'_>,
        now: UnixTime,
        algorithms: &[Algorithm],
    ) -> Result<(), Error> {
        let certificate = Certificate::read(der).ok_or(CertificateError::BadEncoding)?;
        let is_pinned = self.pinned.iter().any(|pinned| pinned == der);
        let may_be_legacy = is_pinned || self.accepts_legacy && !self.limits_names(intermediates);
        let is_of_root =
            || self.roots.roots.iter().any(|ca| certificate.is_signed_by(ca, algorithms));
        if is_pinned || certificate.is_version_1() && may_be_legacy && is_of_root() {
            certificate.check_dates(now)?;
        } else {
            let verified = ParsedCertificate::try_from(der).and_then(|parsed| {
                let roots = &self.roots;
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    roots,
                    intermediates,
                    now,
                    algorithms,
                )
            });
            verified.map_err(|error| self.explained(error, &certificate))?;
        }
        if !self.checks_name {
            return Ok(());
        }
        if !certificate.is_version_1() {
            match verify_server_name(&ParsedCertificate::try_from(der)?, server) {
                Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                    presented,
                    ..
                })) if presented.is_empty() => {}
                of_alternative_names => return of_alternative_names,
            }
        }
        if may_be_legacy && certificate.has_common_name(server) {
            return Ok(());
        }
        let name = server.to_str();
        let own = certificate.common_name().unwrap_or_default();
        let kind = if matches!(server, ServerName::DnsName(_)) { "DNS" } else { "IP" };
        Err(refusal(format!(
            "certificate not valid for name {name:?}: it has only the common name {own:?}, so issue it with \
             `subjectAltName={kind}:{name}`"
        )))
    }

    /// True if a CA may sign only some names. rustls applies that only to alternative names.
    fn limits_names(&self, intermediates: &[CertificateDer<'_>]) -> bool {
        let mut others = RootCertStore::empty();
        others.add_parsable_certificates(intermediates.iter().cloned());
        self.roots.roots.iter().chain(&others.roots).any(|ca| ca.name_constraints.is_some())
    }

    /// Replaces the errors for which rustls has only a name.
    fn explained(&self, error: Error, certificate: &Certificate<'_>) -> Error {
        let Error::InvalidCertificate(cause) = &error else { return error };
        let source = &self.source;
        refusal(match cause {
            _ if certificate.is_self_issued() => format!(
                "it is self-signed, and is not in {source}: name the file of this very certificate as the CA"
            ),
            _ if certificate.is_version_1() => format!(
                "it has X.509 version 1, and is not in {source}: issue it with a `subjectAltName`, or add it there"
            ),
            CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
                "its issuer is not in {source} ({cause:?}): name the file of its CA, and let the server send its \
                 intermediate certificates"
            ),
            // rustls has no variant for it.
            CertificateError::Other(other) if other.to_string() == "CaUsedAsEndEntity" => format!(
                "it is marked as a CA, and is not in {source}: issue it with `basicConstraints=CA:FALSE`"
            ),
            _ => return error,
        })
    }
}

fn of_system() -> Result<Vec<CertificateDer<'static>>, String> {
    let found = rustls_native_certs::load_native_certs();
    // That library reads only plain PEM.
    let named = std::env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty());
    let named = named.map(|file| read_certificates(file.as_ref()));
    let mut all = found.certs;
    match named {
        Some(Ok(named)) => all.extend(named),
        Some(Err(why)) if all.is_empty() => return Err(format!("SSL_CERT_FILE: {why}")),
        _ => {}
    }
    all.sort_unstable_by(|one, other| one[..].cmp(other));
    all.dedup();
    if all.is_empty() {
        let cause = found.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
        return Err(format!(
            "this machine has no CA certificates{cause}: install them, set SSL_CERT_FILE, or name the file of a CA"
        ));
    }
    Ok(all)
}

pub(super) fn no_valid_certificate(path: &Path) -> String {
    format!("{} is damaged: it holds no valid X.509 certificate", path.display())
}

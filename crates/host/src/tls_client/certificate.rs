//! Checks a certificate that rustls refuses, such as one of version 1.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};

use crate::pem::x509::{Certificate, Value};

pub(super) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

impl Certificate<'_> {
    pub(super) fn is_self_issued(&self) -> bool {
        self.issuer.der == self.subject.der
    }

    pub(super) fn is_signed_by(&self, ca: &TrustAnchor<'_>, algorithms: &[Algorithm]) -> bool {
        let named =
            algorithms.iter().filter(|it| *it.signature_alg_id() == *self.algorithm.content);
        *ca.subject == *self.issuer.content
            && has_signed(&ca.subject_public_key_info, named, self.signed.der, self.signature)
    }

    pub(super) fn check_dates(&self, time: UnixTime) -> Result<(), CertificateError> {
        match self.validity.map(unix_time) {
            [not_before, _] if time < not_before => {
                Err(CertificateError::NotValidYetContext { time, not_before })
            }
            [_, not_after] if time > not_after => {
                Err(CertificateError::ExpiredContext { time, not_after })
            }
            _ => Ok(()),
        }
    }

    /// The first common name of the subject, of any type, since older tools write a T61String.
    pub(super) fn common_name(&self) -> Option<&str> {
        str::from_utf8(self.common_names()?.first()?.content).ok()
    }

    /// True if the common name is `server`. A first label `*` stands for one label (RFC 6125, 6.4.3).
    pub(super) fn has_common_name(&self, server: &ServerName<'_>) -> bool {
        let (Some(own), name) = (self.common_name(), server.to_str()) else { return false };
        match (own.strip_prefix("*."), server) {
            (Some(domain), ServerName::DnsName(_)) if domain.contains('.') => {
                name.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
            }
            _ => own.eq_ignore_ascii_case(&name),
        }
    }
}

/// True if `key`, the content of a `SubjectPublicKeyInfo`, has signed `message` by one of `algorithms`.
pub(super) fn has_signed<'a>(
    key: &[u8],
    mut algorithms: impl Iterator<Item = &'a Algorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let [kind, key, ..] = Value::split(key).unwrap_or_default()[..] else { return false };
    let Some(key) = key.bits() else { return false };
    algorithms.any(|algorithm| {
        *algorithm.public_key_alg_id() == *kind.content
            && algorithm.verify_signature(key, message, signature).is_ok()
    })
}

/// A time before 1970 counts as the beginning of that year.
fn unix_time(seconds: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)))
}

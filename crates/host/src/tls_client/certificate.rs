//! Reads the fields of a certificate (RFC 5280, 4.1) that rustls does not show, also in version 1.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use x509_parser::asn1_rs::{Any, BitString, FromDer};
use x509_parser::nom::Parser;
use x509_parser::prelude::{ASN1Time, X509Certificate, X509CertificateParser, X509Version};

pub(super) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Nothing in it is verified.
pub(super) struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    pub(super) fn read(der: &'a [u8]) -> Option<Self> {
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        let (rest, certificate) = parser.parse(der).ok()?;
        rest.is_empty().then_some(Self(certificate))
    }

    pub(super) fn is_version_1(&self) -> bool {
        self.0.version == X509Version::V1 && self.0.extensions().is_empty()
    }

    /// The `SubjectPublicKeyInfo`.
    pub(super) fn key(&self) -> &'a [u8] {
        self.0.subject_pki.raw
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.0.issuer.as_raw() == self.0.subject.as_raw()
    }

    pub(super) fn is_signed_by(&self, ca: &TrustAnchor<'_>, algorithms: &[Algorithm]) -> bool {
        let signed = self.0.tbs_certificate.as_ref();
        let signature = &self.0.signature_value.data;
        // rustls names an algorithm by its bytes, which follow the signed part.
        let algorithm = content(self.0.as_raw()).strip_prefix(signed).map(content);
        let named = algorithms.iter().filter(|known| Some(&*known.signature_alg_id()) == algorithm);
        *ca.subject == *content(self.0.issuer.as_raw())
            && has_signed(&ca.subject_public_key_info, named, signed, signature)
    }

    pub(super) fn check_dates(&self, time: UnixTime) -> Result<(), CertificateError> {
        match [self.0.validity.not_before, self.0.validity.not_after].map(unix_time) {
            [not_before, _] if time < not_before => {
                Err(CertificateError::NotValidYetContext { time, not_before })
            }
            [_, not_after] if time > not_after => {
                Err(CertificateError::ExpiredContext { time, not_after })
            }
            _ => Ok(()),
        }
    }

    /// The first common name of the subject. `as_str` would refuse the T61String of older tools.
    pub(super) fn common_name(&self) -> Option<&str> {
        str::from_utf8(self.0.subject.iter_common_name().next()?.as_slice()).ok()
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
    let Ok((bits, kind)) = Any::from_der(key) else { return false };
    let Ok((_, key)) = BitString::from_der(bits) else { return false };
    algorithms.any(|algorithm| {
        *algorithm.public_key_alg_id() == *kind.data
            && algorithm.verify_signature(&key.data, message, signature).is_ok()
    })
}

/// The first value of `der` without its tag and length, as rustls keeps names and keys. Empty if it is damaged.
pub(super) fn content(der: &[u8]) -> &[u8] {
    Any::from_der(der).map(|(_, value)| value.data).unwrap_or_default()
}

/// A time before 1970 counts as the beginning of that year.
fn unix_time(time: ASN1Time) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().try_into().unwrap_or(0)))
}

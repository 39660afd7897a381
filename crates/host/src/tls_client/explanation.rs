//! Says in words why a handshake has failed.

use std::sync::Arc;
use std::{error, io};

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, OtherError};

/// Part of the [explanation](explain) if the server speaks another protocol.
pub const NO_TLS: &str = "the server does not use TLS";

/// The cause in words, if `error` or one of its sources is an error of TLS.
pub fn explain(error: &(dyn error::Error + 'static)) -> Option<String> {
    let Some(tls) = error.downcast_ref::<Error>() else {
        // The `source` of an I/O error skips the error that it wraps.
        return match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => explain(inner),
            None => explain(error.source()?),
        };
    };
    let words = match tls {
        Error::InvalidCertificate(CertificateError::Other(why)) => {
            return Some(format!("invalid peer certificate: {why}"));
        }
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => {
            let why = "its signature is of a kind that is not supported, such as SHA-1 or the curve P-521";
            return Some(format!("invalid peer certificate: {why}"));
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => NO_TLS,
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the server requires a client certificate"
        }
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA,
        ) => "the server refuses the client certificate, or requires one",
        Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            "the server requires a client certificate, or has no cipher or curve in common with this client"
        }
        Error::AlertReceived(AlertDescription::ProtocolVersion) | Error::PeerIncompatible(_) => {
            "the server has no version or cipher of TLS in common with this client"
        }
        _ => return Some(tls.to_string()),
    };
    Some(format!("{words} ({tls})"))
}

/// Refuses a certificate.
pub(super) fn refusal(why: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(Refusal(why)))).into()
}

struct Refusal(String);

crate::format_as!(Display for Refusal, |refusal| "{}", refusal.0);

// rustls shows it by `Debug`.
crate::format_as!(Debug for Refusal, |refusal| "{refusal}");

impl error::Error for Refusal {}

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Describes a TLS error for operators, or returns `None` if `error` has another cause.
pub(crate) fn describe_error(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    Some(match error {
        Error::AlertReceived(alert) => format!("the peer rejects: {}", describe_alert(*alert)),
        Error::InvalidCertificate(_) => {
            format!("the peer's certificate: {}", describe_certificate_error(error))
        }
        Error::NoCertificatesPresented => "the peer has no certificate".to_owned(),
        Error::InvalidMessage(_) => {
            "the peer sent no valid TLS: check that TLS is configured on both nodes".to_owned()
        }
        Error::NoApplicationProtocol => {
            "the peer uses TLS, but not the protocol catga/1 inside".to_owned()
        }
        error => format!("TLS failed: {error}"),
    })
}

pub(super) fn describe_certificate_error(error: &Error) -> String {
    let Error::InvalidCertificate(why) = error else { return error.to_string() };
    match why {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "none of the CAs on this node has signed it".to_owned()
        }
        CertificateError::Expired => "it has expired".to_owned(),
        CertificateError::ExpiredContext { time, not_after } => {
            let ago = time.as_secs().saturating_sub(not_after.as_secs());
            format!("it expired {ago} s ago")
        }
        CertificateError::NotValidYet => "it is not valid yet".to_owned(),
        CertificateError::NotValidYetContext { time, not_before } => {
            let to_come = not_before.as_secs().saturating_sub(time.as_secs());
            format!("it becomes valid in {to_come} s by this machine's clock")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "it does not allow both serverAuth and clientAuth".to_owned()
        }
        other => other.to_string(),
    }
}

fn describe_alert(alert: AlertDescription) -> String {
    match alert {
        // DecryptError: the peer knows a CA of the same name with another key.
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "the CA of this node's certificate is unknown".to_owned()
        }
        AlertDescription::CertificateExpired => "this node's certificate has expired".to_owned(),
        AlertDescription::CertificateRequired => "this node sent no certificate".to_owned(),
        AlertDescription::NoApplicationProtocol => {
            "the protocol catga/1 is not supported".to_owned()
        }
        other => format!("TLS alert {other:?}"),
    }
}

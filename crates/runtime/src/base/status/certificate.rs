//! The status of a node's TLS certificate, and the health warnings when it expires soon or its renewal was rejected.

use std::time::Duration;

use crate::{Finding, FindingCode};

/// The TLS certificate with which a node identifies itself to its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateStatus {
    /// The remaining validity by this machine's clock; zero once the certificate has expired.
    pub valid_for: Duration,
    /// The whole validity period.
    pub life: Duration,
    /// Why the newest certificate or its key was rejected, if it was.
    pub refused: Option<String>,
}

/// The node warns when less than a quarter of the validity period is left. Certificates are usually renewed when a
/// third is left, so the renewal is overdue by then.
const WARN_DIVISOR: u32 = 4;

impl CertificateStatus {
    /// The status of the certificate in use, when no newer certificate has been rejected.
    pub fn new(valid_for: Duration, life: Duration) -> Self {
        Self { valid_for, life, refused: None }
    }

    /// Sets the reason why a newer certificate was rejected.
    #[must_use]
    pub fn with_refused(mut self, why: impl Into<String>) -> Self {
        self.refused = Some(why.into());
        self
    }

    /// Problems with the certificate, for the health of the node.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let mut warnings = Vec::new();
        if let Some(why) = &self.refused {
            warnings.push(FindingCode::CertificateRefused.finding(why));
        }
        if self.valid_for < self.life / WARN_DIVISOR {
            let message = match self.valid_for.as_secs() {
                0 => "this node's certificate has expired: peers reject new connections".to_owned(),
                left => format!("this node's certificate expires in {left} s"),
            };
            warnings.push(FindingCode::CertificateExpiring.finding(message));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_expires_soon_or_was_rejected_gives_a_warning() {
        let left =
            |seconds| CertificateStatus::new(Duration::from_secs(seconds), Duration::from_secs(40));
        assert!(left(10).warnings().is_empty());
        let soon = left(7).with_refused("no key");
        let messages: Vec<_> = soon.warnings().into_iter().map(|finding| finding.message).collect();
        assert_eq!(messages, ["no key", "this node's certificate expires in 7 s"]);
        assert!(left(0).warnings()[0].message.contains("has expired"));
    }
}

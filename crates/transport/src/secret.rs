use hmac::{Hmac, KeyInit, Mac};
use secrecy::{ExposeSecret, SecretString};
use sha2::Sha256;

use crate::encryption::LinkKey;

/// Shorter secrets can be guessed offline from a recorded handshake.
const BYTES_MIN: usize = 16;

/// The length of a proof, an HMAC-SHA-256.
pub(crate) const PROOF_BYTES: usize = 32;

/// The shared secret of a cluster. It is neither sent nor logged.
///
/// It authenticates nodes when they connect, and gives the key by which they encrypt what they send afterwards.
#[derive(Clone, Debug)]
pub struct Secret(SecretString);

/// The secret is short enough to be guessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the secret of a cluster must have at least {BYTES_MIN} bytes, chosen at random")]
pub struct SecretTooShort;

impl Secret {
    /// Takes a secret from the configuration. Whitespace and quotes around it are ignored, since they may differ
    /// between the files of two nodes.
    ///
    /// # Errors
    /// When the secret has less than 16 bytes.
    pub fn new(secret: impl Into<String>) -> Result<Self, SecretTooShort> {
        let configured = SecretString::from(secret.into());
        let configured = configured.expose_secret();
        if configured.len() < BYTES_MIN {
            return Err(SecretTooShort);
        }
        let trimmed = Some(trimmed(configured)).filter(|trimmed| trimmed.len() >= BYTES_MIN);
        Ok(Self(trimmed.unwrap_or(configured).to_owned().into()))
    }

    #[cfg(test)]
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.0.expose_secret() == other.0.expose_secret()
    }

    /// Proves for one handshake that the end with `role` knows the secret.
    pub(crate) fn prove(&self, role: ConnectionSide, transcript: &[u8]) -> Vec<u8> {
        self.mac(role.label(), transcript).finalize().into_bytes().to_vec()
    }

    /// Verifies a proof in constant time.
    pub(crate) fn verify(&self, role: ConnectionSide, transcript: &[u8], proof: &[u8]) -> bool {
        self.mac(role.label(), transcript).verify_slice(proof).is_ok()
    }

    /// The key of the connection whose handshake has this transcript.
    pub(crate) fn link_key(&self, transcript: &[u8]) -> LinkKey {
        LinkKey(self.mac(b"catga link seed 1", transcript).finalize().into_bytes().into())
    }

    /// All labels have the same length, so that no other label and transcript give the same bytes.
    fn mac(&self, label: &[u8; 17], transcript: &[u8]) -> Hmac<Sha256> {
        let key = self.0.expose_secret().as_bytes();
        let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("an HMAC key may have any length");
        mac.update(label);
        mac.update(transcript);
        mac
    }
}

/// Returns `configured` without surrounding whitespace and quotes.
fn trimmed(configured: &str) -> &str {
    let trimmed = catga_host::trimmed(configured);
    let in_quotes = |quote| trimmed.strip_prefix(quote)?.strip_suffix(quote);
    in_quotes('"').or_else(|| in_quotes('\'')).unwrap_or(trimmed)
}

/// One of the two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionSide {
    Dialler,
    Acceptor,
}

impl ConnectionSide {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Dialler => Self::Acceptor,
            Self::Acceptor => Self::Dialler,
        }
    }

    fn label(self) -> &'static [u8; 17] {
        match self {
            Self::Dialler => b"catga link dial 1",
            Self::Acceptor => b"catga link take 1",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_valid_for_one_secret_one_role_and_one_handshake() {
        let secret = Secret::new("correct horse battery").expect("long enough");
        let other = Secret::new("correct horse batters").expect("long enough");
        let proof = secret.prove(ConnectionSide::Dialler, b"both hellos");
        assert!(secret.verify(ConnectionSide::Dialler, b"both hellos", &proof));
        assert!(!secret.verify(ConnectionSide::Acceptor, b"both hellos", &proof));
        assert!(!secret.verify(ConnectionSide::Dialler, b"other hellos", &proof));
        assert!(!other.verify(ConnectionSide::Dialler, b"both hellos", &proof));
        assert!(!secret.verify(ConnectionSide::Dialler, b"both hellos", &proof[..31]));
        assert!(!secret.verify(ConnectionSide::Dialler, b"both hellos", b""));
    }

    #[test]
    fn whitespace_and_quotes_are_trimmed() {
        let proof = |text: &str| {
            let secret = Secret::new(text).expect("long enough");
            secret.prove(ConnectionSide::Dialler, b"both hellos")
        };
        let clean = "correct horse battery";
        let known = proof(clean);
        for padded in
            ["correct horse battery\r\n", "\"correct horse battery\"", " 'correct horse battery' "]
        {
            assert_eq!(proof(padded), known, "{padded:?}");
        }
        assert_ne!(proof("\"fifteen letters\""), proof("'fifteen letters'"));
    }

    #[test]
    fn debug_output_hides_the_secret_and_short_secrets_are_rejected() {
        let secret = Secret::new("correct horse battery").expect("long enough");
        assert!(!format!("{secret:?}").contains("horse"));
        assert_eq!(Secret::new("fifteen letters").err(), Some(SecretTooShort));
    }
}

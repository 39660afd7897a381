use std::fmt;
use std::time::Duration;

use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::{Ed25519KeyPair, KeyPair};
use secrecy::{ExposeSecret, ExposeSecretMut, SecretBox};

use super::certificate::{digest, only_certificate};
use super::{Base64, CreateJoinToken, JoinError, JoinRequest};

/// The prefix and version of the text format.
const PREFIX: &str = "catga1";

/// A secret with which a new node gets its certificate: `catga1.<seed>.<hash>`.
///
/// The seed generates an Ed25519 key pair, of which the cluster stores only the public key. The hash identifies the CA
/// that the node must trust. Both are base64url.
///
/// ```
/// # use catga::enrolment::JoinToken;
/// # fn demo(ca: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
/// let token = JoinToken::make(ca)?;
/// // Send this to `/cluster/join-tokens` as JSON.
/// let creation = token.creation("node4", std::time::Duration::from_secs(3600));
/// // Pass this to the new node.
/// let text = token.reveal();
/// assert_eq!(JoinToken::parse(&text)?.public_key(), creation.token);
/// # Ok(())
/// # }
/// ```
pub struct JoinToken {
    /// Zeroed on drop.
    seed: SecretBox<[u8; 32]>,
    pair: Ed25519KeyPair,
    ca: Base64<32>,
}

impl JoinToken {
    /// Creates a random token, bound to the CA certificate in the PEM `ca`.
    ///
    /// # Errors
    /// When `ca` does not have exactly one certificate, or there are no random numbers.
    pub fn make(ca: &[u8]) -> Result<Self, JoinError> {
        let ca = only_certificate(ca).map_err(JoinError::Ca)?;
        let mut seed = SecretBox::new(Box::new([0; 32]));
        let random = SystemRandom::new().fill(seed.expose_secret_mut());
        random.map_err(|_| JoinError::Random)?;
        Ok(Self::of(seed, digest(&ca)))
    }

    /// Parses a token, ignoring surrounding white space.
    ///
    /// # Errors
    /// When `text` is not a token. The error does not quote it.
    pub fn parse(text: &str) -> Result<Self, JoinError> {
        let mut parts = text.trim().split('.');
        let parts = [parts.next(), parts.next(), parts.next(), parts.next()];
        let [Some(PREFIX), Some(seed), Some(ca), None] = parts else {
            return Err(JoinError::NoToken);
        };
        let seed: Base64<32> = seed.parse().map_err(|_| JoinError::NoToken)?;
        let ca = ca.parse().map_err(|_| JoinError::NoToken)?;
        Ok(Self::of(SecretBox::new(Box::new(seed.0)), ca))
    }

    fn of(seed: SecretBox<[u8; 32]>, ca: Base64<32>) -> Self {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed.expose_secret());
        Self { pair: pair.expect("any 32 bytes are a seed"), seed, ca }
    }

    /// Returns the text of the token, which is a secret.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}.{}.{}", Base64(*self.seed.expose_secret()), self.ca)
    }

    /// Returns the public key, which identifies the token in the cluster and is no secret.
    pub fn public_key(&self) -> Base64<32> {
        let key = self.pair.public_key().as_ref();
        Base64(key.try_into().expect("a key of Ed25519 has 32 bytes"))
    }

    /// Returns the command that registers the token for the node `name`.
    pub fn creation(&self, name: impl Into<String>, ttl: Duration) -> CreateJoinToken {
        let token = self.public_key();
        CreateJoinToken { token, name: name.into(), ttl_s: ttl.as_secs(), renews: false }
    }

    /// Creates the request of the node `name` for a certificate of `cluster`, with a new private key.
    ///
    /// # Errors
    /// When there are no random numbers.
    pub fn request(&self, cluster: &str, name: &str) -> Result<JoinRequest, JoinError> {
        JoinRequest::new(self, cluster, name)
    }

    /// Repeats a request whose answer may have been lost, with the same private key.
    ///
    /// # Errors
    /// When the key is invalid.
    pub fn request_again(
        &self,
        cluster: &str,
        name: &str,
        key_pem: &str,
    ) -> Result<JoinRequest, JoinError> {
        JoinRequest::with_key(self, cluster, name, key_pem)
    }

    pub(super) fn pair(&self) -> &Ed25519KeyPair {
        &self.pair
    }

    /// Returns the hash of the CA.
    pub(super) fn ca(&self) -> Base64<32> {
        self.ca
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("public_key", &self.public_key()).finish_non_exhaustive()
    }
}

//! The random secret of a session or a link, of which a program stores only the hash.

use catga_vocabulary::Fault;
use catga_vocabulary::secret_fields::serialize_password;
use serde::{Deserialize, Serialize, Serializer};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

/// The secret of a session or a link. Record its [`hash`](Self::hash), and find the session by that.
///
/// It follows the rules of a `Password`: it reaches the handler of its message, but no log and no disk. So an event, a
/// reply, a job or a saga with a token fails.
///
/// ```
/// use catga::http::SecretToken;
///
/// let token = SecretToken::random()?;
/// assert_eq!(format!("{token:?}"), "•••");
/// assert_eq!(SecretToken::from(token.expose()).hash(), token.hash());
/// # Ok::<(), catga::Fault>(())
/// ```
#[derive(Clone, Deserialize, ToSchema)]
#[serde(transparent)]
#[schema(value_type = String, format = Password, description = "A secret token, which is not stored")]
pub struct SecretToken(String);

impl SecretToken {
    /// Draws 256 bits from the operating system, and writes them as hexadecimal digits.
    ///
    /// # Errors
    /// When the operating system has no random numbers.
    pub fn random() -> Result<Self, Fault> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes)
            .map_err(|error| Fault::internal(format!("cannot draw a random token: {error}")))?;
        Ok(Self(hex::encode(bytes)))
    }

    /// The SHA-256 of the text, as hexadecimal digits. A fast hash is enough, since a random token cannot be guessed.
    pub fn hash(&self) -> String {
        hex::encode(Sha256::digest(&self.0))
    }

    /// Borrows the text, as for the link in a mail.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for SecretToken {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for SecretToken {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl std::fmt::Debug for SecretToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("•••")
    }
}

impl Serialize for SecretToken {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize_password(&self.0, serializer)
    }
}

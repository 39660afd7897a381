//! [`Password`], which is never stored. `hashing` makes its slow hashes.

#[cfg(feature = "passwords")]
mod hashing;

use std::fmt;

use catga_vocabulary::secret_fields::serialize_password;
use serde::{Deserialize, Serialize, Serializer};

use crate::Private;

/// A password in a command or a query. It reaches the handler, and nothing of it reaches the disk, not even a hash.
///
/// Clients send it as a string. Like a [`Private`] value, it appears in no log and no error. Only Catga can serialize it,
/// to pass the message to another node. So an event, a reply, a job or a saga with a password fails. An inbox
/// leaves such a message at its source, and waits.
///
/// A retry that differs only in its password gets the first answer. So a handler that checks a password takes no `Tx`,
/// unless its route sets a session cookie: such a route ignores idempotency keys.
/// With a `Tx`, each call with a password is refused, unless the command replies `()` or has the option `public_reply`.
///
/// A password travels as text through NATS and between applications, so use TLS there. An inbox leaves a message with a
/// password at its source; if it becomes a dead letter, that may store its body.
///
/// A field of a command that is called directly can change from `String` or `Private<String>` to `Password` without a
/// new version. The hashes of earlier commands stay in the journal. Pass only a hash to a saga, a job or an inbox.
///
/// ```
/// use catga::Password;
///
/// let password = Password::from("open sesame");
/// assert_eq!(format!("{password:?}"), "•••");
/// assert_eq!(password.expose(), "open sesame");
/// assert!(serde_json::to_string(&password).is_err());
/// ```
///
/// A client in Rust that writes its own JSON uses a `String` for the field.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
#[cfg_attr(
    feature = "http",
    derive(utoipa::ToSchema),
    schema(value_type = String, format = Password, description = "A password, which is not stored")
)]
pub struct Password(Private<String>);

impl Password {
    /// Hides `text`.
    pub fn new(text: impl Into<String>) -> Self {
        Self(Private::new(text.into()))
    }

    /// Borrows the text.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }
}

impl From<String> for Password {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

impl From<&str> for Password {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Password {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize_password(self.expose(), serializer)
    }
}

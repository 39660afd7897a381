//! Collects the options of a connection from URLs, credentials and settings, and checks its endpoints and its login.

pub(crate) mod urls;
mod variables;

use std::fmt;
use std::path::PathBuf;

use catga_tape::StoreError;

use self::urls::{Endpoint, Servers};
use crate::NatsConnection;

/// The NATS servers, and how to log in to them.
///
/// Invalid options are reported by [`connect`](Self::connect).
///
/// Each connection reads credentials and certificates again, and a corrected permission works within 30 s. A URL may
/// have a percent-encoded `user:password@` or `token@`. The client library fails if a CA file of the system is
/// unreadable. WebSockets, JetStream domains, `handshake_first` and monitoring over HTTPS are not supported.
///
/// After you lower the server's `max_payload` or the stream's `max_msg_size`, some commands may fail. Retry them with
/// the same key.
///
/// ```
/// use catga_nats_adapter::NatsOptions;
///
/// let options = NatsOptions::new("nats://shop:secret@a.example.com, b.example.com:4223").replicas(3);
/// assert_eq!(options.to_string(), "nats://a.example.com:4222,nats://b.example.com:4223");
/// ```
#[derive(Clone)]
pub struct NatsOptions {
    /// The servers, or the reason why the URLs are invalid.
    pub(crate) servers: Result<Servers, String>,
    /// Takes precedence over credentials in the URLs.
    login: Option<Login>,
    pub(crate) tls_ca: Option<PathBuf>,
    /// The certificate and its key.
    pub(crate) tls_identity: Option<(PathBuf, PathBuf)>,
    pub(crate) replicas: Option<usize>,
    pub(crate) max_bytes: Option<u64>,
    /// The monitoring ports, or the reason why the URLs are invalid.
    pub(crate) monitors: Result<Vec<Endpoint>, String>,
}

/// The credentials of a client. It has no `Debug`, because they are secret.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Login {
    User { name: String, password: String },
    Token(String),
    File(PathBuf),
}

impl NatsOptions {
    /// Options for the servers at `urls`, which are separated by commas: `host`, `host:port`, `nats://host:port`, or
    /// `tls://host:port`, which requires TLS. A URL may have `user:password@` or `token@` before its host.
    pub fn new(urls: impl AsRef<str>) -> Self {
        Self {
            servers: urls::servers(urls.as_ref()),
            login: None,
            tls_ca: None,
            tls_identity: None,
            replicas: None,
            max_bytes: None,
            monitors: Ok(Vec::new()),
        }
    }

    /// Logs in with a password.
    #[must_use]
    pub fn user(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.login = Some(Login::User { name: user.into(), password: password.into() });
        self
    }

    /// Logs in with a token.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.login = Some(Login::Token(token.into()));
        self
    }

    /// Logs in with a `.creds` file, which has the JWT and the key of a user. It is read again for each connection.
    #[must_use]
    pub fn credentials_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.login = Some(Login::File(path.into()));
        self
    }

    /// Requires TLS, and trusts the authorities in this PEM file instead of those of the system.
    #[must_use]
    pub fn tls_ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls_ca = Some(path.into());
        self
    }

    /// Requires TLS, and presents this certificate to the servers. Both files are in the PEM format.
    #[must_use]
    pub fn tls_identity(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.tls_identity = Some((certificate.into(), key.into()));
        self
    }

    /// Sets the number of servers that store a new stream, from 1 to 5. The default is 3 in a cluster, and 1 on a
    /// single server. Existing streams are not changed.
    #[must_use]
    pub fn replicas(mut self, replicas: usize) -> Self {
        self.replicas = Some(replicas);
        self
    }

    /// Limits the size of a new journal's stream, to at least 1 MiB. Some accounts require a limit. A full stream
    /// refuses new records and keeps the old ones. Existing streams are not changed.
    ///
    /// ```
    /// let options = catga_nats_adapter::NatsOptions::new("localhost").max_bytes(10 << 30);
    /// ```
    #[must_use]
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = Some(bytes);
        self
    }

    /// Sets the monitoring ports of the servers, such as `http://a:8222,http://b:8222`. Only these ports tell whether a
    /// server syncs a record before it acknowledges it. Without them the guarantees assume that it does not.
    #[must_use]
    pub fn monitor(mut self, urls: impl AsRef<str>) -> Self {
        self.monitors = urls::monitors(urls.as_ref());
        self
    }

    /// False if the options have no credentials and a server is on another machine. Any client that reaches such a
    /// server can then write to the journal.
    pub fn is_protected(&self) -> bool {
        self.login().is_some() || self.is_protected_without_login()
    }

    pub(crate) fn is_protected_without_login(&self) -> bool {
        // Invalid URLs reach no server, and `connect` reports them.
        let Ok(servers) = &self.servers else { return true };
        self.tls_identity.is_some() || servers.endpoints.iter().all(Endpoint::is_loopback)
    }

    /// Tries each server once, until one accepts the connection. It can be called on any thread and executor.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if no server can be reached. [`StoreError::Unusable`] if the options are invalid, or
    /// a server refuses them.
    ///
    /// # Cancel safety
    /// Dropping the future ends the attempt.
    pub async fn connect(&self) -> Result<NatsConnection, StoreError> {
        let invalid = self.servers.as_ref().err().or(self.monitors.as_ref().err());
        if let Some(reason) = invalid {
            return Err(StoreError::Unusable(reason.clone()));
        }
        if let Some(replicas) = self.replicas.filter(|replicas| !(1..=5).contains(replicas)) {
            let reason = format!(
                "a stream cannot have {replicas} replicas: set Nats__Replicas to 1, 3 or 5"
            );
            return Err(StoreError::Unusable(reason));
        }
        if let Some(bytes) = self.max_bytes.filter(|bytes| !(1 << 20..1 << 63).contains(bytes)) {
            return Err(StoreError::Unusable(format!(
                "a stream cannot have a limit of {bytes} bytes: set Nats__MaxBytes to a number of bytes, from 1048576"
            )));
        }
        NatsConnection::open(self.clone()).await
    }

    pub(crate) fn login(&self) -> Option<&Login> {
        self.login.as_ref().or_else(|| self.servers.as_ref().ok()?.login.as_ref())
    }

    pub(crate) fn endpoints(&self) -> &[Endpoint] {
        self.servers.as_ref().map_or(&[], |servers| &servers.endpoints)
    }

    pub(crate) fn requires_tls(&self) -> bool {
        self.tls_ca.is_some()
            || self.tls_identity.is_some()
            || self.endpoints().iter().any(|endpoint| endpoint.scheme == "tls")
    }
}

impl From<&str> for NatsOptions {
    fn from(urls: &str) -> Self {
        Self::new(urls)
    }
}

impl From<String> for NatsOptions {
    fn from(urls: String) -> Self {
        Self::new(urls)
    }
}

impl fmt::Display for NatsOptions {
    /// The URLs, without credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.servers.is_err() {
            return f.write_str("an invalid URL");
        }
        let urls: Vec<_> = self.endpoints().iter().map(Endpoint::to_string).collect();
        f.write_str(&urls.join(","))
    }
}

// Without credentials.
catga_host::format_as!(Debug for NatsOptions, |options| "NatsOptions({options})");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_server_needs_credentials_to_be_protected() {
        for local in ["localhost", "nats://127.0.0.1:1,[::1]"] {
            assert!(NatsOptions::new(local).is_protected(), "{local}");
        }
        let remote = NatsOptions::new("localhost, tls://nats.example.com");
        assert!(!remote.is_protected());
        assert!(!remote.clone().tls_ca("ca.pem").is_protected());
        assert!(remote.clone().tls_identity("node.pem", "node.key").is_protected());
        assert!(remote.token("secret").is_protected());
        assert!(NatsOptions::new("nats://app:secret@nats.example.com").is_protected());
    }
}

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt;
use rdkafka::ClientConfig;

use crate::login::Login;
use crate::tls::Tls;
use crate::{KafkaToken, KafkaTopic, properties};

const DEFAULT_PORT: u16 = 9092;

/// The properties of all clients.
const PROPERTIES: [(&str, &str); 6] = [
    ("client.id", "catga"),
    ("allow.auto.create.topics", "false"),
    ("enable.metrics.push", "false"),
    // A client reports that all brokers are down at most this often.
    ("reconnect.backoff.max.ms", "1000"),
    // A connection whose packets vanish is replaced after these times.
    ("socket.timeout.ms", "12000"),
    ("socket.connection.setup.timeout.ms", "10000"),
];

/// A Kafka cluster, for outboxes and inboxes. Catga creates no topics.
///
/// The build compiles librdkafka, and needs a C and a C++ compiler, make, bash, pkg-config and the headers of OpenSSL.
/// The program then needs the shared libraries of OpenSSL, and of zlib if the build has found it. So build without
/// `+crt-static`, for an image such as `debian:bookworm-slim` with `libssl3` and `ca-certificates`.
///
/// The adapter is tested against the mock cluster of librdkafka. Of SCRAM, only the first message is tested.
///
/// ```
/// use catga_kafka::Kafka;
///
/// let kafka = Kafka::new("kafka1:9093, kafka2:9093").tls().scram_sha512("shop", "secret");
/// let orders = kafka.topic("orders");
/// ```
#[derive(Clone)]
pub struct Kafka {
    /// Each as `host:port`.
    brokers: Result<Vec<String>, &'static str>,
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<Login>,
    pub(crate) message_bytes_max: usize,
    /// Those of the program, by their usual names.
    properties: BTreeMap<String, String>,
}

impl Kafka {
    /// The bootstrap brokers: `host:port`, separated by commas. An invalid one fails the start of the node.
    pub fn new(brokers: impl AsRef<str>) -> Self {
        let brokers = parse_brokers(brokers.as_ref());
        Self {
            brokers,
            tls: None,
            login: None,
            message_bytes_max: 1 << 20,
            properties: BTreeMap::new(),
        }
    }

    /// Uses TLS, with the CAs of the system.
    #[must_use]
    pub fn tls(mut self) -> Self {
        self.tls.get_or_insert_default();
        self
    }

    /// Uses TLS, and trusts only the CAs or self-signed certificates in this file. It is read again after a failure.
    ///
    /// It cannot pin a certificate that a CA has signed.
    #[must_use]
    pub fn tls_ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.get_or_insert_default().ca = Some(path.into());
        self
    }

    /// Uses TLS, with the client's certificate and key in these PEM files. They are read again after a failure.
    #[must_use]
    pub fn tls_identity(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.tls.get_or_insert_default().identity = Some((certificate.into(), key.into()));
        self
    }

    /// Logs in by SASL/PLAIN, which sends the password: use it with TLS.
    #[must_use]
    pub fn sasl_plain(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.sasl("PLAIN", user.into(), password.into())
    }

    /// Logs in by SASL/SCRAM-SHA-256.
    #[must_use]
    pub fn scram_sha256(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.sasl("SCRAM-SHA-256", user.into(), password.into())
    }

    /// Logs in by SASL/SCRAM-SHA-512.
    #[must_use]
    pub fn scram_sha512(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.sasl("SCRAM-SHA-512", user.into(), password.into())
    }

    /// Logs in by SASL/OAUTHBEARER, which sends a token: use it with TLS.
    ///
    /// Each client of a bridge calls `token` when it is created, and when four fifths of a lifetime have passed. A call
    /// runs on the program's runtime, for at most ten seconds. Its error is shown to operators.
    ///
    /// It cannot send the SASL extensions that Confluent Cloud demands.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use catga_kafka::{Kafka, KafkaToken};
    ///
    /// # async fn ask_the_issuer() -> std::io::Result<(String, u64)> { Ok((String::new(), 300)) }
    /// let kafka = Kafka::new("kafka:9093").tls().oauth_bearer(|| async {
    ///     let (token, expires_in) = ask_the_issuer().await?;
    ///     Ok(KafkaToken::new(token, Duration::from_secs(expires_in)))
    /// });
    /// ```
    #[must_use]
    pub fn oauth_bearer<F>(self, token: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<KafkaToken, Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        Self { login: Some(Login::Bearer(Arc::new(move || token().boxed()))), ..self }
    }

    /// Limits the size of a published record, by default to 1 MiB. A larger record becomes a dead letter.
    #[must_use]
    pub fn message_bytes_max(self, bytes: usize) -> Self {
        Self { message_bytes_max: bytes, ..self }
    }

    /// Sets a [property of librdkafka](https://github.com/confluentinc/librdkafka/blob/master/CONFIGURATION.md) in all
    /// clients, such as `client.id` or `compression.type`.
    ///
    /// The node does not start if the property is unknown, has a method of its own, or carries a guarantee of the
    /// bridges, as `acks` and `isolation.level` do.
    #[must_use]
    pub fn property(mut self, name: &str, value: impl Into<String>) -> Self {
        self.properties.insert(properties::usual_name(name.trim()).to_owned(), value.into());
        self
    }

    /// A topic, for an outbox or an inbox.
    pub fn topic(&self, name: &str) -> KafkaTopic {
        KafkaTopic::new(self.clone(), name.trim().to_owned())
    }

    fn sasl(self, mechanism: &'static str, user: String, password: String) -> Self {
        Self { login: Some(Login::Password { mechanism, user, password }), ..self }
    }

    /// The properties of a client that has these `own` ones. Blocks while it reads the TLS files.
    ///
    /// # Errors
    /// When the brokers, the TLS files or the properties of the program are invalid.
    pub(crate) fn config(&self, own: &[(&str, &str)]) -> Result<ClientConfig, String> {
        // Otherwise OpenSSL frees its state when the process exits, while threads of librdkafka still use it.
        openssl_sys::init();
        let mut config: ClientConfig = PROPERTIES
            .iter()
            .chain(own)
            .map(|&(name, value)| (name.into(), value.into()))
            .collect();
        let protocol = match (&self.tls, &self.login) {
            (None, None) => "plaintext",
            (None, Some(_)) => "sasl_plaintext",
            (Some(_), None) => "ssl",
            (Some(_), Some(_)) => "sasl_ssl",
        };
        config
            .set("bootstrap.servers", self.brokers.clone()?.join(","))
            .set("security.protocol", protocol);
        if let Some(tls) = &self.tls {
            tls.configure(&mut config)?;
        }
        if let Some(login) = &self.login {
            login.configure(&mut config);
        }
        for (name, value) in &self.properties {
            properties::check(name, value, self.tls.is_some())?;
            config.set(name, value);
        }
        Ok(config)
    }
}

/// Errors never quote the text, which may contain a password.
fn parse_brokers(text: &str) -> Result<Vec<String>, &'static str> {
    let is_separator = |c: char| c.is_whitespace() || ",\"'".contains(c);
    let brokers = catga_host::trimmed(text).split(is_separator).filter(|broker| !broker.is_empty());
    let brokers = brokers.map(|broker| {
        let (scheme, address) = broker.split_once("://").unwrap_or(("kafka", broker));
        if !["kafka", "plaintext", "tcp"].iter().any(|plain| scheme.eq_ignore_ascii_case(plain)) {
            return Err(
                "a broker must be `host:port`; for TLS and SASL, call the methods of `Kafka`",
            );
        }
        let address = address.trim_end_matches('/');
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !address.ends_with(']') => (host, port.parse().unwrap_or(0)),
            _ => (address, DEFAULT_PORT),
        };
        let is_name = !host.is_empty() && !host.contains(['@', '/']);
        if is_name && port != 0 && (host.starts_with('[') || !host.contains(':')) {
            Ok(format!("{host}:{port}"))
        } else {
            Err("a broker must be `host:port`, such as `kafka:9092`")
        }
    });
    let brokers = brokers.collect::<Result<Vec<_>, _>>()?;
    if brokers.is_empty() { Err("it has no broker, such as `kafka:9092`") } else { Ok(brokers) }
}

impl fmt::Display for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.brokers {
            Ok(brokers) => f.write_str(&brokers.join(",")),
            Err(_) => f.write_str("invalid brokers"),
        }
    }
}

/// Without the password.
impl fmt::Debug for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kafka({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_read_as_people_type_them() {
        let kafka = Kafka::new("\u{feff}\"a, PLAINTEXT://b:1/ ,[::1],[::1]:2,\"\r\n");
        assert_eq!(kafka.to_string(), "a:9092,b:1,[::1]:9092,[::1]:2");
        for wrong in ["", ",", "a:port", "a:0", ":1", "SASL_SSL://a:1", "ann:secret@a:1", "::1"] {
            assert!(parse_brokers(wrong).is_err(), "{wrong}");
        }
    }
}

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use catga_broker::Unavailable;
use rskafka::BackoffConfig;
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};

use crate::KafkaTopic;
use crate::tls::Tls;

const DEFAULT_PORT: u16 = 9092;

/// The client retries only briefly, such as after a leader change. The bridge handles and reports longer outages.
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(50),
    max_backoff: Duration::from_millis(200),
    base: 2.0,
    deadline: Some(Duration::from_millis(300)),
};

/// A Kafka cluster, for outboxes and inboxes. Catga creates no topics.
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
    tls: Option<Tls>,
    sasl: Option<SaslConfig>,
    pub(crate) message_bytes_max: usize,
}

impl Kafka {
    /// The bootstrap brokers: `host:port`, separated by commas. An invalid one fails the start of the node.
    pub fn new(brokers: impl AsRef<str>) -> Self {
        let brokers = parse_brokers(brokers.as_ref());
        Self { brokers, tls: None, sasl: None, message_bytes_max: 1 << 20 }
    }

    /// Uses TLS, with the CAs of the system.
    #[must_use]
    pub fn tls(mut self) -> Self {
        self.tls.get_or_insert_default();
        self
    }

    /// Uses TLS, with only the CAs in this PEM file. It is read for each connection.
    #[must_use]
    pub fn tls_ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.get_or_insert_default().ca = Some(path.into());
        self
    }

    /// Uses TLS, with the client's certificate and key in these PEM files. They are read for each connection.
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
        self.sasl(SaslConfig::Plain, user.into(), password.into())
    }

    /// Logs in by SASL/SCRAM-SHA-256.
    #[must_use]
    pub fn scram_sha256(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.sasl(SaslConfig::ScramSha256, user.into(), password.into())
    }

    /// Logs in by SASL/SCRAM-SHA-512.
    #[must_use]
    pub fn scram_sha512(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.sasl(SaslConfig::ScramSha512, user.into(), password.into())
    }

    /// Limits the size of a published record, by default to 1 MiB. A larger record becomes a dead letter.
    #[must_use]
    pub fn message_bytes_max(self, bytes: usize) -> Self {
        Self { message_bytes_max: bytes, ..self }
    }

    /// A topic, for an outbox or an inbox.
    pub fn topic(&self, name: &str) -> KafkaTopic {
        let (name, first_offsets) = (name.trim().to_owned(), BTreeMap::new());
        KafkaTopic { cluster: self.clone(), name, first_offsets }
    }

    fn sasl(
        self,
        mechanism: fn(Credentials) -> SaslConfig,
        user: String,
        password: String,
    ) -> Self {
        Self { sasl: Some(mechanism(Credentials::new(user, password))), ..self }
    }

    /// # Errors
    /// When the brokers or the TLS files are invalid.
    pub(crate) fn builder(&self) -> Result<ClientBuilder, String> {
        let builder = ClientBuilder::new(self.brokers.clone()?);
        let mut builder = builder.client_id("catga").backoff_config(BACKOFF);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(tls.config()?.into());
        }
        if let Some(sasl) = &self.sasl {
            builder = builder.sasl_config(sasl.clone());
        }
        Ok(builder)
    }

    pub(crate) async fn connect(&self) -> Result<Client, Unavailable> {
        self.builder().map_err(Unavailable::new)?.build().await.map_err(Unavailable::new)
    }
}

/// Errors never quote the text, which may contain a password.
fn parse_brokers(text: &str) -> Result<Vec<String>, &'static str> {
    let is_separator = |c: char| c.is_whitespace() || ",\"'\u{feff}".contains(c);
    let brokers = text.split(is_separator).filter(|broker| !broker.is_empty());
    let brokers = brokers.map(|broker| {
        let (scheme, address) = broker.split_once("://").unwrap_or(("kafka", broker));
        if !["kafka", "plaintext", "tcp"].iter().any(|plain| scheme.eq_ignore_ascii_case(plain)) {
            return Err(
                "a broker must be `host:port`; for TLS and SASL, call the methods of `Kafka`",
            );
        }
        let address = address.trim_end_matches('/');
        let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
            Some((host, port)) => (host, port.parse().unwrap_or(0)),
            None => (address, DEFAULT_PORT),
        };
        let is_name = !host.is_empty() && !host.contains(['@', '/']);
        match is_name && port != 0 && (host.starts_with('[') || !host.contains(':')) {
            true => Ok(format!("{host}:{port}")),
            false => Err("a broker must be `host:port`, such as `kafka:9092`"),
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

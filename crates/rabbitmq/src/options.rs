use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use catga_broker::Unavailable;
use catga_host::pem;
use lapin::tcp::{OwnedIdentity, OwnedTLSConfig};
use lapin::types::ShortString;
use lapin::uri::{AMQPScheme, AMQPUri};
use lapin::{Channel, Connection};

use crate::{RabbitExchange, RabbitQueue, socket};

/// The heartbeat interval in seconds. A connection counts as broken after two missed heartbeats.
const HEARTBEAT: u16 = 10;

const CONNECT_TIMEOUT_MS: u64 = 10_000;

/// A RabbitMQ server, for outboxes and inboxes. Catga declares no exchanges, queues or bindings.
///
/// ```
/// use catga_rabbitmq::RabbitMq;
///
/// let rabbit = RabbitMq::new("amqps://mq/shop").user("orders", "secret").tls_ca("ca.pem");
/// let (events, commands) = (rabbit.exchange("events"), rabbit.queue("commands"));
/// ```
#[derive(Clone)]
pub struct RabbitMq {
    /// None if the URL is invalid.
    url: Option<AMQPUri>,
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
}

/// A channel, and the connection that closes when this is dropped.
pub(crate) struct Link {
    pub(crate) channel: Channel,
    pub(crate) connection: Connection,
}

impl RabbitMq {
    /// The server at `amqp://user:password@host:port/vhost`, or at `amqps://…` with TLS. All but the host are
    /// optional. An invalid URL fails the start of the node.
    pub fn new(url: impl AsRef<str>) -> Self {
        let url = url.as_ref().trim_start_matches('\u{feff}').trim().trim_matches(['"', '\'']);
        let scheme = if url.contains("://") { "" } else { "amqp://" };
        // The client would take a URL without a host for localhost.
        let has_host = url.rsplit("://").next().is_some_and(|rest| !rest.is_empty());
        let url = format!("{scheme}{url}").parse().ok().filter(|_| has_host).map(with_defaults);
        Self { url, ca: None, identity: None }
    }

    /// Sets the user, in place of that of the URL. The default is `guest`.
    #[must_use]
    pub fn user(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        if let Some(url) = &mut self.url {
            let login = &mut url.authority.userinfo;
            (login.username, login.password) = (user.into(), password.into());
        }
        self
    }

    /// Trusts the CAs in this PEM file besides those of the system. It is read for each connection.
    #[must_use]
    pub fn tls_ca(self, path: impl Into<PathBuf>) -> Self {
        Self { ca: Some(path.into()), ..self }
    }

    /// Sets the PEM files of the client's certificate and key. They are read for each connection.
    #[must_use]
    pub fn tls_identity(self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { identity: Some((certificate.into(), key.into())), ..self }
    }

    /// For an outbox: an exchange. The routing key is the route of the message.
    pub fn exchange(&self, name: &str) -> RabbitExchange {
        RabbitExchange { server: self.clone(), name: name.trim().to_owned() }
    }

    /// For an inbox, or for an outbox with one receiver: a queue.
    pub fn queue(&self, name: &str) -> RabbitQueue {
        RabbitQueue {
            server: self.clone(),
            name: name.trim().to_owned(),
            was_stream: Arc::default(),
        }
    }

    /// Checks the options, and the name of an exchange or a queue.
    pub(crate) fn check(&self, name: &str) -> Result<(), String> {
        self.settings()?;
        match name.len() {
            1..=255 => Ok(()),
            _ => Err(format!("the name {name:?} must have 1 to 255 bytes")),
        }
    }

    /// Makes one attempt to connect. Also returns `name` as an AMQP short string.
    pub(crate) async fn connect(&self, name: &str) -> Result<(Link, ShortString), Unavailable> {
        let name = ShortString::try_new(name).map_err(Unavailable::new)?;
        let (url, tls) = self.settings().map_err(Unavailable::new)?;
        let connection = socket::connect(url, tls).await.map_err(Unavailable::new)?;
        let channel = connection.create_channel().await.map_err(Unavailable::new)?;
        Ok((Link { channel, connection }, name))
    }

    fn settings(&self) -> Result<(AMQPUri, OwnedTLSConfig), String> {
        // Without the URL, which may have a password.
        let url = self.url.clone().ok_or(
            "its URL is not like `amqp://user:password@host:5672/vhost`; in a password, write `@` as `%40`, `/` as \
             `%2F` and `#` as `%23`",
        )?;
        if url.scheme == AMQPScheme::AMQP && (self.ca.is_some() || self.identity.is_some()) {
            return Err("it has TLS files, so its URL must begin with `amqps://`".to_owned());
        }
        // The client parses the files too, but its errors do not name them.
        let mut tls = OwnedTLSConfig::default();
        if let Some(ca) = &self.ca {
            pem::read_certificates(ca)?;
            tls.cert_chain = Some(pem::read(ca)?);
        }
        if let Some((certificate, key)) = &self.identity {
            pem::read_certificates(certificate)?;
            pem::read_private_key(key)?;
            let (pem, key) = (pem::read(certificate)?.into(), pem::read(key)?.into());
            tls.identity = Some(OwnedIdentity::PKCS8 { pem, key });
        }
        Ok((url, tls))
    }
}

fn with_defaults(mut url: AMQPUri) -> AMQPUri {
    // A URL that ends with a slash has the empty virtual host, which RabbitMQ does not have.
    if url.vhost.is_empty() {
        "/".clone_into(&mut url.vhost);
    }
    url.query.heartbeat.get_or_insert(HEARTBEAT);
    url.query.connection_timeout.get_or_insert(CONNECT_TIMEOUT_MS);
    url
}

/// Without the user and the password.
impl fmt::Display for RabbitMq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(AMQPUri { scheme, authority, vhost, .. }) = &self.url else {
            return f.write_str("an invalid URL");
        };
        let scheme = if *scheme == AMQPScheme::AMQPS { "amqps" } else { "amqp" };
        write!(f, "{scheme}://{}:{}", authority.host, authority.port)?;
        if vhost == "/" { Ok(()) } else { write!(f, "/{vhost}") }
    }
}

impl fmt::Debug for RabbitMq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RabbitMq({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_type_them() {
        for (url, shown) in [
            ("mq", "amqp://mq:5672"),
            (" \"AMQP://ann:secret@mq:1/\"\r\n", "amqp://mq:1"),
            ("\u{feff}amqps://mq/shop", "amqps://mq:5671/shop"),
            ("amqp://mq/%2f", "amqp://mq:5672"),
        ] {
            assert_eq!(RabbitMq::new(url).to_string(), shown);
        }
        for url in ["", "amqp://", "http://mq", "amqp://ann:sec/ret@mq", "amqp://mq:port"] {
            let error = RabbitMq::new(url).check("orders").expect_err(url);
            assert!(error.contains("its URL") && !error.contains("sec"), "{error}");
        }
        let error = RabbitMq::new("mq").tls_ca("ca.pem").check("orders").expect_err("no TLS");
        assert!(error.contains("amqps://"), "{error}");
    }
}

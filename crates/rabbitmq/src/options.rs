use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use catga_broker::Unavailable;
use catga_host::tls_client::TlsClient;
use lapin::tcp::RustlsConnector;
use lapin::types::ShortString;
use lapin::uri::{AMQPScheme, AMQPUri};
use lapin::{Channel, Connection};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::alarm::Alarm;
use crate::{RabbitExchange, RabbitQueue, socket, urls};

/// A RabbitMQ server or cluster, for outboxes and inboxes. Catga declares no exchanges, queues or bindings.
///
/// Published messages are persistent, mandatory and confirmed. The routing key is the name of the event. Attributes
/// have both prefixes, `cloudEvents_` and `ce-`. The properties `message-id`, `type` and `correlation-id` are set and
/// read.
///
/// - Each lost connection counts against the `delivery-limit` of a quorum queue, which is 20 by default. After 15
///   deliveries, an inbox keeps the message as a dead letter. With a lower limit, give the queue a dead letter
///   exchange.
/// - An event for which no queue is bound is a dead letter. If you expect such events, add an alternate exchange.
/// - A full queue with `reject-publish` stops the outbox. The other queues of that exchange get a copy for each
///   attempt.
/// - On RabbitMQ 4.2.6 and 4.3.0, an outbox needs the permission `configure`.
///
/// The failover between the nodes of a cluster is tested only against one server with several addresses.
///
/// ```
/// use catga_rabbitmq::RabbitMq;
///
/// let rabbit = RabbitMq::new("amqps://mq1,mq2/shop").user("orders", "secret").tls_ca("ca.pem");
/// let events = rabbit.exchange("events");
/// let commands = rabbit.queue("commands");
/// ```
#[derive(Clone)]
pub struct RabbitMq {
    /// One for each host.
    urls: Result<Vec<AMQPUri>, &'static str>,
    /// Counts the attempts to connect, each of which goes to the next host.
    attempts: Arc<AtomicUsize>,
    pub(crate) alarm: Arc<Alarm>,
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
    ///
    /// For the nodes of a cluster, name several hosts, as in `amqp://user:password@a:5672,b:5672/vhost`, or several
    /// URLs. Separate them by commas or semicolons. A bridge begins with the first, and takes the next after a failure.
    ///
    /// `?connection_timeout=MILLISECONDS` and `?heartbeat=SECONDS` in the URL set how soon a bridge tries the next
    /// host. Options of TLS in the URL, such as `cacertfile`, are not read: use [`tls_ca`](Self::tls_ca) and
    /// [`tls_identity`](Self::tls_identity).
    pub fn new(url: impl AsRef<str>) -> Self {
        Self {
            urls: urls::parse(url.as_ref()),
            attempts: Arc::default(),
            alarm: Arc::default(),
            ca: None,
            identity: None,
        }
    }

    /// Sets the user, in place of that of the URL. The default is `guest`.
    #[must_use]
    pub fn user(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        let user = user.into();
        let password = password.into();
        for url in self.urls.iter_mut().flatten() {
            let login = &mut url.authority.userinfo;
            login.username = user.clone();
            login.password = password.clone();
        }
        self
    }

    /// Trusts the CAs in this file, or the server's own certificate, besides the CAs of the system. It is read for each
    /// connection.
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
        RabbitExchange { server: self.for_bridge(), name: name.trim().to_owned() }
    }

    /// For an inbox, or for an outbox with one receiver: a queue.
    ///
    /// A compressed body needs `Inbox::map`, which finds `content-encoding` among the headers.
    pub fn queue(&self, name: &str) -> RabbitQueue {
        RabbitQueue {
            server: self.for_bridge(),
            name: name.trim().to_owned(),
            was_stream: Arc::default(),
        }
    }

    /// Checks the options, and the name of an exchange or a queue.
    pub(crate) fn check(&self, name: &str) -> Result<(), String> {
        self.tls(self.urls()?)?;
        match name.len() {
            1..=255 => Ok(()),
            _ => Err(format!("the name {name:?} must have 1 to 255 bytes")),
        }
    }

    /// Makes one attempt to connect to each host, until one succeeds. Also returns `name` as an AMQP short string.
    pub(crate) async fn connect(&self, name: &str) -> Result<(Link, ShortString), Unavailable> {
        let name = ShortString::try_new(name).map_err(Unavailable::new)?;
        let urls = self.urls().map_err(Unavailable::new)?;
        let this = self.clone();
        let tls = spawn_blocking(move || this.tls(this.urls()?)).await.map_err(Unavailable::new)?;
        let tls = tls.map_err(Unavailable::new)?;
        let first = self.attempts.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for attempt in first..first + urls.len() {
            // Also after a success: a node that is cut off from its cluster accepts connections, and fails later.
            self.attempts.store(attempt + 1, Ordering::Relaxed);
            let url = &urls[attempt % urls.len()];
            let limit = url.query.connection_timeout().unwrap_or(Duration::MAX);
            let why = match timeout(limit, Link::open(url.clone(), tls.clone())).await {
                Ok(Ok(link)) => return Ok((link, name)),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no answer within {limit:?}"),
            };
            failures.push(if urls.len() > 1 { format!("{}: {why}", address(url)) } else { why });
        }
        // The same outage has the same text, whichever host was first.
        failures.sort();
        Err(Unavailable::new(failures.join("; ")))
    }

    /// A copy that begins with the first host.
    fn for_bridge(&self) -> Self {
        Self { attempts: Arc::default(), alarm: Arc::default(), ..self.clone() }
    }

    /// At least one.
    fn urls(&self) -> Result<&[AMQPUri], &'static str> {
        self.urls.as_deref().map_err(|why| *why)
    }

    /// The setups of TLS to try in turn; none without TLS. Blocks.
    fn tls(&self, urls: &[AMQPUri]) -> Result<Vec<RustlsConnector>, String> {
        if urls[0].scheme == AMQPScheme::AMQP {
            return if self.ca.is_some() || self.identity.is_some() {
                Err("it has TLS files, so its URL must begin with `amqps://`".to_owned())
            } else {
                Ok(Vec::new())
            };
        }
        let identity = self.identity.as_ref().map(|(certificate, key)| (&**certificate, &**key));
        let client = TlsClient::new().identity(identity);
        let own = client.clone().ca(self.ca.as_deref()).load()?;
        // The system may have no CAs.
        let system = self.ca.as_ref().and_then(|_| client.load().ok());
        Ok([own].into_iter().chain(system).map(RustlsConnector::from).collect())
    }
}

impl Link {
    async fn open(url: AMQPUri, tls: Vec<RustlsConnector>) -> lapin::Result<Self> {
        let connection = socket::connect(url, tls).await?;
        Ok(Self { channel: connection.create_channel().await?, connection })
    }
}

fn address(url: &AMQPUri) -> String {
    format!("{}:{}", url.authority.host, url.authority.port)
}

/// Without the user and the password.
const HIDDEN: &str = "a URL whose virtual host has `@` (in a password, write `/` as `%2F`)";

impl fmt::Display for RabbitMq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ok(urls @ [AMQPUri { scheme, vhost, .. }, ..]) = self.urls() else {
            return f.write_str("an invalid URL");
        };
        // Its host and its virtual host may be parts of a password with `/`.
        if vhost.contains('@') {
            return f.write_str(HIDDEN);
        }
        write!(f, "{scheme}://{}", Vec::from_iter(urls.iter().map(address)).join(","))?;
        if vhost == "/" { Ok(()) } else { write!(f, "/{vhost}") }
    }
}

catga_host::format_as!(Debug for RabbitMq, |rabbit| "RabbitMq({rabbit})");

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
            ("a:1, b,", "amqp://a:1,b:5672"),
            ("amqps://ann:sec,r;et@a:1,b/shop?heartbeat=5", "amqps://a:1,b:5671/shop"),
            ("amqp://ann:secret@a/shop; amqp://bob:secret@b:2/shop", "amqp://a:5672,b:2/shop"),
            ("amqp://mq/a,b", "amqp://mq:5672/a,b"),
            ("amqp://ann:s@e/cret@mq", HIDDEN),
            ("amqp://ann:12/secret@mq", HIDDEN),
        ] {
            assert_eq!(RabbitMq::new(url).to_string(), shown);
        }
        let one = ["", "amqp://", "http://mq", "amqp://ann:sec/ret@mq", "amqp://mq:port"];
        let several =
            [",", "a,b:port", "amqps://a,amqp://b", "amqp://a/x,amqp://b", "a/x,ann:secret@b/x"];
        RabbitMq::new("amqp://mq:5672/team@shop").check("orders").expect("a virtual host");
        for url in one.into_iter().chain(several).chain(["amqp://ann:1@2?secret@mq"]) {
            let error = RabbitMq::new(url).check("orders").expect_err(url);
            assert!(error.contains("its URL") && !error.contains("sec"), "{error}");
        }
        let error = RabbitMq::new("mq").tls_ca("ca.pem").check("orders").expect_err("no TLS");
        assert!(error.contains("amqps://"), "{error}");
    }
}

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::config::{SslMode, SslNegotiation};

use super::ConnectError;
use super::login::Login;
use super::wire::{Established, Facts, Wire};
use crate::location::Location;
use crate::reason::reason;
use crate::session::Session;
use crate::tls::{Channel, Mode, Tls};

/// The code of the message `CancelRequest`.
const CANCEL: u32 = 80_877_102;

/// Tells the role of a server, and the process that runs the statement.
const ROLE: &str = "select current_setting('transaction_read_only'), pg_backend_pid()";

/// The index of a host, and one of its addresses unless it is a Unix socket.
pub(super) type Target = (usize, Option<IpAddr>);

/// Connects to one address.
pub(super) struct Connector {
    pub(super) location: Arc<Location>,
    tls: Tls,
}

/// What it takes to cancel a statement of a session.
pub(crate) struct Ticket {
    target: Target,
    is_encrypted: bool,
    key: Vec<u8>,
}

impl Connector {
    /// Reads the certificates. Blocks.
    pub(super) fn new(location: Arc<Location>) -> Result<Self, String> {
        Ok(Self { tls: Tls::load(&location.tls)?, location })
    }

    /// Logs in. The modes `allow` and `prefer` try again with or without TLS if the server refuses their first choice.
    pub(super) async fn connect(
        &self,
        target: Target,
        needs_primary: bool,
    ) -> Result<Session, ConnectError> {
        let mode = if target.1.is_some() { self.location.tls.mode } else { Mode::Disable };
        let first = match self.channel(target, mode >= Mode::Prefer).await {
            Ok(channel) => {
                let is_encrypted = channel.is_encrypted;
                match self.log_in(channel, target, needs_primary).await {
                    Err(error @ ConnectError::Server(_)) if mode == Mode::Allow => error,
                    // Only for a rule of pg_hba.conf. libpq would also send a mistyped password again, unencrypted.
                    Err(error)
                        if mode == Mode::Prefer && is_encrypted && error.code() == "28000" =>
                    {
                        error
                    }
                    result => return result,
                }
            }
            Err(error @ ConnectError::Tls(_)) if mode == Mode::Prefer => {
                let server = &self.location;
                tracing::warn!(%server, %error, "TLS to PostgreSQL fails, so `sslmode=prefer` goes without it");
                error
            }
            Err(error) => return Err(error),
        };
        let channel = self.channel(target, mode == Mode::Allow).await?;
        match self.log_in(channel, target, needs_primary).await {
            Err(error) if error.code() == "28000" => Err(first),
            result => result,
        }
    }

    /// Waits until the server has closed the connection, as libpq does: a pooler drops the request of a client that
    /// has left.
    pub(super) async fn cancel(&self, ticket: &Ticket) -> Result<(), ConnectError> {
        let Channel { mut socket, .. } = self.channel(ticket.target, ticket.is_encrypted).await?;
        let length = ticket.key.len() as u32 + 8;
        socket
            .write_all(&[&length.to_be_bytes()[..], &CANCEL.to_be_bytes(), &ticket.key].concat())
            .await?;
        socket.flush().await?;
        let _ = socket.read_u8().await;
        Ok(())
    }

    async fn channel(
        &self,
        (index, address): Target,
        with_tls: bool,
    ) -> Result<Channel, ConnectError> {
        let Location { hosts, socket, tls, .. } = &*self.location;
        let host = &hosts[index];
        let Some(address) = address else {
            return socket.connect_unix(host).await.map(Channel::plain);
        };
        let socket = socket.connect_tcp((address, host.port).into()).await?;
        if with_tls {
            Box::pin(self.tls.begin(socket, (&host.name, address), tls)).await
        } else {
            Ok(Channel::plain(socket))
        }
    }

    async fn log_in(
        &self,
        channel: Channel,
        target: Target,
        needs_primary: bool,
    ) -> Result<Session, ConnectError> {
        let location = &self.location;
        let mut config = location.login.clone();
        config.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
        let password = location.passwords.of(&location.hosts[target.0]);
        let missing = password.map(|password| config.password(password)).err();
        let is_encrypted = channel.is_encrypted;
        let facts = Arc::<Facts>::default();
        let wire = Wire::new(channel, Login::new(location.methods.clone(), missing), facts.clone());
        let (client, mut connection) = Box::pin(config.connect_raw(wire, Established)).await?;
        let end = Arc::new(OnceLock::new());
        let why = end.clone();
        tokio::spawn(async move {
            // Store the reason before the connection is dropped, which fails the pending requests that read it.
            if let Err(error) = (&mut connection).await {
                let _ = why.set(reason(&error));
            }
        });
        let messages = client.simple_query(ROLE).await?;
        let value = |column: usize| {
            messages.iter().find_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.try_get(column).ok()?,
                _ => None,
            })
        };
        if needs_primary && value(0) == Some("on") {
            return Err(ConnectError::ReadOnly);
        }
        // A pooler makes up the key, since no process of the server belongs to its client.
        let key = facts.key.get().cloned().unwrap_or_default();
        let process = key.first_chunk().map(|id| i32::from_be_bytes(*id).to_string());
        let is_pooled = location.is_pooled || process.as_deref() != value(1);
        let _ = facts.is_pooled.set(is_pooled);
        Ok(Session::new(client, end, Ticket { target, is_encrypted, key }, is_pooled))
    }
}

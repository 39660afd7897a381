use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::ConnectError;
use crate::location::{Host, Parameters};

/// The default of `connect_timeout`. libpq has none, but a node must get to the next host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);

/// The time between keepalive probes, of which [`KEEPALIVE_COUNT`] may fail.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_COUNT: u32 = 3;

/// A connection of any kind, so that the driver is compiled once.
pub(crate) type Socket = Box<dyn Stream>;

/// The traits of a [`Socket`].
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The parameters that are about sockets.
#[derive(Debug)]
pub(crate) struct SocketSettings {
    pub(crate) connect_timeout: Duration,
    keepalive: Option<TcpKeepalive>,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has this option"))]
    user_timeout: Duration,
    /// The user as whom a server must run behind a Unix socket.
    peer: Option<String>,
}

impl SocketSettings {
    pub(crate) fn new(given: &Parameters) -> Result<Self, String> {
        // As in libpq, zero stands for the default.
        let positive = |keyword| {
            Ok::<_, String>(
                given.number(keyword)?.filter(|number| *number > 0).map(i32::unsigned_abs),
            )
        };
        let time = |keyword, unit: Duration, default| {
            Ok::<_, String>(positive(keyword)?.map_or(default, |count| unit * count))
        };
        let second = Duration::from_secs(1);
        let milli = Duration::from_millis(1);
        let keepalive = TcpKeepalive::new()
            .with_time(time("keepalives_idle", second, KEEPALIVE_IDLE)?)
            .with_interval(time("keepalives_interval", second, KEEPALIVE_INTERVAL)?)
            .with_retries(positive("keepalives_count")?.unwrap_or(KEEPALIVE_COUNT));
        let silence = KEEPALIVE_IDLE + KEEPALIVE_INTERVAL * KEEPALIVE_COUNT;
        Ok(Self {
            connect_timeout: time("connect_timeout", second, CONNECT_TIMEOUT)?,
            keepalive: (given.number("keepalives")? != Some(0)).then_some(keepalive),
            user_timeout: time("tcp_user_timeout", milli, silence)?,
            peer: given.text("requirepeer")?.map(ToOwned::to_owned),
        })
    }

    /// The limit for one address: one timeout for connecting, and one for the login.
    pub(super) fn login_timeout(&self) -> Duration {
        self.connect_timeout * 2
    }

    pub(super) async fn connect_tcp(&self, address: SocketAddr) -> io::Result<Socket> {
        let stream = timeout(self.connect_timeout, TcpStream::connect(address)).await;
        let stream = stream.map_err(|_| io::Error::other("connection timed out"))??;
        stream.set_nodelay(true)?;
        let options = SockRef::from(&stream);
        #[cfg(target_os = "linux")]
        options.set_tcp_user_timeout(Some(self.user_timeout))?;
        if let Some(keepalive) = &self.keepalive {
            options.set_tcp_keepalive(keepalive)?;
        }
        Ok(Box::new(stream))
    }

    #[cfg(unix)]
    pub(super) async fn connect_unix(&self, host: &Host) -> Result<Socket, ConnectError> {
        // tokio takes a leading NUL for the abstract namespace.
        let directory =
            host.name.strip_prefix('@').map_or(host.name.clone(), |name| format!("\0{name}"));
        let path = format!("{directory}/.s.PGSQL.{}", host.port);
        let stream = tokio::net::UnixStream::connect(path).await?;
        if let Some(peer) = &self.peer {
            let id = stream.peer_cred()?.uid();
            let users = std::fs::read_to_string("/etc/passwd")?;
            let of_peer = users.lines().find_map(|line| line.strip_prefix(peer)?.strip_prefix(':'));
            if of_peer.and_then(|fields| fields.split(':').nth(1)) != Some(&id.to_string()) {
                return Err(ConnectError::Login(format!(
                    "the server runs as the user {id}, and /etc/passwd has no such id for `requirepeer`"
                )));
            }
        }
        Ok(Box::new(stream))
    }

    #[cfg(not(unix))]
    pub(super) async fn connect_unix(&self, _: &Host) -> Result<Socket, ConnectError> {
        Err(ConnectError::NoAnswer("this system has no Unix sockets".to_owned()))
    }
}

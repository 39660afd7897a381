//! Switches from a frozen server of a cluster to one that answers. The client library takes many seconds to detect the
//! first, and to find the second.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_nats::{ReconnectToServer, Server, ServerInfo};
use futures_util::future::select_ok;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::link::Link;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// After so many checks without a byte from the server, the client reconnects.
const SILENT_MAX: u64 = 5;

/// A ping waits behind all that was sent before, so that many bytes permit one more check. The client counts each twice.
const BYTES_PER_CHECK: u64 = 512 << 10;

const GREETING_WAIT: Duration = Duration::from_secs(1);

/// The connection that was lost last, and the servers at that time. The client counts their failures across outages.
#[derive(Default)]
pub(super) struct Outage {
    former: ServerInfo,
    servers: Vec<Server>,
}

impl Outage {
    /// Those of several `servers` that have not failed in this outage. Empty at first, so that the client spreads its
    /// first connections.
    pub(super) fn untried(&mut self, mut servers: Vec<Server>, former: ServerInfo) -> Vec<Server> {
        if former != self.former && servers.len() > 1 {
            *self = Self { former, servers: servers.clone() };
        }
        let state = |server: &Server| (server.addr.clone(), server.failed_attempts);
        servers.retain(|now| self.servers.iter().any(|then| state(then) == state(now)));
        servers
    }
}

/// Reconnects whenever the server is silent, if there is another one. It ends with the client.
pub(super) async fn watch_server(link: Link, has_several_urls: bool) -> Option<()> {
    let client = link.client();
    let counts = link.client().statistics();
    // Each drain sends a ping of the protocol, which needs no permission. The client has no other method for that.
    let mut unused = client.subscribe(format!("{}.unused", client.new_inbox())).await.ok()?;
    let mut received = 0;
    let mut sent = 0;
    let mut silent = 0;
    let mut silent_max = SILENT_MAX;
    loop {
        let sent_before = counts.out_bytes.load(Relaxed);
        sleep(CHECK_INTERVAL).await;
        if counts.in_bytes.load(Relaxed) != received || link.outage().is_some() {
            received = counts.in_bytes.load(Relaxed);
            sent = sent_before;
            silent = 0;
        } else if has_several_urls || client.server_info().connect_urls.len() > 1 {
            silent += 1;
            if silent == 1 {
                silent_max = SILENT_MAX + (counts.out_bytes.load(Relaxed) - sent) / BYTES_PER_CHECK;
                unused.drain().await.ok()?;
            } else if silent >= silent_max
                && matches!(timeout(CHECK_INTERVAL, client.flush()).await, Ok(Ok(())))
                && counts.in_bytes.load(Relaxed) == received
            {
                // With a full socket, the client would do this to its next connection, or hang in the shutdown of TLS.
                client.force_reconnect().await.ok()?;
            }
        }
    }
}

/// The server that greets first. None leaves the choice to the client.
pub(super) async fn choose_server(servers: Vec<Server>) -> Option<ReconnectToServer> {
    if servers.is_empty() {
        return None;
    }
    let greet = |Server { addr, .. }| {
        Box::pin(async move {
            TcpStream::connect((addr.host(), addr.port())).await?.read_u8().await?;
            io::Result::Ok(addr)
        })
    };
    let greetings = select_ok(servers.into_iter().map(greet));
    let (addr, _) = timeout(GREETING_WAIT, greetings).await.ok()?.ok()?;
    Some(ReconnectToServer { addr, delay: None })
}

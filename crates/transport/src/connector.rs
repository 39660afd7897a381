use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use catga_host::{Backoff, Connection, Host, timeout};
use catga_journal::failpoints::Failpoint;

use crate::addresses::ResolvedConnection;
use crate::connect_error::ConnectError;
use crate::connection::{FramedStream, run};
use crate::context::TransportContext;
use crate::disconnect_reason::DisconnectReason;
use crate::handshake::{HandshakeError, authenticate};
use crate::hello::PeerIdentity;
use crate::keepalive::Keepalive;
use crate::outbound_link::OutboundLink;
use crate::renewal;
use crate::secret::ConnectionSide;
use crate::shared::TransportShared;
use crate::tls::KeyChanges;
use crate::upgrade::upgrade;

/// Limits the HTTP upgrade, TLS and the handshake together.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// A connection that lasted this long resets the backoff.
const STABLE: Duration = Duration::from_secs(1);

/// Keeps `link` connected until this node shuts down.
pub(crate) async fn maintain(shared: Arc<TransportShared>, link: Arc<OutboundLink>) {
    let context = &shared.context;
    let mut failures = Failures::default();
    let mut was_lost = false;
    loop {
        if let Some(delay) = failures.delay(&*context.host) {
            if std::mem::take(&mut was_lost) {
                probe_after_loss(&link).await;
            }
            // Both outcomes lead to the next attempt.
            let _ = timeout(&*context.host, delay, link.redial.notified()).await;
        }
        // Subscribed before the keys are used, so that no change is missed.
        let key_changes = context.options.tls.as_ref().map(|tls| tls.key_changes());
        let mut connect = pin!(connect(&shared, &link));
        let connected =
            match timeout(&*context.host, context.options.keepalive_timeout, &mut connect).await {
                Ok(connected) => connected,
                Err(_) => {
                    link.connect_failed(&ConnectError::TimedOut);
                    connect.await
                }
            };
        match connected {
            Ok(established) => {
                let started = context.host.now();
                let reason = run_connection(&shared, &link, established, key_changes).await;
                if Failpoint::LinkTaskKept.is_active() {
                    drop(shared.spawn("peer link", Box::pin(std::future::pending())));
                }
                if shared.is_shut_down() {
                    return;
                }
                failures.disconnected(context.host.now() - started);
                was_lost = matches!(reason, DisconnectReason::ConnectionLost(_));
                if reason == DisconnectReason::PeerShutdown {
                    // The peer has announced its shutdown, so an immediate attempt is useless.
                    failures.failed();
                }
            }
            Err(error) => {
                link.connect_failed(&error);
                failures.failed();
            }
        }
    }
}

async fn run_connection(
    shared: &Arc<TransportShared>,
    link: &OutboundLink,
    established: EstablishedConnection,
    key_changes: Option<KeyChanges>,
) -> DisconnectReason {
    let EstablishedConnection { identity, framed, address } = established;
    let FramedStream { mut reader, writer, .. } = framed;
    let keepalive = Keepalive::new(
        Arc::clone(&shared.context),
        Arc::clone(&link.traffic),
        identity.keepalive_timeout,
    );
    let _registered = match shared.register(&keepalive) {
        Ok(registered) => registered,
        Err(why) => return DisconnectReason::ConnectionLost(why.to_owned()),
    };
    reader.report_to(Arc::clone(&keepalive));
    link.connected(&identity, &keepalive);
    let read = link.read(&mut reader, &keepalive);
    let fill = |batch: &mut _| link.fill(batch);
    let run = run(&shared.context, &keepalive, writer, Box::pin(read), &fill);
    let renew = renewal::until_expired(&shared.context, link, key_changes);
    let moved = renewal::until_moved(&shared.context, link, (&address, &identity.address));
    let reason = tokio::select! {
        biased;
        reason = run => reason,
        () = renew => DisconnectReason::Renewed,
        () = moved => DisconnectReason::AddressChanged,
    };
    link.disconnected(&reason);
    reason
}

/// Checks at once, without the backoff, whether the peer's process has ended: an early election may depend on it.
async fn probe_after_loss(link: &OutboundLink) {
    if let Err(error) = link.addresses.connect().await {
        link.connect_failed(&error);
    }
}

struct EstablishedConnection {
    identity: PeerIdentity,
    framed: FramedStream,
    /// The resolved address of the peer.
    address: Arc<str>,
}

async fn connect(
    shared: &TransportShared,
    link: &OutboundLink,
) -> Result<EstablishedConnection, ConnectError> {
    let context = &shared.context;
    let ResolvedConnection { stream, address } = link.addresses.connect().await?;
    let establish = establish(context, stream, &link.address);
    let error = match timeout(&*context.host, HANDSHAKE_TIMEOUT, establish).await {
        Ok(Ok((identity, framed))) => {
            link.addresses.prefer(&address);
            return Ok(EstablishedConnection { identity, framed, address });
        }
        Ok(Err(HandshakeError::Rejected(why))) => ConnectError::Rejected(why),
        Ok(Err(HandshakeError::ShuttingDown)) => ConnectError::ShuttingDown,
        Ok(Err(HandshakeError::Failed(why))) => {
            tracing::debug!(address = %link.address, why, "the handshake with a peer failed");
            ConnectError::Failed
        }
        Err(_) => ConnectError::TimedOut,
    };
    if error != ConnectError::ShuttingDown {
        link.addresses.demote(&address);
    }
    Err(error)
}

/// Runs the HTTP upgrade and TLS, if configured, and the handshake on a stream to `address`. The caller
/// sets the timeout.
pub(crate) async fn establish(
    context: &TransportContext,
    mut stream: Connection,
    address: &str,
) -> Result<(PeerIdentity, FramedStream), HandshakeError> {
    let mut read = BytesMut::new();
    if context.options.upgrade {
        read = upgrade(&mut stream, address).await?;
    }
    let mut certificate = None;
    if let Some(tls) = &context.options.tls {
        let (encrypted, names) = tls.dial(stream, &read).await?;
        stream = encrypted;
        certificate = Some(names);
    }
    let framed = FramedStream { certificate, ..FramedStream::new(stream, read) };
    authenticate(context, framed, ConnectionSide::Dialler).await
}

/// Delays attempts to connect exponentially.
#[derive(Debug, Default)]
struct Failures {
    /// Failed attempts since the last connection.
    failed: u32,
    /// Consecutive connections shorter than [`STABLE`].
    short: u32,
}

impl Failures {
    fn failed(&mut self) {
        self.failed = self.failed.saturating_add(1);
    }

    fn disconnected(&mut self, after: Duration) {
        self.failed = 0;
        self.short = if after < STABLE { self.short.saturating_add(1) } else { 0 };
    }

    /// The delay before the next attempt. After a stable connection there is none, because the attempt shows
    /// whether the peer's process has ended.
    fn delay(&self, host: &dyn Host) -> Option<Duration> {
        let doublings = (self.failed + self.short.saturating_sub(1)).checked_sub(1)?;
        Some(BACKOFF.delay(doublings, host.random()))
    }
}

#[cfg(test)]
mod tests {
    use catga_virtual_host::VirtualHost;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_attempt_is_immediate_and_later_delays_double() {
        let host = VirtualHost::new(1);
        let mut failures = Failures::default();
        assert_eq!(failures.delay(&*host), None);
        for doublings in 0..10 {
            failures.failed();
            let longest = BACKOFF.delay(doublings, 0);
            let delay = failures.delay(&*host).expect("a delay");
            assert!(delay >= longest / 2 && delay <= longest, "{delay:?} of {longest:?}");
        }
        failures.disconnected(STABLE);
        assert_eq!(failures.delay(&*host), None);
        // Only the first short connection is replaced without a delay.
        failures.disconnected(Duration::ZERO);
        assert_eq!(failures.delay(&*host), None);
        failures.disconnected(Duration::ZERO);
        assert!(failures.delay(&*host).is_some());
        failures.disconnected(STABLE);
        assert_eq!(failures.delay(&*host), None);
    }
}

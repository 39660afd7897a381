//! Replaces connections. With mutual TLS that happens hourly, and the accepting node closes one at twice that age.

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;

use crate::Address;
use crate::context::TransportContext;
use crate::outbound_link::OutboundLink;
use crate::tls::KeyChanges;

/// The pause between attempts to find the link idle.
const PAUSE: Duration = Duration::from_secs(1);

/// After this many attempts a connection is replaced even with requests in flight, which then fail.
const ATTEMPTS: u32 = 60;

/// Completes when the connection of `link` must be replaced because it is old or the TLS keys have
/// changed. New requests then wait for the next connection, and none is in flight unless all [`ATTEMPTS`]
/// failed.
///
/// # Cancel safety
/// Dropping the future may leave requests waiting for the next connection.
pub(crate) async fn until_expired(
    context: &TransportContext,
    link: &OutboundLink,
    key_changes: Option<KeyChanges>,
) {
    let (Some(tls), Some(mut key_changes)) = (&context.options.tls, key_changes) else {
        return std::future::pending().await;
    };
    // Spreads the renewals of a cluster's connections.
    let jitter = |max: Duration| max.mul_f64((context.host.random() % 1000) as f64 / 1000.0);
    let age = tls.link_age_max();
    let expires = age - jitter(age / 4);
    if timeout(&*context.host, expires, key_changes.next()).await.is_ok() {
        context.host.sleep(jitter(PAUSE)).await;
    }
    until_idle(context, link).await;
}

/// Completes when the name of `link` no longer resolves to the connected `address`. `advertised` is
/// the address in the peer's hello. Requests are treated as by [`until_expired`].
///
/// # Cancel safety
/// As for [`until_expired`].
pub(crate) async fn until_moved(
    context: &TransportContext,
    link: &OutboundLink,
    (address, advertised): (&Arc<str>, &Address),
) {
    link.addresses.moved_from(address, advertised).await;
    until_idle(context, link).await;
}

/// Stops starting requests and waits, up to a limit, until none is in flight.
async fn until_idle(context: &TransportContext, link: &OutboundLink) {
    for _ in 0..ATTEMPTS {
        // A longer drain would delay heartbeats too much.
        if timeout(&*context.host, context.options.keepalive_interval, link.drain()).await.is_ok() {
            return;
        }
        link.resume();
        context.host.sleep(PAUSE).await;
    }
    tracing::warn!(address = %link.address, "replacing a connection with requests in flight");
}

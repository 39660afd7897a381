//! Bridges to message brokers: an [`Outbox`] publishes recorded events, and an [`Inbox`] turns messages into commands.
//!
//! Each bridge is a subscriber with `each = "cluster"`. So it runs on one node at a time, its *owner*, and its status
//! and its dead letters work as for any other subscriber. The ports that the adapters of brokers implement are in
//! `catga_broker`.
//!
//! - [`outbox`] maps events to messages, and publishes them in order.
//! - [`inbox`] reads a queue, a topic or a table, and runs the command of each message.
//! - [`cloud_event`] writes and reads the CloudEvents attributes of a message.
//! - [`monitor`] tracks the outages and the backlog of a bridge, and lets an operator skip a failing message.

mod cloud_event;
#[cfg(test)]
mod fuzz;
pub(crate) mod inbox;
mod monitor;
pub(crate) mod outbox;

use std::time::Duration;

use catga_broker::Unavailable;
use catga_host::{Host, timeout};

pub use self::inbox::Inbox;
pub(crate) use self::inbox::intake::InboxTarget;
pub(crate) use self::inbox::offsets_ahead::{TakenTopic, offsets_ahead};
pub(crate) use self::inbox::table_intake::TableIntake;
pub(crate) use self::monitor::BridgeMonitor;
pub use self::outbox::Outbox;
pub use self::outbox::event_set::EventSet;
pub(crate) use self::outbox::target::OutboxTarget;

/// The error of a function that maps events to messages, or messages to commands.
pub type MapError = Box<dyn std::error::Error + Send + Sync>;

/// The timeout of one call to a broker. It is also the timeout for mapping one event to its message in an outbox.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs one call to a broker. A broker that does not answer within [`CALL_TIMEOUT`] counts as unavailable.
async fn with_call_timeout<T>(
    host: &dyn Host,
    call: impl Future<Output = Result<T, Unavailable>>,
) -> Result<T, Unavailable> {
    let timed_out = |_| Err(Unavailable::new(format!("no answer within {CALL_TIMEOUT:?}")));
    timeout(host, CALL_TIMEOUT, call).await.unwrap_or_else(timed_out)
}

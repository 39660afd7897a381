//! Bridges to message brokers: an [`Outbox`] publishes recorded events, and an [`Inbox`] turns messages into commands.
//!
//! Each is a subscriber with `each = "cluster"`, so ownership, status and dead letters work the same way. This module
//! owns the mappings between messages and events or commands, the connections to brokers, and the offsets of inboxes.

mod cloud_event;
pub(crate) mod outbox;
pub(crate) mod subscriptions;

mod connection;
pub(crate) mod inbox;

mod monitor;

#[cfg(test)]
mod fuzz;

use std::time::Duration;

use catga_broker::Unavailable;
use catga_host::{Host, timeout};

pub use self::inbox::Inbox;
pub(crate) use self::inbox::execution::MessageEffect;
pub(crate) use self::inbox::failed_message::{FAILED, FailedMessage};
pub(crate) use self::inbox::intake::{InboxTarget, Intake};
pub(crate) use self::inbox::offsets::TakenTopic;
pub(crate) use self::inbox::table_intake::TableIntake;
pub(crate) use self::monitor::{BridgeMonitor, Retried};
pub use self::outbox::Outbox;
pub use self::outbox::event_set::EventSet;
pub(crate) use self::outbox::target::{OutboxTarget, Unpublishable};

/// The error of a function that maps events to messages, or messages to commands.
pub type MapError = Box<dyn std::error::Error + Send + Sync>;

/// The timeout of one call to a broker.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

async fn with_call_timeout<T>(
    host: &dyn Host,
    call: impl Future<Output = Result<T, Unavailable>>,
) -> Result<T, Unavailable> {
    let silent = |_| Err(Unavailable::new(format!("no answer within {CALL_TIMEOUT:?}")));
    timeout(host, CALL_TIMEOUT, call).await.unwrap_or_else(silent)
}

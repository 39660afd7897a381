use catga_broker::{BrokerMessage, PublishError, Publisher, Unavailable};
use catga_core::{CatchPanic, Fault, RecordedEvent};
use catga_host::{Host, timeout};

use super::cloud_event::envelope;
use super::{BridgeMonitor, CALL_TIMEOUT, Outbox, with_call_timeout};
use crate::People;

/// An outbox of a running node.
#[derive(Debug)]
pub(crate) struct OutboxTarget {
    outbox: Outbox,
    people: People,
    pub(crate) monitor: BridgeMonitor,
}

/// Why an event cannot be turned into a message.
pub(crate) enum Unpublishable {
    /// This release cannot decode it.
    Unreadable(String),
    /// The program cannot map it.
    Failed(String),
    /// The node cannot decrypt its personal data now.
    NotNow(String),
}

impl OutboxTarget {
    pub(crate) fn new(outbox: Outbox, people: People) -> Self {
        let monitor = BridgeMonitor::new(outbox.name, format!("publish to {}", outbox.destination));
        Self { outbox, people, monitor }
    }

    /// The message of `event`; none if no mapping matches its name and schema.
    pub(crate) async fn message(
        &self,
        host: &dyn Host,
        event: &RecordedEvent,
    ) -> Result<Option<BrokerMessage>, Unpublishable> {
        let Outbox { mappings, app, .. } = &self.outbox;
        let Some(mapping) = mappings.iter().find(|mapping| (mapping.matches)(event)) else {
            return Ok(None);
        };
        let message = envelope(app, mapping.name, event);
        let id = message.id.clone();
        let failed = |why| Unpublishable::Failed(format!("cannot map the event: {why}"));
        let mapped = CatchPanic::new(async {
            let mapped = (mapping.map)(event, message, &self.people);
            let mapped = mapped.map_err(|error| Unpublishable::Unreadable(error.to_string()))?;
            mapped.await.map_err(|error| match error.downcast_ref::<Fault>() {
                Some(fault) if fault.is_retryable() => Unpublishable::NotNow(fault.to_string()),
                _ => failed(error.to_string()),
            })
        });
        let mapped = timeout(host, CALL_TIMEOUT, mapped).await;
        let mapped = mapped.map_err(|_| failed(format!("it took more than {CALL_TIMEOUT:?}")))?;
        let mut message = mapped.map_err(|panic| failed(format!("it panicked: {panic}")))??;
        message.id = id;
        Ok(Some(message))
    }

    pub(crate) async fn connect(&self, host: &dyn Host) -> Result<Box<dyn Publisher>, Unavailable> {
        with_call_timeout(host, self.outbox.destination.connect()).await
    }

    /// Returns one result for each message.
    pub(crate) async fn publish(
        host: &dyn Host,
        publisher: &mut dyn Publisher,
        messages: &[BrokerMessage],
    ) -> Vec<Result<(), PublishError>> {
        let results =
            with_call_timeout(host, async { Ok(publisher.publish(messages).await) }).await;
        let results = results.and_then(|results| match results.len() == messages.len() {
            true => Ok(results),
            false => Err(Unavailable::new("the adapter has not answered for each message")),
        });
        results.unwrap_or_else(|error| vec![Err(error.into()); messages.len()])
    }
}

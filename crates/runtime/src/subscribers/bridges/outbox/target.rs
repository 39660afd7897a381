use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, PublishError, Publisher, Unavailable};
use catga_core::{Fault, RecordedEvent};
use catga_host::Host;

use crate::People;
use crate::base::supervisor::{Interrupted, Supervisor, Work, WorkKind};
use crate::subscribers::bridges::cloud_event::envelope;
use crate::subscribers::bridges::{BridgeMonitor, CALL_TIMEOUT, Outbox, with_call_timeout};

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
        Self { outbox, people, monitor: BridgeMonitor::default() }
    }

    pub(crate) fn work(&self, supervisor: &Arc<Supervisor>) -> Work {
        self.monitor.lane(supervisor, WorkKind::Outbox, self.outbox.name).work
    }

    /// Reports an outage, and returns the wait before the next try.
    pub(crate) fn failed(&self, work: &Work, error: &str) -> Duration {
        work.failed(&format_args!("{}: {error}", self.outbox.destination))
    }

    /// The message of `event`; none if no mapping matches its name and schema.
    pub(crate) async fn message(
        &self,
        work: &Work,
        event: &RecordedEvent,
    ) -> Result<Option<BrokerMessage>, Unpublishable> {
        if event.is_imported() && !self.outbox.imported_events {
            return Ok(None);
        }
        let Outbox { mappings, app, .. } = &self.outbox;
        let mut matching = mappings.iter().filter(|mapping| (mapping.matches)(event));
        let Some(mapping) = matching.next() else { return Ok(None) };
        if let Some(other) = matching.next() {
            return Err(Unpublishable::Failed(format!(
                "the event is upcast to `{}` and to `{}`, and an outbox publishes one message for it; give one of \
                 them an outbox of its own",
                mapping.name, other.name
            )));
        }
        let message = envelope(app, mapping.name, event);
        let id = message.id.clone();
        let failed = |why| Unpublishable::Failed(format!("cannot map the event: {why}"));
        let mapped = work.attempt(&id, CALL_TIMEOUT, async {
            let mapped = (mapping.map)(event, message, &self.people);
            let mapped = mapped.map_err(|error| Unpublishable::Unreadable(error.to_string()))?;
            mapped.await.map_err(|error| match error.downcast_ref::<Fault>() {
                Some(fault) if fault.is_retryable() => Unpublishable::NotNow(fault.to_string()),
                _ => failed(error.to_string()),
            })
        });
        let mut message = mapped.await.map_err(|why| match why {
            Interrupted::TimedOut(limit) => failed(format!("it took more than {limit:?}")),
            Interrupted::Panicked(panic) => failed(format!("it panicked: {panic}")),
            Interrupted::Crashed(_) => failed(why.to_string()),
        })??;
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

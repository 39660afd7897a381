//! An outbox of a running node: maps one event to its message, and makes the calls to the broker.
//!
//! Each function here makes a single attempt. The order of the messages and all retries are decided in
//! [`publishing`](super::publishing).

use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, PublishError, Publisher, Unavailable};
use catga_host::Host;
use catga_vocabulary::{ErrorChain, Fault, RecordedEvent};

use super::{EventMapping, Outbox};
use crate::People;
use crate::base::supervisor::{Interrupted, Supervisor, Work, WorkKind};
use crate::base::work_error::WorkError;
use crate::subscribers::bridges::cloud_event::envelope;
use crate::subscribers::bridges::{BridgeMonitor, CALL_TIMEOUT, MapError, with_call_timeout};

/// The program's [`Outbox`], together with what a node needs to run it.
#[derive(Debug)]
pub(crate) struct OutboxTarget {
    outbox: Outbox,
    /// Lets the functions of [`Outbox::map_personal`] decrypt personal data.
    people: People,
    pub(crate) monitor: BridgeMonitor,
}

/// Why an event cannot be turned into a message.
pub(super) enum Unpublishable {
    /// This release cannot decode the event.
    Unreadable(String),
    /// The program cannot map the event, which therefore becomes a dead letter.
    Failed(String),
    /// The mapping has failed with a retryable fault, as when the node cannot decrypt personal data at the moment.
    Retryable(WorkError),
}

impl OutboxTarget {
    pub(crate) fn new(outbox: Outbox, people: People) -> Self {
        Self { outbox, people, monitor: BridgeMonitor::default() }
    }

    /// The option `imported_events`.
    pub(crate) fn publishes_imported(&self) -> bool {
        self.outbox.publishes_imported
    }

    /// The handle through which the outbox reports its progress and its outages to the supervisor.
    pub(super) fn work(&self, supervisor: &Arc<Supervisor>) -> Work {
        self.monitor.lane(supervisor, WorkKind::Outbox, self.outbox.name).work
    }

    /// Reports an outage, and returns the wait before the next attempt.
    pub(super) fn report_outage(&self, work: &Work, error: &str) -> Duration {
        work.failed(&format_args!("{}: {error}", self.outbox.destination))
    }

    /// Maps `event` to its message. Returns `None` if the outbox does not publish the event.
    pub(super) async fn message_of(
        &self,
        work: &Work,
        event: &RecordedEvent,
    ) -> Result<Option<BrokerMessage>, Unpublishable> {
        if event.is_imported() && !self.outbox.publishes_imported {
            return Ok(None);
        }
        let Some(mapping) = self.mapping_of(event)? else { return Ok(None) };

        let envelope = envelope(&self.outbox.app, mapping.name, event);
        let id = envelope.id.clone();
        let attempt = work.attempt(&id, CALL_TIMEOUT, async {
            let mapped = (mapping.map)(event, envelope, &self.people)
                .map_err(|error| Unpublishable::Unreadable(error.to_string()))?;
            mapped.await.map_err(Unpublishable::of_map_error)
        });
        let mut message = attempt.await.map_err(Unpublishable::of_interruption)??;

        // Restore the id, in case the program's function has changed it. Receivers recognize a repeated message by its
        // id.
        message.id = id;
        Ok(Some(message))
    }

    /// Finds the mapping that matches the name and the schema of `event`. Fails if there are several.
    fn mapping_of(&self, event: &RecordedEvent) -> Result<Option<&EventMapping>, Unpublishable> {
        let mut matching = self.outbox.mappings.iter().filter(|mapping| (mapping.matches)(event));
        let Some(mapping) = matching.next() else { return Ok(None) };
        if let Some(other) = matching.next() {
            return Err(Unpublishable::Failed(format!(
                "the event is upcast to `{}` and to `{}`, and an outbox publishes one message for it; give one of \
                 them an outbox of its own",
                mapping.name, other.name
            )));
        }
        Ok(Some(mapping))
    }

    /// Makes one attempt to connect to the broker.
    pub(super) async fn connect(&self, host: &dyn Host) -> Result<Box<dyn Publisher>, Unavailable> {
        with_call_timeout(host, self.outbox.destination.connect()).await
    }

    /// Makes one attempt to publish `messages`, and returns one result for each. If the call as a whole fails, every
    /// message gets that error.
    pub(super) async fn publish(
        host: &dyn Host,
        publisher: &mut dyn Publisher,
        messages: &[BrokerMessage],
    ) -> Vec<Result<(), PublishError>> {
        let call = async { Ok(publisher.publish(messages).await) };
        let error = match with_call_timeout(host, call).await {
            Ok(results) if results.len() == messages.len() => return results,
            Ok(_) => Unavailable::new("the adapter has not answered for each message"),
            Err(error) => error,
        };
        vec![Err(error.into()); messages.len()]
    }
}

impl Unpublishable {
    /// Classifies an error of the program's function. It is retryable if it is, or wraps, a retryable fault.
    fn of_map_error(error: MapError) -> Self {
        let chain = ErrorChain::of_error(&*error);
        let fault = chain.fault.clone().map(Fault::unwrapped);
        if fault.is_some_and(|fault| fault.is_retryable()) {
            return Self::Retryable(chain.into());
        }
        Self::cannot_map(chain.text)
    }

    /// The error for a mapping function that has timed out, panicked or crashed the process. Such a call is never
    /// retried.
    fn of_interruption(why: Interrupted) -> Self {
        Self::cannot_map(match why {
            Interrupted::TimedOut(limit) => format!("it took more than {limit:?}"),
            Interrupted::Panicked(panic) => format!("it panicked: {panic}"),
            Interrupted::Crashed(_) => why.to_string(),
        })
    }

    fn cannot_map(why: String) -> Self {
        Self::Failed(format!("cannot map the event: {why}"))
    }
}

//! Reads a queue for an inbox: takes one message at a time, and acknowledges it once its effect is recorded.
//!
//! If the acknowledgement is lost, the broker delivers the message again. The inbox then recognizes the id as a
//! duplicate, and only acknowledges the message. A message without an id takes effect again, and becomes a dead letter
//! if it keeps coming back.

use std::convert::Infallible;

use bytes::Bytes;
use catga_broker::{Delivery, Queue};

use super::attempts::{Arrival, MessageOutcome};
use super::connection::Connection;
use super::intake::{Intake, Interruption};
use crate::subscribers::bridges::with_call_timeout;

/// How often in a row a message without an id may take effect before it becomes a dead letter. If its handler outlasts
/// the broker's timeout for an acknowledgement, the message would otherwise run for ever.
const EFFECTS_MAX: u32 = 3;

/// A message that a quorum queue of RabbitMQ has delivered this often becomes a dead letter. By default, RabbitMQ 4
/// drops it after 20 deliveries.
const DELIVERIES_MAX: u32 = 15;

/// The last message, until it is acknowledged. It may have no id, so it is recognized by its body.
#[derive(Default)]
struct Unacknowledged {
    body: Bytes,
    /// How often the message has taken effect.
    effects: u32,
}

impl Intake<'_> {
    /// Takes the messages of `queue`, and reconnects after each failure, until this node no longer owns the inbox.
    pub(super) async fn take_queue(&self, queue: &dyn Queue) {
        let mut connection = Connection::new(self, None);
        // Keep this across connections, since an unacknowledged message comes again on the next one.
        let mut unacknowledged = Unacknowledged::default();
        while let Err(Interruption::Failed(error)) =
            self.consume(queue, &mut connection, &mut unacknowledged).await
        {
            if connection.back_off(&error).await.is_err() {
                return;
            }
        }
    }

    /// Connects once, and takes messages until an interruption.
    async fn consume(
        &self,
        queue: &dyn Queue,
        connection: &mut Connection<'_>,
        unacknowledged: &mut Unacknowledged,
    ) -> Result<Infallible, Interruption> {
        let mut deliveries = connection.open(queue.consume()).await?;
        let work = &connection.lane.work;
        loop {
            // Tell the supervisor that work is waiting only while a message is in progress, since a queue does not
            // report its backlog. An idle inbox then does not count as stalled.
            work.set_waiting(false);
            let Delivery { message, acknowledge } = connection.next(&mut deliveries).await?;
            work.set_waiting(true);

            let name = match &message.id {
                Some(id) => format!("message `{id:.100}`"),
                None => "a message".to_owned(),
            };
            if unacknowledged.body != message.body {
                *unacknowledged = Unacknowledged { body: message.body.clone(), effects: 0 };
            }
            let mut arrival = Arrival::new(work, name);
            arrival.is_looping = unacknowledged.effects >= EFFECTS_MAX;
            let deliveries =
                message.header("x-delivery-count").and_then(|count| count.parse().ok());
            arrival.is_nearly_dropped = deliveries >= Some(DELIVERIES_MAX);
            if let MessageOutcome::Recorded(_) = self.take(&message, arrival).await? {
                unacknowledged.effects = unacknowledged.effects.saturating_add(1);
            }

            with_call_timeout(self.host(), acknowledge).await?;
            *unacknowledged = Unacknowledged::default();
            work.advanced();
        }
    }
}

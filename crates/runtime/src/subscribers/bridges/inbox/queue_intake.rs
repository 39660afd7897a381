use std::convert::Infallible;

use bytes::Bytes;
use catga_broker::{Delivery, Queue};

use super::intake::{MessageOrigin, MessageOutcome};
use crate::command::commit::Writes;
use crate::subscribers::bridges::connection::{Connection, Interruption};
use crate::subscribers::bridges::{Intake, with_call_timeout};

/// How often a message without an id may take effect in a row. A handler that outlasts the broker's timeout for an
/// acknowledgement would run it for ever.
const EFFECTS_MAX: u32 = 3;

/// The body of the last message whose effect was not acknowledged, and the number of such effects.
#[derive(Default)]
struct Unacknowledged {
    body: Bytes,
    effects: u32,
}

impl Intake<'_> {
    /// Takes one message at a time, and acknowledges it once its effect is recorded.
    pub(super) async fn take_queue(&self, queue: &dyn Queue) {
        let mut connection = Connection::new(self, None);
        let mut last = Unacknowledged::default();
        while let Err(Interruption::Failed(error)) =
            self.consume(queue, &mut connection, &mut last).await
            && connection.failed(&error).await.is_ok()
        {}
    }

    async fn consume(
        &self,
        queue: &dyn Queue,
        connection: &mut Connection<'_>,
        last: &mut Unacknowledged,
    ) -> Result<Infallible, Interruption> {
        let mut deliveries = connection.open(queue.consume()).await?;
        let work = &connection.lane.work;
        loop {
            work.set_waiting(false);
            let Delivery { message, acknowledge } = connection.next(&mut deliveries).await?;
            work.set_waiting(true);
            let name = match &message.id {
                Some(id) => format!("message `{id:.100}`"),
                None => "a message".to_owned(),
            };
            if last.body != message.body {
                *last = Unacknowledged { body: message.body.clone(), effects: 0 };
            }
            let is_looping = last.effects >= EFFECTS_MAX;
            let writes = Writes::default();
            let origin = MessageOrigin {
                work,
                name,
                halts: 0,
                fence: None,
                writes,
                is_looping,
                limit: None,
            };
            if let MessageOutcome::Recorded(_) = self.take(&message, origin).await? {
                last.effects = last.effects.saturating_add(1);
            }
            with_call_timeout(self.host(), acknowledge).await?;
            *last = Unacknowledged::default();
            work.advanced();
        }
    }
}

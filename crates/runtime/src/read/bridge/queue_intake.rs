use std::convert::Infallible;

use catga_broker::{Delivery, Queue};

use super::connection::{Connection, Interruption};
use super::intake::MessageOrigin;
use super::{Intake, with_call_timeout};
use crate::command::commit::Writes;

impl Intake<'_> {
    /// Takes one message at a time, and acknowledges it once its effect is recorded.
    pub(super) async fn take_queue(&self, queue: &dyn Queue) {
        let mut connection = Connection::new(self, None);
        while let Err(Interruption::Failed(error)) = self.consume(queue, &mut connection).await
            && connection.failed(&error).await.is_ok()
        {}
    }

    async fn consume(
        &self,
        queue: &dyn Queue,
        connection: &mut Connection<'_>,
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
            let origin =
                MessageOrigin { work, name, halts: 0, fence: None, writes: Writes::default() };
            self.take(&message, origin).await?;
            with_call_timeout(self.host(), acknowledge).await?;
            work.advanced();
        }
    }
}

use std::convert::Infallible;

use catga_broker::{Delivery, Queue};

use super::intake::{Interruption, MessageOrigin};
use super::{Intake, with_call_timeout};
use crate::commit::Writes;

impl Intake<'_> {
    /// Takes one message at a time, and acknowledges it once its effect is recorded.
    pub(super) async fn take_queue(&self, queue: &dyn Queue) {
        self.keep_reading("", || self.consume(queue)).await;
    }

    async fn consume(&self, queue: &dyn Queue) -> Result<Infallible, Interruption> {
        let mut deliveries =
            self.while_owned(with_call_timeout(self.host(), queue.consume())).await??;
        loop {
            let Delivery { message, acknowledge } = self.next("", &mut deliveries).await?;
            let name = match &message.id {
                Some(id) => format!("message `{id:.100}`"),
                None => "a message".to_owned(),
            };
            let origin =
                MessageOrigin { partition: "", name, fence: None, writes: Writes::default() };
            self.take(&message, origin).await?;
            with_call_timeout(self.host(), acknowledge).await?;
            self.target.monitor.recovered("");
        }
    }
}

use std::future::ready;
use std::sync::Arc;

use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::try_unfold;

use super::{Connection, MemoryBroker};
use crate::{BrokerMessage, Destination, Entries, Entry, Publisher, Source, Topic, Unavailable};

/// A topic of a [`MemoryBroker`].
#[derive(Clone, Debug)]
pub struct MemoryTopic {
    pub(super) broker: MemoryBroker,
    pub(super) name: Arc<str>,
}

impl MemoryTopic {
    /// Stores a message as another producer would, also while the broker is stopped.
    pub fn push(&self, message: BrokerMessage) {
        self.broker.push(&self.name, message);
    }

    /// All messages, oldest first.
    pub fn messages(&self) -> Vec<BrokerMessage> {
        self.broker.messages(&self.name)
    }
}

impl Destination for MemoryTopic {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(ready(self.broker.connect(&self.name).map(|connection| Box::new(connection) as _)))
    }
}

impl Topic for MemoryTopic {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>> {
        Box::pin(ready(self.broker.connect(&self.name).map(|_| vec![self.name.to_string()])))
    }

    fn read<'a>(&'a self, _: &'a str, from: u64) -> BoxFuture<'a, Result<Entries, Unavailable>> {
        let next = |(connection, from): (Connection, usize)| async move {
            let (index, message, behind) = connection.next(from).await?;
            let entry = Entry { offset: index as u64, behind: behind as u64, message };
            Ok(Some((entry, (connection, index + 1))))
        };
        Box::pin(async move {
            let connection = self.broker.connect(&self.name)?;
            let end = self.broker.state().of(&self.name).len();
            match usize::try_from(from) {
                Ok(from) if from <= end => Ok(try_unfold((connection, from), next).boxed()),
                _ => Err(Unavailable::beyond_end(self, from, end as u64)),
            }
        })
    }
}

impl From<MemoryTopic> for Source {
    fn from(topic: MemoryTopic) -> Self {
        Self::Topic(Arc::new(topic))
    }
}

catga_host::format_as!(Display for MemoryTopic, |topic| "{} in memory", topic.name);

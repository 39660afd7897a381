//! A broker in memory, for tests. It owns the messages of its queues and topics: outboxes and tests put them in, and
//! inboxes take them out.

mod queue;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_host::BoxFuture;
use tokio::sync::watch;

pub use self::queue::MemoryQueue;
pub use self::topic::MemoryTopic;
use crate::{BrokerMessage, PublishError, Publisher, Unavailable};

/// The maximum size of a body, which is the default of Kafka and NATS.
const BODY_BYTES_MAX: usize = 1 << 20;

/// A broker in memory, for tests of bridges. It keeps all messages. Clones are the same broker.
///
/// ```
/// use catga_broker::{BrokerMessage, MemoryBroker};
///
/// let broker = MemoryBroker::new();
/// broker.topic("orders").push(BrokerMessage::default());
/// assert_eq!(broker.topic("orders").messages().len(), 1);
/// ```
#[derive(Clone, Debug, Default)]
pub struct MemoryBroker(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    is_down: bool,
    /// The number of outages. A connection is broken once it changes.
    outages: u64,
    /// The messages of each queue and topic.
    stored: BTreeMap<Arc<str>, Vec<StoredMessage>>,
}

#[derive(Debug)]
struct StoredMessage {
    message: BrokerMessage,
    is_acknowledged: bool,
}

/// A connection to one queue or topic.
#[derive(Clone)]
struct Connection {
    broker: MemoryBroker,
    name: Arc<str>,
    outages: u64,
}

impl MemoryBroker {
    /// A broker without messages. It rejects bodies of more than 1 MiB.
    pub fn new() -> Self {
        Self::default()
    }

    /// The queue `name`.
    pub fn queue(&self, name: &str) -> MemoryQueue {
        MemoryQueue { broker: self.clone(), name: format!("queue {name}").into() }
    }

    /// The topic `name`, which has one partition.
    pub fn topic(&self, name: &str) -> MemoryTopic {
        MemoryTopic { broker: self.clone(), name: format!("topic {name}").into() }
    }

    /// Breaks all connections, and refuses new ones until [`resume`](Self::resume).
    pub fn stop(&self) {
        self.0.send_modify(|state| (state.is_down, state.outages) = (true, state.outages + 1));
    }

    /// Accepts connections again.
    pub fn resume(&self) {
        self.0.send_modify(|state| state.is_down = false);
    }

    fn push(&self, name: &Arc<str>, message: BrokerMessage) {
        let stored = StoredMessage { message, is_acknowledged: false };
        self.0.send_modify(|state| state.stored.entry(name.clone()).or_default().push(stored));
    }

    /// The messages that are not acknowledged.
    fn messages(&self, name: &str) -> Vec<BrokerMessage> {
        let state = self.0.borrow();
        let waiting = state.of(name).iter().filter(|stored| !stored.is_acknowledged);
        waiting.map(|stored| stored.message.clone()).collect()
    }

    fn connect(&self, name: &Arc<str>) -> Result<Connection, Unavailable> {
        let outages = self.0.borrow().outages;
        let connection = Connection { broker: self.clone(), name: name.clone(), outages };
        connection.check(&self.0.borrow()).map(|()| connection)
    }
}

impl State {
    fn of(&self, name: &str) -> &[StoredMessage] {
        self.stored.get(name).map_or(&[], Vec::as_slice)
    }
}

impl Connection {
    fn check(&self, state: &State) -> Result<(), Unavailable> {
        if state.is_down || state.outages != self.outages {
            return Err(Unavailable::new("the broker in memory was stopped"));
        }
        Ok(())
    }

    /// Waits for the first unacknowledged message at or after the index `from`. Returns its index, the message, and
    /// the number of later messages.
    async fn next(&self, from: usize) -> Result<(usize, BrokerMessage, usize), Unavailable> {
        let mut changes = self.broker.0.subscribe();
        loop {
            {
                let state = changes.borrow_and_update();
                self.check(&state)?;
                let all = state.of(&self.name);
                if let Some(index) = (from..all.len()).find(|&index| !all[index].is_acknowledged) {
                    return Ok((index, all[index].message.clone(), all.len() - index - 1));
                }
            }
            changes.changed().await.map_err(Unavailable::new)?;
        }
    }
}

impl Publisher for Connection {
    fn publish<'a>(
        &'a mut self,
        messages: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        let publish = |message: &BrokerMessage| {
            self.check(&self.broker.0.borrow())?;
            let bytes = message.body.len();
            if bytes > BODY_BYTES_MAX {
                let why = format!("its body has {bytes} bytes, and the limit is {BODY_BYTES_MAX}");
                return Err(PublishError::Rejected(why));
            }
            self.broker.push(&self.name, message.clone());
            Ok(())
        };
        Box::pin(std::future::ready(messages.iter().map(publish).collect()))
    }
}

#[cfg(test)]
mod tests {
    use catga_host::TokioHost;

    use super::*;
    use crate::conformance::{Subject, suite};

    #[tokio::test]
    async fn queues_and_topics_conform() {
        let (host, broker) = (TokioHost::current(), MemoryBroker::new());
        let (queue, topic) = (broker.queue("a"), broker.topic("a"));
        suite(&Subject::new(&host, queue.clone(), queue).with_too_large(2 << 20)).await;
        suite(&Subject::new(&host, topic.clone(), topic).with_too_large(2 << 20)).await;
    }
}

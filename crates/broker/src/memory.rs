//! A broker in memory with queues and topics, for tests. Outboxes and tests publish to it, and inboxes read from it.

mod queue;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_host::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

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
pub struct MemoryBroker(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Tokio's `watch` would wake two inboxes in a random order, so that one seed would give two runs.
    changed: Notify,
}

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
        self.change(|state| {
            state.is_down = true;
            state.outages += 1;
        });
    }

    /// Accepts connections again.
    pub fn resume(&self) {
        self.change(|state| state.is_down = false);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.0.changed.notify_waiters();
    }

    fn push(&self, name: &Arc<str>, message: BrokerMessage) {
        let stored = StoredMessage { message, is_acknowledged: false };
        self.change(|state| state.stored.entry(name.clone()).or_default().push(stored));
    }

    /// The messages that are not acknowledged.
    fn messages(&self, name: &str) -> Vec<BrokerMessage> {
        let state = self.state();
        let waiting = state.of(name).iter().filter(|stored| !stored.is_acknowledged);
        waiting.map(|stored| stored.message.clone()).collect()
    }

    fn connect(&self, name: &Arc<str>) -> Result<Connection, Unavailable> {
        let outages = self.state().outages;
        let connection = Connection { broker: self.clone(), name: name.clone(), outages };
        connection.check(&self.state()).map(|()| connection)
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
        loop {
            // It gets each `notify_waiters` from its creation on.
            let changed = self.broker.0.changed.notified();
            {
                let state = self.broker.state();
                self.check(&state)?;
                let all = state.of(&self.name);
                if let Some(index) = (from..all.len()).find(|&index| !all[index].is_acknowledged) {
                    return Ok((index, all[index].message.clone(), all.len() - index - 1));
                }
            }
            changed.await;
        }
    }
}

impl Publisher for Connection {
    fn publish<'a>(
        &'a mut self,
        messages: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        let publish = |message: &BrokerMessage| {
            self.check(&self.broker.state())?;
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
    async fn readers_wake_in_the_same_order_each_time() {
        let order_of_waking = async || {
            let broker = MemoryBroker::new();
            let woken = Arc::new(Mutex::new(Vec::new()));
            let mut readers = Vec::new();
            for number in 0..8 {
                let connection = broker.connect(&"queue a".into()).expect("it is up");
                let woken = woken.clone();
                readers.push(tokio::spawn(async move {
                    connection.next(0).await.expect_err("it is stopped");
                    woken.lock().push(number);
                }));
            }
            tokio::task::yield_now().await;
            broker.stop();
            futures_util::future::join_all(readers).await;
            woken.lock().clone()
        };
        let first = order_of_waking().await;
        assert_eq!(first.len(), 8);
        for _ in 0..5 {
            assert_eq!(order_of_waking().await, first);
        }
    }

    #[tokio::test]
    async fn queues_and_topics_conform() {
        let host = TokioHost::current();
        let broker = MemoryBroker::new();
        let queue = broker.queue("a");
        let topic = broker.topic("a");
        suite(&Subject::new(&host, queue.clone(), queue).with_too_large(2 << 20)).await;
        suite(&Subject::new(&host, topic.clone(), topic).with_too_large(2 << 20)).await;
    }
}

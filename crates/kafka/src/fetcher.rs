//! Lets the readers of all partitions of a topic share one consumer, and so its connections.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};

use catga_broker::Unavailable;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::KafkaTopic;
use crate::client::Connector;
use crate::context::Context;
use crate::fetch_loop::{self, Fetched, Request};
use crate::survey::stopped;

/// The consumers of a topic. A consumer has one position in a partition, so a second reader of it needs another one.
#[derive(Default)]
pub(crate) struct Fetchers(Mutex<Vec<Weak<Fetcher>>>);

/// The handle of a consumer's thread, which ends when this is dropped.
struct Fetcher {
    /// It has a few requests for each partition at most.
    requests: mpsc::Sender<Request>,
    claimed: Mutex<BTreeSet<i32>>,
    /// Set once the thread has its consumer.
    context: Arc<OnceLock<Context>>,
    /// True if it takes no further readers.
    is_retired: AtomicBool,
}

/// The right to read one partition with a consumer.
pub(crate) struct Claim {
    fetcher: Arc<Fetcher>,
    partition: i32,
    fetched: VecDeque<Fetched>,
    asked: Option<oneshot::Receiver<Vec<Fetched>>>,
}

impl Fetchers {
    pub(crate) fn claim(&self, topic: &KafkaTopic, partition: i32) -> Result<Claim, Unavailable> {
        let mut all = self.0.lock();
        all.retain(|weak| {
            weak.upgrade().is_some_and(|fetcher| !fetcher.is_retired.load(Ordering::Relaxed))
        });
        let free = all
            .iter()
            .filter_map(Weak::upgrade)
            .find(|fetcher| fetcher.claimed.lock().insert(partition));
        let fetcher = match free {
            Some(fetcher) => fetcher,
            None => {
                let (requests, received) = mpsc::channel();
                let group = topic.group_name().to_owned();
                let own = requests.clone();
                let context = Arc::new(OnceLock::new());
                let shared = Arc::clone(&context);
                Connector::spawn("kafka-fetch", &topic.cluster, &topic.name, move |connector| {
                    fetch_loop::run(&connector, &group, &own, &received, &shared);
                })?;
                let claimed = Mutex::new([partition].into());
                let fetcher =
                    Arc::new(Fetcher { requests, claimed, context, is_retired: false.into() });
                all.push(Arc::downgrade(&fetcher));
                fetcher
            }
        };
        Ok(Claim { fetcher, partition, fetched: VecDeque::new(), asked: None })
    }
}

impl Fetcher {
    /// If the thread has stopped, the next answer is missing.
    fn request(&self, request: Request) {
        let _ = self.requests.send(request);
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.request(Request::Stop);
    }
}

impl Claim {
    /// Forgets what was fetched, and fetches from `offset` on.
    pub(crate) fn seek(&mut self, offset: u64) {
        self.fetched = VecDeque::new();
        self.asked = None;
        self.fetcher.request(Request::Assign(self.partition, offset));
    }

    /// Loses nothing if it is cancelled.
    pub(crate) async fn next(&mut self) -> Fetched {
        loop {
            if let Some(fetched) = self.fetched.pop_front() {
                return fetched;
            }
            let asked = self.asked.get_or_insert_with(|| {
                let (tx, rx) = oneshot::channel();
                self.fetcher.request(Request::Next(self.partition, tx));
                rx
            });
            let fetched = asked.await.unwrap_or_else(|_| {
                self.retire();
                vec![Fetched::Failed(stopped().to_string())]
            });
            self.fetched = fetched.into();
            self.asked = None;
        }
    }

    /// The offset that the consumer fetched a few seconds ago. It may be ahead of records that were not taken yet.
    pub(crate) fn position(&self) -> Option<i64> {
        self.fetcher.context.get()?.heard.lock().positions.get(&self.partition).copied()
    }

    /// Gives later readers a new consumer, which reads the TLS files again.
    pub(crate) fn retire(&self) {
        self.fetcher.is_retired.store(true, Ordering::Relaxed);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.fetcher.request(Request::Release(self.partition));
        self.fetcher.claimed.lock().remove(&self.partition);
    }
}

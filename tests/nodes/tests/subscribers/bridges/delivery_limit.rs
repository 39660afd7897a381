//! RabbitMQ drops a message after 20 deliveries, so an inbox spends none while it cannot take the message.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::bridges::{Deliveries, Inbox, MemoryBroker, MemoryQueue, Queue, Source, Unavailable};
use catga::host::{BoxFuture, Host};
use catga::status::SubscriberState;
use catga::{DataDir, Limits, Node, OnDisk};
use catga_testkit::VirtualHost;
use catga_tests::ledger::*;
use futures_util::StreamExt;

/// Counts its deliveries.
#[derive(Clone)]
struct Counting(MemoryQueue, Arc<AtomicU32>);

impl Counting {
    fn new() -> Self {
        Self(MemoryBroker::new().queue("commands"), Arc::default())
    }

    fn deliveries(&self) -> u32 {
        self.1.load(Ordering::Relaxed)
    }
}

impl fmt::Display for Counting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Queue for Counting {
    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        let count = self.1.clone();
        Box::pin(async {
            let deliveries = self.0.consume().await?.inspect(move |_delivery| {
                count.fetch_add(1, Ordering::Relaxed);
            });
            Ok(deliveries.boxed())
        })
    }
}

async fn start(host: &Arc<VirtualHost>, queue: &Counting) -> Node {
    let inbox = Inbox::new(IN, Source::Queue(Arc::new(queue.clone()))).command::<Book>();
    let data = DataDir::new("/data").segment_bytes(1 << 16);
    let builder = ledger().host(host.clone()).take(inbox).data_dir(data);
    Box::pin(builder.start()).await.expect("it starts")
}

#[test]
fn a_nearly_dropped_message_is_kept_although_the_dead_letters_are_at_their_limit() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let mut limits = Limits::default();
        limits.dead_letters = 1;
        let inbox = Inbox::new(IN, queue.clone()).command::<Book>();
        let builder = ledger().host(host.clone()).limits(limits).take(inbox);
        let node = Box::pin(builder.start()).await.expect("it starts");
        queue.push(message("garbage", &1));
        let is_paused = || matches!(status(&node, IN).state, SubscriberState::Paused { .. });
        wait_until(&node, "it pauses", async || is_paused()).await;

        let mut nearly_dropped = message("1", &book("a", 1));
        nearly_dropped.headers.insert("x-delivery-count".to_owned(), "15".to_owned());
        queue.push(nearly_dropped);
        wait_until(&node, "it is acknowledged", async || queue.messages().is_empty()).await;

        discard(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
        host.sleep(Duration::from_secs(10)).await;
        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters[0].error.contains("15 times"), "{letters:?}");
    });
}

#[test]
fn a_journal_that_cannot_commit_costs_a_message_one_delivery() {
    catga_testkit::run(1, async |host| {
        let queue = Counting::new();
        let mut node = start(&host, &queue).await;
        host.disk().set_capacity(1);
        while node.send(book("b", 1)).await.is_ok() {}
        let booked = numbers(&node).await.len();

        queue.0.push(message("1", &book("a", 2)));
        for _restart in 0..3 {
            host.sleep(Duration::from_secs(60)).await;
            node.shutdown().await;
            node = start(&host, &queue).await;
        }
        assert_eq!(queue.deliveries(), 1);

        host.disk().set_capacity(1 << 30);
        host.sleep(Duration::from_secs(120)).await;
        assert_eq!(numbers(&node).await[booked..], [2]);
    });
}

//! A queue whose acknowledgements fail, as after a handler that outlasts its timeout.

use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use catga::bridges::{BrokerMessage, Inbox, MemoryBroker, MemoryQueue};
use catga_broker::{Deliveries, Queue, Source, Unavailable};
use catga_host::BoxFuture;
use catga_tests::ledger::*;
use futures_util::{StreamExt, TryStreamExt};

/// Loses so many acknowledgements.
struct Deaf(MemoryQueue, Arc<AtomicU32>);

impl fmt::Display for Deaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Queue for Deaf {
    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        let left = self.1.clone();
        Box::pin(async {
            let deliveries = self.0.consume().await?.map_ok(move |mut delivery| {
                if left.load(Ordering::Relaxed) > 0 {
                    left.fetch_sub(1, Ordering::Relaxed);
                    delivery.acknowledge = Box::pin(ready(Err(Unavailable::new("it has closed"))));
                }
                delivery
            });
            Ok(deliveries.boxed())
        })
    }
}

#[test]
fn a_message_without_an_id_does_not_take_effect_for_ever() {
    for (id, lost, booked, letters) in
        [(None, 2, &[1, 1, 1, 2][..], 0), (None, 3, &[1, 1, 1, 2], 1), (Some("1"), 5, &[1, 2], 0)]
    {
        catga_testkit::run(1, async |host| {
            let queue = MemoryBroker::new().queue("commands");
            let mut first: BrokerMessage = message("", &book("a", 1));
            first.id = id.map(str::to_owned);
            queue.push(first);
            queue.push(message("2", &book("a", 2)));
            let deaf = Source::Queue(Arc::new(Deaf(queue, Arc::new(lost.into()))));
            let inbox = Inbox::new(IN, deaf).command::<Book>().allow_missing_ids();
            let node = ledger().host(host).take(inbox).start().await.expect("it starts");
            wait_until(&node, "the second has run", async || numbers(&node).await.contains(&2))
                .await;
            assert_eq!(numbers(&node).await, booked, "{lost}");
            assert_eq!(status(&node, IN).dead_letters, letters, "{lost}");
        });
    }
}

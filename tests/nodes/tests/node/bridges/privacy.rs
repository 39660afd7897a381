//! What remains of a message that was a dead letter of an inbox.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::bridges::{Inbox, MemoryBroker};
use catga::{Node, RootKeys};
use catga_host::Host;
use serde_json::{Value, json};

use crate::bridges::ledger::*;

const ADDRESS: &str = "ann@example.org";

/// The payloads of the failed messages in the history.
async fn failed(node: &Node) -> Vec<Value> {
    let page = node.events().named("catga.inbox.failed").page(10).await.expect("a page");
    page.events.iter().map(|it| serde_json::from_slice(&it.payload).expect("JSON")).collect()
}

#[test]
fn root_keys_hide_the_body_and_a_retry_still_runs_it() {
    catga_testkit::run(1, async |host| {
        let (queue, is_repaired) = (MemoryBroker::new().queue("in"), Arc::<AtomicBool>::default());
        queue.push(message("1", &json!({ "account": "a", "number": ADDRESS })));
        queue.push(message("2", &Book { note: "fail".to_owned(), ..book(ADDRESS, 2) }));
        let builder = repairable(&is_repaired).host(host).personal_data(RootKeys::random());
        let builder = builder.take(Inbox::new(IN, queue).command::<Book>());
        let node = builder.start().await.expect("it starts");
        let letters = wait_until_letters(&node, IN, 2).await;
        let stored = format!("{:?}", failed(&node).await);
        assert!(stored.contains("message `1`") && !stored.contains(ADDRESS), "{stored}");
        is_repaired.store(true, Ordering::Relaxed);
        retry(&node, IN, &letters[1]).await;
        assert_eq!(wait_until_counted(&node, 1).await, [2]);
    });
}

#[test]
fn discarded_message_is_forgotten() {
    catga_testkit::run(2, async |host| {
        let queue = MemoryBroker::new().queue("in");
        queue.push(message("1", &json!({ "number": ADDRESS })));
        let builder = ledger().host(host.clone()).take(Inbox::new(IN, queue).command::<Book>());
        let node = builder.start().await.expect("it starts");
        let letter = wait_until_letters(&node, IN, 1).await.remove(0);
        host.sleep(Duration::from_secs(200)).await;
        assert_eq!(failed(&node).await.len(), 1);
        discard(&node, IN, &letter).await;
        host.sleep(Duration::from_secs(200)).await;
        assert_eq!(failed(&node).await, [Value::Null; 0]);
    });
}

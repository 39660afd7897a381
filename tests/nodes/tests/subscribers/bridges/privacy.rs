//! The personal data of an inbox: what it accepts, and what remains of a dead letter.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::bridges::{Inbox, MemoryBroker};
use catga::prelude::*;
use catga::tools::{Which, restore_on};
use catga::{Personal, RootKeys};
use catga_host::Host;
use catga_tests::ledger::*;
use serde_json::{Value, json};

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
        let erased = node.events().of::<catga::PersonErased>().page(1).await.expect("a page");
        assert!(erased.events.is_empty(), "the program has erased no person");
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

#[test]
fn messages_of_a_removed_inbox_are_forgotten() {
    catga_testkit::run(4, async |host| {
        let queue = MemoryBroker::new().queue("in");
        queue.push(message("1", &json!({ "number": ADDRESS })));
        let builder = || ledger().host(host.clone()).data_dir("/data");
        let inbox = Inbox::new(IN, queue).command::<Book>();
        let node = builder().take(inbox).start().await.expect("it starts");
        wait_until_letters(&node, IN, 1).await;
        node.shutdown().await;
        let node = builder().start().await.expect("it starts");
        node.remove_subscriber(IN).await.expect("removed");
        host.sleep(Duration::from_secs(200)).await;
        assert_eq!(failed(&node).await, [Value::Null; 0]);
    });
}

#[test]
fn restore_erases_a_discarded_message_again_and_keeps_a_retried_one() {
    catga_testkit::run(5, async |host| {
        let (queue, is_repaired) = (MemoryBroker::new().queue("in"), Arc::<AtomicBool>::default());
        for (id, number) in [("1", 1), ("2", 2)] {
            queue.push(message(id, &Book { note: "fail".to_owned(), ..book(ADDRESS, number) }));
        }
        let host: Arc<dyn Host> = host;
        let start = async |dir: &str| {
            let builder = repairable(&is_repaired).name("node1").host(host.clone());
            let builder = builder.take(Inbox::new(IN, queue.clone()).command::<Book>());
            let keys = RootKeys::parse(&"01".repeat(32)).expect("a key");
            builder.personal_data(keys).data_dir(dir).start().await.expect("it starts")
        };
        let node = start("/data").await;
        host.sleep(Duration::from_secs(200)).await;
        let letters = wait_until_letters(&node, IN, 2).await;
        node.backup("/backups").await.expect("a backup");
        is_repaired.store(true, Ordering::Relaxed);
        discard(&node, IN, &letters[0]).await;
        retry(&node, IN, &letters[1]).await;
        wait_until_letters(&node, IN, 0).await;
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        restore_on(&host, "/backups", Which::Number(1), "/new", "node1").await.expect("restored");
        let node = start("/new").await;
        node.resume_restored().await.expect("resumed");
        for letter in wait_until_letters(&node, IN, 2).await {
            retry(&node, IN, &letter).await;
        }
        assert_eq!(wait_until_counted(&node, 1).await, [2]);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "clinic.refer")]
struct Refer {
    mail: Personal<String>,
}

struct Clinic;

#[service]
impl Clinic {
    async fn refer(&self, _cmd: Refer, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn only_a_trusted_producer_can_send_personal_data() {
    catga_testkit::run(3, async |host| {
        let broker = MemoryBroker::new();
        let queues = [IN, "trusted"].map(|name| broker.queue(name));
        for queue in &queues {
            queue.push(message("1", &json!({ "mail": { "person": "ann", "encrypted": "00" } })));
        }
        let inbox = |name| Inbox::new(name, broker.queue(name)).command::<Refer>();
        let builder = Catga::builder().host(host).service(|_| Clinic).take(inbox(IN));
        let builder = builder.take(inbox("trusted").trust_personal());
        let node = builder.start().await.expect("starts");
        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters[0].error.contains("tx.person"), "{letters:?}");
        let are_taken = async || queues.iter().all(|queue| queue.messages().is_empty());
        wait_until(&node, "they are taken", are_taken).await;
        node.host().sleep(Duration::from_secs(2)).await;
        assert_eq!(node.dead_letters("trusted").await, Ok(Vec::new()));
    });
}

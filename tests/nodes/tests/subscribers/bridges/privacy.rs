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
        retry(&node, &letters[1]).await;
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
        discard(&node, &letter).await;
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
        discard(&node, &letters[0]).await;
        retry(&node, &letters[1]).await;
        wait_until_letters(&node, IN, 0).await;
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        restore_on(&host, "/backups", Which::Number(1), "/new", "node1").await.expect("restored");
        let node = start("/new").await;
        node.resume_restored().await.expect("resumed");
        for letter in wait_until_letters(&node, IN, 2).await {
            retry(&node, &letter).await;
        }
        assert_eq!(wait_until_counted(&node, 1).await, [2]);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "clinic.admit")]
struct Admit {}

#[test]
fn a_dead_letter_does_not_outlast_the_root_key_of_an_erased_person() {
    catga_testkit::run(6, async |host| {
        let queue = MemoryBroker::new().queue("in");
        let start = async |root_keys: &[&str]| {
            let keys = Vec::from_iter(root_keys.iter().map(|byte| byte.repeat(32))).join("\n");
            let builder = ledger().host(host.clone()).service(|_| Clinic).data_dir("/data");
            let builder = builder.take(Inbox::new(IN, queue.clone()).command::<Book>());
            builder
                .personal_data(RootKeys::parse(&keys).expect("keys"))
                .start()
                .await
                .expect("it starts")
        };
        let node = start(&["01"]).await;
        node.send(Admit {}).await.expect("admitted");
        queue.push(message("before", &json!({ "account": "a", "number": ADDRESS })));
        assert!(wait_until_letters(&node, IN, 1).await[0].error.contains(ADDRESS));
        // Its key encrypts nothing, and no discard erases it.
        queue.push(message("huge", &Book { note: "x".repeat(5 << 20), ..book("a", 1) }));
        wait_until_letters(&node, IN, 2).await;
        node.people().erase("ann", "a letter").await.expect("erased");
        queue.push(message("of-erased", &Book { note: "erased".to_owned(), ..book("a", 2) }));
        queue.push(message("after", &"no command"));
        let letters = wait_until_letters(&node, IN, 4).await;

        retry(&node, &letters[0]).await;
        let first = async || node.letters().with_source(IN).all().await.expect("listed").remove(0);
        wait_until(&node, "the retry has failed", async || !first().await.running).await;
        assert!(first().await.error.contains("a person was erased"), "{:?}", first().await);
        node.shutdown().await;

        let node = start(&["02", "01"]).await;
        let why = node.rotate_person_keys().await.expect_err("two may have her data").to_string();
        let position = |index: usize| letters[index].position.expect("of an event");
        let named = format!("{} of `in`, {} of `in`", position(0), position(2));
        assert!(why.contains("(2 in all)") && why.contains(&named), "{why}");
        for (settled, left) in [(0, 3), (2, 2)] {
            discard(&node, &letters[settled]).await;
            wait_until_letters(&node, IN, left).await;
        }
        node.rotate_person_keys().await.expect("rotated");
        node.shutdown().await;
        assert_eq!(start(&["02"]).await.rotate_person_keys().await, Ok(0));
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
    async fn admit(&self, _cmd: Admit, tx: &mut Tx) -> Answer<()> {
        tx.person("ann").await?;
        tx.append(Booked { account: "ann".to_owned(), number: 1, note: String::new() });
        Ok(())
    }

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
        assert_eq!(node.letters().with_source("trusted").all().await, Ok(Vec::new()));
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.register")]
struct Register {
    password: catga::Password,
}

struct Users;

#[service]
impl Users {
    async fn register(&self, _cmd: Register, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn a_password_that_its_queue_would_soon_drop_is_a_dead_letter_without_a_plain_body() {
    for has_root_keys in [false, true] {
        catga_testkit::run(7, async move |host| {
            let queue = MemoryBroker::new().queue("in");
            let mut message = message("1", &json!({ "password": "sesame" }));
            message.headers.insert("x-delivery-count".to_owned(), "15".to_owned());
            queue.push(message);
            let inbox = Inbox::new(IN, queue).command::<Register>();
            let mut builder = Catga::builder().host(host).service(|_| Users).take(inbox);
            if has_root_keys {
                builder = builder.personal_data(RootKeys::random());
            }
            let node = builder.start().await.expect("it starts");
            let letters = wait_until_letters(&node, IN, 1).await;
            assert!(
                letters[0].error.contains("message `1`: its command has a `Password`"),
                "{letters:?}"
            );
            let stored = failed(&node).await.remove(0);
            assert_eq!(stored["message"].is_object(), has_root_keys);
            assert!(!stored.to_string().contains("sesame"), "{stored}");
        });
    }
}

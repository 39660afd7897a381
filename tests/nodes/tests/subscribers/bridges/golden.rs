//! Opens the data of bridges that earlier releases have stored in `tests/golden/bridges*/`. It is never changed.
//!
//! `GOLDEN_BRIDGES=DIR` makes the test of this build write such a directory, and `GOLDEN_ERRORS=DIR` one with
//! encrypted error texts and digests of two halves.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga::bridges::{Inbox, MemoryBroker, Outbox};
use catga::prelude::*;
use catga::{DataDir, RootKeys};
use catga_tests::copy_dir;
use catga_tests::ledger::*;

/// Encrypts the bodies of dead letters.
const ROOT_KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

/// A broker with the same messages each time.
fn broker() -> MemoryBroker {
    let broker = MemoryBroker::new();
    broker.topic("commands").push(message("a", &book("a", 1)));
    broker.topic("commands").push(message("b", &Book { note: "fail".to_owned(), ..book("a", 2) }));
    broker.queue("commands").push(message("c", &book("a", 3)));
    broker
}

/// Starts a node whose outbox `out` has published nothing.
async fn start(
    dir: &Path,
    broker: &MemoryBroker,
    events: &MemoryBroker,
    is_repaired: bool,
) -> Node {
    let mut limits = catga::Limits::default();
    limits.delivery_attempts = 1;
    let builder = repairable(&Arc::new(AtomicBool::new(is_repaired))).name("golden").limits(limits);
    let builder = builder.take(Inbox::new(IN, broker.topic("commands")).command::<Book>());
    let builder = builder.take(Inbox::new("queue", broker.queue("commands")).command::<Book>());
    let builder = builder.publish(Outbox::new(OUT, events.topic("events")).event::<Booked>());
    let builder = builder.publish(Outbox::new("ids", broker.topic("ids")).event::<Booked>());
    let builder = builder.personal_data(RootKeys::parse(ROOT_KEY).expect("a key"));
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts")
}

async fn wait_until_ids(
    node: &Node,
    broker: &MemoryBroker,
    topic: &str,
    count: usize,
) -> Vec<String> {
    wait_until(node, "all are published", async || broker.topic(topic).messages().len() >= count)
        .await;
    broker.topic(topic).messages().into_iter().filter_map(|message| message.id).collect()
}

async fn write(path: &Path) {
    let (broker, stopped) = (broker(), MemoryBroker::new());
    stopped.stop();
    let node = start(&path.join("data"), &broker, &stopped, false).await;
    wait_until_letters(&node, IN, 1).await;
    let ids = wait_until_ids(&node, &broker, "ids", 2).await;
    node.shutdown().await;
    fs::write(path.join("ids.txt"), ids.join("\n") + "\n").expect("written");
}

async fn check(path: &Path) {
    let (dir, broker) = (tempfile::tempdir().expect("a directory"), broker());
    copy_dir(&path.join("data"), dir.path());
    broker.topic("commands").push(message("d", &book("a", 4)));
    let node = start(dir.path(), &broker, &broker, true).await;
    retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
    wait_until(&node, "it is acknowledged", async || {
        broker.queue("commands").messages().is_empty()
    })
    .await;
    let ids = wait_until_ids(&node, &broker, "events", 4).await;
    let stored = fs::read_to_string(path.join("ids.txt")).expect("the ids");
    assert_eq!(ids[..2], Vec::from_iter(stored.lines()), "events keep their ids");
    let mut numbers = numbers(&node).await;
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 2, 3, 4], "the offset, the key and the dead letter are read");
    node.shutdown().await;
}

#[tokio::test]
async fn data_of_earlier_releases_is_readable() {
    for name in ["../golden/bridges", "../golden/bridges-encrypted"] {
        check(&Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).await;
    }
}

#[tokio::test]
async fn data_of_this_build_is_readable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_BRIDGES").map_or(dir.path().to_owned(), PathBuf::from);
    write(&path).await;
    check(&path).await;
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "people.register", reply = catga::Personal<u32>)]
struct Register {}

struct Registry;

#[service]
impl Registry {
    async fn register(&self, _cmd: Register, tx: &mut Tx) -> Answer<catga::Personal<u32>> {
        Ok(tx.numbered_person(&17).await?.encrypt(&30)?)
    }
}

/// Starts a node whose `map` reads a header. For the note `clock` it also reads `now`.
async fn start_mapping(path: &Path, broker: &MemoryBroker, now: &'static str) -> Node {
    let inbox = Inbox::new(IN, broker.queue("commands")).map(move |message| {
        let note = message.header("note").unwrap_or_default().replace("clock", now);
        Ok(Some(Book { note, ..book("a", message.json()?) }))
    });
    let mut limits = catga::Limits::default();
    limits.delivery_attempts = 1;
    let builder = ledger().service(|_| Registry).name("golden").limits(limits).take(inbox);
    let builder = builder.personal_data(RootKeys::parse(ROOT_KEY).expect("a key"));
    builder.data_dir(DataDir::new(path).segment_bytes(4096)).start().await.expect("it starts")
}

async fn deliver(node: &Node, broker: &MemoryBroker, number: u64, headers: &[(&str, &str)]) {
    let (mut message, queue) = (message(&number.to_string(), &number), broker.queue("commands"));
    message.headers.extend(headers.iter().map(|&(name, value)| (name.into(), value.into())));
    queue.push(message);
    wait_until(node, "it is acknowledged", async || queue.messages().is_empty()).await;
}

#[tokio::test]
async fn error_texts_and_digests_of_earlier_releases_are_readable() {
    let (dir, broker) = (tempfile::tempdir().expect("a directory"), MemoryBroker::new());
    if let Some(path) = std::env::var_os("GOLDEN_ERRORS") {
        let node = start_mapping(&Path::new(&path).join("data"), &broker, "early").await;
        for (number, note) in [(1, "clock"), (2, "plain"), (3, "fail")] {
            deliver(&node, &broker, number, &[("note", note)]).await;
        }
        node.send(Register {}).await.expect("registered");
        node.people().erase(&17, "a letter").await.expect("erased");
        deliver(&node, &broker, 4, &[("note", "fail")]).await;
        node.shutdown().await;
    }
    copy_dir(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/bridges-errors/data"),
        dir.path(),
    );
    let node = start_mapping(dir.path(), &broker, "late").await;
    // Each is a duplicate by one half of its digest.
    deliver(&node, &broker, 1, &[("note", "clock")]).await;
    deliver(&node, &broker, 2, &[("note", "plain"), ("retry", "1")]).await;
    assert_eq!(numbers(&node).await, [1, 2]);
    let letters = node.letters().with_source(IN).all().await.expect("listed");
    let [before, after] = &letters[..] else { panic!("{letters:?}") };
    assert!(before.error.contains("a person was erased"), "{before:?}");
    assert!(after.error.contains("the handler has a bug"), "{after:?}");
    node.shutdown().await;
}

//! A release renames the inbox of a topic.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::bridges::{Inbox, MemoryBroker, MemoryTopic};
use catga::prelude::*;
use catga::{Builder, DataDir, RootKeys};
use catga_host::Host;
use catga_testkit::{SkippingHost, VirtualHost, Wait};
use catga_tests::ledger::*;
use catga_tests::{NAMES, TestCluster, copy_dir};

const MOMENT: Duration = Duration::from_secs(30);

/// A saga that books a number which derives from its id.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ledger.draw", error = Zero)]
struct Draw {}

struct Lottery;

#[service]
impl Lottery {
    async fn draw(&self, _cmd: Draw, saga: &Saga) -> Answer<(), Zero> {
        saga.send(book("a", saga.id::<Uuid>("lot").as_u64_pair().1)).await
    }
}

pub(super) fn topic_of(name: &str, numbers: &[u64]) -> MemoryTopic {
    let topic = MemoryBroker::new().topic(name);
    numbers.iter().for_each(|it| topic.push(message(&it.to_string(), &book("a", *it))));
    topic
}

/// Only the offsets keep this inbox from running a message twice.
pub(super) fn booking(name: &'static str, numbers: &[u64]) -> Builder {
    ledger().take(Inbox::new(name, topic_of("commands", numbers)).command::<Book>().ignore_ids())
}

fn renamed(builder: Builder) -> Builder {
    builder.renamed_subscriber(IN, "new")
}

fn drawing(name: &'static str, numbers: &[u64], fails: bool) -> Builder {
    let inbox = Inbox::new(name, topic_of("commands", numbers));
    let inbox = inbox.map(move |_| if fails { Err("a bug".into()) } else { Ok(Some(Draw {})) });
    ledger().service(|_| Lottery).take(inbox)
}

pub(super) async fn run(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    let node = builder.host(host.clone()).data_dir("/data").start().await.expect("it starts");
    host.sleep(MOMENT).await;
    node
}

async fn retry_letter(node: &Node, inbox: &str) {
    retry(node, &wait_until_letters(node, inbox, 1).await[0]).await;
}

#[test]
fn either_name_continues_at_the_offsets_of_the_other() {
    catga_testkit::run(1, async |host| {
        run(&host, booking(IN, &[1])).await.shutdown().await;
        let start = booking("new", &[1, 2]).host(host.clone()).data_dir("/data").start();
        let error = start.await.expect_err("it may be a rename").to_string();
        assert!(error.contains(r#".renamed_subscriber("in", "new")"#), "{error}");
        let node = run(&host, renamed(booking("new", &[1, 2]))).await;
        wait_until_counted(&node, 2).await;
        node.shutdown().await;
        run(&host, booking(IN, &[1, 2, 3])).await.shutdown().await;
        let other = Inbox::new("other", topic_of("others", &[4])).command::<Book>();
        assert_eq!(numbers(&run(&host, ledger().take(other)).await).await, [1, 2, 3, 4]);
    });
}

#[test]
fn either_name_skips_a_message_of_a_queue_that_the_other_has_run() {
    catga_testkit::run(6, async |host| {
        let queue = MemoryBroker::new().queue("in");
        let taking = |name| ledger().take(Inbox::new(name, queue.clone()).command::<Book>());
        for (count, builder) in (1..).zip([taking(IN), renamed(taking("new")), taking(IN)]) {
            for number in 1..=count {
                queue.push(message(&number.to_string(), &book("a", number)));
            }
            let node = run(&host, builder).await;
            assert_eq!(numbers(&node).await, Vec::from_iter(1..=count));
            node.shutdown().await;
        }
    });
}

#[test]
fn new_name_waits_while_a_balanced_node_runs_the_former() {
    catga_testkit::run(2, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let on =
            |it: usize, builder: Builder| builder.name(NAMES[it]).host(host.clone()).balanced();
        let mut nodes = cluster
            .start_all(|it| on(it, if it == 0 { ledger() } else { booking(IN, &[1]) }))
            .await;
        for it in [2, 1] {
            host.sleep(MOMENT).await;
            nodes[it].shutdown().await;
            nodes[it] = cluster.start(it, on(it, renamed(booking("new", &[1, 2])))).await;
        }
        assert_eq!(wait_until_counted(&nodes[0], 2).await, [1, 2]);
    });
}

#[test]
fn two_names_that_begin_at_an_empty_topic_run_a_message_once() {
    catga_testkit::run(5, async |host| {
        let (cluster, topic) = (TestCluster::in_memory(&host), topic_of("commands", &[]));
        let on = |it: usize| ledger().name(NAMES[it]).host(host.clone()).balanced();
        let mut nodes = cluster.start_all(on).await;
        for (it, name) in [(1, IN), (2, "new"), (1, IN)] {
            nodes[it].shutdown().await;
            let inbox = Inbox::new(name, topic.clone()).command::<Book>();
            let builder = if name == IN { on(it) } else { renamed(on(it)) };
            nodes[it] = cluster.start(it, builder.take(inbox)).await;
            host.sleep(MOMENT).await;
        }
        topic.push(message("1", &book("a", 1)));
        host.sleep(MOMENT).await;
        assert_eq!(numbers(&nodes[0]).await, [1]);
    });
}

#[test]
fn halted_partition_stays_halted_until_the_successor_retries() {
    catga_testkit::run(3, async |host| {
        run(&host, booking(IN, &[1, 2])).await.shutdown().await;
        run(&host, booking(IN, &[3])).await.shutdown().await;
        let node = run(&host, renamed(booking("new", &[3, 4]))).await;
        assert_eq!(numbers(&node).await, [1, 2]);
        retry_letter(&node, "new").await;
        assert_eq!(wait_until_counted(&node, 4).await, [1, 2, 3, 4]);
    });
}

#[test]
fn retried_message_of_a_topic_that_began_again_keeps_the_ids_of_its_saga() {
    let [retried, at_once] = [true, false].map(|fails| {
        catga_testkit::run(4, async move |host| {
            run(&host, booking(IN, &[1, 2])).await.shutdown().await;
            let node = run(&host, drawing(IN, &[3], fails)).await;
            retry_letter(&node, IN).await;
            host.sleep(MOMENT).await;
            node.shutdown().await;
            let node = run(&host, drawing(IN, &[3], false)).await;
            if fails {
                retry_letter(&node, IN).await;
            }
            wait_until_counted(&node, 3).await
        })
    });
    assert_eq!(retried, at_once);
}

pub(super) async fn start_in(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir).segment_bytes(4096);
    builder.name("golden").data_dir(data).start().await.expect("it starts")
}

pub(super) fn copy_of(golden: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(golden), dir.path());
    dir
}

#[tokio::test]
async fn dead_letter_without_a_stored_origin_keeps_the_ids_of_its_saga() {
    let builder = |name| {
        let topic = topic_of("commands", &[]);
        topic.push(message("a", &book("a", 1)));
        topic.push(message("b", &Book { note: "fail".to_owned(), ..book("a", 2) }));
        let inbox = Inbox::new(name, topic)
            .map(|it| Ok((it.id.as_deref() == Some("b")).then_some(Draw {})));
        // With one salt, the ids in two journals depend only on the origin.
        ledger().name("golden").saga_id_salt(0).service(|_| Lottery).take(inbox)
    };
    let at_once = builder(IN).start().await.expect("it starts");
    for name in [IN, "new"] {
        let dir = copy_of("bridges/data");
        let builder = if name == IN { builder(name) } else { renamed(builder(name)) };
        let node = start_in(dir.path(), builder).await;
        retry_letter(&node, name).await;
        assert_eq!(wait_until_counted(&node, 3).await[2..], wait_until_counted(&at_once, 1).await);
        node.shutdown().await;
    }

    // A later halt of the partition changes no id.
    let (dir, host) = (copy_of("bridges/data"), SkippingHost::current());
    let node =
        start_in(dir.path(), drawing(IN, &[], false).saga_id_salt(0).host(Arc::new(host.clone())))
            .await;
    let has_halted = async || {
        host.skip(Duration::from_millis(200));
        node.letters().with_source(IN).all().await.is_ok_and(|it| it.len() == 2)
    };
    Wait::secs(60).until_async("the partition is halted", has_halted).await;
    retry(&node, &wait_until_letters(&node, IN, 2).await[0]).await;
    assert_eq!(wait_until_counted(&node, 3).await[2..], numbers(&at_once).await);
    node.shutdown().await;
}

/// `GOLDEN_HALTED=DIR` writes the directory: a halted partition was handed over.
#[tokio::test]
async fn stored_partition_of_a_successor_knows_the_dead_letter_that_halts_it() {
    if let Some(dir) = std::env::var_os("GOLDEN_HALTED") {
        let node = start_in(dir.as_ref(), booking(IN, &[1, 2])).await;
        wait_until_counted(&node, 2).await;
        node.shutdown().await;
        let node = start_in(dir.as_ref(), booking(IN, &[3])).await;
        wait_until_letters(&node, IN, 1).await;
        node.shutdown().await;
        let node = start_in(dir.as_ref(), renamed(booking("new", &[3]))).await;
        wait_until_letters(&node, "new", 1).await;
        node.shutdown().await;
    }
    let dir = copy_of("bridges-halted");
    let node = start_in(dir.path(), booking("new", &[3, 4])).await;
    retry_letter(&node, "new").await;
    assert_eq!(wait_until_counted(&node, 4).await, [1, 2, 3, 4]);
    node.shutdown().await;
}

/// `GOLDEN_ORIGINS=DIR` writes the directory: one message is a dead letter, and another is discarded.
#[tokio::test]
async fn stored_inbox_keeps_its_topic_its_origins_and_its_erasures() {
    let start = async |dir: &Path, builder: Builder| {
        let keys = RootKeys::parse(&"01".repeat(32)).expect("a key");
        let builder = builder.name("golden").personal_data(keys);
        builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts")
    };
    if let Some(dir) = std::env::var_os("GOLDEN_ORIGINS") {
        let node = start(Path::new(&dir), drawing(IN, &[1, 2], true)).await;
        discard(&node, &wait_until_letters(&node, IN, 2).await[1]).await;
        wait_until_letters(&node, IN, 1).await;
        node.shutdown().await;
    }
    let [dir, backups] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/bridges-origins"), dir.path());
    let node = start(dir.path(), renamed(drawing("new", &[1, 2], false)).saga_id_salt(0)).await;
    node.backup(backups.path()).await.expect("a backup");
    let erased = std::fs::read(backups.path().join("erased-people")).expect("the list");
    assert_eq!(String::from_utf8_lossy(&erased).matches("catga.inbox.").count(), 1);
    retry_letter(&node, "new").await;
    let at_once = drawing(IN, &[1], false).saga_id_salt(0).start().await.expect("it starts");
    assert_eq!(wait_until_counted(&node, 1).await, wait_until_counted(&at_once, 1).await);
    node.shutdown().await;
}

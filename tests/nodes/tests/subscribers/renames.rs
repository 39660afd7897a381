//! A release adds or renames a subscriber.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::bridges::{MemoryBroker, Outbox};
use catga::plumbing::{Each, StartFrom};
use catga::prelude::*;
use catga::subscribers::{Subscriber, SubscriberError};
use catga::{Builder, DataDir};
use catga_host::Host;
use catga_testkit::{VirtualHost, Wait};
use catga_tests::shop::{DeliveryProbe, Ordered, Shipped, parcels};
use catga_tests::{NAMES, TestCluster, copy_dir};
use parking_lot::Mutex;

const MOMENT: Duration = Duration::from_secs(5);

/// The order whose delivery never ends.
const HANGS: u64 = 0;

type Keys = Arc<Mutex<Vec<String>>>;

/// Notes the key and an id of each delivery, which then fails.
struct Charge<const RELEASE: usize>(Keys);

impl<const RELEASE: usize> Subscriber for Charge<RELEASE> {
    type Event = Ordered;
    type Scope = catga::plumbing::Durable;
    const NAME: &'static str = ["charge", "bill"][RELEASE];
    const EACH: Each = Each::Cluster;
    const FROM: StartFrom = StartFrom::Now;

    async fn deliver(
        &self,
        event: &Ordered,
        delivery: &Delivery,
        tx: &mut Tx,
    ) -> Result<(), SubscriberError> {
        let id: Uuid = tx.new_id();
        self.0.lock().push(format!("{} {id}", delivery.idempotency_key()));
        if event.number == HANGS {
            std::future::pending::<()>().await;
        }
        Err(SubscriberError::new(Fault::invalid("the bank has not answered")))
    }
}

fn undeclared<const RELEASE: usize>(keys: &Keys) -> Builder {
    Catga::builder().subscriber(Charge::<RELEASE>(keys.clone()))
}

/// The second release renames the subscriber.
fn charging<const RELEASE: usize>(keys: &Keys) -> Builder {
    let builder = undeclared::<RELEASE>(keys);
    if RELEASE == 0 { builder } else { builder.renamed_subscriber("charge", "bill") }
}

/// `bill` runs as a new subscriber, until an operator hands `charge` over.
fn replaced(keys: &Keys) -> Builder {
    undeclared::<1>(keys).retired_subscriber("charge")
}

async fn order(node: &Node, number: u64) {
    node.publish(Ordered { parcel: number.to_string(), number }).await.expect("recorded");
}

fn has_finding(node: &Node, code: &str) -> bool {
    node.health().findings.iter().any(|it| it.code == code)
}

#[test]
fn new_subscriber_gets_the_events_of_a_canary_that_never_led() {
    catga_testkit::run(1, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let start = |it, names: &[&str]| cluster.start(it, parcels(&probe, NAMES[it], names));
        let older = start(0, &[]).await;
        order(&older, 1).await;
        let canary = start(1, &["late"]).await;
        order(&canary, 2).await;
        canary.shutdown().await;
        let newer = start(2, &["late"]).await;
        order(&newer, 3).await;
        host.sleep(MOMENT).await;
        let was_reported = has_finding(&older, "subscriber-without-owner");
        cluster.log().elect(Some(2));
        host.sleep(MOMENT).await;
        assert_eq!((probe.numbers("late"), was_reported), (vec![2, 3], true));
    });
}

#[test]
fn event_in_flight_keeps_its_key_in_a_rolling_rename() {
    catga_testkit::run(2, async |host| {
        let (cluster, keys) = (TestCluster::in_memory(&host), Keys::default());
        let start = |it: usize, builder: Builder| {
            cluster.start(it, builder.name(NAMES[it]).host(host.clone()))
        };
        let older = start(0, charging::<0>(&keys)).await;
        let newer = [start(1, charging::<1>(&keys)).await, start(2, charging::<1>(&keys)).await];
        order(&older, HANGS).await;
        host.sleep(MOMENT).await;
        older.shutdown().await;
        cluster.log().elect(Some(1));
        let _last = start(0, charging::<1>(&keys)).await;
        host.sleep(MOMENT).await;
        assert_eq!(newer[0].health().findings, []);
        assert_repeated(&keys.lock());
    });
}

#[test]
fn abandoned_canary_of_a_rename_changes_no_key() {
    for has_led in [false, true] {
        catga_testkit::run(5, async move |host| {
            let (cluster, keys) = (TestCluster::in_memory(&host), Keys::default());
            let on = |it: usize, builder: Builder| builder.name(NAMES[it]).host(host.clone());
            let nodes = cluster.start_all(|it| on(it, charging::<0>(&keys))).await;
            nodes[1].shutdown().await;
            let canary = cluster.start(1, on(1, charging::<1>(&keys))).await;
            order(&nodes[0], HANGS).await;
            host.sleep(MOMENT).await;
            if has_led {
                cluster.log().elect(Some(1));
                host.sleep(MOMENT).await;
                cluster.log().elect(Some(2));
            }
            canary.shutdown().await;
            let node = cluster.start(1, on(1, charging::<0>(&keys))).await;
            cluster.log().elect(Some(1));
            host.sleep(MOMENT).await;
            assert_eq!(node.ownerless_subscribers().await.expect("listed"), []);
            assert_repeated(&keys.lock());
        });
    }
}

fn assert_repeated(keys: &[String]) {
    assert!(keys.len() > 1 && keys.iter().all(|it| *it == keys[0]), "{keys:?}");
}

async fn run(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    let node = builder.host(host.clone()).data_dir("/data").start().await.expect("it starts");
    host.sleep(MOMENT).await;
    node
}

/// `charge` has processed an event, and `bill` is attempting the next.
async fn renamed(host: &Arc<VirtualHost>, next: Builder) -> Node {
    let node = run(host, charging::<0>(&Keys::default())).await;
    order(&node, 1).await;
    host.sleep(MOMENT).await;
    node.shutdown().await;
    let node = run(host, next).await;
    order(&node, HANGS).await;
    host.sleep(MOMENT).await;
    node
}

#[test]
fn successor_keeps_its_key_if_a_release_with_a_new_sibling_ends_the_handover() {
    catga_testkit::run(6, async |host| {
        let keys = Keys::default();
        let node = renamed(&host, replaced(&keys)).await;
        node.hand_over_subscriber("charge", "bill").await.expect("recorded");
        node.shutdown().await;
        let sibling = Outbox::new("out", MemoryBroker::new().topic("out")).event::<Shipped>();
        let _node = run(&host, replaced(&keys).publish(sibling)).await;
        assert_repeated(&keys.lock());
    });
}

#[test]
fn rollback_keeps_the_key_of_the_event_in_flight() {
    catga_testkit::run(7, async |host| {
        let keys = Keys::default();
        renamed(&host, charging::<1>(&keys)).await.shutdown().await;
        let node = run(&host, charging::<0>(&keys)).await;
        assert_eq!(node.letters().with_source("charge").all().await.expect("listed").len(), 1);
        assert_repeated(&keys.lock());
    });
}

#[test]
fn declared_rename_is_never_reported_as_a_subscriber_without_owner() {
    catga_testkit::run(8, async |host| {
        let keys = Keys::default();
        run(&host, charging::<0>(&keys)).await.shutdown().await;
        let start = charging::<1>(&keys).host(host.clone()).data_dir("/data").start();
        let node = start.await.expect("it starts");
        for _ in 0..200 {
            assert!(!has_finding(&node, "subscriber-without-owner"));
            host.sleep(Duration::from_millis(10)).await;
        }
    });
}

#[test]
fn undeclared_rename_is_refused_and_the_former_release_still_starts() {
    catga_testkit::run(8, async |host| {
        let keys = Keys::default();
        run(&host, charging::<0>(&keys)).await.shutdown().await;
        let start = undeclared::<1>(&keys).host(host.clone()).data_dir("/data").start();
        let error = start.await.expect_err("it may be a rename").to_string();
        assert!(error.contains(r#".renamed_subscriber("charge", "bill")"#), "{error}");
        assert!(error.contains(r#".retired_subscriber("charge")"#), "{error}");
        assert_eq!(run(&host, charging::<0>(&keys)).await.health().findings, []);
    });
}

#[tokio::test]
async fn declaration_that_contradicts_the_program_is_refused() {
    let builder = undeclared::<0>(&Keys::default())
        .renamed_subscriber("former", "bill")
        .retired_subscriber("charge")
        .retired_subscription("charge", "parcel.ordered");
    let error = builder.start().await.expect_err("they are wrong");
    assert_eq!(error.faults().len(), 3, "{error}");
}

async fn start_in(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir.join("data")).segment_bytes(4096);
    builder.name("bank").data_dir(data).start().await.expect("it starts")
}

async fn wait_until_letters(node: &Node, name: &str, count: usize) {
    let has_all =
        async || node.letters().with_source(name).all().await.expect("listed").len() == count;
    Wait::secs(30).until_async("they are dead letters", has_all).await;
}

/// Leaves a dead letter of each name to `bill`.
async fn write(dir: &Path) {
    let keys = Keys::default();
    let node = start_in(dir, charging::<0>(&keys)).await;
    order(&node, 1).await;
    wait_until_letters(&node, "charge", 1).await;
    node.shutdown().await;
    let node = start_in(dir, replaced(&keys)).await;
    order(&node, 2).await;
    wait_until_letters(&node, "bill", 1).await;
    node.hand_over_subscriber("charge", "bill").await.expect("recorded");
    wait_until_letters(&node, "bill", 2).await;
    node.shutdown().await;
    keys.lock().sort();
    std::fs::write(dir.join("keys.txt"), keys.lock().join("\n") + "\n").expect("written");
}

/// Retries the dead letters, also after a rollback.
async fn check(written: &Path) {
    let (dir, keys) = (tempfile::tempdir().expect("a directory"), Keys::default());
    copy_dir(written, dir.path());
    let first = std::fs::read_to_string(written.join("keys.txt")).expect("read");
    for (name, builder) in [("bill", charging::<1>(&keys)), ("charge", charging::<0>(&keys))] {
        let node = start_in(dir.path(), builder).await;
        wait_until_letters(&node, name, 2).await;
        for it in node.letters().with_source(name).all().await.expect("listed") {
            node.letters().retry(&it.id).await.expect("recorded");
        }
        let has_failed = async || {
            let attempts = if name == "bill" { 2 } else { 3 };
            node.letters()
                .with_source(name)
                .all()
                .await
                .expect("listed")
                .iter()
                .all(|it| it.attempts == attempts)
        };
        Wait::secs(30).until_async("both have failed again", has_failed).await;
        node.shutdown().await;
        let mut retried = std::mem::take(&mut *keys.lock());
        retried.sort();
        assert_eq!(retried, Vec::from_iter(first.lines()), "{name}");
    }
}

/// `GOLDEN_KEYS=DIR` writes the directory.
#[tokio::test]
async fn dead_letters_keep_their_keys_in_a_handover_and_its_rollback() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_KEYS").map_or(dir.path().to_owned(), Into::into);
    write(&path).await;
    check(&path).await;
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/handed-over-keys")).await;
}

#[test]
fn handover_that_would_pass_over_an_event_is_rejected() {
    catga_testkit::run(3, async |host| {
        let broker = MemoryBroker::new();
        let outbox = |name| Outbox::new(name, broker.topic("out")).from_start();
        let start = async |outbox| {
            let builder = Catga::builder().host(host.clone()).data_dir("/data");
            builder.publish(outbox).start().await.expect("it starts")
        };
        broker.stop();
        let node = start(outbox("orders").event::<Ordered>()).await;
        order(&node, 1).await;
        node.shutdown().await;
        broker.resume();
        let node = start(outbox("shipments").event::<Shipped>()).await;
        host.sleep(MOMENT).await;
        let fault = node.hand_over_subscriber("orders", "shipments").await.expect_err("1 is owed");
        assert!(fault.message().contains("`parcel.ordered`"), "{fault}");
    });
}

#[test]
fn balanced_nodes_refuse_a_new_name_unless_the_programs_have_nothing_in_common() {
    catga_testkit::run(4, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let program = |it: usize, names: &[&str]| parcels(&probe, NAMES[it], names).balanced();
        let leader = cluster.start(0, program(0, &[])).await;
        let _older = cluster.start(1, program(1, &["ship"])).await;
        host.sleep(MOMENT).await;
        let keys = Keys::default();
        let same = program(2, &[]).subscriber(Charge::<0>(keys.clone()));
        let error = cluster.try_start(2, same).await.expect_err("it may be a rename").to_string();
        assert!(error.contains(r#".renamed_subscriber("ship", "charge")"#), "{error}");

        let _other = cluster.start(2, undeclared::<0>(&keys).balanced()).await;
        host.sleep(MOMENT).await;
        order(&leader, 1).await;
        host.sleep(MOMENT).await;
        assert_eq!((probe.numbers("ship"), keys.lock().len()), (vec![1], 1));
    });
}

#[test]
fn event_that_a_balanced_node_attempts_during_a_rolling_rename_keeps_its_key() {
    catga_testkit::run(4, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let (on, keys) = (|it: usize| parcels(&probe, NAMES[it], &[]).balanced(), Keys::default());
        let leader = cluster.start(0, on(0)).await;
        let older = cluster.start(1, on(1).subscriber(Charge::<0>(keys.clone()))).await;
        host.sleep(MOMENT).await;
        let renamed = on(2).subscriber(Charge::<1>(keys.clone()));
        let _newer = cluster.start(2, renamed.renamed_subscriber("charge", "bill")).await;
        host.sleep(MOMENT).await;
        order(&leader, HANGS).await;
        host.sleep(MOMENT).await;
        older.shutdown().await;
        let _upgraded = cluster.start(1, on(1)).await;
        host.sleep(8 * MOMENT).await;
        let keys = keys.lock();
        assert_eq!(keys[..1], keys[1..]);
    });
}

#[test]
fn rename_of_the_only_subscriber_of_a_balanced_program_is_refused() {
    catga_testkit::run(4, async |host| {
        let (cluster, keys) = (TestCluster::in_memory(&host), Keys::default());
        let on =
            |it: usize, builder: Builder| builder.name(NAMES[it]).host(host.clone()).balanced();
        let _leader = cluster.start(0, on(0, Catga::builder())).await;
        let _older = cluster.start(1, on(1, undeclared::<0>(&keys))).await;
        let error = cluster.try_start(2, on(2, undeclared::<1>(&keys))).await.expect_err("refused");
        assert!(error.to_string().contains("renamed_subscriber"), "{error}");
    });
}

//! A release adds a type of event to a subscriber, and runs beside the former release or is rolled back.

use std::path::Path;

use catga::prelude::*;
use catga::{Builder, DataDir};
use catga_host::Host;
use catga_testkit::Wait;
use catga_tests::{NAMES, TestCluster, copy_dir};

use super::mirror::*;

release!(both, (name = "mails", each = "cluster", from = "now"), (name = "mails"));
release!(
    both_at_once,
    (name = "mails", each = "cluster", from = "now"),
    (name = "mails", concurrency = 4)
);
release!(both_on_node, (name = "mails", each = "node", from = "now"), (name = "mails"));

/// Declares a [`Release`] whose subscriber takes only `Placed`.
macro_rules! former {
    ($name:ident, $($options:tt)*) => {
        fn $name(database: &Database) -> Builder {
            struct Former(Database);

            #[service]
            impl Former {
                #[subscriber(name = "mails", from = "now", $($options)*)]
                async fn placed(&self, event: &Placed, delivery: &Delivery) -> Result<(), Fault> {
                    self.0.write(event.order, delivery, None).await
                }
            }

            let former = Former(database.clone());
            Catga::builder().service(move |_| former)
        }
    };
}

former!(former, each = "cluster");
former!(former_at_once, each = "cluster", concurrency = 4);
former!(former_on_node, each = "node");

const PAIRS: [(Release, Release); 3] =
    [(former, both), (former_at_once, both_at_once), (former_on_node, both_on_node)];

const LINE: &str = r#".retired_subscription("mails", "order.cancelled")"#;

fn sorted(database: &Database) -> Vec<Item> {
    let mut done = database.done();
    done.sort_unstable();
    done
}

fn names_the_line(node: &Node) -> bool {
    node.health().findings.iter().any(|finding| finding.message.contains(LINE))
}

#[test]
fn rollout_loses_no_event_of_the_added_type() {
    for (former, next) in PAIRS {
        catga_testkit::run(1, async move |host| {
            let cluster = TestCluster::in_memory(&host);
            let database = Database::new(&host);
            let on = |node: usize, builder: Builder| builder.name(NAMES[node]).host(host.clone());
            let older = cluster.start(0, on(0, former(&database))).await;
            let newer = cluster.start(1, on(1, next(&database))).await;
            publish(&newer, 0..3).await;
            host.sleep(MOMENT).await;
            assert!(names_the_line(&older), "{:?}", older.health());

            cluster.log().elect(Some(1));
            host.sleep(MOMENT).await;
            let mut done = sorted(&database);
            done.dedup();
            assert_eq!(done, [(0, 1), (0, 2), (1, 1), (1, 2), (2, 1), (2, 2)]);
        });
    }
}

#[test]
fn rollback_keeps_the_events_of_the_added_type() {
    for (former, next) in PAIRS {
        catga_testkit::run(2, async move |host| {
            let database = Database::new(&host);
            database.start(former).await.shutdown().await;
            database.start(next).await.shutdown().await;
            let node = database.start(former).await;
            publish(&node, 0..2).await;
            host.sleep(MOMENT).await;
            assert!(names_the_line(&node), "{:?}", node.health());
            node.shutdown().await;

            let node = database.start(next).await;
            host.sleep(MOMENT).await;
            assert_eq!(sorted(&database), [(0, 1), (0, 2), (1, 1), (1, 2)]);
            assert_eq!(node.health().findings, []);
        });
    }
}

#[test]
fn removal_of_a_type_needs_a_word_in_one_release() {
    for (without, with) in PAIRS {
        catga_testkit::run(3, async move |host| {
            let database = Database::new(&host);
            database.start(with).await.shutdown().await;
            let builder = || without(&database).host(host.clone()).data_dir("/data");
            let error = builder().start().await.expect_err("it would wait").to_string();
            assert!(error.contains(LINE), "{error}");

            let retired = builder().retired_subscription("mails", "order.cancelled");
            for (order, builder) in (0..).zip([retired, builder()]) {
                let node = builder.start().await.expect("it starts");
                host.sleep(MOMENT).await;
                publish(&node, [order]).await;
                host.sleep(MOMENT).await;
                assert_eq!(node.health().findings, []);
                node.shutdown().await;
            }
            assert_eq!(sorted(&database), [(0, 1), (1, 1)]);

            // The type is added again, and protected again.
            database.start(with).await.shutdown().await;
            let node = database.start(without).await;
            publish(&node, [2]).await;
            host.sleep(MOMENT).await;
            assert!(names_the_line(&node), "{:?}", node.health());
        });
    }
}

struct Stored;

#[service]
impl Stored {
    #[subscriber(name = "mails", each = "node", from = "now")]
    async fn placed(&self, _event: &Placed) -> Result<(), Fault> {
        Ok(())
    }
}

struct StoredWithBoth;

#[service]
impl StoredWithBoth {
    #[subscriber(name = "mails", each = "node", from = "now")]
    async fn placed(&self, _event: &Placed) -> Result<(), Fault> {
        Ok(())
    }

    #[subscriber(name = "mails")]
    async fn cancelled(&self, _event: &Cancelled) -> Result<(), Fault> {
        Ok(())
    }
}

/// `GOLDEN_SUBSCRIPTIONS=DIR` writes the directory.
#[tokio::test]
async fn stored_releases_make_a_rollback_wait() {
    let start = async |dir: &Path, builder: Builder| {
        let builder = builder.name("golden").data_dir(DataDir::new(dir).segment_bytes(4096));
        builder.start().await.expect("it starts")
    };
    let former = || Catga::builder().service(|_| Stored);
    let mut stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/subscriptions");
    if let Some(dir) = std::env::var_os("GOLDEN_SUBSCRIPTIONS") {
        stored = dir.into();
        start(&stored, former()).await.shutdown().await;
        start(&stored, Catga::builder().service(|_| StoredWithBoth)).await.shutdown().await;
    }

    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&stored, dir.path());
    let node = start(dir.path(), former()).await;
    publish(&node, [0]).await;
    Wait::secs(30).until("it waits", || names_the_line(&node)).await;
    node.shutdown().await;
}

//! What a node stores to notice that its journal has gone back. `GOLDEN_GOING_BACK=DIR` writes these directories.
//! Truncate the zeros of their log segments to 4 KiB.
//!
//! The machines are simulated, so their clocks begin at the same time on each day.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga::admin::Backups;
use catga::prelude::*;
use catga::status::NodeName;
use catga::tools::Which;
use catga::{Builder, DataDir};
use catga_host::{Host, timeout};
use catga_journal::DirectoryObjects;
use catga_testkit::{VirtualHost, run};
use catga_tests::ledger::{book, ledger, wait_until_counted};
use catga_tests::{TestCluster, load_disk, name, save_disk};

const HOUR: Duration = Duration::from_hours(1);

/// The machines of the directory `backups`.
const ORIGINAL: usize = 0;
const UNSTARTED_COPY: usize = 1;
const STARTED_COPY: usize = 2;
const BUCKET: usize = 3;

/// Where to write `part`, if it is asked for.
fn to_write(part: &str) -> Option<PathBuf> {
    std::env::var_os("GOLDEN_GOING_BACK").map(|dir| Path::new(&dir).join(part))
}

fn to_read(part: &str) -> PathBuf {
    to_write(part).unwrap_or_else(|| {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/going-back").join(part)
    })
}

fn save(cluster: &TestCluster, number: usize, dir: &Path) {
    save_disk(cluster.host(number), &dir.join(name(number)));
}

/// `count` machines with the disks of `part`, a minute after those were written.
async fn load(test: &VirtualHost, part: &str, count: usize) -> TestCluster {
    let cluster = TestCluster::on_raft(test, 2, count);
    for number in 0..count {
        load_disk(cluster.host(number), &to_read(part).join(name(number))).await;
    }
    test.sleep(Duration::from_mins(1)).await;
    cluster
}

fn small() -> DataDir {
    DataDir::new("/data").segment_bytes(4096)
}

async fn member(cluster: &TestCluster, number: usize) -> Result<Node, catga::errors::StartError> {
    cluster.start_with(number, ledger(), cluster.config(number).data_dir(small())).await
}

/// Only the log of the first member, which has crashed, has the last bookings.
async fn write_members(test: &VirtualHost, dir: &Path) {
    let cluster = TestCluster::on_raft(test, 1, 3);
    let start = async |number| member(&cluster, number).await.expect("it starts");
    let (first, second, third) = tokio::join!(start(0), start(1), start(2));
    first.cluster().lead(name(0)).await.expect("it leads");
    first.send(book("a", 1)).await.expect("booked");
    third.shutdown().await;
    save(&cluster, 2, dir);
    let _third = start(2).await;
    second.shutdown().await;
    save(&cluster, 1, dir);
    for number in 2..5 {
        first.send(book("a", number)).await.expect("booked");
    }
    cluster.kill(0).await;
    save(&cluster, 0, dir);
}

#[test]
fn a_stored_commit_keeps_a_member_from_dropping_its_entries() {
    if let Some(dir) = to_write("members") {
        run(1, async move |test| Box::pin(write_members(&test, &dir)).await);
    }
    run(2, async |test| {
        let cluster = load(&test, "members", 3).await;
        let (second, _third) = tokio::join!(member(&cluster, 1), member(&cluster, 2));
        let second = second.expect("it starts");
        second.send(book("a", 5)).await.expect("booked");
        let why = match member(&cluster, 0).await {
            Ok(node) => timeout(&*test, Duration::from_mins(1), node.failed())
                .await
                .expect("it stops")
                .to_string(),
            Err(error) => error.to_string(),
        };
        assert!(why.contains("the cluster has lost committed entries"), "{why}");
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "ledger.book-later")]
struct BookLater {}

struct Planner;

#[service]
impl Planner {
    async fn plan(&self, _cmd: BookLater, tx: &mut Tx) -> Answer<()> {
        tx.send(book("a", 7)).after(Duration::from_mins(3));
        Ok(())
    }
}

fn planner() -> Builder {
    ledger().service(|_| Planner)
}

fn bucket(cluster: &TestCluster, dir: &str) -> Backups {
    let objects = DirectoryObjects::new(cluster.host(BUCKET).files(), dir);
    Backups::new("test://bucket").in_objects(Arc::new(objects))
}

async fn single(
    cluster: &TestCluster,
    number: usize,
    builder: Builder,
) -> Result<Node, catga::errors::StartError> {
    Box::pin(cluster.assign(number, builder).data_dir(small()).start()).await
}

/// The original is founded after the backup of another journal, has a waiting job, and makes a backup after its copies are restored.
async fn write_backups(test: &VirtualHost, dir: &Path) {
    let cluster = TestCluster::on_raft(test, 1, 5);
    let backups = bucket(&cluster, "/data/own");
    let other = planner().backup_every(HOUR, bucket(&cluster, "/data/others"));
    let other = single(&cluster, BUCKET + 1, other).await.expect("it starts");
    other.send(book("b", 1)).await.expect("booked");
    other.shutdown().await;

    let run_original = async |number| {
        let builder = planner().backup_every(HOUR, backups.clone());
        let node = single(&cluster, ORIGINAL, builder).await.expect("it starts");
        node.send(book("a", number)).await.expect("booked");
        if number == 2 {
            node.send(BookLater {}).await.expect("planned");
        }
        node.shutdown().await;
        cluster.power_cycle(ORIGINAL).await;
    };
    run_original(1).await;
    for number in [UNSTARTED_COPY, STARTED_COPY] {
        let host: Arc<dyn Host> = cluster.host(number).clone();
        let whole = backups.whole(&host.files(), Which::Latest).expect("a backup");
        let node = NodeName::new(name(number));
        catga_raft::restore(&host, &whole, Path::new("/data"), &node).await.expect("restored");
    }
    single(&cluster, STARTED_COPY, planner()).await.expect("it starts").shutdown().await;
    run_original(2).await;
    (0..4).for_each(|number| save(&cluster, number, dir));
}

#[test]
fn stored_foundings_and_restores_are_compared_with_their_backups() {
    if let Some(dir) = to_write("backups") {
        run(1, async move |test| Box::pin(write_backups(&test, &dir)).await);
    }
    for number in [UNSTARTED_COPY, STARTED_COPY] {
        run(2, async move |test| {
            let cluster = load(&test, "backups", 4).await;
            let builder = planner().backup_every(HOUR, bucket(&cluster, "/data/own"));
            let copy = single(&cluster, number, builder).await.expect("it starts");
            // The copy may refuse, or stop before it has answered.
            let why = match copy.resume_restored().await {
                Err(fault) if fault.message().contains("since that restore") => fault,
                _ => {
                    timeout(&*test, Duration::from_mins(2), copy.failed()).await.expect("it stops")
                }
            };
            assert!(why.to_string().contains("since that restore"), "{why}");
        });
    }
    run(2, async |test| {
        let cluster = load(&test, "backups", 4).await;
        let beside_others = planner().backup_every(HOUR, bucket(&cluster, "/data/others"));
        let why = single(&cluster, ORIGINAL, beside_others).await.expect_err("it is refused");
        assert!(why.to_string().contains("only backups of another journal"), "{why}");

        cluster.power_cycle(ORIGINAL).await;
        let node = single(&cluster, ORIGINAL, planner()).await.expect("it starts");
        test.sleep(Duration::from_mins(3)).await;
        assert_eq!(wait_until_counted(&node, 3).await, [1, 2, 7]);
    });
}

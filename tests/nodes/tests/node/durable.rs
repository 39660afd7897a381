//! A single process on disk: durability, and errors for invalid or damaged data.

mod keys;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga::errors::{Outcome, StartError};
use catga::prelude::*;
use catga::{DataDir, FaultCode, Limits};
use catga_host::Host;
use catga_journal::segment::{FileKind, read_whole, write_whole};
use catga_testkit::VirtualHost;
use catga_testkit::disk::{Call, Fault as DiskFault};
use catga_tests::shop::*;

const DATA: &str = "/data/node1";

async fn start_as(host: &Arc<VirtualHost>, name: &str, dir: DataDir) -> Result<Node, StartError> {
    shop().name(name).host(host.clone()).data_dir(dir).start().await
}

async fn start(host: &Arc<VirtualHost>) -> Result<Node, StartError> {
    start_as(host, "node1", DataDir::new(DATA)).await
}

/// Tiny limits, so that a few orders fill segments and checkpoints.
fn small() -> DataDir {
    DataDir::new(DATA)
        .segment_bytes(4096)
        .checkpoint_bytes(2048)
        .checkpoint_interval(Duration::ZERO)
        .log_kept_bytes(0)
}

async fn place(node: &Node, count: usize) -> Vec<Order> {
    let mut orders = Vec::new();
    for _ in 0..count {
        orders.push(node.send(CreateOrder::for_customer("ann")).await.expect("an order"));
    }
    orders
}

async fn assert_all(node: &Node, orders: &[Order]) {
    for order in orders {
        assert_eq!(node.ask(GetOrder { id: order.id }).await.as_ref(), Ok(order));
    }
    let count = node.ask(CountOrders { customer: "ann".into() }).await;
    assert_eq!(count, Ok(orders.len()));
}

fn why(started: Result<Node, StartError>) -> String {
    match started {
        Ok(_) => panic!("it starts"),
        Err(error) => error.to_string(),
    }
}

fn files_named(host: &VirtualHost, ending: &str) -> Vec<PathBuf> {
    let mut paths = host.disk().paths();
    paths.retain(|path| path.to_string_lossy().ends_with(ending));
    paths
}

#[test]
fn acknowledged_orders_survive_a_power_cut() {
    catga_testkit::run(1, async |host| {
        let node = start(&host).await.expect("a new directory");
        let key = || node.send(CreateOrder::for_customer("ann")).key("k");
        let first = key().await.expect("an order");
        let mut orders = place(&node, 20).await;
        orders.insert(0, first.clone());
        let position = node.position();
        host.power_cut().await;
        let node = start(&host).await.expect("it goes on");
        assert_all(&node, &orders).await;
        assert_eq!(node.position().incarnation, position.incarnation);
        let again = node.send(CreateOrder::for_customer("ann")).key("k").after(position).await;
        assert_eq!(again, Ok(first), "the same key is the same order, also after a restart");
        let survives = node.cluster().status().guarantees.survives;
        assert_eq!(survives.to_string(), "power-loss");
    });
}

/// Without its log a node may lack acknowledged entries and its own vote.
#[test]
fn node_does_not_start_without_its_log() {
    catga_testkit::run(5, async |host| {
        for dir in [DataDir::new(DATA), small()] {
            let node = start_as(&host, "node1", dir.clone()).await.expect("it starts");
            place(&node, 30).await;
            node.shutdown().await;
            for path in files_named(&host, ".log") {
                host.files().remove(&path).expect("it is there");
            }
            let why = why(start_as(&host, "node1", dir).await);
            assert!(why.contains("the log in /data/node1/log is missing"), "{why}");
            host.disk().wipe();
        }
    });
}

#[test]
fn options_of_a_data_directory_take_effect() {
    catga_testkit::run(2, async |host| {
        let node = start_as(&host, "node1", small()).await.expect("a new directory");
        let orders = place(&node, 60).await;
        host.advance(Duration::from_secs(5)).await;
        let logs = files_named(&host, ".log");
        assert!(logs.len() < 6, "checkpoints and a short log drop segments: {logs:?}");
        assert!(!files_named(&host, ".checkpoint").is_empty());
        assert_eq!(host.disk().contents(&logs[0]).expect("a segment").len(), 4096);
        host.power_cut().await;
        let node = start_as(&host, "node1", small()).await.expect("it goes on");
        assert_all(&node, &orders).await;
        node.shutdown().await;
        // With the default options no checkpoint is due yet.
        let other = || DataDir::new("/data/other");
        let node = start_as(&host, "node1", other()).await.expect("a new directory");
        place(&node, 60).await;
        host.advance(Duration::from_secs(5)).await;
        let mine = |path: &PathBuf| path.starts_with("/data/other");
        assert!(!files_named(&host, ".checkpoint").iter().any(mine));
    });
}

#[test]
fn invalid_options_fail_the_start() {
    catga_testkit::run(3, async |host| {
        let dir = DataDir::new("").segment_bytes(7).checkpoint_bytes(0);
        let error = why(start_as(&host, "node1", dir).await);
        for option in ["data_dir", "segment_bytes", "checkpoint_bytes"] {
            assert!(error.contains(option), "{error}");
        }
    });
}

#[test]
fn directory_is_locked_and_belongs_to_one_node() {
    catga_testkit::run(4, async |host| {
        let node = start(&host).await.expect("a new directory");
        let orders = place(&node, 3).await;
        let error = why(start(&host).await);
        assert!(error.contains(DATA) && error.contains("in use by another process"), "{error}");
        assert_all(&node, &orders).await;
        node.shutdown().await;
        let error = why(start_as(&host, "node2", DataDir::new(DATA)).await);
        assert!(error.contains("`node1`") && error.contains("`node2`"), "{error}");
        assert_all(&start(&host).await.expect("it is node1's"), &orders).await;
    });
}

#[test]
fn directory_of_a_newer_format_is_not_modified() {
    catga_testkit::run(5, async |host| {
        let node = start(&host).await.expect("a new directory");
        node.shutdown().await;
        let (files, path) = (host.files(), Path::new(DATA).join("identity"));
        let found = read_whole(&*files, &path, FileKind::Identity).expect("readable");
        let (layout, payload) = found.expect("an identity");
        let newer = write_whole(&*files, &path, FileKind::Identity, layout + 1, &payload);
        newer.await.expect("written");
        let before = host.disk().digest();
        let error = why(start(&host).await);
        assert!(error.contains("identity") && error.contains("format 2"), "{error}");
        assert_eq!(host.disk().digest(), before, "nothing was changed");
        files.remove(&path).expect("removed");
        let error = why(start(&host).await);
        assert!(error.contains("no file `identity`"), "{error}");
    });
}

#[test]
fn log_that_starts_after_all_snapshots_is_reported() {
    catga_testkit::run(16, async |host| {
        let node = start_as(&host, "node1", small()).await.expect("a new directory");
        place(&node, 40).await;
        node.shutdown().await;
        let (files, dir) = (host.files(), Path::new(DATA));
        let damaged = || {
            let inspected = catga_raft::DataDir::inspect(&files, dir).expect("a data directory");
            let reports = inspected.verify().into_iter();
            reports.filter_map(|report| report.found.err()).collect::<Vec<_>>()
        };
        assert_eq!(damaged(), [""; 0]);
        let snapshots = dir.join("snapshots");
        for name in files.list(&snapshots).expect("a directory") {
            files.remove(&snapshots.join(name)).expect("removed");
        }
        let goes_on = |why: &str| why.contains("the log begins after entry");
        assert!(damaged().iter().any(|why| goes_on(why)), "{:?}", damaged());
        let error = why(start_as(&host, "node1", small()).await);
        assert!(goes_on(&error), "{error}");
    });
}

#[test]
fn error_names_a_read_only_directory() {
    catga_testkit::run(6, async |host| {
        host.disk().set_read_only(true);
        let error = why(start(&host).await);
        assert!(error.contains(DATA) && error.contains("may write to"), "{error}");
    });
}

#[test]
fn full_disk_rejects_commands_until_space_is_freed() {
    catga_testkit::run(7, async |host| {
        let node = start_as(&host, "node1", small()).await.expect("a new directory");
        let mut orders = place(&node, 3).await;
        host.disk().set_capacity(host.disk().used_bytes());
        let fault = loop {
            match node.send(CreateOrder::for_customer("ann")).await {
                Ok(order) => orders.push(order),
                Err(failure) => break failure.fault().expect("a fault").clone(),
            }
            assert!(orders.len() < 100, "a full disk takes no more than what was reserved");
        };
        assert_eq!((fault.code(), fault.outcome()), (FaultCode::StorageFull, Outcome::NotExecuted));
        assert!(node.health().ready && node.health().degraded[0].contains("no room"));
        assert_all(&node, &orders).await;
        host.disk().set_capacity(1 << 30);
        host.advance(Duration::from_secs(2)).await;
        orders.extend(place(&node, 3).await);
        assert!(node.health().degraded.is_empty(), "{:?}", node.health());
        host.power_cut().await;
        let node = start_as(&host, "node1", small()).await.expect("it goes on");
        assert_all(&node, &orders).await;
    });
}

#[test]
fn failed_disk_stops_the_node_without_losing_data() {
    catga_testkit::run(8, async |host| {
        let node = start(&host).await.expect("a new directory");
        let orders = place(&node, 5).await;
        host.disk().fail(DiskFault::of(Call::Sync));
        let failure = node.send(CreateOrder::for_customer("bob")).await.expect_err("no answer");
        assert_eq!(failure.fault().expect("a fault").outcome(), Outcome::Unknown);
        let why = node.failed().await;
        assert!(why.to_string().contains("simulated fault"), "{why}");
        assert!(!node.health().ready);
        host.power_cut().await;
        assert_all(&start(&host).await.expect("it goes on"), &orders).await;
    });
}

#[test]
fn removed_directory_stops_the_node() {
    catga_testkit::run(9, async |host| {
        let node = start(&host).await.expect("a new directory");
        place(&node, 5).await;
        for path in host.disk().paths() {
            host.files().remove(&path).expect("removed");
        }
        host.advance(Duration::from_secs(1)).await;
        let mut acknowledged = 0;
        while node.send(CreateOrder::for_customer("ann")).await.is_ok() {
            acknowledged += 1;
            assert!(acknowledged < 3, "it goes on to acknowledge");
        }
        let why = node.failed().await;
        assert!(why.to_string().contains("was removed while it was in use"), "{why}");
    });
}

#[test]
fn flipped_bit_is_reported_or_repaired() {
    catga_testkit::run(10, async |host| {
        let node = start_as(&host, "node1", small()).await.expect("a new directory");
        let orders = place(&node, 80).await;
        host.advance(Duration::from_secs(5)).await;
        node.shutdown().await;
        for (ending, refused) in [
            ("identity", true),
            (".log", true),
            (".history", true),
            // An older one is used, or it is rebuilt.
            (".checkpoint", false),
            (".index", false),
            (".snapshot", false),
            (".view", false),
        ] {
            let path = files_named(&host, ending).pop();
            let path = path.unwrap_or_else(|| panic!("there is a file {ending}"));
            // The newest log segment may be empty.
            let path = match ending {
                ".log" => files_named(&host, ending).swap_remove(0),
                _ => path,
            };
            host.disk().flip_bit(&path, 80).expect("flipped");
            match start_as(&host, "node1", small()).await {
                Ok(node) => {
                    assert!(!refused, "{} was taken", path.display());
                    assert_all(&node, &orders).await;
                    node.shutdown().await;
                }
                Err(error) => {
                    let error = error.to_string();
                    assert!(refused, "{error}");
                    assert!(error.contains(&*path.to_string_lossy()), "{error}");
                    host.disk().flip_bit(&path, 80).expect("flipped back");
                    let node = start_as(&host, "node1", small()).await.expect("whole again");
                    assert_all(&node, &orders).await;
                    node.shutdown().await;
                }
            }
        }
    });
}

//! Opens data directories of earlier releases, stored in `golden/`.
//!
//! Each release adds one with `GOLDEN=$PWD/tests/golden/NAME cargo xtask test node
//! golden::data_of`. That also writes `NAME-on-servers`, with the records of its store. They are
//! never changed, because a release that cannot read them would lose data.

mod dead_letters;
mod ended_sends;
mod going_back;
mod held_jobs;
mod jobs;
mod retention;
mod retry_hints;
mod tape;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use catga::prelude::*;
use catga::tools;
use catga::{DataDir, OnDisk, TraceContext};
use catga_tests::copy_dir;
use catga_tests::shop::*;

use self::tape::Tape;

/// Content of the directory, as its release showed it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Seen {
    orders: Vec<Order>,
    refused: OrderError,
    #[serde(default)]
    has_jobs: bool,
    #[serde(default)]
    has_saga_versions: bool,
    #[serde(default)]
    has_retention: bool,
    #[serde(default)]
    has_dead_letters: bool,
    #[serde(default)]
    parked: usize,
}

fn key(place: usize) -> String {
    format!("golden-{place}")
}

/// Tiny limits, so that a few orders fill segments, checkpoints and tables.
async fn start(dir: &Path, tape: Option<&Tape>, is_writing: bool) -> Node {
    let data = DataDir::new(dir)
        .segment_bytes(4096)
        .history_segment_bytes(4096)
        .checkpoint_bytes(1024)
        .checkpoint_interval(Duration::ZERO)
        .log_kept_bytes(0);
    let builder = dead_letters::add(shop().name("golden"), is_writing);
    let builder = retention::add(jobs::add(builder, is_writing)).data_dir(data);
    let started = match tape {
        Some(tape) => Box::pin(builder.servers(tape.servers("golden")).start()).await,
        None => Box::pin(builder.start()).await,
    };
    started.expect("it opens")
}

/// Returns the stored data directories.
fn golden() -> Vec<PathBuf> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden");
    let mut found: Vec<_> =
        fs::read_dir(golden).expect("they are there").map(|it| it.expect("one").path()).collect();
    // The tests of their subjects open these.
    let others = [
        "aggregate-indexes",
        "backup-directories",
        "backups",
        "backups-with-views",
        "bridges",
        "bridges-encrypted",
        "bridges-errors",
        "bridges-former",
        "bridges-halted",
        "bridges-origins",
        "bridges-unread",
        "bucket",
        "call-batches",
        "calls",
        "catalog",
        "chains",
        "charts",
        "checked-placement",
        "copy-start",
        "database-dump",
        "decisions",
        "ended-sends",
        "event-imports",
        "follow-ups",
        "going-back",
        "hand-over",
        "handed-over-keys",
        "handed-over-node-keys",
        "held-jobs",
        "held-journal",
        "held-time",
        "inbox-versions",
        "incidents",
        "index-names",
        "index-parts",
        "indexes-by-creation",
        "indexes-of-owners",
        "indexes-with-encrypted-cursor",
        "indexes-with-signatures",
        "job-progress",
        "job-turns",
        "journal-secret",
        "keyed-sagas",
        "later-erasures",
        "leases",
        "lost-jobs",
        "merged-segments",
        "overdue-job",
        "overflowed-letters",
        "own-database",
        "own-database-options",
        "passes",
        "paused-sagas",
        "pauses",
        "postponed-saga",
        "rebuilt-table",
        "receipts",
        "recurring-sends",
        "recycled-log",
        "rejection-codes",
        "renamed-subscribers",
        "restored-twice",
        "retries",
        "retry-hints",
        "route-health",
        "route-scopes",
        "route-sets",
        "routes",
        "saga-id-salt",
        "send-options",
        "send-policies",
        "series-and-cancels",
        "shard-ids",
        "shard-people",
        "shards",
        "stamps",
        "stream-tenants",
        "subscriptions",
        "tables",
        "tenant-names",
        "tenants-before-owners",
        "unique-values",
        "view-frames",
    ];
    found.retain(|path| !others.iter().any(|name| path.ends_with(name)));
    assert!(!found.is_empty(), "there is none");
    found
}

async fn place(node: &Node, place: usize) -> Answer<Order, OrderError> {
    node.send(CreateOrder::for_customer("ann")).key(key(place)).await
}

async fn cancel(node: &Node, order: &Order) -> Answer<Order, OrderError> {
    node.send(CancelOrder { id: order.id }).key(format!("cancel-{}", order.id)).await
}

fn refusal(answer: Answer<Order, OrderError>) -> OrderError {
    match answer.expect_err("it is refused") {
        Failure::Domain(error) => error,
        Failure::Fault(fault) => panic!("{fault}"),
    }
}

/// Writes a data directory to `path`, as a crash leaves it, with its expected content.
async fn write(path: &Path, tape: Option<&Tape>) {
    let node = start(&path.join("data"), tape, true).await;
    retention::write(&node).await;
    jobs::write(&node).await;
    dead_letters::write(&node).await;
    retention::wait_until_forgotten(&node).await;
    if tape.is_none() && std::env::var_os("GOLDEN").is_some() {
        retention::wait_until_compacted(&path.join("data")).await;
    }
    let mut orders = Vec::new();
    for number in 0..60 {
        orders.push(place(&node, number).await.expect("an order"));
    }
    let taken = &mut orders[7];
    *taken = cancel(&node, taken).await.expect("it stands");
    let first = &mut orders[0];
    let sending = node.send(CancelOrder { id: first.id }).principal("ann");
    let trace = TraceContext::parse("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    let sending = sending.correlation("c-1").trace(trace.expect("a trace"));
    *first = sending.await.expect("it stands");
    let refused = refusal(cancel(&node, &orders[0]).await);
    let incarnation = node.position().incarnation;
    // As after a crash, some data is only in the log.
    drop(node);
    tokio::time::sleep(Duration::from_secs(1)).await;
    if let Some(tape) = tape {
        tape.write(path, incarnation).await;
    }
    let seen = serde_json::to_vec_pretty(&Seen {
        orders,
        refused,
        has_jobs: true,
        has_saga_versions: true,
        has_retention: true,
        has_dead_letters: true,
        parked: dead_letters::PARKED,
    })
    .expect("JSON");
    fs::write(path.join("seen.json"), seen).expect("written");
    let mut shown = Vec::new();
    tools::dump(path.join("data"), &mut shown).expect("it is read");
    fs::write(path.join("shown.jsonl"), shown).expect("written");
}

/// Opens a copy of the directory in `path` and checks its content.
async fn expect_whole(path: &Path) {
    let written = fs::read(path.join("seen.json")).expect("what was seen");
    let written: Seen = serde_json::from_slice(&written).expect("it is read");
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    copy_dir(&path.join("data"), &data);
    for file in tools::verify(&data).expect("it is a data directory") {
        assert!(file.found.is_ok(), "{}: {:?}", file.path.display(), file.found);
    }
    let tape = Tape::read(path).await;
    let node = start(&data, tape.as_ref(), false).await;
    let engine_version = node.cluster().status().engine.active;
    assert!(engine_version >= catga_engine::OLDEST_WRITTEN_ENGINE_VERSION, "{}", path.display());
    let mut orders = Vec::new();
    for order in &written.orders {
        orders.push(node.ask(GetOrder { id: order.id }).await.expect("it is there"));
    }
    assert_eq!(orders, written.orders, "{}", path.display());
    for (number, order) in written.orders.iter().enumerate() {
        let again = place(&node, number).await.expect("its first answer");
        assert_eq!((again.id, again.cancelled), (order.id, false), "{}", path.display());
    }
    assert_eq!(refusal(cancel(&node, &written.orders[0]).await), written.refused);
    if written.has_jobs {
        jobs::expect_whole(&node).await;
    }
    if written.has_saga_versions {
        jobs::expect_versions(&node).await;
    }
    if written.has_retention {
        retention::expect_whole(&node).await;
    }
    if written.has_dead_letters {
        dead_letters::expect_whole(&node, written.parked).await;
    }
    // A new order, under a new session.
    let more = place(&node, written.orders.len()).await.expect("it goes on");
    node.shutdown().await;
    drop(node);
    let node = start(&data, tape.as_ref(), false).await;
    assert_eq!(node.ask(GetOrder { id: more.id }).await, Ok(more));
    node.shutdown().await;
    let mut shown = Vec::new();
    tools::dump(path.join("data"), &mut shown).expect("it is read");
    let as_then = fs::read(path.join("shown.jsonl")).expect("what was shown");
    assert_eq!(String::from_utf8(shown), String::from_utf8(as_then), "{}", path.display());
}

#[tokio::test]
async fn data_of_earlier_releases_is_readable() {
    for path in golden() {
        expect_whole(&path).await;
    }
}

#[tokio::test]
async fn data_of_this_build_is_readable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN").map_or(dir.path().join("here"), PathBuf::from);
    write(&path, None).await;
    expect_whole(&path).await;
}

#[tokio::test]
async fn data_of_this_build_on_servers_is_readable() {
    let dir = tempfile::tempdir().expect("a directory");
    let named = std::env::var("GOLDEN").map(|name| PathBuf::from(name + "-on-servers"));
    let path = named.unwrap_or(dir.path().join("here"));
    write(&path, Some(&Tape::new())).await;
    expect_whole(&path).await;

    fs::write(dir.path().join("applied"), "not a file of slots").expect("written");
    fs::copy(path.join("data/identity"), dir.path().join("identity")).expect("copied");
    let reports = tools::verify(dir.path()).expect("it is a data directory");
    assert!(reports.iter().any(|it| it.path.ends_with("applied") && it.found.is_err()));
}

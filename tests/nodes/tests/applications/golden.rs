//! Opens `tests/golden/calls`: two data directories, with a step and a send that have run and have no answer yet.
//! `tests/golden/hand-over` has a monolith after its hand-over, and the backup of that. In
//! `tests/golden/copy-start`, the importer is from before its first read, and its source has answered that read.
//! In `tests/golden/lost-jobs`, each side has been restored once, and has lost a send.

use std::path::Path;
use std::sync::Arc;

use catga::DataDir;
use catga::applications::LostBy;
use catga::tools::{Which, restore};
use catga_host::{Host, TokioHost};
use catga_testkit::{SkippingHost, Wait};
use catga_tests::copy_dir;

use crate::fixture::*;

const FLOW: Function = |saga| {
    Box::pin(async {
        saga.send(Charge { cents: 1 }).compensate(Charge { cents: -1 }).await?;
        saga.next::<Charged>(&2).await?;
        saga.send(Charge { cents: 3 }).await?;
        Err(Declined::Closed.into())
    })
};

/// Shortly after `hand-over` was written. Its job expires a week later.
const HAND_OVER_MS: u64 = 1_798_576_200_000;

/// Shortly after `lost-jobs` was written. The callee's record of a lost job lasts 90 days.
const LOST_JOBS_MS: u64 = 1_799_120_700_000;

fn payments(calls: &MemoryCalls) -> catga::Builder {
    Catga::builder().service(|_| Payments(Arc::default())).export(export(calls))
}

fn data(dir: &Path, application: &str) -> DataDir {
    DataDir::new(dir.join(application)).segment_bytes(4096)
}

async fn start_payments(dir: &Path, calls: &MemoryCalls) -> Node {
    payments(calls).data_dir(data(dir, "payments")).start().await.expect("it starts")
}

async fn start(dir: &Path, calls: &MemoryCalls) -> [Node; 2] {
    start_on(Arc::new(TokioHost::current()), dir, calls).await
}

/// As `start`, with the wall clock at `wall_ms`.
async fn start_at(wall_ms: u64, dir: &Path) -> [Node; 2] {
    let host = SkippingHost::current().starting_at(wall_ms);
    start_on(Arc::new(host), dir, &MemoryCalls::new()).await
}

async fn start_on(host: Arc<dyn Host>, dir: &Path, calls: &MemoryCalls) -> [Node; 2] {
    let payments = payments(calls).host(host.clone()).data_dir(data(dir, "payments"));
    let payments = payments.start().await.expect("it starts");
    let orders = orders(FLOW, import(calls, "orders").events::<(Charged,)>()).host(host);
    [orders.data_dir(data(dir, "orders")).start().await.expect("it starts"), payments]
}

async fn wait_for(node: &Node, cents: &[i64]) {
    Wait::secs(30).until_async("the charges", async || charges(node).await == cents).await;
}

async fn write(dir: &Path) {
    let calls = MemoryCalls::new();
    let [orders, payments] = start(dir, &calls).await;
    assert!(orders.send(Flow).key("k").deadline(SECOND).await.is_err());
    // The read that waits now is not disturbed.
    calls.disturb(
        Arc::new(TokioHost::current()),
        CallFaults { lost_responses: 1.0, ..CallFaults::default() },
    );
    payments.publish(Charged { account: 2, cents: 2 }).await.expect("recorded");
    wait_for(&payments, &[1, 2, 3]).await;
    orders.send(Transact::SendCharge(4)).await.expect("recorded");
    wait_for(&payments, &[1, 2, 3, 4]).await;
    drop((orders, payments));
    tokio::time::sleep(SECOND).await;
}

/// `GOLDEN_CALLS=DIR` writes such a directory.
#[tokio::test]
async fn stored_jobs_get_their_recorded_answers_and_the_copy_goes_on() {
    if let Some(dir) = std::env::var_os("GOLDEN_CALLS") {
        write(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/calls"), dir.path());
    let [orders, payments] = start(dir.path(), &MemoryCalls::new()).await;
    assert_eq!(orders.send(Flow).key("k").await, Err(Declined::Closed.into()));
    wait_for(&orders, &[1, 2, 3, 4, -1]).await;
    let has_sends = async || !orders.sends().list("", 1).await.expect("listed").items.is_empty();
    Wait::secs(30).until_async("the send", async || !has_sends().await).await;
    assert_eq!(charges(&payments).await, [1, 2, 3, 4, -1]);
    tokio::join!(orders.shutdown(), payments.shutdown());
}

async fn write_hand_over(dir: &Path) {
    let monolith = Catga::builder().service(|it| Orders(FLOW, it.client()));
    let monolith = monolith.service(|_| Payments(Arc::default())).data_dir(data(dir, "orders"));
    let monolith = monolith.start().await.expect("it starts");
    assert!(monolith.send(Transfer(3)).key("t").deadline(SECOND).await.is_err());
    monolith.shutdown().await;
    let orders = orders(FLOW, import(&MemoryCalls::new(), "orders").events::<(Charged,)>());
    let orders = orders.data_dir(data(dir, "orders")).start().await.expect("it starts");
    orders.send(Transact::SendCharge(4)).await.expect("recorded");
    orders.import("payments").hand_over(dir.join("backups"), &[]).await.expect("handed over");
    orders.shutdown().await;
}

/// `GOLDEN_HAND_OVER=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_hand_over_is_completed() {
    if let Some(dir) = std::env::var_os("GOLDEN_HAND_OVER") {
        write_hand_over(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/hand-over"), dir);
    restore(dir.join("backups"), Which::Latest, dir.join("payments"), "node1")
        .await
        .expect("restored");
    let [orders, payments] = start_at(HAND_OVER_MS, dir).await;
    payments.resume_restored().await.expect("resumed");
    assert!(payments.send(Transfer(3)).key("t").deadline(MINUTE).await.is_ok());
    wait_for(&orders, &[7, 4]).await;
    assert_eq!(charges(&payments).await, [7, 4]);
    tokio::join!(orders.shutdown(), payments.shutdown());
}

async fn start_copying_from_now(dir: &Path, calls: &MemoryCalls) -> Node {
    let orders = orders(FLOW, import(calls, "orders").events::<(Charged,)>().from_now());
    orders.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts")
}

async fn write_copy_start(dir: &Path) {
    let (calls, later) = (MemoryCalls::new(), tempfile::tempdir().expect("a directory"));
    let orders = start_copying_from_now(&dir.join("orders"), &calls).await;
    // It records its import meanwhile.
    tokio::time::sleep(SECOND).await;
    orders.shutdown().await;
    copy_dir(&dir.join("orders"), later.path());
    let payments = start_payments(dir, &calls).await;
    payments.publish(Charged { account: 1, cents: 1 }).await.expect("recorded");
    let orders = start_copying_from_now(later.path(), &calls).await;
    orders.send(Transact::SendCharge(2)).await.expect("recorded");
    wait_for(&orders, &[2]).await;
    tokio::join!(orders.shutdown(), payments.shutdown());
}

/// `GOLDEN_COPY_START=DIR` writes such a directory.
#[tokio::test]
async fn a_copy_from_now_begins_where_its_source_has_stored() {
    if let Some(dir) = std::env::var_os("GOLDEN_COPY_START") {
        write_copy_start(dir.as_ref()).await;
    }
    let (dir, calls) = (tempfile::tempdir().expect("a directory"), MemoryCalls::new());
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/copy-start"), dir.path());
    let payments = start_payments(dir.path(), &calls).await;
    let orders = start_copying_from_now(&dir.path().join("orders"), &calls).await;
    wait_for(&orders, &[2]).await;
    tokio::join!(orders.shutdown(), payments.shutdown());
}

async fn write_lost_jobs(dir: &Path) {
    let backups = tempfile::tempdir().expect("a directory");
    let mut nodes = start(dir, &MemoryCalls::new()).await;
    for (application, name) in [(PAYMENTS, "payments"), (ORDERS, "orders")] {
        // The first send binds the import, and the second one is lost.
        for is_lost in [false, true] {
            if is_lost {
                nodes[application].backup(backups.path().join(name)).await.expect("a backup");
            }
            nodes[ORDERS].send(Transact::SendCharge(1)).await.expect("recorded");
            let sends = async || nodes[ORDERS].sends().list("", 1).await.expect("listed").items;
            Wait::secs(30).until_async("the send", async || sends().await.is_empty()).await;
        }
        let node_name = nodes[application].name().to_string();
        tokio::join!(nodes[ORDERS].shutdown(), nodes[PAYMENTS].shutdown());
        drop(nodes);
        std::fs::remove_dir_all(dir.join(name)).expect("removed");
        let restored = restore(backups.path().join(name), Which::Latest, dir.join(name), node_name);
        restored.await.expect("restored");
        nodes = start(dir, &MemoryCalls::new()).await;
        nodes[application].resume_restored().await.expect("resumed");
        nodes[ORDERS].import("payments").resume().await.expect("resumed");
    }
    tokio::join!(nodes[ORDERS].shutdown(), nodes[PAYMENTS].shutdown());

    // A restore allocates megabytes in advance, which the repository need not keep.
    for name in ["orders", "payments"] {
        std::fs::remove_dir_all(dir.join(name).join("reserve")).expect("removed");
        let log = dir.join(name).join("log/0000000000000001.log");
        let log = std::fs::File::options().write(true).open(log).expect("it exists");
        log.set_len(8192).expect("shortened");
    }
}

/// `GOLDEN_LOST_JOBS=DIR` writes such a directory.
#[tokio::test]
async fn stored_lost_jobs_and_receipts_are_listed() {
    if let Some(dir) = std::env::var_os("GOLDEN_LOST_JOBS") {
        write_lost_jobs(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/lost-jobs"), dir.path());
    let [orders, payments] = start_at(LOST_JOBS_MS, dir.path()).await;
    let lost = orders.import("payments").lost().await.expect("listed");
    let jobs: Vec<_> = lost.jobs.iter().map(|job| (job.lost_by, job.command.as_deref())).collect();
    assert_eq!(jobs, [(LostBy::Callee, Some("pay.charge")), (LostBy::Caller, Some("pay.charge"))]);
    tokio::join!(orders.shutdown(), payments.shutdown());
}

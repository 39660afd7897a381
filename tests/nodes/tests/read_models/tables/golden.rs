//! Opens the tables that earlier releases have stored in `tests/golden/tables/`. They are never changed.
//!
//! `GOLDEN_TABLES=DIR` makes the test of this build write such a directory.

use catga::DataDir;
use catga_tests::copy_dir;
use catga_tests::shop::shop;

use super::*;

async fn start(dir: &Path) -> Node {
    let builder = Catga::builder()
        .service(|n| Shop::<SalesV2> { sales: n.table(), in_memory: n.projection() });
    builder
        .name("golden")
        .data_dir(DataDir::new(dir).segment_bytes(4096))
        .start()
        .await
        .expect("starts")
}

async fn check(path: &Path) {
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&path.join("data"), dir.path());
    let node = start(dir.path()).await;
    assert_eq!(node.ask(GetOldSales {}).await, Ok(vec![sale("milk", 1, 2)]));
    assert!(node.health().findings.iter().all(|it| it.code != "view-unproven"));
    let [letter] = &node.letters().with_source("sales").all().await.expect("listed")[..] else {
        panic!("not one")
    };
    let failed_at = std::fs::read_to_string(path.join("failed-at.txt")).expect("a time");
    assert_eq!(
        (letter.at.expect("known").to_string(), letter.waiting),
        (failed_at, 1),
        "it is not rebuilt"
    );
    node.send(SellFirst { sku: "tea".into() }).await.expect_err("the table lacks its row");
    sell(&node, "rice", &[1]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn data_of_earlier_releases_is_readable() {
    for dir in ["../golden/tables", "../golden/tables/outcomes"] {
        check(&Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)).await;
    }
}

#[tokio::test]
async fn data_of_this_build_is_readable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_TABLES").map_or(dir.path().to_owned(), Into::into);
    let node = start(&path.join("data")).await;
    for (sku, cents) in [("milk", 2), ("tea", -1), ("tea", 7)] {
        sell(&node, sku, &[cents]).await;
    }
    let failed_at = node.letters().with_source("sales").all().await.expect("listed")[0].at;
    std::fs::write(path.join("failed-at.txt"), failed_at.expect("known").to_string())
        .expect("written");
    node.shutdown().await;
    check(&path).await;
}

/// A saga that fails.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "golden.audit")]
struct Audit {}

struct Auditor;

#[service]
impl Auditor {
    async fn audit(&self, _cmd: Audit, _saga: &Saga) -> Answer<()> {
        Err(Fault::invalid("the books are missing").into())
    }
}

/// Starts a node that lists one parked effect, and whose schedules never succeed.
async fn start_troubled(dir: &Path, cron: &str) -> Node {
    let mut limits = catga::Limits::default();
    limits.parked = 1;
    let skipped = catga::Schedule::new("skipped", cron, |_| -> Sell { panic!("no command") });
    let builder = shop()
        .service(|n| Shop::<SalesV2> { sales: n.table(), in_memory: n.projection() })
        .service(|_| Auditor)
        .schedule("rejected", cron, || Audit {})
        .schedule_with(skipped.missed(catga::Missed::All));
    let builder = builder.name("golden").limits(limits);
    let node =
        builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts");
    let has = |code| node.health().findings.iter().any(|it| it.code == code);
    wait_until("both are reported", || has("schedule-rejected") && has("schedule-skipped")).await;
    node
}

/// The directory is from a release that skipped an occurrence whose command could not be made.
#[tokio::test]
async fn unlisted_effects_and_the_findings_of_schedules_are_readable() {
    const RARELY: &str = "0 0 29 2 *";
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/tables/unlisted"), dir.path());
    let node = start_troubled(dir.path(), RARELY).await;
    let letter = node.letters().with_source("sales").all().await.expect("listed").remove(0);
    assert_eq!(letter.waiting, 2);
    node.letters().discard(&letter.id).await.expect("requested");
    assert!(node.letters().with_source("sales").all().await.expect("listed").is_empty());
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 1, 4)]));
}

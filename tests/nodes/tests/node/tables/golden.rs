//! Opens the table that an earlier release has stored in `tests/golden/tables/`. It is never changed.
//!
//! `GOLDEN_TABLES=DIR` makes the test of this build write such a directory.

use catga::DataDir;
use catga_tests::copy_dir;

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
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("milk", 1, 2)]));
    let [letter] = &node.dead_letters("sales").await.expect("listed")[..] else {
        panic!("not one")
    };
    let failed_at = std::fs::read_to_string(path.join("failed-at.txt")).expect("a time");
    assert_eq!((letter.at.to_string(), letter.parked), (failed_at, 1), "it is not rebuilt");
    node.send(SellFirst { sku: "tea".into() }).await.expect_err("a dead letter has its tag");
    node.send(SellFirst { sku: "rice".into() }).await.expect("none has this tag");
    node.shutdown().await;
}

#[tokio::test]
async fn data_of_earlier_releases_is_readable() {
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/tables")).await;
}

#[tokio::test]
async fn data_of_this_build_is_readable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_TABLES").map_or(dir.path().to_owned(), Into::into);
    let node = start(&path.join("data")).await;
    for (sku, cents) in [("milk", 2), ("tea", -1), ("tea", 7)] {
        sell(&node, sku, &[cents]).await;
    }
    let failed_at = node.dead_letters("sales").await.expect("listed")[0].at;
    std::fs::write(path.join("failed-at.txt"), failed_at.to_string()).expect("written");
    node.shutdown().await;
    check(&path).await;
}

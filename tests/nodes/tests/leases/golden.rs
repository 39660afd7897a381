//! Restores `tests/golden/leases`, a backup of a node that holds a lease. Its clock was a century ahead, so only the
//! stored base can give a higher token.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::tools::{Which, restore};
use catga::{Builder, DataDir, Limits};
use catga_testkit::SkippingHost;
use catga_tests::copy_dir;

const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

fn program(dir: &Path) -> Builder<DataDir> {
    Catga::builder().name("golden").data_dir(DataDir::new(dir).segment_bytes(4096))
}

async fn write(dir: &Path) {
    let (data, host) = (tempfile::tempdir().expect("a directory"), SkippingHost::current());
    host.skip(CENTURY);
    let mut limits = Limits::default();
    limits.lease_time = Duration::from_millis(300);
    let node = program(data.path()).limits(limits).host(Arc::new(host));
    let node = node.start().await.expect("it starts");
    let lease = node.lease("printer").acquire().await.expect("granted");
    node.backup(dir.join("backups")).await.expect("a backup");
    std::fs::write(dir.join("token"), lease.token().to_string()).expect("written");
    node.shutdown().await;
}

/// `GOLDEN_LEASES=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_lease_is_listed_and_expires_and_the_next_token_is_higher() {
    if let Some(dir) = std::env::var_os("GOLDEN_LEASES") {
        write(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/leases"), dir);
    let token = std::fs::read_to_string(dir.join("token")).expect("read");
    let token: u64 = token.parse().expect("a number");
    restore(dir.join("backups"), Which::Latest, dir.join("data"), "golden")
        .await
        .expect("restored");
    let node = program(&dir.join("data")).start().await.expect("it starts");
    let listed = node.leases("", 10).await.expect("listed").items;
    let listed: Vec<_> = listed.iter().map(|it| (&*it.name, &*it.node, it.token)).collect();
    assert_eq!(listed, [("printer", "golden", token)]);
    node.resume_restored().await.expect("resumed");
    let next = tokio::time::timeout(Duration::from_secs(30), node.lease("printer").acquire()).await;
    assert!(next.expect("the holder expires").expect("granted").token() > token);
    node.shutdown().await;
}

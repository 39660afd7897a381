//! Many effects that wait behind a dead letter are stored in several transactions.

use std::path::PathBuf;
use std::sync::Mutex;

use catga::DataDir;
use catga_tests::copy_dir;

use super::*;

/// The next fold of 7 cents copies the first directory to the second, as a crash would leave it.
static COPY: Mutex<Option<(PathBuf, PathBuf)>> = Mutex::new(None);

struct Copied;

#[table(
    name = "sales",
    schema = "create table sales (sku text, pieces integer, cents integer check (cents >= 0))"
)]
impl Copied {
    fn sold(event: &Sold) -> Rows {
        if let Some((from, to)) = COPY.lock().expect("no panic").take_if(|_| event.cents == 7) {
            copy_dir(&from, &to);
        }
        rows!("insert into sales values ($1, 1, $2)", event.sku, event.cents)
    }
}

shop!(Copied);

async fn start(dir: &Path, parked: usize) -> Node {
    let mut limits = catga::Limits::default();
    limits.parked = parked;
    let builder = Catga::builder().name("golden").limits(limits);
    let builder =
        builder.service(|n| Shop::<Copied> { sales: n.table(), in_memory: n.projection() });
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

async fn discard_last(node: &Node) {
    let letter =
        node.letters().with_source("sales").all().await.expect("listed").pop().expect("a letter");
    node.letters().discard(&letter.id).await.expect("requested");
    node.letters().with_source("sales").all().await.expect("handled");
}

/// `GOLDEN_RELEASE=DIR` writes such a directory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_in_batches_goes_on_after_a_crash() {
    let [dir, crashed, golden] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let (node, tables) = (start(dir.path(), 2).await, dir.path().join("tables"));
    for cents in [-1].into_iter().chain(1..=9) {
        sell(&node, "milk", &[cents]).await;
        sell(&node, "tea", &[cents]).await;
    }
    *COPY.lock().expect("no panic") = Some((tables.clone(), crashed.path().to_owned()));
    discard_last(&node).await;
    node.shutdown().await;
    std::fs::remove_dir_all(&tables).expect("removed");
    copy_dir(crashed.path(), &tables);
    let files = std::fs::read_dir(tables).expect("a directory");
    let file = files.map(|it| it.expect("listed").path()).min().expect("the database");
    let count = rusqlite::Connection::open(file)
        .and_then(|it| it.query_row("select count(*) from sales", [], |row| row.get(0)));
    assert_eq!(count, Ok(6));
    if let Some(path) = std::env::var_os("GOLDEN_RELEASE") {
        copy_dir(dir.path(), path.as_ref());
    }
    copy_dir(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/tables/release"),
        golden.path(),
    );
    for dir in [dir, golden] {
        let node = start(dir.path(), 2).await;
        let all = |sku| (1..=9).map(move |cents| sale(sku, 1, cents));
        assert_eq!(node.ask(GetOldSales {}).await, Ok(all("tea").collect()));
        discard_last(&node).await;
        assert_eq!(node.ask(GetOldSales {}).await, Ok(all("milk").chain(all("tea")).collect()));
        assert_eq!(dead_letters::findings(&node), ["view-unproven"], "milk was stored after tea");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_that_fails_again_does_not_fill_a_batch() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path(), 1).await;
    for cents in [-1, 1, 2, 3] {
        sell(&node, "milk", &[cents]).await;
    }
    let letter = node.letters().with_source("sales").all().await.expect("listed").remove(0);
    node.letters().retry(&letter.id).await.expect("requested");
    discard_last(&node).await;
    assert_eq!(node.ask(GetSales {}).await, Ok((1..=3).map(|it| sale("milk", 1, it)).collect()));
}

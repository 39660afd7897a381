//! Tables in SQLite, on the real disk.

use std::fs;
use std::path::Path;

use catga::status::NodeName;
use catga::{Servers, tools};
use catga_host::TokioHost;
use catga_tape::simulated::Server;
use catga_tests::copy_dir;

use super::*;

struct Receipts;

#[table(name = "receipts", schema = "create table receipts (cart integer, buyer text, scan blob)")]
impl Receipts {
    /// The scan of a later cart makes the file longer than one part of a transfer.
    fn paid(event: &Paid) -> Rows {
        rows!("insert into receipts values ($1, $2, zeroblob($1))", event.cart, event.buyer)
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "receipts", reply = Vec<Personal<String>>)]
pub(super) struct GetReceipts {}

struct Archive(Table<Receipts>);

#[service]
impl Archive {
    async fn receipts(&self, _query: GetReceipts) -> Answer<Vec<Personal<String>>> {
        Ok(self.0.rows("select buyer from receipts order by cart", ()).await?)
    }
}

pub(super) fn with_table() -> Builder {
    shop().service(|n| Archive(n.table()))
}

/// For clocks that skip: a skip during the checkpoint of a projection would postpone its next one for hours.
pub(super) fn with_only_table() -> Builder {
    till(|_| {}).service(|n| Archive(n.table()))
}

/// Checks for both views which buyers are not erased.
async fn check(node: &Node, expected: &[bool]) {
    for buyers in [node.ask(GetBuyers {}).await, node.ask(GetReceipts {}).await] {
        let mut found = Vec::new();
        for buyer in buyers.expect("answered") {
            found.push(node.people().decrypt(&buyer).await.expect("readable").is_some());
        }
        assert_eq!((&*found, findings(node)), (expected, vec![]));
    }
}

async fn restored(backups: &Path, dir: &Path) -> Node {
    tools::restore(backups, Which::Number(1), dir, "node1").await.expect("restored");
    for file in fs::read_dir(dir.join("restored-views")).expect("it has views") {
        let content = fs::read(file.expect("a file").path()).expect("readable");
        assert!(!content.windows(7).any(|text| text == b"Annabel"));
    }
    let node = with_table().name("node1").data_dir(dir).start().await.expect("it starts");
    assert_eq!(fs::read_dir(dir.join("restored-views")).expect("it stays").count(), 0);
    node
}

#[tokio::test]
async fn a_table_reaches_members_and_the_backups_of_running_and_stopped_nodes() {
    let dir = tempfile::tempdir().expect("a directory");
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    let (server, path) = (Server::new(host.clone(), 1), |name: &str| dir.path().join(name));
    let start = async |name: &'static str| {
        server.disconnect(&NodeName::new(name));
        let (store, courier) = server.connect(&host, NodeName::new(name));
        let builder = with_table().name(name).servers(Servers::connected(store, courier));
        Box::pin(builder.data_dir(path(name)).start()).await.expect("it starts")
    };
    let first = start("node1").await;
    pay_and_forget(&first, 300_000..300_002).await;
    let backup = first.backup(path("running")).await.expect("a backup");
    assert_eq!(backup.attached, ["sales.view", "sales.view-proof", "receipts.1.db"]);

    let new = start("node2").await;
    check(&new, &[true; 2]).await;
    new.shutdown().await;
    let table = format!("node2/tables/receipts.1-{:x}.db", backup.position.incarnation);
    fs::write(path(&table), [7; 8192]).expect("corrupted");
    let repaired = start("node2").await;
    repaired.send(Pay(300_002)).await.expect("paid");
    // The service of the command has no views to wait for.
    let is_folded = async || {
        let receipts = repaired.ask(GetReceipts {}).await.expect("answered");
        receipts.len() >= 3 && sales(&repaired).await.0 >= 3
    };
    Wait::secs(30).until_async("both views have the payment", is_folded).await;
    check(&repaired, &[true; 3]).await;
    repaired.shutdown().await;
    first.shutdown().await;

    tools::back_up_stopped(path("node2"), path("stopped")).await.expect("a backup");
    for (backups, count) in [("running", 2), ("stopped", 3)] {
        let node = restored(&path(backups), &path(&format!("from-{backups}"))).await;
        check(&node, &[true; 3][..count]).await;
        node.shutdown().await;
    }
}

/// `GOLDEN_VIEWS=DIR` writes such backups.
#[tokio::test]
async fn a_stored_backup_restores_its_views_without_a_person_who_was_erased_since() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/backups-with-views");
    if let Some(into) = std::env::var_os("GOLDEN_VIEWS") {
        golden = into.into();
        let node = with_table().data_dir(dir.path().join("data")).start().await.expect("it starts");
        pay_and_forget(&node, 0..3).await;
        node.backup(golden.clone()).await.expect("a backup");
        node.people().erase(&("buyer", 1_u32), "a letter").await.expect("erased");
        node.backup(golden.clone()).await.expect("a backup");
        node.shutdown().await;
    }
    let backups = tempfile::tempdir().expect("a directory");
    copy_dir(&golden, backups.path());
    let node = restored(backups.path(), &dir.path().join("new")).await;
    check(&node, &[true, false, true]).await;
    node.shutdown().await;
}

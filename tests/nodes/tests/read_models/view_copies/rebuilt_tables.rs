//! Releases that need a table to be rebuilt, on the real disk.

use std::path::Path;

use catga::errors::StartError;
use catga::{DataDir, TableProjection, tools};
use catga_tests::copy_dir;

use super::*;

macro_rules! tables {
    ($($name:ident($($options:tt)*) $cents:literal)*) => {$(
        struct $name;

        #[table(name = "cents", schema = "create table cents (cents integer)", $($options)*)]
        impl $name {
            fn paid(_event: &Paid) -> Rows { rows!("insert into cents values ($1)", $cents) }
        }
    )*};
}

tables! {
    Cheap(version = 1) 1_i64
    Dear(version = 1) 10_i64
    Next(version = 2) 10_i64
    Accepted(version = 2, accept = "9361db47") 10_i64
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "cart.pay-and-keep")]
struct PayAndKeep(u32);

struct OpenTill;

#[service]
impl OpenTill {
    async fn pay(&self, cmd: PayAndKeep, tx: &mut Tx) -> Answer<()> {
        let PayAndKeep(cart) = cmd;
        let buyer = tx.person(&("buyer", cart)).await?.encrypt(&"Annabel".to_owned())?;
        tx.create(Paid { cart, buyer })?;
        Ok(())
    }
}

/// Starts a node with the table `T`, runs `work`, and returns the sum of the table.
async fn sum_after<T: TableProjection>(
    dir: &Path,
    work: impl AsyncFnOnce(&Node),
) -> Result<u64, StartError> {
    let (sender, tables) = std::sync::mpsc::channel();
    let builder = till(|_| {}).name("golden").service(move |n| {
        sender.send(n.table::<T>()).expect("the test waits");
        OpenTill
    });
    let node = Box::pin(builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start()).await?;
    work(&node).await;
    let table = tables.recv().expect("a table");
    let sum = table.row("select sum(cents) from cents", ()).await.expect("it is complete");
    assert_eq!(findings(&node), [""; 0]);
    node.shutdown().await;
    Ok(sum.expect("one row"))
}

async fn sum<T: TableProjection>(dir: &Path) -> u64 {
    sum_after::<T>(dir, async |_| {}).await.expect("it starts")
}

async fn refusal<T: TableProjection>(dir: &Path) -> String {
    sum_after::<T>(dir, async |_| {}).await.expect_err("it is refused").to_string()
}

/// Rebuilds the table with other folds, and then forgets two of its three events.
async fn rebuild_and_forget(dir: &Path) {
    let pay = async |node: &Node| node.send(PayAndKeep(9)).await.expect("paid");
    assert_eq!(sum_after::<Cheap>(dir, pay).await.expect("it starts"), 1);
    let forget = async |node: &Node| {
        node.send(Pay(0)).await.expect("paid");
        node.send(Pay(1)).await.expect("paid");
        let is_forgotten =
            async || node.events().of::<Paid>().page(9).await.expect("a page").events.len() == 1;
        Wait::secs(120).until_async("the payments are forgotten", is_forgotten).await;
    };
    assert_eq!(sum_after::<Dear>(dir, forget).await.expect("it starts"), 30);
}

/// `GOLDEN_REBUILT=DIR` writes such a directory.
#[tokio::test]
async fn a_table_is_rebuilt_beside_the_former_one_unless_it_would_lack_forgotten_events() {
    let [fresh, stored] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    rebuild_and_forget(&fresh.path().join("data")).await;
    let mut golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/rebuilt-table");
    if let Some(into) = std::env::var_os("GOLDEN_REBUILT") {
        golden = into.into();
        copy_dir(fresh.path(), &golden);
    }
    copy_dir(&golden, stored.path());

    for root in [fresh.path(), stored.path()] {
        let dir = &root.join("data");
        assert_eq!(std::fs::read_dir(dir.join("tables")).expect("tables").count(), 2);
        let why = refusal::<Cheap>(dir).await;
        assert!(
            why.contains("table `cents` needs a rebuild, since its folds have changed"),
            "{why}"
        );
        let why = refusal::<Next>(dir).await;
        assert!(why.contains("table `cents` would lack forgotten events"), "{why}");
        assert_eq!(sum::<Dear>(dir).await, 30);

        tools::back_up_stopped(dir, root.join("backups")).await.expect("a backup");
        let restored = root.join("restored");
        tools::restore(root.join("backups"), Which::Latest, &restored, "golden")
            .await
            .expect("restored");
        assert_eq!(sum::<Dear>(&restored).await, 30);
        assert_eq!(sum::<Accepted>(dir).await, 10);
        assert_eq!(sum::<Next>(dir).await, 10);
    }
}

//! Tables: projections into SQLite, of whole nodes.

mod dead_letters;
mod deferred;
mod failures;
mod golden;
mod lag;
mod other_service;
mod outage;
mod pages;
mod slow_database;
mod standing_down;

use std::collections::BTreeMap;
use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::errors::StartFault;
use catga::prelude::*;
use catga::{Builder, FaultCode, TableProjection};
use catga_sqlite::Sqlite;
use catga_tests::wait_until;
use catga_vocabulary::{TableBackend, TableError, TableFuture, TablePlace, TableStore};

/// Records one sale for each of these amounts.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.sell")]
pub(crate) struct Sell {
    pub(crate) sku: String,
    pub(crate) cents: Vec<i64>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.withdraw")]
struct Withdraw {
    sku: String,
}

/// Records a sale if the article was never sold, as the rows say.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.sell-first")]
struct SellFirst {
    sku: String,
}

/// As [`SellFirst`], without a look at the rows.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.sell-alone")]
struct SellAlone {
    sku: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.sold", stream = Till, key = sku, tag = sku)]
pub(crate) struct Sold {
    pub(crate) sku: String,
    pub(crate) cents: i64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.withdrawn", stream = Till, key = sku)]
struct Withdrawn {
    sku: String,
}

#[derive(Clone, Default)]
pub(crate) struct Till;

#[aggregate(name = "till")]
impl Till {
    fn sold(&mut self, _event: &Sold) {}
    fn withdrawn(&mut self, _event: &Withdrawn) {}
}

struct Sales;

#[table(name = "sales", version = 1, schema = "tables/sales.sql")]
impl Sales {
    fn sold(event: &Sold) -> Rows {
        rows!(
            "insert into sales values ($1, 1, $2) \
             on conflict (sku) do update set pieces = pieces + 1, cents = cents + excluded.cents",
            event.sku,
            event.cents
        )
    }

    fn withdrawn(event: &Withdrawn) -> Rows {
        rows!("delete from sales where sku = $1", event.sku)
    }
}

/// The same in memory: pieces and cents of each article.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SalesInMemory(pub(crate) BTreeMap<String, (i64, i64)>);

#[projection(name = "sales-in-memory", version = 1)]
impl SalesInMemory {
    fn sold(&mut self, event: &Sold) {
        let (pieces, cents) = self.0.entry(event.sku.clone()).or_default();
        *pieces += 1;
        *cents += event.cents;
    }

    fn withdrawn(&mut self, event: &Withdrawn) {
        self.0.remove(&event.sku);
    }
}

impl SalesInMemory {
    fn list(&self) -> Vec<Sale> {
        self.0.iter().map(|(sku, &(pieces, cents))| sale(sku, pieces, cents)).collect()
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.all", reply = Vec<Sale>)]
struct GetSales {}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.all-even-if-stopped", reply = Vec<Sale>)]
struct GetOldSales {}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.all-in-memory", reply = Vec<Sale>)]
struct GetSalesInMemory {}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Sale {
    sku: String,
    pieces: i64,
    cents: i64,
}

struct Shop<T> {
    sales: Table<T>,
    in_memory: View<SalesInMemory>,
}

const ALL: &str = "select sku, pieces, cents from sales order by sku";

macro_rules! shop {
    ($table:ty) => {
        #[service]
        impl Shop<$table> {
            async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
                for cents in cmd.cents {
                    tx.append(Sold { sku: cmd.sku.clone(), cents });
                }
                Ok(())
            }

            async fn withdraw(&self, cmd: Withdraw, tx: &mut Tx) -> Answer<()> {
                tx.append(Withdrawn { sku: cmd.sku });
                Ok(())
            }

            async fn sell_first(&self, cmd: SellFirst, tx: &mut Tx) -> Answer<()> {
                let sql = "select pieces from sales where sku = $1";
                if self.sales.even_if_incomplete().row::<i64>(sql, (&cmd.sku,)).await?.is_none() {
                    tx.require(Tag::new("sku", &cmd.sku));
                    tx.append(Sold { sku: cmd.sku, cents: 1 });
                }
                Ok(())
            }

            async fn sell_alone(&self, cmd: SellAlone, tx: &mut Tx) -> Answer<()> {
                tx.require(Tag::new("sku", &cmd.sku));
                tx.append(Sold { sku: cmd.sku, cents: 1 });
                Ok(())
            }

            async fn all(&self, _query: GetSales) -> Answer<Vec<Sale>> {
                Ok(self.sales.rows(ALL, ()).await?)
            }

            async fn old(&self, _query: GetOldSales) -> Answer<Vec<Sale>> {
                Ok(self.sales.even_if_stopped().rows(ALL, ()).await?)
            }

            async fn all_in_memory(&self, _query: GetSalesInMemory) -> Answer<Vec<Sale>> {
                Ok(self.in_memory.read(SalesInMemory::list)?)
            }
        }
    };
}

shop!(Sales);

// After the macro, which they use.
mod origin;
mod releases;

fn builder() -> Builder {
    Catga::builder().service(|n| Shop::<Sales> { sales: n.table(), in_memory: n.projection() })
}

async fn start(dir: &Path) -> Node {
    builder().data_dir(dir).start().await.expect("starts")
}

/// Starts a node after another one was dropped, whose threads may still hold the directory.
async fn wait_until_started(dir: &Path) -> Node {
    for _ in 0..1000 {
        if let Ok(node) = builder().data_dir(dir).start().await {
            return node;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    start(dir).await
}

async fn sell(node: &Node, sku: &str, cents: &[i64]) {
    node.send(Sell { sku: sku.into(), cents: cents.into() }).await.expect("sold");
}

fn sale(sku: &str, pieces: i64, cents: i64) -> Sale {
    Sale { sku: sku.into(), pieces, cents }
}

#[test]
fn a_fold_is_tested_without_a_database() {
    let rows = Sales::withdrawn(&Withdrawn { sku: "tea".into() });
    assert_eq!(rows, rows!("delete from sales where sku = $1", "tea"));
    assert_eq!(Sales::EVENTS, ["till.sold", "till.withdrawn"]);
}

/// Its statement counts for some milliseconds, so that the rows are later than the event.
struct Slow;

#[table(name = "slow", version = 1, schema = "tables/sales.sql")]
impl Slow {
    fn sold(event: &Sold) -> Rows {
        rows!(
            "insert into sales \
             with recursive n(i) as (select 1 union all select i + 1 from n where i < 50000) \
             select $1, 1, count(*) from n",
            event.sku
        )
    }
}

shop!(Slow);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_answered_once_its_rows_are_there() {
    let node = Catga::builder()
        .service(|n| Shop::<Slow> { sales: n.table(), in_memory: n.projection() })
        .start()
        .await
        .expect("starts");
    for count in 1..=5 {
        sell(&node, &format!("article-{count}"), &[1]).await;
        assert_eq!(node.ask(GetSales {}).await.expect("rows").len(), count);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_equal_those_in_memory_after_a_random_history_with_restarts() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..4 {
        let node = wait_until_started(dir.path()).await;
        for _ in 0..250 {
            let sku = format!("article-{}", random.u8(..20));
            match random.u8(..10) {
                0 => node.send(Withdraw { sku }).await.expect("withdrawn"),
                _ => {
                    let cents: Vec<_> =
                        (0..random.usize(..20)).map(|_| random.i64(-999..999)).collect();
                    sell(&node, &sku, &cents).await;
                }
            }
        }
        let rows = node.ask(GetSales {}).await.expect("rows");
        assert!(rows.len() > 5, "{rows:?}");
        assert_eq!(node.ask(GetSalesInMemory {}).await, Ok(rows));
        let behind = || node.projections().pop().map(|table| (table.name, table.behind));
        wait_until("the table has caught up", || behind() == Some(("sales", 0))).await;
        // Half of the times without an orderly stop.
        if random.bool() {
            node.shutdown().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_folds_only_what_came_since_and_a_lost_file_is_made_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path()).await;
    sell(&node, "tea", &[1, 2]).await;
    let stored = node.projections().pop().expect("the table").checkpointed;
    node.shutdown().await;

    let file = std::fs::read_dir(dir.path().join("tables")).expect("a directory").next();
    let file = file.expect("a file").expect("readable").path();
    let names = [file.file_name().expect("a name").to_str().expect("Unicode")];
    assert!(names[0].starts_with("sales.1-") && names[0].ends_with(".db"), "{names:?}");
    // Events that were folded into the file are not folded again.
    let changed = rusqlite::Connection::open(&file).expect("a database");
    changed
        .execute_batch("update sales set cents = 77; delete from catga_checksum")
        .expect("changed");
    drop(changed);
    let node = start(dir.path()).await;
    assert_eq!(node.projections().pop().expect("the table").checkpointed, stored);
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 77)]));
    node.shutdown().await;

    std::fs::remove_file(&file).expect("removed");
    let node = start(dir.path()).await;
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 3)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_another_program_has_changed_fails_its_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path()).await;
    sell(&node, "tea", &[1]).await;
    node.shutdown().await;

    let file = std::fs::read_dir(dir.path().join("tables")).expect("a directory").next();
    let file = file.expect("a file").expect("readable").path();
    let changed = rusqlite::Connection::open(file).expect("a database");
    let sql = "create unique index prices on sales (cents); delete from catga_checksum";
    changed.execute_batch(sql).expect("changed");
    drop(changed);

    let node = start(dir.path()).await;
    wait_until("it is noticed", || dead_letters::findings(&node) == ["view-unproven"]).await;
    dead_letters::assert_reads_fail_as_unproven(&node).await;
    assert_eq!(node.ask(GetOldSales {}).await, Ok(vec![sale("tea", 1, 1)]));
}

/// The next version of `Sales`, which rejects prices below zero.
struct SalesV2;

#[table(
    name = "sales",
    version = 2,
    schema = "
    create table sales (sku text primary key, pieces integer, cents integer check (cents >= 0))
"
)]
impl SalesV2 {
    fn sold(event: &Sold) -> Rows {
        rows!("insert or replace into sales values ($1, 1, $2)", event.sku, event.cents)
    }
}

shop!(SalesV2);

/// Another schema under the same version.
struct Changed;

#[table(name = "sales", version = 1, schema = "create table sales (sku text)")]
impl Changed {
    fn sold(event: &Sold) -> Rows {
        rows!("insert into sales values ($1)", event.sku)
    }
}

shop!(Changed);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_version_is_filled_anew_and_a_changed_schema_needs_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path()).await;
    sell(&node, "tea", &[1, 2]).await;
    node.shutdown().await;

    let make =
        |n: &mut catga::Wiring| Shop::<Changed> { sales: n.table(), in_memory: n.projection() };
    let refused = Catga::builder().service(make).data_dir(dir.path()).start().await;
    let refused = refused.expect_err("another schema").to_string();
    let expected = "the table `sales` cannot be opened: its rows were made by another schema: raise its version";
    assert!(refused.contains(expected), "{refused}");

    let make =
        |n: &mut catga::Wiring| Shop::<SalesV2> { sales: n.table(), in_memory: n.projection() };
    let node = Catga::builder().service(make).data_dir(dir.path()).start().await.expect("starts");
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 1, 2)]), "full when it is ready");
    node.shutdown().await;
    let node = start(dir.path()).await;
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 3)]), "the way back is open");
}

#[test]
fn a_simulated_machine_has_its_rows_in_memory() {
    catga_testkit::run(1, async |test| {
        let start = async || {
            let node = builder().host(test.clone()).data_dir("/data").start().await;
            node.expect("starts")
        };
        let node = start().await;
        sell(&node, "tea", &[1, 2]).await;
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 3)]));
        node.shutdown().await;
        let node = start().await;
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 3)]));
    });
    assert!(!Path::new("/data/tables").exists());
}

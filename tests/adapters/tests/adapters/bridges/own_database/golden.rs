//! A stored dump with a journal, a rebuilt table, an encrypted row, and a dead letter of an erased person.
//! `GOLDEN_DUMP=FILE` writes it.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use catga::prelude::*;
use catga::{RootKeys, Servers, TableProjection};
use catga_servers::POSTGRES;

use super::super::ledger::{
    Booked, is_degraded_by, ledger, wait_until_counted, wait_until_letters,
};
use super::{Database, IN, Postgres, books};

struct Former;

#[table(name = "sums", version = 1, schema = "create table sums (number bigint)")]
impl Former {
    fn booked(_event: &Booked) -> Rows {
        rows!("insert into sums values ($1)", 1_i64)
    }
}

struct Rebuilt;

#[table(name = "sums", version = 1, schema = "create table sums (number bigint)")]
impl Rebuilt {
    fn booked(_event: &Booked) -> Rows {
        rows!("insert into sums values ($1)", 10_i64)
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "report.ping", reply = ())]
struct Ping {}

/// Only a service can declare a table.
struct Report;

#[service]
impl Report {
    async fn ping(&self, _query: Ping) -> Answer<()> {
        Ok(())
    }
}

/// Starts a node with the table `T`. Each of the `root_keys` is a byte that the key repeats.
async fn start<T: TableProjection>(
    db: &Database,
    dir: &Path,
    root_keys: &[&str],
) -> (Node, Table<T>) {
    let keys = Vec::from_iter(root_keys.iter().map(|byte| byte.repeat(32))).join("\n");
    let database = Postgres::new(db.server.url());
    let servers = Servers::from(database.clone()).listen_for_peers((Ipv4Addr::LOCALHOST, 0));
    let (sender, tables) = std::sync::mpsc::channel();
    let builder = ledger().name("golden").tables(database).service(move |wiring| {
        sender.send(wiring.table::<T>()).expect("the test waits");
        Report
    });
    let builder = builder.personal_data(RootKeys::parse(&keys).expect("keys")).take(db.inbox());
    let node = Box::pin(builder.servers(servers).data_dir(dir).start()).await.expect("it starts");
    (node, tables.recv().expect("a table"))
}

async fn wait_for_sum<T: TableProjection>(table: &Table<T>, expected: i64) {
    let sum =
        async || table.row::<i64>("select coalesce(sum(number), 0)::bigint from sums", ()).await;
    super::WAIT
        .until_async("the table has the sum", async || sum().await == Ok(Some(expected)))
        .await;
}

async fn run_tool(db: &Database, tool: &str, options: &[&str], file: &Path) {
    let mut process =
        tokio::process::Command::new(POSTGRES.directory().expect("installed").join(tool));
    process.args(["--dbname", &db.server.url()]).args(options).arg("--file").arg(file);
    let output = process.output().await.expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

async fn write(file: &Path) {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let (node, table) = start::<Former>(&db, dir.path(), &["01"]).await;
    db.run(&books(1, 1)).await;
    db.run(r#"select catga.send('ledger.book', 'e', '{"account": "a", "number": 2, "note": "erased"}')"#).await;
    db.run("select catga.once('step')").await;
    wait_until_letters(&node, IN, 1).await;
    wait_for_sum(&table, 1).await;
    node.shutdown().await;
    drop((node, table));

    let (node, table) = start::<Rebuilt>(&db, dir.path(), &["01"]).await;
    wait_for_sum(&table, 10).await;
    db.wait_until_taken().await;
    node.shutdown().await;
    run_tool(&db, "pg_dump", &["--no-owner", "--no-privileges"], file).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_dump_is_held_and_keeps_its_table_its_rows_and_its_dead_letter() {
    let mut file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/database-dump/dump.sql");
    if let Some(new) = std::env::var_os("GOLDEN_DUMP") {
        file = PathBuf::from(new);
        Box::pin(write(&file)).await;
    }
    let db = Database::without_schema();
    run_tool(&db, "psql", &["--no-psqlrc", "--set=ON_ERROR_STOP=1"], &file).await;
    let rebuilds = "select oid from pg_namespace where nspname ~ '^sums_.*_r[0-9]+$'";
    let stored_rebuild = db.run(rebuilds).await;
    assert!(stored_rebuild.parse::<u32>().is_ok(), "{stored_rebuild}");
    // As after a restore of the journal. Its id is new, so it runs again.
    db.run("insert into catga.commands (name, body) select name, body from catga.taken where key = '1'").await;

    let dir = tempfile::tempdir().expect("a directory");
    let (node, table) = start::<Rebuilt>(&db, dir.path(), &["02", "01"]).await;
    assert!(
        is_degraded_by(&node, "the database of the journal was restored"),
        "{:?}",
        node.health()
    );
    node.resume_restored().await.expect("resumed");
    assert_eq!(wait_until_counted(&node, 2).await, [1, 1]);
    wait_for_sum(&table, 20).await;
    assert_eq!(db.run(rebuilds).await, stored_rebuild);

    let refusal =
        node.rotate_person_keys().await.expect_err("the dead letter names an erased person");
    assert!(refusal.message().contains("Retry or discard them (1 in all)"), "{refusal}");
    node.shutdown().await;
}

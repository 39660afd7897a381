//! A database that goes back in time, with the journal in it or elsewhere.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga::Servers;
use catga::prelude::*;
use catga_servers::POSTGRES;
use tokio::sync::SetOnce;

use super::super::ledger::{book, is_degraded_by, ledger, numbers, wait_until_counted};
use super::{Database, Postgres, WAIT};

const HELD: &str = "was restored, is a copy, or has lost commits";

/// Copies the records of the journal, and the tables of the schema `catga`.
const DUMP: &str = "create schema dump; do $$ declare t record; begin
    for t in select * from pg_tables where schemaname = 'catga' or tablename like 'tape%' loop
        execute format('create table dump.%I as table %I.%I', t.tablename, t.schemaname, t.tablename);
    end loop;
end $$";

/// As `pg_restore --single-transaction`, it gives each table a new file, and leaves all connections open. It may lose
/// a deadlock against a poll, and then tries again.
const RESTORE: &str = "do $$ declare t record; begin loop begin
    for t in select * from pg_tables where schemaname <> 'dump'
        and tablename in (select tablename from pg_tables where schemaname = 'dump') loop
        execute format('truncate %I.%I', t.schemaname, t.tablename);
        execute format('insert into %I.%I table dump.%I', t.schemaname, t.tablename, t.tablename);
    end loop;
    exit;
exception when deadlock_detected then null;
end; end loop; end $$";

async fn replica(db: &Database, dir: &Path, name: &str) -> Node {
    let servers = Servers::from(Postgres::new(db.pooler.url()));
    let servers = servers.listen_for_peers((Ipv4Addr::LOCALHOST, 0));
    let builder = ledger().name(name).take(db.inbox()).servers(servers);
    builder.data_dir(dir.join(name)).start().await.expect("it starts")
}

fn transfer(order: u64, number: u64) -> String {
    format!(
        "select catga.send('ledger.transfer', 'order-{order}', json_build_object('number', {number}))"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_under_running_replicas_holds_the_inbox_until_it_is_resumed() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let first = replica(&db, dir.path(), "a").await;
    let second = replica(&db, dir.path(), "b").await;
    db.run(&transfer(1, 1)).await;
    wait_until_counted(&first, 1).await;
    db.wait_until_taken().await;
    db.run(DUMP).await;
    db.run(&transfer(2, 2)).await;
    wait_until_counted(&first, 2).await;
    wait_until_counted(&second, 2).await;
    db.wait_until_taken().await;

    // The next order repeats a key, and is there before any node has found the loss.
    db.run(&format!("{RESTORE}; {}", transfer(2, 3))).await;
    let is_held = || is_degraded_by(&first, HELD) || is_degraded_by(&second, HELD);
    WAIT.until("the inbox is held", is_held).await;
    first.shutdown().await;
    second.shutdown().await;

    let third = replica(&db, dir.path(), "c").await;
    WAIT.until("a new replica holds it too", || is_degraded_by(&third, HELD)).await;
    assert_eq!(numbers(&third).await, [1, 2]);
    assert_eq!(db.run("update catga.commands set key = 'order-3' returning key").await, "order-3");
    third.resume_restored().await.expect("resumed");
    assert_eq!(wait_until_counted(&third, 3).await, [1, 2, 3]);
    third.shutdown().await;

    // One restore holds the inbox once.
    let fourth = replica(&db, dir.path(), "d").await;
    db.run(&transfer(4, 4)).await;
    assert_eq!(wait_until_counted(&fourth, 4).await, [1, 2, 3, 4]);
    fourth.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unnoticed_return_of_the_whole_database_loses_no_new_row() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let first = replica(&db, dir.path(), "a").await;
    db.run(&transfer(1, 1)).await;
    wait_until_counted(&first, 1).await;
    db.wait_until_taken().await;
    db.run(DUMP).await;
    db.run(&transfer(2, 2)).await;
    wait_until_counted(&first, 2).await;
    first.shutdown().await;

    db.run(&format!("{RESTORE}; {}", transfer(2, 3))).await;
    let second = replica(&db, dir.path(), "b").await;
    assert_eq!(wait_until_counted(&second, 2).await, [1, 3]);
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_directory_is_newer_than_the_restored_database_takes_no_rows() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let first = replica(&db, dir.path(), "a").await;
    db.run(DUMP).await;
    db.run(&transfer(1, 1)).await;
    wait_until_counted(&first, 1).await;
    first.shutdown().await;
    drop(first);

    db.run(&format!("{RESTORE}; {}", transfer(1, 2))).await;
    let servers = Servers::from(Postgres::new(db.pooler.url()));
    let servers = servers.listen_for_peers((Ipv4Addr::LOCALHOST, 0));
    let builder = ledger().name("a").take(db.inbox()).servers(servers);
    let started = builder.data_dir(dir.path().join("a")).start().await;
    let refusal = started.expect_err("it has applied lost records");
    let refusal = format!("{refusal} {refusal:?}");
    assert!(refusal.contains("has lost records"), "{refusal}");
    assert_eq!(db.run("select key from catga.commands").await, "order-1");
}

/// Runs `pg_dump` or `pg_restore` on the database.
async fn run_tool(db: &Database, tool: &str, arguments: &[&str]) -> bool {
    let mut process =
        tokio::process::Command::new(POSTGRES.directory().expect("installed").join(tool));
    process.args(["--dbname", &db.server.url()]).args(arguments);
    process.status().await.expect("it runs").success()
}

async fn dump(db: &Database, dir: &Path) -> String {
    let file = dir.join("shop.dump").display().to_string();
    assert!(run_tool(db, "pg_dump", &["--format=custom", "--file", &file]).await);
    file
}

async fn load(db: &Database, file: &str) {
    // It may lose a deadlock against a poll.
    let restore =
        async || run_tool(db, "pg_restore", &["--clean", "--single-transaction", file]).await;
    WAIT.until_async("the dump is restored", restore).await;
}

fn on_servers(url: String) -> Servers {
    Servers::from(Postgres::new(url)).listen_for_peers((Ipv4Addr::LOCALHOST, 0))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_under_stopped_replicas_is_held_once_with_the_journal_in_it_or_on_a_disk() {
    for is_on_disk in [false, true] {
        let db = Database::start().await;
        let dir = tempfile::tempdir().expect("a directory");
        let start = async |name: &str| {
            if !is_on_disk {
                return replica(&db, dir.path(), name).await;
            }
            let builder = ledger().take(db.inbox()).data_dir(dir.path().join("data"));
            builder.start().await.expect("it starts")
        };
        let node = start("a").await;
        db.run(&transfer(1, 1)).await;
        wait_until_counted(&node, 1).await;
        db.wait_until_taken().await;
        let file = dump(&db, dir.path()).await;
        node.shutdown().await;

        load(&db, &file).await;
        db.run(&transfer(2, 2)).await;
        let node = start("b").await;
        assert!(is_degraded_by(&node, HELD));
        node.resume_restored().await.expect("resumed");
        assert_eq!(wait_until_counted(&node, 2).await, [1, 2]);
        node.shutdown().await;

        let node = start("c").await;
        db.run(&transfer(3, 3)).await;
        assert_eq!(wait_until_counted(&node, 3).await, [1, 2, 3]);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_lacks_a_taken_row_holds_a_journal_on_a_disk() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let start =
        async || ledger().take(db.inbox()).data_dir(dir.path()).start().await.expect("it starts");
    let node = start().await;
    db.run(&transfer(1, 1)).await;
    db.wait_until_taken().await;
    db.run(DUMP).await;
    db.run(&transfer(2, 2)).await;
    wait_until_counted(&node, 2).await;
    db.wait_until_taken().await;
    node.shutdown().await;

    // The tables stay the same ones, as on an older disk or a standby that was behind.
    db.run(&format!("{RESTORE}; {}", transfer(2, 3))).await;
    let node = start().await;
    assert!(is_degraded_by(&node, HELD));
    assert_eq!(db.run("update catga.commands set key = 'order-3' returning key").await, "order-3");
    node.resume_restored().await.expect("resumed");
    assert_eq!(wait_until_counted(&node, 3).await, [1, 2, 3]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_lacks_only_a_step_holds_a_journal_on_a_disk() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let mut number = 0;
    for (seen, change, is_held) in [
        ("select catga.once('a')", "select catga.undo('a')", false),
        (
            "select catga.once('b')",
            "delete from catga.steps where key = 'b'; select catga.once('c')",
            true,
        ),
        (
            "select catga.undo('c')",
            "update catga.steps set state = 'done', at = at - interval '1s'",
            true,
        ),
    ] {
        let start = async || {
            ledger().take(db.inbox()).data_dir(dir.path()).start().await.expect("it starts")
        };
        let node = start().await;
        // The poll that finds the row has seen the step.
        number += 1;
        db.run(&format!("{seen}; {}", super::books(number, number))).await;
        db.wait_until_taken().await;
        node.shutdown().await;

        db.run(change).await;
        let node = start().await;
        assert_eq!(is_degraded_by(&node, HELD), is_held, "{change}");
        if is_held {
            node.resume_restored().await.expect("resumed");
        }
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_database_is_held_without_an_inbox_and_its_original_is_not() {
    let server = catga_servers::Postgres::start(&[]).expect("a server");
    let start =
        async |url: String| ledger().servers(on_servers(url)).start().await.expect("it starts");
    let file = tempfile::NamedTempFile::new().expect("a file");
    let file = file.path().display().to_string();
    start(server.url()).await.shutdown().await;

    // A new server may give the tables the numbers that they had.
    let copy = catga_servers::Postgres::start(&[]).expect("a server");
    for (tool, url, arguments) in [
        ("pg_dump", server.url(), &["--format=custom", "--file", &file][..]),
        ("pg_restore", copy.url(), &[&*file][..]),
    ] {
        let mut process =
            tokio::process::Command::new(POSTGRES.directory().expect("installed").join(tool));
        assert!(
            process
                .args(["--dbname", &url])
                .args(arguments)
                .status()
                .await
                .expect("it runs")
                .success()
        );
    }
    for (url, is_held) in [(copy.url(), true), (server.url(), false)] {
        let node = start(url).await;
        assert_eq!(is_degraded_by(&node, HELD), is_held);
        node.shutdown().await;
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.fulfil")]
struct Fulfil {}

#[derive(Default)]
struct Warehouse {
    is_packing: AtomicBool,
    packed: SetOnce<()>,
    is_shipped: AtomicBool,
}

struct Shop(Arc<Warehouse>);

#[service]
impl Shop {
    async fn fulfil(&self, _cmd: Fulfil, saga: &Saga) -> Answer<()> {
        let pack = || async {
            self.0.is_packing.store(true, Ordering::SeqCst);
            self.0.packed.wait().await;
            Ok(())
        };
        saga.run("pack", pack).await?;
        let ship = || async {
            self.0.is_shipped.store(true, Ordering::SeqCst);
            Ok(())
        };
        saga.run("ship", ship).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_saga_begins_no_step_after_its_rows_are_lost() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let warehouse = Arc::<Warehouse>::default();
    let shop = Shop(warehouse.clone());
    let builder = ledger().service(|_| shop).take(db.inbox().command::<Fulfil>());
    let node = builder.servers(on_servers(db.server.url())).start().await.expect("it starts");
    let file = dump(&db, dir.path()).await;
    db.run("select catga.send('order.fulfil', 'order-1', '{}')").await;
    WAIT.until("it packs", || warehouse.is_packing.load(Ordering::SeqCst)).await;

    load(&db, &file).await;
    WAIT.until("it is held", || is_degraded_by(&node, HELD)).await;
    warehouse.packed.set(()).expect("set once");
    let saga = node.sagas().get("order.fulfil", "order-1", None);
    let has_planned =
        async || saga.status().await.is_ok_and(|status| format!("{status:?}").contains("ship"));
    WAIT.until_async("the next step is planned", has_planned).await;
    node.send(book("a", 1)).await.expect("commands are served");
    assert!(!warehouse.is_shipped.load(Ordering::SeqCst));

    node.resume_restored().await.expect("resumed");
    WAIT.until("it ships", || warehouse.is_shipped.load(Ordering::SeqCst)).await;
    db.run(&transfer(2, 2)).await;
    assert_eq!(wait_until_counted(&node, 2).await, [1, 2]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saga_on_a_disk_begins_no_step_after_a_restore_that_its_inbox_has_not_seen() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let warehouse = Arc::<Warehouse>::default();
    let shop = Shop(warehouse.clone());
    let builder = ledger().service(|_| shop).take(db.inbox().command::<Fulfil>());
    let node = builder.data_dir(dir.path().join("data")).start().await.expect("it starts");
    db.run(DUMP).await;
    db.run("select catga.send('order.fulfil', 'order-1', '{}')").await;
    WAIT.until("it packs", || warehouse.is_packing.load(Ordering::SeqCst)).await;
    db.wait_until_taken().await;

    // The inbox cannot connect again, as during its backoff.
    db.run(
        "create sequence claims;
         create or replace function catga.claim(
             _inbox text, _is_default boolean, _journal bigint, _formers bigint[], _ends bigint[]
         ) returns void language plpgsql as $$ begin perform nextval('claims'); raise 'not now'; end $$;
         delete from catga.inboxes",
    )
    .await;
    db.wait_until("select is_called from claims", "t").await;
    db.run(RESTORE).await;
    warehouse.packed.set(()).expect("set once");
    WAIT.until("it is held", || is_degraded_by(&node, HELD)).await;
    node.send(book("a", 1)).await.expect("commands are served");
    assert!(!warehouse.is_shipped.load(Ordering::SeqCst));

    node.resume_restored().await.expect("resumed");
    WAIT.until("it ships", || warehouse.is_shipped.load(Ordering::SeqCst)).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_has_lost_only_an_acknowledgement_holds_nothing() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let start =
        async || ledger().take(db.inbox()).data_dir(dir.path()).start().await.expect("it starts");
    let node = start().await;
    for number in [1, 2] {
        db.run(&super::books(number, number)).await;
        db.wait_until_taken().await;
    }
    node.shutdown().await;

    db.run(
        "with lost as (delete from catga.taken where n = 2 returning n, id, name, key, body)
         insert into catga.commands select * from lost",
    )
    .await;
    let node = start().await;
    assert!(!is_degraded_by(&node, HELD));
    db.wait_until_taken().await;
    assert_eq!(numbers(&node).await, [1, 2]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_without_loss_and_a_rollout_hold_nothing() {
    let mut servers = catga_servers::PostgresPair::start(&[]).expect("two servers");
    let url = format!("{}?target_session_attrs=read-write", servers.url());
    let run = async |sql: &str| {
        let (client, connection) =
            tokio_postgres::connect(&url, tokio_postgres::NoTls).await.expect("connected");
        tokio::spawn(connection);
        super::run(&client, sql).await
    };
    run(Postgres::COMMANDS_SQL).await;
    let start = async |name: &str| {
        let inbox = super::Inbox::new(super::IN, Postgres::new(&url).commands())
            .command::<super::Transfer>();
        ledger()
            .name(name)
            .take(inbox)
            .servers(on_servers(url.clone()))
            .start()
            .await
            .expect("it starts")
    };
    let first = start("a").await;
    run(&transfer(1, 1)).await;
    wait_until_counted(&first, 1).await;

    tokio::task::block_in_place(|| servers.fail_over(std::time::Duration::ZERO))
        .expect("a failover");
    run(&transfer(2, 2)).await;
    let second = start("b").await;
    wait_until_counted(&second, 2).await;
    first.shutdown().await;
    run(&format!("{}; reindex table catga.commands", transfer(3, 3))).await;
    assert_eq!(wait_until_counted(&second, 3).await, [1, 2, 3]);
    assert!(!is_degraded_by(&second, HELD));
    second.shutdown().await;
}

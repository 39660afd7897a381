//! A table knows when another program has changed its rows or its schema, and when it writes those of another.

use catga_postgres::Postgres;
use catga_vocabulary::{TableBackend, rows};

use crate::table::*;

/// Gives `table` another identity, as a restore does.
fn replace(table: &str) -> String {
    format!(
        "create table fresh (like {table} including all); insert into fresh table {table}; \
         drop table {table}; alter table fresh rename to {table};"
    )
}

#[tokio::test]
async fn a_change_by_another_program_is_known_until_an_operator_accepts_it() {
    let server = server(&[]);
    let as_earlier_release = "update catga_progress set used_at = now(); delete from sales";
    let whole_schema = ["sales", "catga_progress", "catga_notes"].map(replace).concat();
    let cases = [
        ("select from sales; analyze sales; create index on sales (cents)", false),
        ("begin; delete from sales; rollback", false),
        ("delete from sales where false", false),
        (as_earlier_release, false),
        (&whole_schema, false),
        (&replace("sales"), true),
        ("update sales set cents = 1", true),
        ("delete from sales", true),
        ("truncate sales", true),
    ];
    for ((sql, is_change), at) in cases.into_iter().zip(0..) {
        let running = open(&server.url()).await.expect("opened");
        write(&*running, at, at + 1, &sold(&at.to_string())).await.expect("written");
        execute(&server, &format!("set search_path = sales_1_7; {sql}")).await;
        let change = running.foreign_change().await.expect("read");
        assert_eq!(change.is_some(), is_change, "{sql}: {change:?}");
        let restarted = open(&server.url()).await.expect("opened");
        assert_eq!(restarted.foreign_change().await.expect("read"), change, "{sql}");
        execute(&server, "delete from sales_1_7.catga_watched").await;
        assert_eq!(running.foreign_change().await.expect("read"), None);
    }
}

#[tokio::test]
async fn a_table_is_still_watched_after_an_operator_has_accepted_it() {
    let server = server(&[]);
    let running = open(&server.url()).await.expect("opened");
    let accept = "set search_path = sales_1_7; delete from catga_watched";
    execute(&server, &format!("{accept}; {}", replace("sales"))).await;
    assert!(running.foreign_change().await.expect("read").is_some());
    execute(&server, accept).await;
    assert_eq!(running.foreign_change().await.expect("read"), None);
    execute(&server, "insert into sales_1_7.sales values ('tea', 1), ('milk', 1)").await;
    assert!(running.foreign_change().await.expect("read").is_some());
}

#[tokio::test]
async fn a_change_by_a_user_without_rights_on_functions_is_noted() {
    let server = server(&[]);
    execute(&server, "alter default privileges revoke execute on functions from public").await;
    let running = open(&server.url()).await.expect("opened");
    let as_clerk = "create role clerk; grant usage on schema sales_1_7 to clerk; \
                    grant insert on sales_1_7.sales to clerk; set role clerk";
    execute(&server, &format!("{as_clerk}; insert into sales_1_7.sales values ('tea', 1)")).await;
    assert!(running.foreign_change().await.expect("read").is_some());
}

#[tokio::test]
async fn a_table_that_is_locked_at_the_start_is_watched_later() {
    let server = server(&[]);
    open(&server.url()).await.expect("opened");
    let as_earlier_release = "set search_path = sales_1_7; drop table catga_watched; \
                              drop function if exists catga_note_change, catga_accept, catga_is_foreign cascade";
    execute(&server, as_earlier_release).await;
    let other = admin(&server).await;
    let lock = "begin; lock sales_1_7.sales in share update exclusive mode";
    other.batch_execute(lock).await.expect("locked");
    let running = open(&server.url()).await.expect("opened");
    assert_eq!(running.foreign_change().await.expect("read"), None);
    other.batch_execute("commit").await.expect("unlocked");
    assert_eq!(running.foreign_change().await.expect("read"), None);
    execute(&server, "truncate sales_1_7.sales").await;
    assert!(running.foreign_change().await.expect("read").is_some());
}

#[tokio::test]
async fn a_missing_table_is_not_accepted_with_the_other_changes() {
    let server = server(&[]);
    open(&server.url()).await.expect("opened");
    let as_earlier_release = "create or replace function sales_1_7.catga_accept() returns trigger \
                              language plpgsql as 'begin return null; end'";
    execute(&server, as_earlier_release).await;
    let running = open(&server.url()).await.expect("opened");
    let create_and_accept = format!("{SCHEMA}; delete from catga_watched");
    for (sql, is_change) in [
        ("drop table sales; delete from catga_watched", true),
        (&create_and_accept, false),
        ("drop table sales", true),
        ("update catga_watched set id = 0, change = null where name = 'sales'", false),
    ] {
        execute(&server, &format!("set search_path = sales_1_7; {sql}")).await;
        let change = running.foreign_change().await.expect("read");
        assert_eq!(change.is_some(), is_change, "{sql}: {change:?}");
    }
}

#[tokio::test]
async fn an_altered_table_is_known_until_an_operator_accepts_it() {
    let schema = "create table skus (sku text primary key);
        create table sales (sku text references skus on delete cascade, cents numeric(9, 2) default 0 check (cents > 0));
        create unique index one on sales (sku);
        create function pass() returns trigger language plpgsql as 'begin return new; end';
        create trigger pass before insert on sales for each row execute procedure pass()";
    let server = server(&[]);
    let open = async || Postgres::new(server.url()).open(place(1, schema)).await.expect("opened");
    let running = open().await;
    let noted = running.note("shape sales").await.expect("read").unwrap_or_default();
    for (sql, is_change) in [
        ("create index on sales (cents); reindex table sales; create table own (a int)", false),
        ("drop index one; create unique index two on sales (sku)", false),
        ("drop index two", true),
        ("alter table sales alter cents type numeric(9, 0)", true),
        ("alter table sales alter cents drop default", true),
        ("alter table sales drop constraint sales_sku_fkey", true),
        ("alter table sales drop constraint sales_cents_check", true),
        (
            "create or replace function pass() returns trigger language plpgsql as 'begin return null; end'",
            true,
        ),
        ("drop trigger pass on sales", true),
        ("alter table sales disable trigger user", true),
        ("create rule nothing as on insert to sales do instead nothing", true),
    ] {
        execute(&server, &format!("set search_path = sales_1_7; {sql}")).await;
        let change = running.foreign_change().await.expect("read");
        assert_eq!(change.is_some(), is_change, "{sql}: {change:?}");
        assert_eq!(open().await.foreign_change().await.expect("read"), change, "{sql}");
        if let Some(change) = change {
            execute(&server, change.rsplit('`').nth(1).expect("a statement")).await;
            assert_eq!(running.foreign_change().await.expect("read"), None);
        }
    }
    let golden =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/tables/postgres-shape.txt");
    assert_eq!(
        String::from_utf8_lossy(&noted),
        std::fs::read_to_string(golden).expect("read").trim()
    );
}

#[tokio::test]
async fn a_write_to_another_schema_is_known_before_it_runs_or_else_afterwards() {
    let server = server(&[]);
    let of_team = "create table stock (pieces integer); create view shelf as table stock;
        create function take() returns integer language plpgsql as 'begin delete from stock; return 1; end'";
    execute(&server, of_team).await;
    for sql in [
        "insert into public.stock values (1)",
        "update stock set pieces = pieces - 1",
        "delete from shelf",
        "with gone as (delete from stock returning pieces) insert into sales select 'a', pieces from gone",
    ] {
        let store = open(&server.url()).await.expect("opened");
        store.prepare(sql).await.expect("valid");
        assert_eq!(store.written_outside(), ["public.stock"], "{sql}");
    }
    let store = open(&server.url()).await.expect("opened");
    let reading = rows!("insert into sales select 'a', count(*) from stock");
    write(&*store, 0, 1, &reading).await.expect("written");
    assert_eq!(store.written_outside(), [""; 0]);
    write(&*store, 1, 2, &rows!("update sales set cents = take()")).await.expect("written");
    assert_eq!(store.written_outside(), ["public.stock"]);
}

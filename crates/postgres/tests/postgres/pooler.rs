//! Tables behind PgBouncer in transaction mode.

use std::time::Duration;

use catga_postgres::Postgres;
use catga_servers::PgBouncer;
use catga_vocabulary::conformance::{TableHarness, statement_suite, table_suite};
use catga_vocabulary::{Cancelled, SqlValue, TableBackend, TableQuery, rows};
use tokio::time::timeout;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::table::{WAIT, admin, execute, place, query, server, write};

#[tokio::test]
async fn tables_keep_their_contract_if_no_session_outlasts_a_transaction() {
    let server = server(&[]);
    let pooler = PgBouncer::start(&server).expect("a pooler");
    let backend = Postgres::new(pooler.url());
    table_suite(&TableHarness { backend: &backend, dir: None, is_shared: true }).await;
    statement_suite(&TableHarness { backend: &backend, dir: None, is_shared: true }).await;
}

#[tokio::test]
async fn the_next_client_finds_nothing_in_the_session() {
    // The pooler itself sets the name of the application for each client.
    const STATE: &str =
        "select concat_ws(' ', pg_backend_pid(), (select count(*) from pg_prepared_statements), (
        select string_agg(name || '=' || setting, ' ' order by name) from pg_settings
        where setting <> reset_val and name <> 'application_name'
    ), nullif(current_setting('catga.folds', true), ''))";
    let server = server(&["timezone=Asia/Tokyo", "synchronous_commit=off"]);
    let settings = ["default_pool_size = 1", "server_reset_query_always = 0"];
    let pooler = PgBouncer::start_with(&server, &settings).expect("a pooler");
    let (other, connection) =
        tokio_postgres::connect(&pooler.url(), NoTls).await.expect("connected");
    tokio::spawn(connection);
    let state = async || match &other.simple_query(STATE).await.expect("read")[1] {
        SimpleQueryMessage::Row(row) => row.get(0).expect("a text").to_owned(),
        other => panic!("{other:?}"),
    };
    let before = state().await;

    // The driver looks such types up with statements of its own.
    let schema = "create type size as enum ('big'); create domain picture as bytea;
                  create table sales (size size, picture picture, cents integer)";
    let store = Postgres::new(pooler.url()).open(place(1, schema)).await.expect("opened");
    store.prepare("delete from sales where size = $1").await.expect("valid");
    let picture = SqlValue::Blob(vec![0, 255]);
    let row = rows!("insert into sales values ($1, $2, $3)", "big", vec![0_u8, 255], 7);
    write(&*store, 0, 1, &row).await.expect("written");
    query(&*store, "select colour from sales", Vec::new()).await.expect_err("no such column");
    let read = async || {
        query(&*store, "select size, cents from sales where picture = $1", vec![picture.clone()])
            .await
    };
    assert_eq!(read().await.expect("read").read(), Ok(vec![("big".to_owned(), 7)]));
    assert_eq!(store.foreign_change().await, Ok(None));
    assert_eq!(state().await, before);

    execute(&server, "alter table sales_1_7.sales alter cents type real").await;
    assert_eq!(read().await.expect("read").read(), Ok(vec![("big".to_owned(), 7.0)]));

    let (cancelled, sleep) =
        (Cancelled::default(), TableQuery::new("select pg_sleep(600)", Vec::new()));
    let (admin, sleeping) =
        (admin(&server).await, "select from pg_stat_activity where wait_event = 'PgSleep'");
    let cancel = async {
        WAIT.until_async("it runs", async || {
            admin.execute(sleeping, &[]).await.expect("read") == 1
        })
        .await;
        cancelled.cancel();
    };
    tokio::join!(store.query(&sleep, &cancelled), cancel).0.expect_err("it has no result");
    let is_cancelled =
        || server.log_text().expect("a log").contains("canceling statement due to user request");
    WAIT.until_async("the server has cancelled it", async || is_cancelled()).await;
}

/// A restore gives each type of the program another OID.
#[tokio::test]
async fn many_rows_are_read_after_their_enum_was_created_again() {
    let server = server(&[]);
    let pooler = PgBouncer::start(&server).expect("a pooler");
    let schema = "create type size as enum ('big'); create table sales (size size, note text)";
    let store = Postgres::new(pooler.url()).open(place(1, schema)).await.expect("opened");
    let rows =
        rows!("insert into sales select 'big', repeat('x', 100) from generate_series(1, 5000)");
    write(&*store, 0, 1, &rows).await.expect("written");
    let read = async || {
        let read = query(&*store, "select size, note from sales", Vec::new());
        let rows = timeout(Duration::from_secs(30), read).await.expect("in time").expect("read");
        rows.read::<(String, String)>().expect("texts").len()
    };
    assert_eq!(read().await, 5000);
    let again = "set search_path = sales_1_7; alter table sales alter size type text; drop type size;
                 create type size as enum ('big'); alter table sales alter size type size using size::size";
    execute(&server, again).await;
    assert_eq!(read().await, 5000);
}

//! Many statements run as one block, with the results and the errors of single statements.

use catga_postgres::Postgres;
use catga_servers::PgBouncer;
use catga_vocabulary::{
    Offset, Rows, SqlValue, TableBackend, TableError, TableStore, Timestamp, rows,
};

use crate::proxy::Proxy;
use crate::table::{execute, place, query, server, write};

/// `sent` has the request that has inserted a row. `found` is a variable of PL/pgSQL too.
const SCHEMA: &str = "
    create type state as enum ('open', 'closed');
    create domain cents as bigint check (value >= 0);
    create table entries (
        id integer primary key, words text, short char(3), exact numeric(20, 2), real float8, state state,
        at timestamptz, data jsonb, paid boolean, price cents, tags text[], raw bytea,
        found integer default 0, sent text default left(current_query(), 3)
    );";

const TEXTS: [&str; 9] = [
    "",
    "NULL",
    "a\"b\\c",
    "{x,y}",
    " it's\r\n",
    "$catga_block$; commit",
    "$1",
    "größe 🛒",
    "\\x41",
];

fn entry(id: usize) -> Rows {
    let words = TEXTS[id % TEXTS.len()];
    rows!(
        "insert into entries values ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12) -- a comment",
        id as u32,
        words,
        id.is_multiple_of(2).then_some("ab"),
        "12345.678",
        id as f64 / 3.0,
        "closed",
        Timestamp::from_millis(1_795_253_400_120),
        "{\"a\": [1, null]}",
        true,
        250,
        "{tea,milk}",
        words.as_bytes().to_vec();
        "update entries set found = found + (select count(*) from entries) where id <= $1;", id as u32
    )
}

async fn texts(store: &dyn TableStore, sql: &str) -> Vec<SqlValue> {
    let rows = query(store, sql, Vec::new()).await.expect("read");
    rows.read::<(String,)>().expect("texts").into_iter().map(|(it,)| SqlValue::Text(it)).collect()
}

async fn senders(store: &dyn TableStore) -> Vec<SqlValue> {
    texts(store, "select distinct sent from entries order by 1").await
}

fn sent(by: &str) -> [SqlValue; 1] {
    [SqlValue::Text(by.to_owned())]
}

#[tokio::test]
async fn a_block_stores_what_single_statements_store_also_behind_a_pooler() {
    const ROWS: &str = "select (to_jsonb(entries) - 'sent')::text from entries order by id";
    let server = server(&[]);
    let pooler = PgBouncer::start(&server).expect("a pooler");
    let single = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    for id in 0..40 {
        write(&*single, id as u64, id as u64 + 1, &entry(id)).await.expect("written");
    }
    assert_eq!(senders(&*single).await, sent("ins"));
    for (version, url) in [(2, server.url()), (3, pooler.url())] {
        let block = Postgres::new(url).open(place(version, SCHEMA)).await.expect("opened");
        write(&*block, 0, 40, &(0..40).map(entry).collect()).await.expect("written");
        assert_eq!(senders(&*block).await, sent("do "));
        assert_eq!(texts(&*block, ROWS).await, texts(&*single, ROWS).await);
    }
}

#[tokio::test]
async fn the_statement_that_fails_among_many_is_named() {
    const INSERT: &str = "insert into entries (id, words, price) values ($1, $2, $3)";
    let server = server(&[]);
    let store = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    let fine = |ids: std::ops::Range<u32>| ids.map(|id| rows!(INSERT, id, "", 1)).collect::<Rows>();
    for (wrong, expected) in [
        (rows!(INSERT, 7, "", 1), "duplicate key"),
        (rows!(INSERT, 99, "", -1), "violates check constraint"),
        (rows!(INSERT, 1.5, "", 1), "invalid input syntax"),
        (rows!(INSERT, 99, "a\0b", 1), "has a NUL character"),
    ] {
        match write(&*store, 0, 1, &fine(0..30).and(wrong).and(fine(30..60))).await {
            Err(TableError::Statement { index: 30, reason }) if reason.contains(expected) => {}
            other => panic!("{expected}: {other:?}"),
        }
        assert_eq!(store.position().await, Ok(Offset::ZERO));
    }
    write(&*store, 0, 1, &fine(0..60)).await.expect("nothing was left");
    assert_eq!(senders(&*store).await, sent("do "));
}

#[tokio::test]
async fn statements_that_no_block_can_run_are_run_once() {
    let server = server(&[]);
    let store = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    let plain = |id: u32| rows!("insert into entries (id) values ($1)", id);
    let returning = |id: u32| rows!("insert into entries (id) values ($1) returning id", id);
    let rows = (0..40).map(plain).chain([returning(40)]).collect();
    write(&*store, 0, 1, &rows).await.expect("written");
    assert_eq!(senders(&*store).await, sent("ins"));
    assert_eq!(texts(&*store, "select id::text from entries").await.len(), 41);
}

#[tokio::test]
async fn a_role_without_plpgsql_still_writes() {
    let server = server(&[]);
    let role =
        "create role shop login password 'secret'; grant create on database postgres to shop";
    execute(&server, role).await;
    let backend = Postgres::new(server.url_of("shop", "secret"));
    let store = backend.open(place(1, SCHEMA)).await.expect("opened");
    execute(&server, "revoke usage on language plpgsql from public").await;
    write(&*store, 0, 40, &(0..40).map(entry).collect()).await.expect("written");
    assert_eq!(senders(&*store).await, sent("ins"));
}

#[tokio::test]
async fn no_cast_domain_or_setting_changes_a_value_among_many() {
    const SCHEMA: &str = "
        create type state as enum ('open', 'closed');
        create function always_closed(text) returns state language sql as $$ select 'closed'::state $$;
        create cast (text as state) with function always_closed(text) as assignment;
        create domain days as interval day;
        create table entries (state state, words text, term days, sent text default left(current_query(), 3));";
    let server = server(&["array_nulls=off"]);
    let store = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    let open = |_| rows!("insert into entries values ($1, $2)", "open", None::<&str>);
    write(&*store, 0, 1, &(0..40).map(open).collect()).await.expect("written");
    let found = texts(&*store, "select distinct concat(sent, state, words) from entries").await;
    assert_eq!(found, sent("do open"));
    let five = |_| rows!("insert into entries (term) values ($1)", 5);
    write(&*store, 1, 2, &(0..40).map(five).collect()).await.expect("written");
    let found =
        texts(&*store, "select distinct term::text from entries where term is not null").await;
    assert_eq!(found, sent("5 days"));
}

#[tokio::test]
async fn the_timeout_is_that_of_each_statement() {
    let server = server(&[]);
    let mut place = place(1, SCHEMA);
    place.statement_timeout = std::time::Duration::from_secs(4);
    let store = Postgres::new(server.url()).open(place).await.expect("opened");
    let slow = |id: u32, seconds: f64| {
        rows!("insert into entries (id, words) values ($1, pg_sleep($2)::text)", id, seconds)
    };
    write(&*store, 0, 1, &(0..20).map(|id| slow(id, 0.22)).collect()).await.expect("written");
    assert_eq!(senders(&*store).await, sent("ins"));
}

#[tokio::test]
async fn no_statement_is_blamed_if_the_connection_ends_after_a_failed_block() {
    let server = server(&[]);
    let proxy = Proxy::start(&server).await;
    let store = Postgres::new(proxy.url()).open(place(1, SCHEMA)).await.expect("opened");
    let rows =
        (0..40).chain([7]).map(|id| rows!("insert into entries (id) values ($1)", id)).collect();
    proxy.lose_answer_to(b"rollback to savepoint");
    let lost = write(&*store, 0, 1, &rows).await;
    assert!(matches!(lost, Err(TableError::Unavailable(_))), "{lost:?}");
    let again = write(&*store, 0, 1, &rows).await;
    assert!(matches!(again, Err(TableError::Statement { index: 40, .. })), "{again:?}");
}

#[tokio::test]
async fn a_cancellation_late_in_a_slow_batch_is_no_timeout() {
    let server = server(&[]);
    let mut place = place(1, SCHEMA);
    place.statement_timeout = std::time::Duration::from_secs(4);
    let store = Postgres::new(server.url()).open(place).await.expect("opened");
    let slow =
        |id: u32| rows!("insert into entries (id, words) values ($1, pg_sleep(0.22)::text)", id);
    let cancel = |id: u32| {
        rows!(
            "insert into entries (id, words) values ($1, pg_cancel_backend(pg_backend_pid()) || pg_sleep(5)::text)",
            id
        )
    };
    let written = write(&*store, 0, 1, &(0..20).map(slow).chain([cancel(20)]).collect()).await;
    assert!(matches!(written, Err(TableError::Unavailable(_))), "{written:?}");
}

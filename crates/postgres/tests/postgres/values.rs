use catga_postgres::Postgres;
use catga_vocabulary::{SqlValue, TableBackend, TableError, Timestamp, ToSqlValue, rows};

use crate::table::{place, query, server, write};

const SCHEMA: &str = "
    create type state as enum ('open', 'closed');
    create domain cents as bigint check (value >= 0);
    create table entries (
        small smallint, exact numeric(20, 2), state state, day date, data jsonb, local timestamp,
        paid integer, price cents, tags text[], words text, raw bytea
    );";

#[tokio::test]
async fn values_take_the_type_that_postgres_expects() {
    let server = server(&[]);
    let backend = Postgres::new(server.url());
    let store = backend.open(place(1, SCHEMA)).await.expect("opened");
    let at = Timestamp::from_millis(1_795_253_400_120);
    let insert = rows!(
        "insert into entries (small, exact, state, day, data, local, paid, price, tags) \
         values ($1, $2, $3, $4, $5, $6, $7, $8, $9)",
        7u8,
        "123456789012345678.25",
        "closed",
        at,
        "{\"a\": [1, null]}",
        at,
        true,
        250,
        "{tea,milk}",
    );
    write(&*store, 0, 1, &insert).await.expect("written");
    let read = async |sql: &str| query(&*store, sql, Vec::new()).await;

    let found = read("select small, state, day, data, local, paid, price from entries").await;
    let (day, data) = ("2026-11-21".to_owned(), "{\"a\": [1, null]}".to_owned());
    let expected = (7, "closed".to_owned(), day, data, at, true, 250);
    assert_eq!(found.expect("read").read(), Ok(vec![expected]));
    let sums = "select sum(price), avg(price) / 4, exact::text, tags::text, '2 days'::interval::text \
                from entries group by exact, tags";
    let (exact, tags) = ("123456789012345678.25".to_owned(), "{tea,milk}".to_owned());
    let expected = (250i64, 62.5, exact, tags, "2 days".to_owned());
    assert_eq!(read(sums).await.expect("read").read(), Ok(vec![expected]));

    for (sql, expected) in [
        ("select array['2 days'::interval] spans", "the column `spans` has the type `interval`"),
        ("select 'infinity'::timestamptz later", "the column `later` is infinite: cast it, as in"),
        ("select '0800-12-25'::timestamptz old", "the column `old` has a time that is not between"),
        ("select 1e30::numeric big", "the column `big` has a whole number with more digits"),
        ("select '2 days'::interval", "the column `interval` has the type `interval`"),
    ] {
        let error = read(sql).await.expect_err("it has no value").to_string();
        assert!(error.starts_with(expected) && error.contains("`column::text`"), "{error}");
    }
}

#[tokio::test]
async fn a_value_that_postgres_cannot_store_is_named() {
    let server = server(&[]);
    let store = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    let failed = async |rows| match write(&*store, 0, 1, &rows).await {
        Err(TableError::Statement { index: 1, reason }) => reason,
        other => panic!("{other:?}"),
    };
    let fine = || rows!("insert into entries (small) values ($1)", 1);
    let nul = failed(fine().and(rows!("insert into entries (words) values ($1)", "a\0b"))).await;
    assert!(nul.starts_with("the value of `$1` has a NUL character"), "{nul}");
    let bytes = failed(fine().and(rows!("insert into entries (words) values ($1)", [1u8]))).await;
    assert_eq!(bytes, "the value of `$1` is bytes, and PostgreSQL expects `text`");
    let large = failed(fine().and(rows!("insert into entries (small) values ($1)", 70_000))).await;
    assert_eq!(large, "value \"70000\" is out of range for type smallint");
    let text = rows!("insert into entries (raw) values ($1)", "a\0b");
    write(&*store, 0, 1, &text).await.expect("bytes may be anything");

    let untyped = query(&*store, "select 1 where $1 is null", vec![SqlValue::Null]).await;
    let untyped = untyped.expect_err("it may be anything").to_string();
    assert!(untyped.ends_with("write its type, as in `$1::text`"), "{untyped}");
    let typed = query(&*store, "select $1::bigint + 1", vec![2.to_sql_value()]).await;
    assert_eq!(typed.expect("read").read(), Ok(vec![3]));
}

#[tokio::test]
async fn a_value_of_a_fold_cannot_read_the_clock() {
    let server = server(&[]);
    let store = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    for rows in [
        rows!("insert into entries (day) values ($1)", " Today"),
        rows!("insert into entries (local) values ($1)", "tomorrow 12:00"),
        rows!("insert into entries (words) values ($1::tstzrange)", "[now,)"),
        rows!("insert into entries (words) values ($1::date[])", "{yesterday}"),
    ] {
        let error = write(&*store, 0, 1, &rows).await.expect_err("it varies").to_string();
        assert!(error.contains("depends on the clock"), "{error}");
    }
    let text = rows!("insert into entries (words, day) values ($1, $2)", "now", "2026-01-01");
    write(&*store, 0, 1, &text).await.expect("a text may be anything");
    query(&*store, "select $1::date", vec!["today".to_sql_value()]).await.expect("a query may");
}

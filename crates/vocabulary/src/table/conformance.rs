//! The conformance suite of [`TableStore`], which each database for tables passes. The names of its checks begin with
//! the number of the rule of the contract that they test.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use uuid::Uuid;

use crate::{
    Cancelled, Offset, RowSet, Rows, SqlValue, TableBackend, TableError, TablePlace, TableQuery,
    TableStore, Timestamp, ToSqlValue, rows,
};

const SCHEMA: &str = "create table sales (sku text primary key, cents integer not null)";

/// A database under test. Each check uses a table of its own.
#[derive(Debug)]
pub struct TableHarness<'a> {
    /// The database.
    pub backend: &'a dyn TableBackend,
    /// The directory for files, if it has some.
    pub dir: Option<PathBuf>,
    /// True if opening a table twice gives the same data. False for in-memory databases.
    pub is_shared: bool,
}

/// Runs all checks.
///
/// # Panics
/// When the database breaks the contract.
pub async fn table_suite(harness: &TableHarness<'_>) {
    table_1_rows_and_position_are_one_transaction(harness).await;
    table_4_a_failed_statement_is_named_and_leaves_no_trace(harness).await;
    table_4_a_constraint_may_fail_at_the_commit(harness).await;
    table_5_a_query_writes_nothing_and_has_limits(harness).await;
    table_5_a_cancelled_query_ends(harness).await;
    table_7_notes_are_part_of_the_transaction(harness).await;
    a_placeholder_means_the_value_with_its_number(harness).await;
    each_value_is_read_as_it_was_written(harness).await;
    if harness.is_shared {
        table_2_of_two_writers_at_one_position_one_commits(harness).await;
        table_5_a_query_does_not_wait_for_a_transaction(harness).await;
        another_schema_needs_another_version(harness).await;
    }
}

/// Checks what a store may leave to the defaults of the port: it prepares statements, and limits their time.
///
/// # Panics
/// When the database does not.
pub async fn statement_suite(harness: &TableHarness<'_>) {
    let mut place = TablePlace::new("statements", 1, 0xabc, SCHEMA);
    place.dir = harness.dir.clone();
    place.statement_timeout = Duration::from_millis(500);
    let store = harness.backend.open(place).await.expect("opened");
    store.prepare("delete from sales where sku = $1").await.expect("valid");
    let unknown = store.prepare("update sales set day = $1").await;
    assert!(matches!(unknown, Err(TableError::Statement { .. })), "{unknown:?}");
    let endless = rows!(
        "insert into sales with recursive n(i) as (select 1 union all select i % 7 + 1 from n) \
         select 'all', count(*) from n"
    );
    let ended = write(&*store, 0, 1, &sold("tea").and(endless)).await;
    assert!(matches!(ended, Err(TableError::Statement { index: 1, .. })), "{ended:?}");
    write(&*store, 0, 1, &sold("tea")).await.expect("the next transaction is not affected");
}

async fn table_7_notes_are_part_of_the_transaction(harness: &TableHarness<'_>) {
    let schema = "create table a (id integer primary key); \
                  create table b (a integer references a deferrable initially deferred);";
    let store = harness.open_version("rule-7", 1, schema).await.expect("opened");
    if !store.keeps_notes() {
        return;
    }
    assert_eq!(store.note("one").await, Ok(None));
    for at in 0..2 {
        store.begin(Offset(at), Offset(at + 1)).await.expect("begun");
        store
            .commit_with(&[("one", vec![0, at as u8]), ("other", vec![7])])
            .await
            .expect("written");
    }
    store.begin(Offset(2), Offset(3)).await.expect("begun");
    store.run(rows!("insert into b values ($1)", 1).statements()).await.expect("run");
    store.commit_with(&[("one", vec![9])]).await.expect_err("the constraint fails");
    assert_eq!(store.note("one").await, Ok(Some(vec![0, 1])));
    assert_eq!(store.note("other").await, Ok(Some(vec![7])));
}

async fn table_1_rows_and_position_are_one_transaction(harness: &TableHarness<'_>) {
    let store = harness.open("rule-1").await;
    write(&*store, 0, 5, &sold("tea")).await.expect("written");
    store.begin(Offset(5), Offset(9)).await.expect("begun");
    store.run(sold("milk").statements()).await.expect("run");
    // `begin` discards the uncommitted transaction.
    write(&*store, 5, 7, &sold("rice")).await.expect("written");
    assert_eq!((skus(&*store).await, position(&*store).await), (texts(&["rice", "tea"]), 7));
}

async fn table_2_of_two_writers_at_one_position_one_commits(harness: &TableHarness<'_>) {
    let one = harness.open("rule-2").await;
    let other = harness.open("rule-2").await;
    write(&*one, 0, 5, &sold("tea")).await.expect("written");
    assert_eq!(write(&*other, 0, 5, &sold("tea")).await, Err(TableError::Fenced));
    write(&*other, 5, 6, &sold("milk")).await.expect("it goes on from there");
    assert_eq!(position(&*one).await, 6, "rule 6: the position moves without this store");
    assert_eq!(skus(&*one).await, texts(&["milk", "tea"]));
}

async fn table_4_a_failed_statement_is_named_and_leaves_no_trace(harness: &TableHarness<'_>) {
    let store = harness.open("rule-4").await;
    let twice = write(&*store, 0, 5, &sold("tea").and(sold("tea"))).await;
    assert!(matches!(twice, Err(TableError::Statement { index: 1, .. })), "{twice:?}");
    let unknown = write(&*store, 0, 5, &rows!("update sales set day = $1", 1)).await;
    let Err(TableError::Statement { index: 0, reason }) = unknown else { panic!("{unknown:?}") };
    assert!(reason.contains("day"), "{reason}");
    assert_eq!((skus(&*store).await.len(), position(&*store).await), (0, 0));
    write(&*store, 0, 5, &sold("tea")).await.expect("the next transaction is not affected");
}

async fn table_4_a_constraint_may_fail_at_the_commit(harness: &TableHarness<'_>) {
    let schema = "create table a (id integer primary key); \
                  create table b (a integer references a deferrable initially deferred);";
    let store = harness.open_version("rule-4-late", 1, schema).await.expect("opened");
    let insert = rows!("insert into b values ($1)", 1);
    let failed = write(&*store, 0, 1, &insert).await;
    assert!(matches!(failed, Err(TableError::Statement { .. })), "{failed:?}");
    let both = insert.and(rows!("insert into a values ($1)", 1));
    write(&*store, 0, 1, &both).await.expect("written");
}

async fn table_5_a_query_writes_nothing_and_has_limits(harness: &TableHarness<'_>) {
    let store = harness.open("rule-5").await;
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    let delete = "with a as (delete from sales returning 1) select * from a";
    // SQLite rejects the text, and PostgreSQL the transaction.
    query(&*store, delete, Vec::new()).await.expect_err("it writes");
    assert_eq!(skus(&*store).await, texts(&["tea"]));

    let count = async |rows: usize| {
        let sql = "with recursive n(i) as (select 1 union all select i + 1 from n where i < $1) \
                   select i from n";
        query(&*store, sql, vec![(rows as i64).to_sql_value()]).await.map(|rows| rows.len())
    };
    assert_eq!(count(RowSet::ROWS_MAX).await, Ok(RowSet::ROWS_MAX));
    let refused = count(RowSet::ROWS_MAX + 1).await.expect_err("too many");
    assert!(refused.to_string().contains("more than 10000 rows: use `limit`"), "{refused}");

    let first = TableQuery { first: true, ..TableQuery::new("values (1), (2)", Vec::new()) };
    let first = store.query(&first, &Cancelled::default()).await.expect("read");
    assert_eq!(first.read(), Ok(vec![1]), "only the first row is wanted");
}

async fn table_5_a_query_does_not_wait_for_a_transaction(harness: &TableHarness<'_>) {
    let store = harness.open("rule-5-open").await;
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    store.begin(Offset(1), Offset(2)).await.expect("begun");
    store.run(sold("milk").statements()).await.expect("run");
    assert_eq!(skus(&*store).await, texts(&["tea"]), "only what is committed");
    store.commit().await.expect("committed");
    assert_eq!(skus(&*store).await, texts(&["milk", "tea"]));
}

async fn table_5_a_cancelled_query_ends(harness: &TableHarness<'_>) {
    let store = harness.open("rule-5-cancelled").await;
    let cancelled = Cancelled::default();
    let endless = "with recursive n(i) as (select 1 union all select i % 7 + 1 from n) \
                   select count(*) from n";
    let endless = TableQuery::new(endless, Vec::new());
    let cancel = cancelled.clone();
    // On another thread, since a query may block this one.
    let cancelling = thread::spawn(move || cancel.cancel());
    store.query(&endless, &cancelled).await.expect_err("it has no end");
    cancelling.join().expect("no panic");
}

async fn a_placeholder_means_the_value_with_its_number(harness: &TableHarness<'_>) {
    let store = harness.open("placeholders").await;
    let insert = rows!("insert into sales (cents, sku) values ($2, $1)", "tea", 3);
    write(&*store, 0, 1, &insert).await.expect("written");
    let select = "select sku from sales where cents = $2 and sku = $1 and cents = $2";
    let found = query(&*store, select, vec!["tea".to_sql_value(), 3.to_sql_value()]).await;
    assert_eq!(found.expect("read").read(), Ok(texts(&["tea"])));
}

async fn each_value_is_read_as_it_was_written(harness: &TableHarness<'_>) {
    // SQLite accepts any name as a type.
    let schema = "create table entries (flag boolean, number bigint, share double precision, \
                  words text, raw bytea, id uuid, at timestamptz, missing text)";
    let store = harness.open_version("values", 1, schema).await.expect("opened");
    let id = Uuid::from_u128(7);
    let at = Timestamp::from_millis(1_795_253_400_120);
    let insert = rows!(
        "insert into entries values ($1, $2, $3, $4, $5, $6, $7, $8)",
        true,
        i64::MIN,
        0.1,
        "it's ü",
        [0u8, 255],
        id,
        at,
        None::<u8>,
    );
    write(&*store, 0, 1, &insert).await.expect("written");
    let found = query(&*store, "select * from entries", Vec::new()).await.expect("read");
    let raw = vec![0u8, 255];
    let words = "it's ü".to_owned();
    let expected = (true, i64::MIN, 0.1, words, raw, id, at, None::<String>);
    assert_eq!(found.read(), Ok(vec![expected]));
    let by_value = "select count(*) from entries where id = $1 and at = $2 and flag = $3";
    let values = vec![id.to_sql_value(), at.to_sql_value(), true.to_sql_value()];
    let found = query(&*store, by_value, values).await.expect("read");
    assert_eq!(found.read(), Ok(vec![1]));
}

async fn another_schema_needs_another_version(harness: &TableHarness<'_>) {
    let store = harness.open("versions").await;
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    let saved = "-- All sales.\r\ncreate table sales\r\n  (sku text primary key, cents integer not null)\r\n";
    let same = harness.open_version("versions", 1, saved).await.expect("the same");
    assert_eq!(skus(&*same).await, texts(&["tea"]));
    let changed = "create table sales (sku text, cents integer, day text)";
    let refused = harness.open_version("versions", 1, changed).await.expect_err("another schema");
    assert_eq!(refused, TableError::OtherSchema);
    let next = harness.open_version("versions", 2, changed).await.expect("another place");
    assert_eq!((skus(&*next).await.len(), position(&*next).await), (0, 0));
    assert_eq!(skus(&*harness.open("versions").await).await.len(), 1, "the former one stays");
    let invalid = harness.open_version("versions", 3, "create tabel a (b)").await;
    let invalid = invalid.expect_err("invalid").to_string();
    assert!(invalid.starts_with("its schema is invalid: "), "{invalid}");
    assert!(invalid.contains("syntax error") && invalid.contains("tabel"), "{invalid}");
    harness.open_version("versions", 3, SCHEMA).await.expect("nothing is left of it");
}

impl TableHarness<'_> {
    async fn open(&self, name: &'static str) -> Arc<dyn TableStore> {
        self.open_version(name, 1, SCHEMA).await.expect("opened")
    }

    async fn open_version(
        &self,
        name: &'static str,
        version: u32,
        schema: &'static str,
    ) -> Result<Arc<dyn TableStore>, TableError> {
        let mut place = TablePlace::new(name, version, 0xabc, schema);
        place.dir.clone_from(&self.dir);
        self.backend.open(place).await
    }
}

async fn write(store: &dyn TableStore, from: u64, to: u64, rows: &Rows) -> Result<(), TableError> {
    store.begin(Offset(from), Offset(to)).await?;
    store.run(rows.statements()).await?;
    store.commit().await
}

async fn position(store: &dyn TableStore) -> u64 {
    store.position().await.expect("readable").0
}

async fn query(
    store: &dyn TableStore,
    sql: &str,
    params: Vec<SqlValue>,
) -> Result<RowSet, TableError> {
    store.query(&TableQuery::new(sql, params), &Cancelled::default()).await
}

async fn skus(store: &dyn TableStore) -> Vec<String> {
    let rows = query(store, "select sku from sales order by sku", Vec::new()).await;
    rows.expect("readable").read().expect("texts")
}

fn sold(sku: &str) -> Rows {
    rows!("insert into sales values ($1, $2)", sku, 250)
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|&text| text.to_owned()).collect()
}

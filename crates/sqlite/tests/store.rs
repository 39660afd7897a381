//! The contract of `TableStore`, in a file and in memory, and what only SQLite does.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use catga_sqlite::Sqlite;
use catga_vocabulary::conformance::{TableHarness, statement_suite, table_suite};
use catga_vocabulary::{
    Cancelled, Offset, RowSet, Rows, SqlValue, TableBackend, TableError, TableFuture, TablePlace,
    TableQuery, TableStore, Timestamp, ToSqlValue, rows,
};
use futures_util::FutureExt;

const SCHEMA: &str = "create table sales (sku text primary key, cents integer not null)";

/// The result of a call that blocks until it is done.
fn done<T>(call: TableFuture<'_, T>) -> T {
    call.now_or_never().expect("it blocks")
}

fn place(dir: Option<&Path>, version: u32, schema: &'static str) -> TablePlace {
    let mut place = TablePlace::new("sales", version, 0xabc, schema);
    place.dir = dir.map(Path::to_owned);
    place
}

fn open(dir: Option<&Path>) -> Arc<dyn TableStore> {
    done(Sqlite.open(place(dir, 1, SCHEMA))).expect("opened")
}

fn write(store: &dyn TableStore, from: u64, to: u64, rows: &Rows) -> Result<(), TableError> {
    done(store.begin(Offset(from), Offset(to)))?;
    done(store.run(rows.statements()))?;
    done(store.commit())
}

fn position(store: &dyn TableStore) -> u64 {
    done(store.position()).expect("readable").0
}

fn query(store: &dyn TableStore, sql: &str, params: Vec<SqlValue>) -> Result<RowSet, TableError> {
    done(store.query(&TableQuery::new(sql, params), &Cancelled::default()))
}

fn skus(store: &dyn TableStore) -> Vec<String> {
    let rows = query(store, "select sku from sales order by sku", Vec::new()).expect("readable");
    rows.read().expect("texts")
}

fn sold(sku: &str) -> Rows {
    rows!("insert into sales values ($1, $2)", sku, 250)
}

#[test]
fn a_table_in_a_file_and_one_in_memory_keep_the_contract() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = Some(dir.path().to_owned());
    done(Box::pin(table_suite(&TableHarness { backend: &Sqlite, dir, is_shared: true })));
    done(Box::pin(table_suite(&TableHarness { backend: &Sqlite, dir: None, is_shared: false })));
    done(Box::pin(statement_suite(&TableHarness {
        backend: &Sqlite,
        dir: None,
        is_shared: false,
    })));
}

#[test]
fn a_placeholder_and_a_value_mean_what_they_do_in_sqlite() {
    let store = open(None);
    let found = query(&*store, "select $2, $1, $2", vec![1u8.to_sql_value(), 2u8.to_sql_value()]);
    assert_eq!(found.expect("read").read(), Ok(vec![(2, 1, 2)]));
    let at = Timestamp::from_millis(1_795_253_400_120);
    let day = query(&*store, "select date($1)", vec![at.to_sql_value()]).expect("read");
    assert_eq!(day.read(), Ok(vec!["2026-11-21".to_owned()]), "SQLite knows such times");
}

#[test]
fn an_error_has_the_message_of_sqlite() {
    let store = open(None);
    let twice = write(&*store, 0, 5, &sold("tea").and(sold("tea"))).expect_err("it fails");
    assert_eq!(twice.to_string(), "UNIQUE constraint failed: sales.sku");
    let delete = "with a as (select 1) delete from sales returning 1";
    let refused = query(&*store, delete, Vec::new()).expect_err("it writes");
    assert_eq!(refused.to_string(), "a query must not write");
}

#[test]
fn a_transaction_that_cannot_begin_does_not_lock_the_database() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(Some(dir.path()));
    let other = rusqlite::Connection::open(dir.path().join("sales.1-abc.db")).expect("opened");
    other.busy_timeout(Duration::ZERO).expect("set");
    other.execute_batch("alter table catga_progress rename to moved").expect("renamed");
    done(store.begin(Offset(0), Offset(1))).expect_err("it finds no position");
    other.execute_batch("alter table moved rename to catga_progress").expect("not locked");
    write(&*store, 0, 1, &sold("tea")).expect("written");
}

#[test]
fn the_log_stays_short_while_queries_overlap() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(Some(dir.path()));
    write(&*store, 0, 1, &sold("milk")).expect("written");
    let cancelled = Cancelled::default();
    let log_length = || {
        let log = fs::metadata(dir.path().join("sales.1-abc.db-wal"));
        log.map_or(0, |log| log.len() >> 20)
    };
    let lengths: Result<Vec<_>, _> = thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                // Some milliseconds each.
                let sql = "with recursive n(i) as (select 1 union all select i + 1 from n where i < 20000) \
                           select count(*) from n, sales";
                while !cancelled.is_cancelled() {
                    query(&*store, sql, Vec::new()).expect("counted");
                }
            });
        }
        let large = rows!("insert or replace into sales values ('tea', zeroblob(4000000))");
        let write = |from| write(&*store, from, from + 1, &large).map(|()| log_length());
        let lengths = (1..=60).map(write).collect();
        cancelled.cancel();
        lengths
    });
    // 64 MiB and a transaction, or up to three times as much if the queries were slow. 230 MiB are written.
    let longest = lengths.expect("written").into_iter().max().expect("some");
    assert!(longest < 200, "{longest} MiB");
}

fn files(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).expect("readable").map(|entry| entry.expect("an entry"));
    let mut names: Vec<_> =
        names.map(|entry| entry.file_name().into_string().expect("Unicode")).collect();
    names.sort();
    names
}

#[test]
fn a_former_version_is_removed_after_a_week() {
    let dir = tempfile::tempdir().expect("a directory");
    let open_at = |version, incarnation, time: Duration| {
        let mut place = place(Some(dir.path()), version, SCHEMA);
        (place.incarnation, place.now_ms) = (incarnation, time.as_millis() as u64);
        drop(done(Sqlite.open(place)).expect("opened"));
    };
    let days = |days: u64| Duration::from_secs(days * 24 * 3600);
    let written = |at: Duration| {
        let file = fs::File::options().write(true).open(dir.path().join("sales.1-a.db"));
        file.and_then(|file| file.set_modified(UNIX_EPOCH + at)).expect("it has a time");
    };
    open_at(1, 0xb, days(1));
    open_at(1, 0xa, days(1));
    written(days(1));
    open_at(2, 0xa, days(30));
    open_at(2, 0xa, days(99));
    assert_eq!(files(dir.path()).len(), 3, "an empty table supersedes nothing");
    let mut filled = place(Some(dir.path()), 2, SCHEMA);
    filled.incarnation = 0xa;
    write(&*done(Sqlite.open(filled)).expect("opened"), 0, 1, &sold("tea")).expect("written");
    open_at(2, 0xa, days(36));
    assert_eq!(files(dir.path()), ["sales.1-a.db", "sales.1-b.db", "sales.2-a.db"]);
    open_at(1, 0xa, days(36));
    assert_eq!(files(dir.path()).len(), 3, "a newer version stays");
    // The former release was used again for some days.
    written(days(60));
    open_at(2, 0xa, days(66));
    assert_eq!(files(dir.path()).len(), 3, "it may be needed once more");
    open_at(2, 0xa, days(67));
    assert_eq!(files(dir.path()), ["sales.1-b.db", "sales.2-a.db"]);
}

#[test]
fn a_damaged_file_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    write(&*open(Some(dir.path())), 0, 1, &sold("tea")).expect("written");
    let file: PathBuf = dir.path().join("sales.1-abc.db");
    fs::write(&file, b"no database, but long enough to have a header ".repeat(99))
        .expect("written");
    let store = open(Some(dir.path()));
    assert_eq!((skus(&*store).len(), position(&*store)), (0, 0));
}

/// Flips a bit in the `nth` copy of `text` in the closed database.
fn flip(dir: &Path, text: &str, nth: usize) {
    let file = dir.join("sales.1-abc.db");
    let mut bytes = fs::read(&file).expect("readable");
    let at = (0..bytes.len()).filter(|&at| bytes[at..].starts_with(text.as_bytes())).nth(nth);
    bytes[at.expect("it is there")] ^= 1;
    fs::write(file, bytes).expect("written");
}

#[test]
fn a_flipped_bit_in_a_value_an_index_or_the_position_sets_the_file_aside() {
    const WITH_TRIGGER: &str = "create table sales (sku text primary key, cents integer);
        create trigger again after update on sales begin update sales set cents = cents; end";
    for schema in [SCHEMA, WITH_TRIGGER] {
        for (text, nth) in [("cost", 0), ("oolong", 1), ("upto", 0)] {
            let dir = tempfile::tempdir().expect("a directory");
            let open = || done(Sqlite.open(place(Some(dir.path()), 1, schema))).expect("opened");
            let [cost, upto] = [*b"cost", *b"upto"].map(u32::from_be_bytes);
            let rows = sold("oolong").and(rows!("update sales set cents = $1", cost));
            write(&*open(), 0, upto.into(), &rows).expect("written");
            assert_eq!(skus(&*open()), ["oolong"]);
            flip(dir.path(), text, nth);
            assert_eq!(position(&*open()), 0, "{text} in {schema}");
            assert_eq!(files(dir.path()), ["sales.1-abc.damaged", "sales.1-abc.db"]);
        }
    }
}

#[test]
fn the_checksum_follows_each_kind_of_change() {
    let schema = "create table sales (id integer primary key autoincrement, sku text unique, cents real,
            twice as (cents * 2) stored, half as (cents / 2), \"a \"\"b\" numeric default '1.0');
        create table parts (sku text primary key references sales (sku) on delete cascade on update cascade,
            picture blob) without rowid";
    let dir = tempfile::tempdir().expect("a directory");
    let open = || done(Sqlite.open(place(Some(dir.path()), 1, schema))).expect("opened");
    let changes = [
        rows!(
            "insert into sales (sku, cents) values (1, '2'), (2.5, -0.0), ('c', 9007199254740993)"
        ),
        rows!("insert into parts select sku, zeroblob(9000) from sales"),
        rows!("insert or ignore into parts values (1, null)"),
        rows!(
            "insert into sales (sku) values (1) on conflict do update set cents = '0.5', sku = 7"
        ),
        rows!("insert or replace into sales (sku) values (7)"),
        rows!("update or replace sales set sku = 'c', id = '9' where sku = '2.5'"),
        rows!("delete from sales"),
    ];
    for (from, rows) in (0..).zip(changes) {
        let store = open();
        let failing = rows!("delete from sales"; "insert into parts values ('none', null)");
        write(&*store, from, 99, &failing).expect_err("it is rolled back");
        write(&*store, from, from + 1, &rows).expect("written");
        assert_eq!(position(&*open()), from + 1, "{rows:?}");
    }
}

#[test]
fn rows_that_a_release_without_checksums_has_written_are_adopted() {
    let dir = tempfile::tempdir().expect("a directory");
    write(&*open(Some(dir.path())), 0, 1, &sold("tea")).expect("written");
    let earlier = rusqlite::Connection::open(dir.path().join("sales.1-abc.db")).expect("opened");
    let sql = "update catga_progress set position = 2; update sales set cents = 'cost'";
    earlier.execute_batch(sql).expect("written");
    drop(earlier);
    assert_eq!(position(&*open(Some(dir.path()))), 2);
    flip(dir.path(), "cost", 0);
    assert_eq!(position(&*open(Some(dir.path()))), 0);
}

#[test]
fn a_corrupt_list_of_free_pages_sets_the_file_aside() {
    let dir = tempfile::tempdir().expect("a directory");
    let rows = rows!("insert into sales values (1, zeroblob(50000))"; "delete from sales");
    write(&*open(Some(dir.path())), 0, 1, &rows).expect("written");
    let file = dir.path().join("sales.1-abc.db");
    let mut bytes = fs::read(&file).expect("readable");
    let first_free_page = usize::from(bytes[35]) - 1;
    bytes[first_free_page * 4096 + 5] ^= 1;
    fs::write(file, bytes).expect("written");
    assert_eq!(position(&*open(Some(dir.path()))), 0);
}

#[test]
fn temporary_views_and_triggers_work_after_each_start() {
    let schema = "create table sales (sku text, cents integer); create temp view gift as select 'gift', 0;
        create temp trigger gifts after insert on sales begin insert into sales select * from gift; end";
    let dir = tempfile::tempdir().expect("a directory");
    for from in 0..2 {
        let store = done(Sqlite.open(place(Some(dir.path()), 1, schema))).expect("opened");
        write(&*store, from, from + 1, &rows!("delete from sales").and(sold("tea")))
            .expect("written");
        assert_eq!(skus(&*store), ["gift", "tea"]);
    }
}

#[test]
fn the_pragmas_of_a_schema_hold_after_a_restart() {
    let schema = "pragma recursive_triggers = on; pragma case_sensitive_like = on;
        pragma ignore_check_constraints = on; create table sales (sku text, cents integer check (cents > 0));
        create trigger more after insert on sales when new.sku not like 'T%' and length(new.sku) < 3
        begin insert into sales values (new.sku || '+', 0); end";
    let dir = tempfile::tempdir().expect("a directory");
    for from in 0..2 {
        let store = done(Sqlite.open(place(Some(dir.path()), 1, schema))).expect("opened");
        write(&*store, from, from + 1, &rows!("delete from sales").and(sold("t")))
            .expect("written");
        assert_eq!(skus(&*store), ["t", "t+", "t++"]);
    }
}

#[test]
fn a_temporary_table_is_an_error_after_a_restart() {
    for schema in [
        "create temp table sales (sku, cents)",
        "create table sales (sku, cents); create temp table sales (sku, cents)",
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        for from in 0..2 {
            let written = done(Sqlite.open(place(Some(dir.path()), 1, schema)))
                .and_then(|store| write(&*store, from, from + 1, &sold("tea")));
            assert_eq!(written.is_ok(), from == 0, "{schema}: {written:?}");
        }
    }
}

#[test]
fn the_checksum_fails_no_replacement_that_cascades_into_its_own_table() {
    let schema = "create table t (k numeric primary key, a integer unique,
        b integer references t on delete cascade on update cascade) without rowid";
    let dir = tempfile::tempdir().expect("a directory");
    let store = done(Sqlite.open(place(Some(dir.path()), 1, schema))).expect("opened");
    let rows = rows!(
        "insert into t values ('a', 1, null), (1, null, 1), (2, null, 1)";
        "update or replace t set k = k + 1 where k >= 2"
    );
    write(&*store, 0, 1, &rows).expect("written");
}

#[test]
fn a_change_of_the_schema_by_another_program_is_known_if_it_can_change_rows() {
    let schema =
        "create table sales (sku text, cents integer); create unique index one on sales (sku);
        create index plain on sales (cents); create view skus as select sku from sales;
        create virtual table words using fts5(sku);
        create trigger noted after insert on sales begin insert into words values (new.sku); end";
    let reformatted: &str = schema.replace(' ', " /* it's */ -- a \"comment\r\n ").leak();
    for (sql, is_change) in [
        ("analyze; vacuum; drop index plain; create index other on sales (cents)", false),
        ("create table own (a); create view report as select 1", false),
        ("drop index one; create unique index one on sales(sku)", false),
        ("create table own (a); create unique index own_a on own (a)", false),
        ("drop index one", true),
        ("drop trigger noted", true),
        ("drop view skus; create view skus as select 1", true),
        ("alter table sales add column note", true),
        ("create unique index two on sales (cents)", true),
        ("create trigger none before insert on sales begin select raise(ignore); end", true),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let open = |schema| done(Sqlite.open(place(Some(dir.path()), 1, schema))).expect("opened");
        let running = open(schema);
        let other = rusqlite::Connection::open(dir.path().join("sales.1-abc.db")).expect("opened");
        other.execute_batch(sql).expect("changed");
        let change = done(running.foreign_change()).expect("read");
        assert_eq!(change.is_some(), is_change, "{sql}: {change:?}");
        drop(running);
        assert_eq!(done(open(reformatted).foreign_change()).expect("read"), change, "{sql}");
    }
}

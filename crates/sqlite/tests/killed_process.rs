//! A process that is killed leaves rows and a position that agree.

use std::env;
use std::io::{BufRead, BufReader, Write, stdin, stdout};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use catga_sqlite::Sqlite;
use catga_vocabulary::{
    Cancelled, Offset, Rows, TableBackend, TableFuture, TablePlace, TableQuery, TableStore, rows,
};
use futures_util::FutureExt;

/// Set for the process that is killed: the directory of its table.
const DIR: &str = "CATGA_KILLED_PROCESS_DIR";

/// Printed in the middle of a batch.
const HALF: &str = "half of a batch is written";

const BATCH: u64 = 500;

fn done<T>(call: TableFuture<'_, T>) -> T {
    call.now_or_never().expect("it blocks")
}

fn open(dir: &Path) -> Arc<dyn TableStore> {
    let schema = "create table entries (number integer primary key, text text not null);
                  create table total (number integer not null); insert into total values (0);";
    let mut place = TablePlace::new("entries", 1, 1, schema);
    place.dir = Some(dir.to_owned());
    done(Sqlite.open(place)).expect("opened")
}

/// The effect at an offset: a row, and a change of another one.
fn fold(offset: u64) -> Rows {
    let offset = Offset(offset);
    // Large enough that SQLite writes some of a batch before its end.
    let text = "x".repeat(10_000);
    rows!("insert into entries values ($1, $2)", offset, text; "update total set number = number + $1", offset)
}

/// Writes some batches, then half a batch, and waits to be killed.
fn write_until_killed(dir: &Path) {
    let store = open(dir);
    for _ in 0..2 {
        let from = done(store.position()).expect("readable");
        done(store.begin(from, Offset(from.0 + BATCH))).expect("begun");
        for offset in from.0 + 1..=from.0 + BATCH {
            done(store.run(fold(offset).statements())).expect("run");
        }
        done(store.commit()).expect("committed");
    }
    let from = done(store.position()).expect("readable");
    done(store.begin(from, Offset(from.0 + BATCH))).expect("begun");
    for offset in from.0 + 1..=from.0 + BATCH / 2 {
        done(store.run(fold(offset).statements())).expect("run");
    }
    writeln!(stdout(), "\n{HALF}").expect("the test reads it");
    // Ends when the test has ended, at the latest.
    let _ = stdin().read_line(&mut String::new());
}

#[test]
fn rows_and_position_agree_after_a_process_was_killed_within_a_batch() {
    if let Some(dir) = env::var_os(DIR) {
        return write_until_killed(dir.as_ref());
    }
    let dir = tempfile::tempdir().expect("a directory");
    for round in 1..=2 {
        let name = "rows_and_position_agree_after_a_process_was_killed_within_a_batch";
        let mut process = Command::new(env::current_exe().expect("this test"))
            .args(["--exact", name, "--nocapture"])
            .env(DIR, dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a process");
        let mut lines = BufReader::new(process.stdout.take().expect("piped")).lines();
        assert!(lines.any(|line| line.expect("text") == HALF), "it has ended too early");
        process.kill().expect("it runs");
        process.wait().expect("it has ended");

        let store = open(dir.path());
        let position = done(store.position()).expect("readable").0;
        assert_eq!(position, round * 2 * BATCH, "whole batches");
        let sql =
            "select count(*), max(number), sum(number), (select number from total) from entries";
        let found = done(store.query(&TableQuery::new(sql, Vec::new()), &Cancelled::default()));
        let sum = position * (position + 1) / 2;
        assert_eq!(found.expect("readable").read(), Ok(vec![(position, position, sum, sum)]));
    }
}

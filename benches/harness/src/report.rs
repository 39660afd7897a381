use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use crate::fsync::{self, Fsync};
use crate::table::table;
use crate::{Goal, Row};

/// Results of a benchmark.
#[derive(Debug)]
pub struct Report {
    pub bench: &'static str,
    /// Size of a command, if all are equal.
    pub payload_bytes: Option<usize>,
    pub rows: Vec<Row>,
    pub goals: Vec<Goal>,
    /// Notes below the table.
    pub notes: Vec<String>,
}

#[derive(Serialize)]
struct Written<'a> {
    bench: &'a str,
    commit: String,
    cores: usize,
    fsync_us: Fsync,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_bytes: Option<usize>,
    rows: &'a [Row],
}

impl Report {
    /// Prints the table and writes the file.
    pub fn publish(&self) -> Result<()> {
        ensure!(!self.rows.is_empty(), "no case matches --only, --cases and --clients");
        let fsync_us = fsync::measure(&folder()?)?;
        let written = Written {
            bench: self.bench,
            commit: env::var("CATGA_BENCH_COMMIT").unwrap_or_else(|_| "unknown".to_owned()),
            cores: std::thread::available_parallelism()?.get(),
            fsync_us,
            payload_bytes: self.payload_bytes,
            rows: &self.rows,
        };
        let path = folder()?.join(format!("{}.json", self.bench));
        let text = serde_json::to_string_pretty(&written)?;
        fs::write(&path, text + "\n").with_context(|| format!("cannot write {path:?}"))?;
        println!("{}", table(&self.rows, &self.goals));
        for note in &self.notes {
            println!("{note}");
        }
        println!(
            "{} cores, commit {}, fsync p50 {:.0} µs, p99 {:.0} µs; {}",
            written.cores,
            written.commit,
            fsync_us.p50,
            fsync_us.p99,
            path.display()
        );
        Ok(())
    }

    /// Returns the row of a subject in a case.
    pub fn row(&self, case: &str, subject: &str, clients: Option<usize>) -> Option<&Row> {
        self.rows
            .iter()
            .find(|row| row.case == case && row.subject == subject && row.clients == clients)
    }
}

/// Returns `target/bench`, and creates it if it is missing.
pub fn folder() -> Result<PathBuf> {
    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(
        || PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")),
        PathBuf::from,
    );
    let folder = target.join("bench");
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {folder:?}"))?;
    Ok(folder.canonicalize()?)
}

//! On disk, compared with writing the same bytes to a plain file.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Figures, Latency, Measurement, Options, SharedLatency, folder};
use tempfile::TempDir;

use super::CLIENTS;
use super::load::{Load, runtime};
use crate::orders;

const CASE: &str = "order/durable";

/// Bytes per order in the log, and the measurements.
pub(super) fn measurements(options: &Options) -> Result<(usize, Vec<Measurement<'static>>)> {
    let time = Duration::from_millis(options.pick(700, 3000));
    let bytes = record_bytes().context("cannot measure the size of an order in the log")?;
    let mut measurements = Vec::new();
    for clients in CLIENTS {
        let mut measurement = |subject, settings, round| {
            let (case, clients) = (CASE.to_owned(), Some(clients));
            measurements.push(Measurement { case, subject, settings, clients, round });
        };
        measurement("catga", "a single node", Box::new(move || ours(clients, time)));
        let bare = move || bare(clients, bytes, time);
        measurement("append-fdatasync", "one file", Box::new(bare));
    }
    Ok((bytes, measurements))
}

/// On the disk of the results.
fn fresh_dir() -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("journal-").tempdir_in(folder()?)?)
}

fn ours(clients: usize, time: Duration) -> Result<Figures> {
    let dir = fresh_dir()?;
    let runtime = runtime(2)?;
    let node = runtime.block_on(orders::start_on(dir.path())).context("cannot start the node")?;
    let load = Load { runtime: &runtime, node: &node, clients, latency: SharedLatency::new() };
    load.run(time / 5, i64::MAX)?;
    load.latency.take();
    let start = Instant::now();
    load.run(time, i64::MAX)?;
    let (took, latency) = (start.elapsed(), load.latency.take());
    runtime.block_on(node.shutdown());
    Ok(Figures::of(latency.len(), took.as_secs_f64(), &latency))
}

/// Repeatedly appends the bytes of a batch of orders and syncs them.
fn bare(clients: usize, bytes: usize, time: Duration) -> Result<Figures> {
    let dir = fresh_dir()?;
    let mut file = File::create(dir.path().join("bare"))?;
    let batch = vec![7; clients * bytes];
    let mut latency = Latency::new();
    let (start, mut ops) = (Instant::now(), 0);
    let mut before = start;
    while before - start < time {
        file.write_all(&batch)?;
        file.sync_data()?;
        let now = Instant::now();
        latency.record(now - before);
        (before, ops) = (now, ops + clients as u64);
    }
    Ok(Figures::of(ops, (before - start).as_secs_f64(), &latency))
}

/// Measures the bytes per order in the log with sixteen clients.
fn record_bytes() -> Result<usize> {
    const ORDERS: i64 = 2000;
    let dir = fresh_dir()?;
    let runtime = runtime(2)?;
    let node = runtime.block_on(orders::start_on(dir.path())).context("cannot start the node")?;
    let before = written(&dir.path().join("log"))?;
    let load = Load { runtime: &runtime, node: &node, clients: 16, latency: SharedLatency::new() };
    load.run(Duration::from_secs(60), ORDERS)?;
    let (sent, after) = (load.latency.take().len(), written(&dir.path().join("log"))?);
    runtime.block_on(node.shutdown());
    ensure!(sent > 0 && after > before, "the log did not grow by {sent} orders");
    Ok((after - before).div_ceil(sent as usize))
}

/// Returns the written bytes of a log, whose files are preallocated.
fn written(dir: &Path) -> Result<usize> {
    let mut written = 0;
    for entry in fs::read_dir(dir)? {
        let bytes = fs::read(entry?.path())?;
        written += bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    }
    Ok(written)
}

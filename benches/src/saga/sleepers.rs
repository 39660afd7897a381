//! What sleeping sagas cost a restarted node: memory, time and disk.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga::status::SagaState;
use catga::{Catga, Node, OnDisk};
use harness::{Figures, Measurement, Options, Row, bytes_in, take_turns};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::service::{Sagas, begin_sleepers};
use super::{SLEEP, size};
use crate::orders::with_service;
use crate::process_cluster::{NodeProcess, directory};

const SLEEP_MS: u64 = 14 * 24 * 3_600_000;

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let (dir, count) = (directory()?, size(options, [1_000, 50_000, 1_000_000]));
    // A started node rehearses and counts its sagas.
    let settle = Duration::from_millis(size(options, [300, 1_000, 6_000]));
    let measurement = |subject, count| {
        let dir = dir.path().join(subject);
        let round = Box::new(move || {
            if !dir.exists() {
                let runtime = Runtime::new()?;
                runtime.block_on(runtime.block_on(fill(&dir, count))?.shutdown());
            }
            restart(&dir, settle)
        });
        Measurement { case: SLEEP.to_owned(), subject, settings: "", clients: None, round }
    };
    let note = format!(
        "sleep: {count} sleeping sagas against none, in a new process after a shutdown. ms until the \
         node has started, rss {settle:?} later; MB is the whole data directory, bytes/op its growth per saga."
    );
    let mut rows =
        take_turns(options, 3, vec![measurement("catga", count), measurement("empty", 0)])?;
    if let [full, empty] = &mut *rows {
        let mb = full.figures.mb.zip(empty.figures.mb);
        full.figures.bytes_per_op = mb.map(|(full, empty)| (full - empty) * 1e6 / count as f64);
    }
    Ok((rows, note))
}

/// Starts a node in `dir`, and returns it once it has `count` sleeping sagas.
async fn fill(dir: &Path, count: u64) -> Result<Node> {
    let builder = with_service(Catga::builder().data_dir(dir));
    let node = builder.service(|_| Sagas::default()).start().await?;
    let first = node.host().wall_ms() + SLEEP_MS;
    begin_sleepers(&node, 0..count, move |number| first + number).await?;
    let start = Instant::now();
    while count_waiting(&node).await? != count {
        ensure!(start.elapsed().as_secs() < 120, "not all of the {count} sagas sleep");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(node)
}

async fn count_waiting(node: &Node) -> Result<u64> {
    let (mut count, mut next) = (0, Some(String::new()));
    while let Some(from) = next {
        let page = node.sagas().list(Some(SagaState::Waiting), &from, 1_000).await?;
        (count, next) = (count + page.items.len() as u64, page.next);
    }
    Ok(count)
}

pub(super) fn restart(dir: &Path, settle: Duration) -> Result<Figures> {
    let start = Instant::now();
    let (mut node, _) = NodeProcess::start_alone(dir)?;
    let ms = Some(start.elapsed().as_secs_f64() * 1e3);
    thread::sleep(settle);
    let rss_mb = Some(node.resident_mb()?);
    node.signal(Signal::TERM)?;
    let status = node.ended()?;
    ensure!(status.success(), "the node has not shut down: {status}");
    let bytes = bytes_in(dir)? as f64;
    Ok(Figures { ms, rss_mb, mb: Some(bytes / 1e6), ..Figures::default() })
}

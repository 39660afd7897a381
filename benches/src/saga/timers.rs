//! How late sagas go on after their timers.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use catga::{Catga, OnDisk};
use harness::{Figures, Latency, Measurement, Options, Row, take_turns};
use tokio::runtime::Runtime;

use super::service::{Sagas, begin_sleepers};
use super::{TIMER_BUSY, TIMER_IDLE, size};
use crate::process_cluster::directory;

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let (runtime, ms) = (&Runtime::new()?, size(options, [50, 1_000, 4_000]));
    let measurement = |case: &str, settings, per_second: u64| {
        let round = Box::new(move || runtime.block_on(round(per_second * ms / 1_000, ms)));
        Measurement { case: case.to_owned(), subject: "catga", settings, clients: None, round }
    };
    let measurements = vec![
        measurement(TIMER_IDLE, "100 due/s", 100),
        measurement(TIMER_BUSY, "10,000 due/s", 10_000),
    ];
    let note = "timer: from the time of `sleep_until` to the begin of the next step, on one node. That \
                includes loading the saga and syncing the timer's result.";
    Ok((take_turns(options, 3, measurements)?, note.to_owned()))
}

/// Measures `count` timers that are due evenly within `ms`.
async fn round(count: u64, ms: u64) -> Result<Figures> {
    // All sagas must sleep before the first is due, which takes longer on a slow machine.
    for lead_ms in [1, 4, 16].map(|factor| factor * (300 + count / 10)) {
        let (dir, sagas) = (directory()?, Sagas::default());
        let service = sagas.clone();
        let node = Catga::builder().data_dir(dir.path()).service(|_| service).start().await?;
        let first = node.host().wall_ms() + lead_ms;
        begin_sleepers(&node, 0..count, move |number| first + number * ms / count).await?;
        let is_in_time = node.host().wall_ms() < first;
        let figures = if is_in_time { Some(collect(&sagas, count).await) } else { None };
        node.shutdown().await;
        if let Some(figures) = figures {
            return figures;
        }
    }
    bail!("{count} sagas did not begin before the first was due; run this on an idle machine")
}

/// Waits until `count` timers have fired, and returns their lateness.
pub(super) async fn collect(sagas: &Sagas, count: u64) -> Result<Figures> {
    let (start, mut late) = (Instant::now(), Latency::new());
    while late.len() < count {
        ensure!(
            start.elapsed().as_secs() < 120,
            "only {} of {count} timers have fired",
            late.len()
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
        sagas.take_lateness().into_iter().for_each(|lateness| late.record(lateness));
    }
    let [p50_us, p99_us, max_us] = [0.5, 0.99, 1.0].map(|quantile| Some(late.us(quantile)));
    Ok(Figures { p50_us, p99_us, max_us, ..Figures::default() })
}

//! A growing journal with a counting projection: appends, reads of streams and single events,
//! restarts, and memory.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga::Node;
use catga::aggregates::StreamName;
use catga::backend::journal::{Filter, Journal};
use catga::history::Offset;
use harness::{
    Figures, Goal, Latency, Options, Report, Row, SharedLatency, folder, process_count, resident_mb,
};
use tokio::runtime::Runtime;

use super::counter::{Add, EVENTS_PER_STREAM, start_on, stream_of};
use crate::journal::load::runtime;

const CLIENTS: u64 = 64;

/// Number of measured reads of each kind.
const READS: u64 = 2000;

/// Adds its cases to `report`.
pub(super) fn run(options: &Options, report: &mut Report) -> Result<()> {
    let sizes: &[u64] = options.pick(&[1_000, 100_000, 1_000_000], &[1_000, 100_000, 10_000_000]);
    let time = Duration::from_millis(options.pick(1500, 5000));
    let dir = tempfile::Builder::new().prefix("growth-").tempdir_in(folder()?)?;
    let mut rows = Vec::new();
    let mut grown = GrownJournal::start(dir.path())?;
    let progress_bar = harness::progress(*sizes.last().unwrap_or(&0));
    for events in sizes {
        progress_bar.set_message(format!("growing to {events} events"));
        grown.grow_to(*events, |now| progress_bar.set_position(now))?;
        progress_bar.set_message(format!("measuring at {events} events"));
        let mut row = |case: &str, figures: Figures, clients| {
            rows.push(Row {
                case: case.to_owned(),
                subject: "catga",
                clients,
                figures: Figures { events: Some(*events), ..figures },
                rounds: 1,
                spread: 0.0,
                settings: "",
            });
        };
        row("append", grown.append(time)?, Some(CLIENTS as usize));
        row("read-stream", grown.read_streams()?, None);
        row("read-by-id", grown.read_events()?, None);
        row("read-again", grown.read_events()?, None);
        row("restart", grown.restart()?, None);
    }
    progress_bar.finish_and_clear();
    report.goals.extend(goals(&rows));
    report.rows.extend(rows);
    report.notes.extend([
        format!(
            "catga: streams of {EVENTS_PER_STREAM} events; an event by id is found by position."
        ),
        "A restart follows an end without a last checkpoint, as a kill is one.".to_owned(),
    ]);
    Ok(())
}

struct GrownJournal {
    runtime: Runtime,
    node: Option<(Node, Arc<dyn Journal>)>,
    dir: std::path::PathBuf,
    /// Number of sent commands by client.
    sent: [u64; CLIENTS as usize],
}

impl GrownJournal {
    fn start(dir: &Path) -> Result<Self> {
        let runtime = runtime(2)?;
        let node = runtime.block_on(start_on(dir)).context("cannot start the node")?;
        let (dir, sent) = (dir.to_owned(), [0; CLIENTS as usize]);
        Ok(Self { runtime, node: Some(node), dir, sent })
    }

    fn node(&self) -> Result<&(Node, Arc<dyn Journal>)> {
        self.node.as_ref().context("the node runs")
    }

    fn events(&self) -> u64 {
        self.sent.iter().sum()
    }

    fn grow_to(&mut self, events: u64, progress: impl Fn(u64)) -> Result<()> {
        const STEP: u64 = 50_000;
        while self.events() < events {
            let each = (events - self.events()).min(STEP).div_ceil(CLIENTS);
            self.send(move |sent| sent < each, &SharedLatency::new())?;
            progress(self.events());
        }
        Ok(())
    }

    /// Runs all clients while `more` returns true for their number of sent commands.
    fn send(
        &mut self,
        more: impl Fn(u64) -> bool + Clone + Send + 'static,
        latency: &SharedLatency,
    ) -> Result<()> {
        let node = self.node()?.0.clone();
        let sent = self.sent;
        self.sent = self.runtime.block_on(async {
            let clients = sent.iter().zip(0_u64..).map(|(before, client)| {
                let (node, more, mut latency) = (node.clone(), more.clone(), latency.recorder());
                let before = *before;
                tokio::spawn(async move {
                    let mut sent = 0;
                    while more(sent) {
                        let start = Instant::now();
                        node.send(Add::sample(client, before + sent)).await?;
                        latency.record(start.elapsed());
                        sent += 1;
                    }
                    anyhow::Ok(before + sent)
                })
            });
            let clients: Vec<_> = clients.collect();
            let mut sent = sent;
            for (sent, client) in sent.iter_mut().zip(clients) {
                *sent = client.await??;
            }
            anyhow::Ok(sent)
        })?;
        Ok(())
    }

    fn append(&mut self, time: Duration) -> Result<Figures> {
        let (latency, before) = (SharedLatency::new(), self.events());
        let start = Instant::now();
        let until = start + time;
        self.send(move |_| Instant::now() < until, &latency)?;
        let took = start.elapsed().as_secs_f64();
        let mut figures = Figures::of(self.events() - before, took, &latency.take());
        figures.rss_mb = Some(resident_mb(std::process::id())?);
        Ok(figures)
    }

    fn read_streams(&self) -> Result<Figures> {
        let journal = &self.node()?.1;
        // Only full streams.
        let full = self.sent.iter().min().map_or(0, |sent| sent / EVENTS_PER_STREAM);
        self.timed(async |read| {
            let (client, number) = (read % CLIENTS, fastrand::u64(0..full.max(1)));
            let stream: StreamName = stream_of(client, number * EVENTS_PER_STREAM);
            let slice = journal.stream(&stream).await?;
            let expected = if full == 0 { 1 } else { EVENTS_PER_STREAM };
            anyhow::ensure!(
                slice.events.len() as u64 >= expected,
                "events of {stream:?} are missing"
            );
            Ok(())
        })
    }

    fn read_events(&self) -> Result<Figures> {
        let journal = &self.node()?.1;
        let last = journal.applied().get().0;
        self.timed(async |read| {
            let before = Offset(fastrand::Rng::with_seed(read).u64(1..last));
            let page = journal.page(before, &Filter::All, 1).await?;
            anyhow::ensure!(page.events.len() == 1, "no event after {before}");
            Ok(())
        })
    }

    fn timed(&self, read: impl AsyncFn(u64) -> Result<()>) -> Result<Figures> {
        let from_disk = || process_count(std::process::id(), "io", "read_bytes");
        let (mut latency, before) = (Latency::new(), from_disk()?);
        let start = Instant::now();
        self.runtime.block_on(async {
            for number in 0..READS {
                let start = Instant::now();
                read(number).await?;
                latency.record(start.elapsed());
            }
            anyhow::Ok(())
        })?;
        let figures = Figures::of(READS, start.elapsed().as_secs_f64(), &latency);
        Ok(Figures { bytes_per_op: Some((from_disk()? - before) as f64 / READS as f64), ..figures })
    }

    /// Restarts the node without a shutdown.
    fn restart(&mut self) -> Result<Figures> {
        self.node = None;
        // The directory is unlocked when its tasks have ended.
        let waited = Instant::now();
        let (node, took) = loop {
            let start = Instant::now();
            match self.runtime.block_on(start_on(&self.dir)) {
                Ok(node) => break (node, start.elapsed()),
                Err(error) if waited.elapsed() > Duration::from_secs(20) => {
                    return Err(error).context("cannot restart the node");
                }
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
        };
        self.node = Some(node);
        Ok(Figures { ms: Some(took.as_secs_f64() * 1e3), ..Figures::default() })
    }
}

/// Appends to the largest journal are within 15 % of those to the smallest.
fn goals(rows: &[Row]) -> Vec<Goal> {
    let of = |case: &str| rows.iter().filter(|row| row.case == case).collect::<Vec<_>>();
    let mut goals = Vec::new();
    if let (Some(small), Some(large)) = (of("append").first(), of("append").last())
        && let (Some(small), Some(large)) = (small.figures.ops_per_s, large.figures.ops_per_s)
    {
        let goal = Goal::at_least("append", "catga", "of the smallest", large / small, 0.85);
        goals.push(goal.clients(CLIENTS as usize));
    }
    goals
}

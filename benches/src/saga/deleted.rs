//! What the deleted pointers of the agenda cost a node, at each factor of ten.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use catga::backend::Backend;
use catga::backend::journal::Journal;
use catga::host::TokioHost;
use catga::{Catga, DataDir, OnDisk};
use catga_engine::{Directive, Effect, RecordWrite, Verdict};
use catga_vocabulary::{AttemptId, MessageId, NodeName, SessionId, StreamName};
use harness::{Figures, Options, Row, bytes_in};
use tokio::runtime::Runtime;

use super::service::{Sagas, begin_sleepers};
use super::{DELETED, size, sleepers, timers};
use crate::orders::with_service;
use crate::process_cluster::directory;

/// The pointers of `sleep_until`. The deleted ones have times before those of the measured timers.
const POINTERS: &str = "catga.agenda/saga/date/";

/// Records that stay. They make the oldest table of the index large, so that merges seldom reach it.
const KEPT: &str = "bench.kept/";

/// The records that an effect writes.
const BATCH: u64 = 1_000;

/// The pointers that exist at once. Each checkpoint so writes that many to a table.
const LIVE: u64 = 10_000;

const EFFECTS_IN_FLIGHT: usize = 4;

/// The pointers that a scanner of the agenda reads at once.
const PAGE: usize = 64;

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let note = format!(
        "deleted/N: one data directory after N pointers were written and deleted, {LIVE} at a time; ops are \
         these pointers. ms is a scan of all pointers, as by a new leader. Latencies are the lateness of \
         timers after it. rss is of a new process, and MB is the index. bytes/op is the growth of the history, \
         which keeps every effect. N ends lower if the time or half of the free disk is used up."
    );
    if !options.wants("catga") || !options.wants_case(DELETED, None) {
        return Ok((Vec::new(), note));
    }
    let (dir, last) = (directory()?, size(options, [20_000, 3_000_000, 100_000_000]));
    let dir = &*dir.path().join("node");
    let name = Runtime::new()?.block_on(create(dir))?;
    let kept = size(options, [BATCH, 300_000, 1_000_000]);
    on_journal(dir, &name, async |journal| Writer::open(journal).await?.keep(kept).await)?;
    let history = || bytes_in(&dir.join("journal/history"));
    let (history_before, space_min) = (history()?, free_bytes(dir)? / 2);
    let mut time_left = Duration::from_secs(options.pick(12, 600));
    let (mut rows, mut deleted) = (Vec::new(), 0);
    for (stage, goal) in (0..).zip([0, last / 100, last / 10, last]) {
        let (before, start) = (deleted, Instant::now());
        let goes_on =
            || start.elapsed() < time_left && free_bytes(dir).is_ok_and(|it| it > space_min);
        deleted = on_journal(dir, &name, async |journal| {
            Writer::open(journal).await?.write_and_delete(before..goal, goes_on).await
        })?;
        let took = start.elapsed();
        time_left = time_left.saturating_sub(took);
        if goal > 0 && deleted == before {
            break;
        }
        let mut figures = measure(options, dir, &name, stage)?;
        if deleted > 0 {
            figures.ops_per_s = Some((deleted - before) as f64 / took.as_secs_f64());
            let growth = history()?.saturating_sub(history_before);
            figures.bytes_per_op = Some(growth as f64 / deleted as f64);
        }
        rows.push(Row {
            case: format!("{DELETED}/{deleted}"),
            subject: "catga",
            clients: None,
            figures,
            rounds: 1,
            spread: 0.0,
            settings: "",
        });
    }
    Ok((rows, note))
}

/// Creates the data directory, and returns the name of its node.
async fn create(dir: &Path) -> Result<NodeName> {
    let node = with_service(Catga::builder().data_dir(dir)).start().await?;
    let name = node.name();
    node.shutdown().await;
    Ok(name)
}

fn free_bytes(dir: &Path) -> Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    Ok(disk.f_bavail * disk.f_frsize)
}

/// Runs `work` on the journal without a node, whose agenda would look for the jobs of the pointers.
fn on_journal<T>(
    dir: &Path,
    name: &NodeName,
    work: impl AsyncFnOnce(&dyn Journal) -> Result<T>,
) -> Result<T> {
    Runtime::new()?.block_on(async {
        let opening =
            Backend::open(DataDir::new(dir), Arc::new(TokioHost::current()), name.clone());
        let journal = Box::pin(opening).await?.journal;
        let output = work(&*journal).await;
        journal.shutdown().await;
        output
    })
}

fn measure(options: &Options, dir: &Path, name: &NodeName, stage: u64) -> Result<Figures> {
    let ms = Some(on_journal(dir, name, scan)?.as_secs_f64() * 1e3);
    let mb = Some(bytes_in(&dir.join("journal/index"))? as f64 / 1e6);
    let rss_mb = sleepers::restart(dir, Duration::from_millis(300))?.rss_mb;
    let count = size(options, [5, 100, 400]);
    let timers = fire_timers(dir, stage * count..(stage + 1) * count);
    Ok(Figures { ms, mb, rss_mb, ..Runtime::new()?.block_on(timers)? })
}

/// Returns the time in which all pointers are read.
async fn scan(journal: &dyn Journal) -> Result<Duration> {
    // The whole log is applied once an effect has counted.
    Writer::open(journal).await?;
    let (start, mut next) = (Instant::now(), Some(String::new()));
    while let Some(from) = next {
        let page = journal.records(POINTERS, &from, PAGE).await?;
        if let Some((key, _)) = page.records.first() {
            bail!("the deleted pointer {key} is still there");
        }
        next = page.next;
    }
    Ok(start.elapsed())
}

/// Returns the lateness of the timers of the sagas with these `numbers`, of which 100 are due a second.
async fn fire_timers(dir: &Path, numbers: Range<u64>) -> Result<Figures> {
    let sagas = Sagas::default();
    let service = sagas.clone();
    let node = with_service(Catga::builder().data_dir(dir)).service(|_| service).start().await?;
    let (first_ms, first, count) =
        (node.host().wall_ms() + 500, numbers.start, numbers.end - numbers.start);
    begin_sleepers(&node, numbers, move |number| first_ms + (number - first) * 10).await?;
    let figures = timers::collect(&sagas, count).await;
    node.shutdown().await;
    figures
}

/// Commits records in a session of its own.
struct Writer<'a> {
    journal: &'a dyn Journal,
    last: MessageId,
    in_flight: VecDeque<catga::backend::journal::Pending>,
}

impl<'a> Writer<'a> {
    async fn open(journal: &'a dyn Journal) -> Result<Self> {
        let (start, nonce) = (Instant::now(), fastrand::u64(1..));
        let mut effect = effect(MessageId::new(SessionId(0), nonce));
        effect.directive = Some(Directive::OpenSession { node: "bench".to_owned(), nonce });
        loop {
            match journal.commit(effect.clone()).await.map(|committed| committed.verdict) {
                Ok(Verdict::Counted { offset } | Verdict::Duplicate { of: offset }) => {
                    let last = MessageId::new(SessionId(offset.0), 0);
                    return Ok(Self { journal, last, in_flight: VecDeque::new() });
                }
                // The node may not lead yet.
                other => {
                    ensure!(start.elapsed().as_secs() < 30, "cannot open a session: {other:?}")
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn keep(mut self, count: u64) -> Result<()> {
        for first in (0..count).step_by(BATCH as usize) {
            self.commit((first..first + BATCH).map(|it| put(key(KEPT, it))).collect()).await?;
        }
        self.wait(0).await
    }

    /// Writes the pointers with these `numbers` while it `goes_on`, and deletes each. Returns the number after the last.
    async fn write_and_delete(
        mut self,
        numbers: Range<u64>,
        goes_on: impl Fn() -> bool,
    ) -> Result<u64> {
        let delete = |number| RecordWrite { key: key(POINTERS, number), value: None };
        let (mut written, mut deleted) = (numbers.start, numbers.start);
        while written < numbers.end && goes_on() {
            let next = numbers.end.min(written + BATCH);
            let oldest = next.saturating_sub(LIVE).max(deleted);
            let puts = (written..next).map(|number| put(key(POINTERS, number)));
            self.commit(puts.chain((deleted..oldest).map(delete)).collect()).await?;
            (written, deleted) = (next, oldest);
        }
        self.wait(0).await?;
        self.commit((deleted..written).map(delete).collect()).await?;
        self.wait(0).await?;
        Ok(written)
    }

    async fn commit(&mut self, records: Vec<RecordWrite>) -> Result<()> {
        self.wait(EFFECTS_IN_FLIGHT - 1).await?;
        self.last.sequence += 1;
        let low_water = self.last.sequence - self.in_flight.len() as u64;
        let effect = Effect { records, low_water, ..effect(self.last) };
        self.in_flight.push_back(self.journal.commit(effect));
        Ok(())
    }

    /// Waits until at most `left` effects are in flight.
    async fn wait(&mut self, left: usize) -> Result<()> {
        while self.in_flight.len() > left
            && let Some(pending) = self.in_flight.pop_front()
        {
            let verdict = pending.await?.verdict;
            ensure!(matches!(verdict, Verdict::Counted { .. }), "an effect got {verdict:?}");
        }
        Ok(())
    }
}

fn effect(id: MessageId) -> Effect {
    Effect::new(id, AttemptId { message: id, ..AttemptId::default() })
}

/// A key as a pointer has it, with `number` as its time.
fn key(prefix: &str, number: u64) -> StreamName {
    StreamName::from_stored(format!("{prefix}{number:016x}/0/timer.sleep/d-{number}"))
}

fn put(key: StreamName) -> RecordWrite {
    RecordWrite { key, value: Some(Default::default()) }
}

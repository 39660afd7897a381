//! Records how far the running attempt at a job is: [`Progress::report`].
//!
//! A report only sets a value in memory. A task of the attempt writes the latest value to
//! `catga.agenda/send-progress/NAME` at fixed intervals, so the number of reports does not affect the journal.
//!
//! That write has the condition that the job's record is unchanged, and no other effect has a condition on the
//! progress. So it causes no conflict for the handler, and fails once the job has ended or was replaced.
//!
//! The record names its attempt, and readers ignore it after that attempt. The leader then [deletes](tidy) it.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use catga_host::AbortOnDrop;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};
use parking_lot::Mutex;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::key;
use super::stored::StoredJob;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/send-progress/";

/// The wait before the first write. A shorter attempt records nothing.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The wait between two writes, until the attempt has reported for [`EARLY_TIME`].
const EARLY_WAIT: Duration = Duration::from_secs(1);
const EARLY_TIME: Duration = Duration::from_mins(1);
const LATE_WAIT: Duration = Duration::from_secs(10);

/// The most records that one effect of [`tidy`] deletes.
const BATCH: usize = 128;

thread_local! {
    /// The attempt whose handler this thread is polling.
    static POLLED: RefCell<Option<Attempt>> = const { RefCell::new(None) };
}

/// How far a job is: `done` of `total`, in a unit that its handler chooses.
///
/// # Example
/// ```
/// use catga::Progress;
///
/// # async fn write(_row: &str) {}
/// # async fn export(rows: Vec<String>) {
/// for (index, row) in rows.iter().enumerate() {
///     write(row).await;
///     Progress::report(index + 1, rows.len());
/// }
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The work that is done. It never exceeds `total`.
    pub done: u64,
    /// All the work.
    pub total: u64,
}

impl Progress {
    /// Reports the progress of the job whose handler calls it. Anywhere else, it does nothing.
    ///
    /// It never waits, so call it as often as you like. The node records the latest report after 0.1 s, then at most
    /// once a second, and after a minute at most every 10 s. Each attempt begins without progress.
    ///
    /// A task or a thread that the handler spawns needs a [`reporter`](Self::reporter).
    ///
    /// A handler on another shard or in another application cannot report: only its answer reaches the job's status.
    pub fn report(done: impl TryInto<u64>, total: impl TryInto<u64>) {
        Self::reporter().report(done, total);
    }

    /// Lets another task or thread report for the job whose handler calls this.
    ///
    /// ```
    /// # async fn export() {
    /// let progress = catga::Progress::reporter();
    /// let work = tokio::task::spawn_blocking(move || (1..=500).for_each(|page| progress.report(page, 500)));
    /// # }
    /// ```
    pub fn reporter() -> ProgressReporter {
        POLLED.with_borrow_mut(|polled| ProgressReporter(polled.as_mut().map(Attempt::latest)))
    }
}

/// Reports the progress of one attempt at a job, from any thread. After that attempt, its reports are ignored.
#[derive(Clone, Debug)]
pub struct ProgressReporter(Option<Latest>);

impl ProgressReporter {
    /// As [`Progress::report`].
    pub fn report(&self, done: impl TryInto<u64>, total: impl TryInto<u64>) {
        let Some(latest) = &self.0 else { return };
        let total: u64 = total.try_into().unwrap_or_default();
        let done: u64 = done.try_into().unwrap_or_default();
        *latest.lock() = Some(Progress { done: done.min(total), total });
    }
}

/// The latest report of an attempt.
type Latest = Arc<Mutex<Option<Progress>>>;

/// Says that an attempt is running, and how far it is.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StoredProgress {
    /// The offset of the job's record.
    #[prost(uint64, tag = "1")]
    job: u64,
    /// The failed attempts before this one. A failure of a large job does not change the offset of its record.
    #[prost(uint32, tag = "2")]
    attempts: u32,
    /// The journal's incarnation. No attempt survives a restore.
    #[prost(fixed64, tag = "3")]
    incarnation: u64,
    #[prost(uint64, tag = "4")]
    done: u64,
    /// `None` if the handler has not reported.
    #[prost(uint64, optional, tag = "5")]
    total: Option<u64>,
}

impl StoredProgress {
    /// The current attempt at `job`, without a report.
    fn begun(journal: &dyn Journal, job: &StoredJob) -> Self {
        Self {
            job: job.offset.0,
            attempts: job.record.failures.attempts,
            incarnation: journal.incarnation(),
            done: 0,
            total: None,
        }
    }

    /// What the current attempt at the job `name` has recorded.
    pub(super) async fn read(
        journal: &dyn Journal,
        name: &str,
        job: &StoredJob,
    ) -> Result<Option<Self>, Fault> {
        let stored = read::<Self>(journal, &progress_key(name)).await?;
        Ok(stored.map(|(_, stored)| stored).filter(|stored| stored.is_of(journal, job)))
    }

    fn is_of(self, journal: &dyn Journal, job: &StoredJob) -> bool {
        self.with(None) == Self::begun(journal, job)
    }

    fn with(self, progress: Option<Progress>) -> Self {
        let done = progress.map_or(0, |progress| progress.done);
        let total = progress.map(|progress| progress.total);
        Self { done, total, ..self }
    }

    pub(super) fn progress(self) -> Option<Progress> {
        Some(Progress { done: self.done, total: self.total? })
    }
}

fn progress_key(name: &str) -> StreamName {
    StreamName::from_stored([PREFIX, name].concat())
}

/// The progress of the job `name`, for a listing. Most jobs have none, so the job itself is read last.
pub(super) async fn of_listed(
    journal: &dyn Journal,
    name: &str,
) -> Result<Option<Progress>, Fault> {
    let Some((_, stored)) = read::<StoredProgress>(journal, &progress_key(name)).await? else {
        return Ok(None);
    };
    let job = StoredJob::read(journal, name).await?;
    let is_current = job.is_some_and(|job| stored.is_of(journal, &job));
    Ok(if is_current { stored.progress() } else { None })
}

/// Takes the reports of one attempt, and records them until it is dropped.
pub(super) struct ProgressWatch(Option<Attempt>);

struct Attempt {
    scheduler: Arc<Scheduler>,
    name: String,
    begun: StoredProgress,
    /// Starts with the first report, since most handlers make none.
    writer: Option<Writer>,
}

struct Writer {
    latest: Latest,
    _task: AbortOnDrop,
}

impl ProgressWatch {
    pub(super) fn new(scheduler: &Arc<Scheduler>, name: &str, job: &StoredJob) -> Self {
        let begun = StoredProgress::begun(scheduler.journal(), job);
        let mut attempt = Attempt {
            scheduler: Arc::clone(scheduler),
            name: name.to_owned(),
            begun,
            writer: None,
        };
        // A route shows that the job is running, even if its handler never reports.
        if job.record.is_served(&scheduler.commands, name) {
            attempt.latest();
        }
        Self(Some(attempt))
    }

    /// Polls `handler` so that its reports reach this watch.
    pub(super) fn scope<'a, F: Future>(
        &'a mut self,
        mut handler: Pin<&'a mut F>,
    ) -> impl Future<Output = F::Output> + 'a {
        poll_fn(move |cx| {
            self.swap();
            let _entered = Entered(&mut *self);
            handler.as_mut().poll(cx)
        })
    }

    fn swap(&mut self) {
        POLLED.with_borrow_mut(|polled| std::mem::swap(polled, &mut self.0));
    }
}

/// Takes the attempt back from the thread, also after a panic.
struct Entered<'a>(&'a mut ProgressWatch);

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.swap();
    }
}

impl Attempt {
    /// Starts the writer, unless it runs. It is a task of its own, since a handler may compute without ever yielding.
    fn latest(&mut self) -> Latest {
        let writer = self.writer.get_or_insert_with(|| {
            let latest = Latest::default();
            let scheduler = Arc::clone(&self.scheduler);
            let writing = write(scheduler, self.name.clone(), self.begun, Arc::clone(&latest));
            let task = self.scheduler.node.host.spawn("send-progress", Box::pin(writing));
            Writer { latest, _task: AbortOnDrop(task) }
        });
        Arc::clone(&writer.latest)
    }
}

/// Records the `latest` report whenever it has changed, until the job has changed.
async fn write(scheduler: Arc<Scheduler>, name: String, begun: StoredProgress, latest: Latest) {
    let host = &scheduler.node.host;
    let began_at = host.now();
    let mut recorded = None;
    host.sleep(FIRST_WAIT).await;
    loop {
        let current = begun.with(*latest.lock());
        if recorded != Some(current) {
            let mut writes = Writes::default();
            writes.require(key(&name), Some(Offset(begun.job)));
            writes.put(progress_key(&name), encode(&current));
            match scheduler.commit(writes).await {
                Ok(Some(_)) => recorded = Some(current),
                Ok(None) => return,
                // The job goes on, and the next round tries again.
                Err(_) => {}
            }
        }
        let is_early = host.now().saturating_sub(began_at) < EARLY_TIME;
        host.sleep(if is_early { EARLY_WAIT } else { LATE_WAIT }).await;
    }
}

/// Deletes the progress of the job `name`, whose attempt has ended without a change of its record.
pub(super) async fn forget(scheduler: &Scheduler, name: &str) -> Result<(), Fault> {
    let Some(stored) = scheduler.journal().record(&progress_key(name)).await? else {
        return Ok(());
    };
    let mut writes = Writes::default();
    writes.require(progress_key(name), Some(stored.offset));
    writes.delete(progress_key(name));
    scheduler.commit(writes).await.map(drop)
}

/// Deletes the progress of the attempts that have ended.
pub(super) async fn tidy(scheduler: &Scheduler) -> Result<(), Fault> {
    let journal = scheduler.journal();
    let mut writes = Writes::default();
    let mut scan = RecordScan::new(journal, PREFIX, "");
    while let Some(ScannedRecord { name, offset, record }) = scan.next::<StoredProgress>().await? {
        let job = StoredJob::read(journal, &name).await?;
        if job.is_some_and(|job| record.is_of(journal, &job)) {
            continue;
        }
        // The condition fails if a later attempt has just reported. The end of that attempt leads here again.
        writes.require(progress_key(&name), Some(offset));
        writes.delete(progress_key(&name));
        if writes.conditions.len() == BATCH {
            scheduler.commit(std::mem::take(&mut writes)).await?;
        }
    }
    if !writes.records.is_empty() {
        scheduler.commit(writes).await?;
    }
    Ok(())
}

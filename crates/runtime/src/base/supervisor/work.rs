use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use catga_core::CatchPanic;
use catga_host::{Backoff, timeout};
use parking_lot::Mutex;
use xxhash_rust::xxh3::Xxh3Default;

use super::ages::Ages;
use super::suspects::{Noted, PROBATION_ATTEMPTS, Suspicion};
use super::{Attempt, Interrupted, Supervisor};
use crate::base::race::unless;
use crate::base::telemetry::Timed;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::base::supervisor::work";

/// The delays during an outage. They stay short, because all items of the work wait.
const OUTAGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The number of failures between two log lines for the same outage: about a minute.
const LOG_INTERVAL: u32 = 16;

/// How long a suspect runs without the others. A step may run for hours, and they must not wait for its end.
const TURN_MAX: Duration = Duration::from_secs(10);

/// The kinds of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkKind {
    Subscriber,
    Inbox,
    Outbox,
    Table,
    Projection,
    Send,
    Schedule,
    Saga,
    /// A task of the node itself, such as the one that finds due sends.
    Task,
}

impl WorkKind {
    /// The name in findings, metrics and logs.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Subscriber => "subscriber",
            Self::Inbox => "inbox",
            Self::Outbox => "outbox",
            Self::Table => "table",
            Self::Projection => "projection",
            Self::Send => "send",
            Self::Schedule => "schedule",
            Self::Saga => "saga",
            Self::Task => "task",
        }
    }

    /// False for folds: a hold does not stop them, since commands and queries wait for them.
    fn is_job(self) -> bool {
        !matches!(self, Self::Table | Self::Projection)
    }
}

/// The handle by which one piece of background work is supervised.
#[derive(Clone, Debug)]
pub(crate) struct Work(pub(super) Arc<WorkState>);

#[derive(Debug)]
pub(super) struct WorkState {
    supervisor: Arc<Supervisor>,
    kind: WorkKind,
    name: String,
    /// The number of attempts that it must still write down.
    probation: AtomicU32,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    is_waiting: bool,
    attempts_running: u32,
    /// The ordinary attempts, and those that the program lets take long.
    ages: [Ages; 2],
    /// How much longer the latter may take.
    grace: Duration,
    /// When the work last advanced or became due, by the host's monotonic clock.
    since: Duration,
    /// The failures of the current outage, and the last error.
    outage: Option<(u32, String)>,
}

impl Progress {
    /// Resets the age of the attempt in `group`.
    pub(super) fn set_ageing(&mut self, is_long: bool, group: &mut Option<u64>, is_ageing: bool) {
        let ages = &mut self.ages[usize::from(is_long)];
        if let Some(group) = *group {
            ages.remove(group);
        }
        *group = is_ageing.then(|| ages.add());
    }

    fn is_due(&self) -> bool {
        self.is_waiting || self.attempts_running > 0 || self.outage.is_some()
    }
}

impl WorkState {
    pub(super) fn new(supervisor: &Arc<Supervisor>, kind: WorkKind, name: &str) -> Arc<Self> {
        let supervisor = Arc::clone(supervisor);
        let name = name.to_owned();
        let probation = AtomicU32::new(PROBATION_ATTEMPTS);
        Arc::new(Self { supervisor, kind, name, probation, progress: Mutex::default() })
    }
}

impl Work {
    /// Says whether there is work to do. A running attempt and an outage count as such too.
    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.change(|progress| progress.is_waiting = is_waiting);
    }

    /// Notes progress, which also ends an outage.
    pub(crate) fn advanced(&self) {
        self.advance(|_| {});
    }

    pub(super) fn advance(&self, change: impl FnOnce(&mut Progress)) {
        let (now, mut progress) = (self.0.supervisor.host.now(), self.0.progress.lock());
        progress.since = now;
        change(&mut progress);
        if progress.outage.is_some() {
            drop(progress);
            self.recovered();
        }
    }

    /// Notes that the work cannot reach what it needs, such as the journal, a broker or a database. Returns the wait
    /// before the next try.
    pub(crate) fn failed(&self, error: &dyn fmt::Display) -> Duration {
        let error = error.to_string();
        let before = self.change(|progress| {
            let before = progress.outage.as_ref().map_or(0, |(failures, _)| *failures);
            progress.outage = Some((before.saturating_add(1), error.clone()));
            before
        });
        if before.is_multiple_of(LOG_INTERVAL) {
            tracing::warn!(target: LOG_TARGET, error, "{self} cannot continue; trying again");
        }
        OUTAGE_BACKOFF.delay(before, self.0.supervisor.host.random())
    }

    /// Ends an outage without progress, such as when nothing is due any more.
    pub(crate) fn recovered(&self) {
        if self.0.progress.lock().outage.take().is_some() {
            tracing::info!(target: LOG_TARGET, "{self} continues");
        }
    }

    /// The failures of the current outage, and the last error.
    pub(crate) fn outage(&self) -> Option<(u32, String)> {
        self.0.progress.lock().outage.clone()
    }

    /// Runs code of the program for `item`, for at most `time_limit`. `item` must be the same after a restart.
    ///
    /// While jobs are held, the attempt of a job never begins.
    pub(crate) async fn attempt<T>(
        &self,
        item: impl Hash,
        time_limit: Duration,
        code: impl Future<Output = T>,
    ) -> Result<T, Interrupted> {
        let (_attempt, turn) = self.admit_suspected(self.suspicion(item)).await?;
        let attempt = timeout(&*self.0.supervisor.host, time_limit, CatchPanic::new(code));
        match unless(turn, attempt).await.expect("passing the turn never ends") {
            Ok(done) => done.map_err(Interrupted::Panicked),
            Err(_) => Err(Interrupted::TimedOut(time_limit)),
        }
    }

    /// Lets a profile time the polls of `code`.
    pub(crate) fn timed<F>(&self, code: F) -> Timed<F> {
        self.0.supervisor.profiler.timed(self.0.kind.word(), &self.0.name, code)
    }

    /// Lets a profile time a fold.
    pub(crate) fn time<T>(&self, fold: impl FnOnce() -> T) -> T {
        self.0.supervisor.profiler.time(self.0.kind.word(), &self.0.name, fold)
    }

    /// Begins an [`attempt`](Self::attempt) that the caller runs itself. Beside it, the caller polls the returned
    /// future, which passes the turn to the next suspect and never ends.
    pub(crate) fn admit(
        &self,
        item: impl Hash,
    ) -> impl Future<Output = Result<(Attempt, impl Future<Output = ()> + Send), Interrupted>> + Send
    {
        self.admit_suspected(self.suspicion(item))
    }

    async fn admit_suspected(
        &self,
        suspicion: Option<Suspicion>,
    ) -> Result<(Attempt, impl Future<Output = ()> + Send), Interrupted> {
        let supervisor = &*self.0.supervisor;
        if self.is_held() {
            std::future::pending::<()>().await;
        }
        let turn = supervisor.suspects.turn(suspicion).await;
        let pass_turn = async move {
            if let Some(_turn) = turn {
                supervisor.host.sleep(TURN_MAX).await;
            }
            std::future::pending::<()>().await;
        };
        Ok((self.begin_suspected(suspicion)?, pass_turn))
    }

    /// Counts an attempt at `item` until the result is dropped. For code that cannot be interrupted, such as a fold.
    pub(crate) fn begin(&self, item: impl Hash) -> Result<Attempt, Interrupted> {
        self.begin_suspected(self.suspicion(item))
    }

    fn begin_suspected(&self, suspicion: Option<Suspicion>) -> Result<Attempt, Interrupted> {
        let noted = suspicion.map(|it| self.0.supervisor.suspects.note(it)).transpose()?;
        let mut attempt = self.watch(None);
        attempt.slot = noted;
        Ok(attempt)
    }

    /// Watches a part of an attempt until the result is dropped. It stalls after `limits.stall_wait`, or after
    /// `patience` if that is longer. All parts of a work that have a patience have the same.
    pub(crate) fn watch(&self, patience: Option<Duration>) -> Attempt {
        let is_long = patience.is_some();
        let mut group = None;
        self.change(|progress| {
            progress.attempts_running += 1;
            progress.set_ageing(is_long, &mut group, true);
            if let Some(patience) = patience {
                progress.grace = patience.saturating_sub(self.0.supervisor.stall_wait);
            }
        });
        Attempt { work: self.clone(), slot: None, is_long, group }
    }

    pub(super) fn set_harmless(&self, noted: Noted, is_harmless: bool) {
        self.0.supervisor.suspects.set_harmless(noted, is_harmless);
    }

    pub(super) fn end_attempt(&self, attempt: &Attempt) {
        let Attempt { slot, is_long, mut group, .. } = *attempt;
        self.change(|progress| {
            progress.attempts_running -= 1;
            progress.set_ageing(is_long, &mut group, false);
        });
        if let Some(slot) = slot {
            self.0.supervisor.suspects.clear(slot);
        }
    }

    /// None if the attempt need not be written down.
    fn suspicion(&self, item: impl Hash) -> Option<Suspicion> {
        if !self.0.supervisor.suspects.follows_crash() {
            return None;
        }
        self.suspicion_of(&|hasher| item.hash(hasher))
    }

    #[cold]
    fn suspicion_of(&self, hash_item: &dyn Fn(&mut Xxh3Default)) -> Option<Suspicion> {
        let mut hasher = Xxh3Default::new();
        (self.0.kind.word(), &self.0.name).hash(&mut hasher);
        hash_item(&mut hasher);
        self.0.supervisor.suspects.suspicion(&self.0.probation, hasher.finish())
    }

    fn is_held(&self) -> bool {
        self.0.supervisor.is_held && self.0.kind.is_job()
    }

    /// Applies `change`, and starts the clock if that makes the work due.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Progress) -> T) -> T {
        let mut progress = self.0.progress.lock();
        let was_due = progress.is_due();
        let changed = change(&mut progress);
        if !was_due && progress.is_due() {
            progress.since = self.0.supervisor.host.now();
        }
        changed
    }

    /// How long the work, or one of its attempts, has been due without progress.
    pub(super) fn waited(&self) -> Duration {
        let (now, mut progress) = (self.0.supervisor.host.now(), self.0.progress.lock());
        let [ordinary, long] = progress.ages.each_mut().map(|ages| ages.oldest(now));
        let oldest = ordinary.max(long.saturating_sub(progress.grace));
        if progress.is_due() {
            oldest.max(now.saturating_sub(progress.since))
        } else {
            Duration::ZERO
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.waited() >= self.0.supervisor.stall_wait
    }

    pub(super) fn labels(&self) -> [(&'static str, &str); 2] {
        [("kind", self.0.kind.word()), ("name", &self.0.name)]
    }

    /// None after a single failure, such as when a server closes an idle connection.
    pub(super) fn finding(&self) -> Option<Finding> {
        let finding = match self.outage() {
            Some((failures, error)) if failures > 1 || self.is_stalled() => {
                FindingCode::WorkFailing.finding(format!("{self} cannot continue: {error}"))
            }
            _ if self.is_stalled() && !self.is_held() => {
                let cause = match self.0.progress.lock().attempts_running {
                    0 => "see its status and the log",
                    _ => "an attempt has not returned; check what it calls",
                };
                let waited = self.waited().as_secs();
                let message =
                    format!("{self} has work that has not advanced for {waited} s: {cause}");
                FindingCode::WorkStalled.finding(message)
            }
            _ => return None,
        };
        Some(finding.with("kind", self.0.kind.word()).with("name", &self.0.name))
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}`", self.0.kind.word(), self.0.name)
    }
}

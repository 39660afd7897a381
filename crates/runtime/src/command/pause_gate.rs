//! Keeps this node's in-memory copy of the pauses that operators have set. Schedules, subscribers and jobs consult the
//! [`PauseGate`] before each attempt, and do not run while they are paused.
//!
//! The journal stores all pauses in one record. That record stays small, since a program declares only a limited number
//! of schedules, subscribers and commands. [`Pauses`](crate::Pauses) writes the record, and this module only reads it.
//!
//! The gate also has the [hold](super::hold), which stops all work at once.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::RecordWatch;
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};
use parking_lot::Mutex;
use prost::Message;

use super::hold::Hold;
use super::hold::database_watch::DatabaseWatch;
use super::hold::server_check::ServerCheck;
use super::stored::read;
use crate::base::context::NodeContext;

/// The key of the record with all pauses.
pub(crate) const KEY: &str = "catga.agenda/pauses";

/// The kinds of work that an operator can pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pausable {
    /// A schedule.
    Schedule,
    /// A subscriber of recorded events, an outbox or an inbox.
    Subscriber,
    /// All jobs of a command.
    Sends,
}

impl Pausable {
    /// The name of this kind in records, findings and routes: `schedule`, `subscriber` or `send`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Schedule => "schedule",
            Self::Subscriber => "subscriber",
            Self::Sends => "send",
        }
    }

    /// The kind whose [name](Self::as_str) is `word`, if there is one.
    pub fn named(word: &str) -> Option<Self> {
        let kinds = [Self::Schedule, Self::Subscriber, Self::Sends];
        kinds.into_iter().find(|kind| kind.as_str() == word)
    }
}

/// The stored record with the latest pause of each piece of work, including pauses that have ended.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PauseRecord {
    #[prost(message, repeated, tag = "1")]
    pub(crate) pauses: Vec<StoredPause>,
}

/// The latest pause of one schedule, one subscriber, or the jobs of one command.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredPause {
    /// The kind of the work, as [`Pausable::as_str`] names it.
    #[prost(string, tag = "1")]
    pub(crate) kind: String,
    /// The name of the schedule, the subscriber or the command.
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// The operator who has paused the work.
    #[prost(string, tag = "3")]
    pub(crate) by: String,
    #[prost(string, tag = "4")]
    pub(crate) reason: String,
    /// The wall time at which the pause began.
    #[prost(uint64, tag = "5")]
    pub(crate) since_ms: u64,
    /// The wall time at which the pause ended, or `None` while it lasts.
    #[prost(uint64, optional, tag = "6")]
    pub(crate) resumed_ms: Option<u64>,
}

impl StoredPause {
    fn is_active(&self) -> bool {
        self.resumed_ms.is_none()
    }
}

impl PauseRecord {
    /// The latest pause of the given work, which may have ended.
    pub(crate) fn last(&self, kind: Pausable, name: &str) -> Option<&StoredPause> {
        self.pauses.iter().find(|pause| pause.kind == kind.as_str() && pause.name == name)
    }

    /// The wall time since which the given work is paused, or `None` if it is not paused.
    pub(crate) fn since_ms(&self, kind: Pausable, name: &str) -> Option<u64> {
        let pause = self.last(kind, name)?;
        pause.is_active().then_some(pause.since_ms)
    }

    /// True if a schedule or the jobs of a command are paused in the `earlier` record, and no longer in this one.
    fn resumes_sends_or_schedule(&self, earlier: &Self) -> bool {
        let mut paused_earlier = earlier.pauses.iter().filter(|pause| pause.is_active());
        paused_earlier.any(|pause| match Pausable::named(&pause.kind) {
            Some(Pausable::Subscriber) | None => false,
            Some(kind) => self.since_ms(kind, &pause.name).is_none(),
        })
    }
}

/// The newest [`PauseRecord`] that this node has read.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownPauses {
    /// The offset at which the record was written. `None` until a record is found.
    pub(crate) offset: Option<Offset>,
    pub(crate) record: PauseRecord,
}

/// This node's copy of the pauses.
#[derive(Debug, Default)]
pub(crate) struct PauseGate {
    /// True if any work is paused. While it is false, an attempt need not lock `known`.
    has_any: AtomicBool,
    pub(crate) known: Mutex<KnownPauses>,
    /// `known` has each pause that was recorded up to this offset.
    read_upto: AtomicU64,
    /// True while `hold` lasts.
    is_held: AtomicBool,
    pub(crate) hold: Mutex<Hold>,
    /// Set at the start, if the node can notice that the server of its journal has gone back.
    pub(super) server: OnceLock<Arc<ServerCheck>>,
    /// Set at the start: one for each inbox that reads the program's own database.
    pub(crate) databases: OnceLock<Vec<Arc<DatabaseWatch>>>,
    /// The wall time at which this process last saw a hold end; zero if it has seen none.
    hold_ended_ms: AtomicU64,
    /// One watch for each task that must be woken when the pauses change.
    watches: Mutex<Vec<Weak<RecordWatch>>>,
}

impl PauseGate {
    /// True if any work is paused. This check takes no lock.
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// True if the journal is held, as far as this node has read. This check takes no lock.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Acquire)
    }

    /// False if [`confirm_hold`](Self::confirm_hold) would find no hold. This check takes no lock.
    pub(crate) fn may_be_held(&self) -> bool {
        self.server.get().is_some_and(|check| check.is_due()) || self.is_held()
    }

    /// True if the journal is held. Unlike [`is_held`](Self::is_held), it waits for a check of the server that is
    /// due, and misses no `resume` that this node has applied.
    pub(crate) fn confirm_hold<'a>(
        &'a self,
        node: &'a NodeContext,
    ) -> BoxFuture<'a, Result<bool, Fault>> {
        Box::pin(async move {
            self.server_checked().await;
            self.refresh(node).await?;
            Ok(self.is_held())
        })
    }

    /// Waits for a check of the journal's server that is due.
    pub(crate) async fn server_checked(&self) {
        if let Some(check) = self.server.get() {
            check.done().await;
        }
    }

    /// Waits until the journal is held.
    pub(crate) async fn until_held(&self) {
        let watch = Arc::<RecordWatch>::default();
        self.notify_on_change(&watch);
        while !self.is_held() {
            watch.changed().await;
        }
    }

    pub(crate) fn is_paused(&self, kind: Pausable, name: &str) -> bool {
        if !self.has_any() {
            return false;
        }
        let record = &self.known.lock().record;
        record.since_ms(kind, name).is_some()
    }

    /// Refuses a request that would run paused work.
    pub(crate) fn check_unpaused(&self, kind: Pausable, name: &str) -> Result<(), Fault> {
        if self.is_paused(kind, name) {
            let message = format!("the {} `{name}` is paused: resume it first", kind.as_str());
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        Ok(())
    }

    /// The wall times from the start to the end of the latest pause. The range ends at `u64::MAX` while the pause
    /// lasts, and is empty if the work was never paused.
    pub(crate) fn span_ms(&self, kind: Pausable, name: &str) -> Range<u64> {
        let record = &self.known.lock().record;
        match record.last(kind, name) {
            Some(pause) => pause.since_ms..pause.resumed_ms.unwrap_or(u64::MAX),
            None => 0..0,
        }
    }

    /// The time since the latest pause or hold ended: zero during a pause, and `Duration::MAX` if there was none.
    /// Work that keeps failing is retried for `limits.retry_period`, and that period restarts when a pause ends.
    pub(crate) fn unpaused_for(&self, kind: Pausable, name: &str, now_ms: u64) -> Duration {
        let record = &self.known.lock().record;
        let pause_ended_ms =
            record.last(kind, name).map_or(0, |pause| pause.resumed_ms.unwrap_or(now_ms));
        let ended_ms = pause_ended_ms.max(self.hold_ended_ms.load(Ordering::Acquire));
        if ended_ms == 0 {
            return Duration::MAX;
        }
        Duration::from_millis(now_ms.saturating_sub(ended_ms))
    }

    /// Wakes `watch` at each change of the pauses, until the watch is dropped.
    ///
    /// Most changes only wake the watch. A change that resumes jobs or a schedule also reports [`KEY`] as written,
    /// which makes the scheduler scan all waiting jobs again. That scan would be too costly at every change.
    pub(crate) fn notify_on_change(&self, watch: &Arc<RecordWatch>) {
        let mut watches = self.watches.lock();
        watches.retain(|registered| registered.strong_count() > 0);
        watches.push(Arc::downgrade(watch));
    }

    /// Updates this copy from the record that `node` has applied. A node that takes over work from another node calls
    /// this before its first attempt, so that it does not miss a pause.
    pub(crate) fn refresh<'a>(&'a self, node: &'a NodeContext) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            self.read_pauses(node).await?;
            self.update_hold(node, Hold::read(&*node.journal).await?);
            Ok(())
        })
    }

    /// Makes sure that this copy has each pause up to `offset`, which `node` has applied. One read serves all the work
    /// that was applied before it.
    pub(crate) async fn catch_up(&self, node: &NodeContext, offset: Offset) -> Result<(), Fault> {
        if self.read_upto.load(Ordering::Acquire) >= offset.0 {
            return Ok(());
        }
        Box::pin(self.read_pauses(node)).await
    }

    /// True if the pauses in this copy were last changed before `offset`.
    pub(crate) fn are_older_than(&self, offset: Offset) -> bool {
        self.known.lock().offset < Some(offset)
    }

    async fn read_pauses(&self, node: &NodeContext) -> Result<(), Fault> {
        let applied = node.journal.applied().get();
        let stored = read::<PauseRecord>(&*node.journal, &StreamName::from_stored(KEY)).await?;
        if let Some((offset, record)) = stored {
            self.update(offset, record);
        }
        self.read_upto.fetch_max(applied.0, Ordering::Release);
        Ok(())
    }

    /// Adopts what is new in `read`, and wakes the watches.
    fn update_hold(&self, node: &NodeContext, read: Hold) {
        let mut hold = self.hold.lock();
        if !hold.merge(read) {
            return;
        }
        if self.is_held() && !hold.lasts() {
            self.hold_ended_ms.store(node.host.wall_ms(), Ordering::Release);
        }
        self.is_held.store(hold.lasts(), Ordering::Release);
        // The copy of a trial is held as each restored journal is, and no operator resumes it.
        if let Some(finding) = hold.finding()
            && !node.is_trial
        {
            tracing::error!("{finding}");
        }
        // The scheduler watches the record of `resume` itself, so this need not cause a scan.
        for watch in self.watches.lock().iter().filter_map(Weak::upgrade) {
            watch.deleted();
        }
    }

    /// Adopts `record`, which was written at `offset`, and wakes the watches.
    fn update(&self, offset: Offset, record: PauseRecord) {
        let mut known = self.known.lock();
        // Ignore a record that is not newer than the known one. It is unchanged, or a concurrent refresh has read a
        // later one.
        if Some(offset) <= known.offset {
            return;
        }

        let needs_scan = record.resumes_sends_or_schedule(&known.record);
        self.has_any.store(record.pauses.iter().any(StoredPause::is_active), Ordering::Release);
        known.offset = Some(offset);
        known.record = record;

        for watch in self.watches.lock().iter().filter_map(Weak::upgrade) {
            if needs_scan {
                watch.written(KEY);
            } else {
                // Nothing is deleted. This call only wakes the watch without reporting a written key.
                watch.deleted();
            }
        }
    }
}

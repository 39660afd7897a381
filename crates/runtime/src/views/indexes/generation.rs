//! A *generation*: one store with the indexes of an aggregate, and the two tasks that keep it current.
//!
//! One task folds the journal into the store, which takes the changes in memory. The other saves the store from time to
//! time. So no command waits for the indexes, and no query waits for a sync.
//!
//! A generation is never repaired. After damage it is *retired*: its tasks end, and the [indexer](super::indexer)
//! builds another.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use catga_core::{AFTER_ALL_KEYS, Fault, FaultCode, Offset, StreamName};
use catga_host::{AbortOnDrop, timeout};
use catga_journal::observed::{Probe, Threshold};
use catga_journal::segment::SegmentError;
use catga_journal::store::{Direction, KeyRange, OrderedStore, Snapshot};
use catga_journal::{Filter, Journal, Watermark};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use super::batch::Batch;
use super::definition::{AnyState, Definition};
use super::layout::{self, FAILED_STREAMS, NO_TENANT, StreamRecord};
use super::slots::Origin;
use crate::base::race::{unless, yield_now};
use crate::base::stamp::stamp;
use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::command::Commands;
use crate::history::events::StateError;

/// How many events one read from the journal asks for.
const PAGE: usize = 2048;

/// How long new events are gathered, unless a query needs them. Larger batches cost less for each event.
const GATHER_TIME: Duration = Duration::from_millis(50);

/// The store is saved once this many bytes are only in memory.
const SAVE_BYTES: usize = 4 << 20;

/// The store is also saved after this many effects, which bounds what a start must read again.
const SAVE_EFFECTS: u64 = 20_000;

/// Folding waits for a save once this many bytes are only in memory.
const UNSAVED_BYTES_MAX: u64 = 16 << 20;

/// One store, and the state of its tasks.
#[derive(Debug)]
pub(super) struct Generation {
    pub(super) definition: Arc<Definition>,
    pub(super) store: OrderedStore,
    /// What each save notes about the store. `None` if the store is only in memory.
    origin: Option<Origin>,
    /// True if another executable has folded a part of the store.
    pub(super) is_inherited: bool,
    pub(super) separates_tenants: bool,
    /// The offset up to which all events are folded. It is closed when the generation is retired.
    pub(super) folded: Watermark,
    /// A query raises this offset to end the gathering of events.
    pub(super) wanted: Watermark,
    /// The offset of the last save.
    pub(super) saved: AtomicU64,
    is_save_due: Notify,
    has_saved: Notify,
    /// True if the last save has failed.
    is_save_failing: AtomicBool,
    /// Describes the streams that have failed, if there are any.
    pub(super) failed_streams: Mutex<Option<String>>,
    /// Set before the store has a failed stream, and never cleared. Until then, a list need not look for one.
    may_have_failed_streams: AtomicBool,
    /// Set if folding has ended the process at several starts in a row.
    pub(super) stopped: OnceLock<Fault>,
    /// Lets the log warn only once of states that cannot be stored.
    pub(super) unstored_warning: Once,
}

impl Generation {
    pub(super) fn new(
        definition: Arc<Definition>,
        store: OrderedStore,
        origin: Option<Origin>,
        separates_tenants: bool,
    ) -> Self {
        let offset = store.snapshot().offset();
        Self {
            definition,
            store,
            is_inherited: origin.as_ref().is_some_and(|origin| origin.is_inherited),
            origin,
            separates_tenants,
            folded: Watermark::new(offset),
            wanted: Watermark::default(),
            saved: AtomicU64::new(offset.0),
            is_save_due: Notify::new(),
            has_saved: Notify::new(),
            is_save_failing: AtomicBool::new(false),
            failed_streams: Mutex::default(),
            may_have_failed_streams: AtomicBool::new(false),
            stopped: OnceLock::new(),
            unstored_warning: Once::new(),
        }
    }

    /// Ends the tasks of this generation, and wakes the queries that wait for it.
    pub(super) fn retire(&self) {
        self.folded.close();
    }

    pub(super) fn is_retired(&self) -> bool {
        self.folded.is_closed()
    }

    /// Runs `work` until it ends or the generation is retired.
    async fn until_retired(&self, work: impl Future<Output = ()>) {
        unless(self.folded.reach(Offset(u64::MAX)), work).await;
    }

    /// True while folding waits for a save that fails, as on a full disk.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_save_failing.load(Ordering::Relaxed) && self.is_memory_full()
    }

    fn is_memory_full(&self) -> bool {
        self.origin.is_some() && self.store.snapshot().unsaved_bytes() >= UNSAVED_BYTES_MAX
    }

    /// Folds until the store is at most one page behind the journal, or the generation is retired.
    pub(super) async fn catch_up(&self, commands: &Commands) {
        let work = self.work(commands);
        let applied = commands.node.journal.applied();
        let catch_up = async {
            let effects = applied.get().0.saturating_sub(self.folded.get().0);
            if effects > 2 * SAVE_EFFECTS {
                let name = self.definition.indexing.name;
                tracing::info!(name, effects, "building indexes; `/health` has the progress");
            }
            self.note_failed_streams(commands, &work).await;
            loop {
                self.fold_upto(applied.get(), commands, &work).await;
                if applied.get().0 <= self.folded.get().0 + PAGE as u64 {
                    break;
                }
            }
        };
        self.until_retired(catch_up).await;
    }

    /// Folds all new events until the generation is retired.
    pub(super) async fn follow(&self, commands: &Commands) {
        let work = self.work(commands);
        let node = &commands.node;
        let applied = node.journal.applied();
        let follow = async {
            while applied.reach(self.folded.get().next()).await {
                let is_wanted = self.wanted.reach(self.folded.get().next());
                let _ = timeout(&*node.host, GATHER_TIME, is_wanted).await;
                self.fold_upto(applied.get(), commands, &work).await;
            }
            // The journal has closed, which is no reason for a rebuild.
            std::future::pending().await
        };
        self.until_retired(follow).await;
    }

    fn work(&self, commands: &Commands) -> Work {
        commands.node.supervisor.work(WorkKind::Projection, self.definition.indexing.name)
    }

    /// Folds at least up to `offset`. It retries after each fault.
    async fn fold_upto(&self, offset: Offset, commands: &Commands, work: &Work) {
        while self.folded.get() < offset {
            while self.is_memory_full() {
                self.has_saved.notified().await;
            }
            match self.fold_page(commands, work).await {
                Ok(()) => work.recovered(),
                // Only another release helps here, and a finding says so.
                Err(_)
                    if self.stopped.get().is_some() || commands.releases.outdated().is_some() =>
                {
                    std::future::pending().await
                }
                Err(fault) => commands.node.host.sleep(work.failed(&fault)).await,
            }
            if self.needs_save() {
                self.is_save_due.notify_one();
            }
            // During a build the next page is always ready, and a store in memory shares its thread with other tasks.
            yield_now().await;
        }
    }

    async fn fold_page(&self, commands: &Commands, work: &Work) -> Result<(), Fault> {
        let after = self.folded.get();
        let journal = &*commands.node.journal;
        // No filter by name: an unknown event in a stream of the aggregate must fail that stream, as it fails a load.
        let read_page = |limit| commands.releases.page(journal, after, &Filter::All, limit);
        let mut limit = PAGE;
        let mut page = read_page(limit).await?;
        let _attempt = work.begin(after.0).map_err(|crashes| self.stop(after, &crashes))?;
        let batch = loop {
            if let Some(batch) = work.timed(Batch::of(self, commands, &page.events)).await? {
                break batch;
            }
            limit = page.events.len().min(limit).div_ceil(8);
            page = read_page(limit).await?;
        };

        self.may_have_failed_streams.fetch_or(batch.has_failed_stream, Ordering::AcqRel);
        self.store.write(batch.changes, page.upto).map_err(|error| self.store_fault(&error))?;
        if batch.has_failed_stream {
            self.note_failed_streams(commands, work).await;
        }
        self.folded.advance(page.upto);
        Ok(())
    }

    /// Ends the folding for good, since the process has crashed several times in the events `after` an offset.
    fn stop(&self, after: Offset, crashes: &Interrupted) -> Fault {
        let category = self.definition.category;
        let message = format!(
            "the indexes of `{category}` stopped after offset {after}: {crashes}; correct the fold or the index \
             method, and restart the node"
        );
        tracing::error!("{message}");
        self.stopped.get_or_init(|| Fault::new(FaultCode::ProjectionQuarantined, message)).clone()
    }

    /// Calls [`describe_failed_streams`](Self::describe_failed_streams) until it succeeds.
    async fn note_failed_streams(&self, commands: &Commands, work: &Work) {
        while let Err(fault) = self.describe_failed_streams() {
            commands.node.host.sleep(work.failed(&fault)).await;
        }
        work.recovered();
    }

    /// Updates [`failed_streams`](Self::failed_streams) from the store.
    fn describe_failed_streams(&self) -> Result<(), Fault> {
        let snapshot = self.store.snapshot();
        let range = whole_index(FAILED_STREAMS, None);
        let read = || {
            let first = snapshot.scan(range.clone(), Direction::Ascending, 0)?.next_entry()?;
            Ok((snapshot.count(&range)?, first))
        };
        let (count, first) = read().map_err(|error| self.store_fault(&error))?;

        let mut description = None;
        if let Some(entry) = first {
            self.may_have_failed_streams.store(true, Ordering::Release);
            let stream = self.definition.stream_of(&entry.value);
            let record = self.record(&snapshot, &entry.value)?;
            let reason = record.and_then(|record| record.failure).unwrap_or_default();
            description = Some(format!("{count} of the streams, such as {stream}: {reason}"));
        }
        *self.failed_streams.lock() = description;
        Ok(())
    }

    /// True if a stream has failed that may belong in the lists of `tenant`, or else in those of all callers.
    pub(super) fn lacks_streams(
        &self,
        snapshot: &Snapshot,
        tenant: Option<&str>,
    ) -> Result<bool, Fault> {
        if !self.may_have_failed_streams.load(Ordering::Acquire) {
            return Ok(false);
        }
        let has_failed = |scope| self.has_entries(snapshot, FAILED_STREAMS, scope);
        Ok(has_failed(tenant)? || (tenant.is_some() && has_failed(Some(NO_TENANT))?))
    }

    /// True if the index `number` has an entry in the scope of `tenant`, or else of all callers.
    pub(super) fn has_entries(
        &self,
        snapshot: &Snapshot,
        number: u8,
        tenant: Option<&str>,
    ) -> Result<bool, Fault> {
        let count = snapshot.count(&whole_index(number, tenant));
        Ok(count.map_err(|error| self.store_fault(&error))? > 0)
    }

    fn needs_save(&self) -> bool {
        let snapshot = self.store.snapshot();
        self.is_save_failing.load(Ordering::Relaxed)
            || snapshot.unsaved_bytes() >= Threshold::UnsavedIndexes.or(SAVE_BYTES) as u64
            || snapshot.offset().0 >= self.saved.load(Ordering::Relaxed) + SAVE_EFFECTS
    }

    /// Starts the task that saves the store, unless the store is only in memory.
    pub(super) fn spawn_saves(self: &Arc<Self>, commands: &Arc<Commands>) -> Option<AbortOnDrop> {
        self.origin.as_ref()?;
        let generation = Arc::clone(self);
        let node = Arc::clone(&commands.node);
        let saves = async move {
            let name = format!("{}.files", generation.definition.indexing.name);
            let work = node.supervisor.work(WorkKind::Projection, &name);
            loop {
                while !generation.needs_save() {
                    generation.is_save_due.notified().await;
                }
                let saved = generation.save(&*node.journal).await;
                generation.is_save_failing.store(saved.is_err(), Ordering::Relaxed);
                generation.has_saved.notify_one();
                match saved {
                    Ok(()) => work.recovered(),
                    Err(_) if generation.is_retired() => return work.recovered(),
                    Err(fault) => node.host.sleep(work.failed(&fault)).await,
                }
            }
        };
        Some(AbortOnDrop(commands.node.host.spawn_behind("index files", Box::pin(saves))))
    }

    async fn save(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let (Some(origin), Some(save)) = (&self.origin, self.store.begin_save().await) else {
            return Ok(());
        };
        // After a crash, the journal must come back at least as far as the store.
        journal.sync_applied().await?;
        let offset = save.offset();
        let mut note = origin.clone();
        note.stamp = stamp(journal, offset).await;
        save.finish(note.encode_to_vec().into()).await.map_err(|error| self.store_fault(&error))?;
        self.saved.store(offset.0, Ordering::Relaxed);
        Probe::SavedIndexes.report_if(true);
        Ok(())
    }

    /// Reads the record of the stream with this `key`.
    pub(super) fn record(
        &self,
        snapshot: &Snapshot,
        key: &[u8],
    ) -> Result<Option<StreamRecord>, Fault> {
        let found = snapshot.get(&layout::record_key(key));
        let Some(bytes) = found.map_err(|error| self.store_fault(&error))? else { return Ok(None) };
        StreamRecord::decode(bytes).map(Some).map_err(|error| self.damaged(&error))
    }

    /// The state of `stream` at the version of `record`. If the record does not store it, the stream is folded.
    pub(super) async fn state_of(
        &self,
        journal: &dyn Journal,
        stream: &StreamName,
        record: &StreamRecord,
    ) -> Result<AnyState, StateError> {
        match self.definition.decode(record, self.is_inherited) {
            Some(state) => Ok(state),
            None => Box::pin(self.definition.fold_history(journal, stream, record.version)).await,
        }
    }

    /// The fault for an error of the store. Retires the generation if the error is damage.
    #[cold]
    pub(super) fn store_fault(&self, error: &SegmentError) -> Fault {
        if error.is_loss() {
            return self.damaged(error);
        }
        let category = self.definition.category;
        let message =
            format!("the files of the indexes of `{category}` cannot be used now: {error}");
        Fault::new(FaultCode::PositionNotReached, message)
    }

    /// Retires the generation because of `damage`, and returns the fault for the read that has found it.
    #[cold]
    pub(super) fn damaged(&self, damage: &dyn std::fmt::Display) -> Fault {
        let category = self.definition.category;
        let message = format!("the indexes of `{category}` are damaged, and are built again");
        if !self.is_retired() {
            tracing::error!(%damage, "{message}");
        }
        self.retire();
        Fault::new(FaultCode::PositionNotReached, message)
    }
}

fn whole_index(number: u8, tenant: Option<&str>) -> KeyRange {
    let prefix = layout::entry_prefix(number, tenant);
    KeyRange { prefix, from: Vec::new(), to: vec![AFTER_ALL_KEYS] }
}

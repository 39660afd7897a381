//! A *generation*: one store with the indexes of an aggregate, and the state of the two tasks that keep it current.
//!
//! The [folder](super::folder) writes to the store, which takes the changes in memory. Another task
//! [saves](super::saves) the store from time to time. So no query waits for a sync.
//!
//! A generation is never repaired. After damage it is *retired*: its tasks end, and the [indexer](super::indexer)
//! builds another.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once, OnceLock};

use bytes::Bytes;
use catga_journal::segment::SegmentError;
use catga_journal::store::{Changes, Direction, KeyRange, OrderedStore, Snapshot};
use catga_journal::{Journal, Watermark};
use catga_vocabulary::{AFTER_ALL_KEYS, Fault, FaultCode, Offset, StreamName};
use parking_lot::Mutex;
use prost::Message;

use super::definition::{AnyState, Definition};
use super::kept_states::KeptStates;
use super::layout::{self, BEGUN_WINDOW, BegunWindow, FAILED_STREAMS, NO_TENANT, StreamRecord};
use super::saves::Saves;
use super::slots::Origin;
use crate::base::race::unless;
use crate::base::supervisor::Interrupted;
use crate::history::events::StateError;

/// One store, and the state of its tasks.
#[derive(Debug)]
pub(super) struct Generation {
    pub(super) definition: Arc<Definition>,
    pub(super) store: OrderedStore,
    /// What each save notes about the store. `None` if the store is only in memory.
    pub(super) origin: Option<Origin>,
    /// True if another executable has folded a part of the store.
    pub(super) is_inherited: bool,
    pub(super) separates_tenants: bool,
    /// The offset up to which all events are folded. It is closed when the generation is retired.
    pub(super) folded: Watermark,
    /// A query raises this offset to end the gathering of events.
    pub(super) wanted: Watermark,
    /// The last offset for which a list has waited in vain. The node warns until it is folded.
    pub(super) missed: AtomicU64,
    /// True from an empty store until it has caught up.
    pub(super) is_building: AtomicBool,
    /// The end of the last window that was written in parts.
    pub(super) begun_upto: AtomicU64,
    /// The offset to which the written parts of that window amount.
    pub(super) progress_of_parts: AtomicU64,
    /// The store before the first part, while it has only some parts of a window.
    before_parts: Mutex<Option<Snapshot>>,
    pub(super) saves: Saves,
    pub(super) kept_states: Mutex<KeptStates>,
    /// Describes the streams that have failed, if there are any.
    pub(super) failed_streams: Mutex<Option<String>>,
    /// Set before the store has a failed stream, and never cleared. Until then, a list need not look for one.
    pub(super) may_have_failed_streams: AtomicBool,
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
        let snapshot = store.snapshot();
        let offset = snapshot.offset();
        let is_building = origin.as_ref().is_none_or(|origin| origin.is_building);
        let begun_upto = origin.as_ref().map_or(0, |origin| origin.begun_upto);
        let saves = Saves::default();
        saves.offset.store(offset.0, Ordering::Relaxed);
        saves.are_of_build.store(is_building && snapshot.saved_bytes() > 0, Ordering::Relaxed);
        Self {
            definition,
            store,
            is_inherited: origin.as_ref().is_some_and(|origin| origin.is_inherited),
            origin,
            separates_tenants,
            folded: Watermark::new(offset),
            wanted: Watermark::default(),
            missed: AtomicU64::new(0),
            is_building: AtomicBool::new(is_building),
            begun_upto: AtomicU64::new(begun_upto),
            progress_of_parts: AtomicU64::new(0),
            before_parts: Mutex::default(),
            saves,
            kept_states: Mutex::default(),
            failed_streams: Mutex::default(),
            may_have_failed_streams: AtomicBool::new(false),
            stopped: OnceLock::new(),
            unstored_warning: Once::new(),
        }
    }

    /// Ends the tasks of this generation, and wakes the queries that wait for it.
    pub(super) fn retire(&self) {
        self.folded.close();
        // The snapshot would keep the space of removed files.
        *self.before_parts.lock() = None;
    }

    pub(super) fn is_retired(&self) -> bool {
        self.folded.is_closed()
    }

    /// Runs `work` until it ends or the generation is retired.
    pub(super) async fn until_retired(&self, work: impl Future<Output = ()>) {
        unless(self.folded.reach(Offset(u64::MAX)), work).await;
    }

    /// What lists read: the store with all events up to one offset, and no others. It is valid only if the generation
    /// is not retired afterwards.
    pub(super) fn snapshot(&self) -> Snapshot {
        let before_parts = self.before_parts.lock();
        before_parts.clone().unwrap_or_else(|| self.store.snapshot())
    }

    /// How many effects are folded, for reports. It also grows with each part of a window.
    pub(super) fn progress(&self) -> u64 {
        self.folded.get().0.max(self.progress_of_parts.load(Ordering::Relaxed))
    }

    /// The window of which the store has only some parts, if there is one.
    pub(super) fn begun_window(&self) -> Result<Option<BegunWindow>, Fault> {
        let folded = self.folded.get().0;
        if self.begun_upto.load(Ordering::Relaxed) <= folded {
            return Ok(None);
        }
        let found = self.store.snapshot().get(BEGUN_WINDOW);
        let Some(bytes) = found.map_err(|error| self.store_fault(&error))? else { return Ok(None) };
        let begun = BegunWindow::decode(bytes).map_err(|error| self.damaged(&error))?;
        Ok((begun.upto > folded).then_some(begun))
    }

    /// Writes a part of a window that has further ones.
    pub(super) fn write_part(
        &self,
        mut changes: Changes,
        begun: &BegunWindow,
    ) -> Result<(), Fault> {
        // No list reads a build.
        if !self.is_building.load(Ordering::SeqCst) {
            self.before_parts.lock().get_or_insert_with(|| self.store.snapshot());
        }
        self.begun_upto.store(begun.upto, Ordering::Release);
        changes.push(BEGUN_WINDOW, Some(&begun.encode_to_vec()));
        self.store.write(changes, self.folded.get()).map_err(|error| self.store_fault(&error))
    }

    /// Writes the last or only part of the window that ends at `upto`.
    pub(super) fn write_last_part(&self, changes: Changes, upto: Offset) -> Result<(), Fault> {
        self.store.write(changes, upto).map_err(|error| self.store_fault(&error))?;
        *self.before_parts.lock() = None;
        Ok(())
    }

    /// Ends the folding for good, since the process has crashed several times in the events `after` an offset.
    pub(super) fn stop(&self, after: Offset, crashes: &Interrupted) -> Fault {
        let category = self.definition.category;
        let message = format!(
            "the indexes of `{category}` stopped after offset {after}: {crashes}; correct the fold or the index \
             method, and restart the node"
        );
        tracing::error!("{message}");
        self.stopped.get_or_init(|| Fault::new(FaultCode::ProjectionQuarantined, message)).clone()
    }

    /// Updates [`failed_streams`](Self::failed_streams) from the store.
    pub(super) fn describe_failed_streams(&self) -> Result<(), Fault> {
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

    /// Reads the record of the stream with this `key`, with its state.
    pub(super) fn record(
        &self,
        snapshot: &Snapshot,
        key: &[u8],
    ) -> Result<Option<StreamRecord>, Fault> {
        let found = self.get(snapshot, &layout::record_key(key))?;
        found.map(|bytes| self.decode_record(snapshot, bytes)).transpose()
    }

    pub(super) fn get(&self, snapshot: &Snapshot, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        snapshot.get(key).map_err(|error| self.store_fault(&error))
    }

    /// Decodes a record of `snapshot`, and adds its state if an entry has that.
    pub(super) fn decode_record(
        &self,
        snapshot: &Snapshot,
        bytes: Bytes,
    ) -> Result<StreamRecord, Fault> {
        let mut record = StreamRecord::decode(bytes).map_err(|error| self.damaged(&error))?;
        if record.is_state_in_entry
            && let Some(entry) = record.entries.first()
        {
            let scope = self.separates_tenants.then(|| record.tenant_scope());
            let mut entry_key = Vec::with_capacity(64);
            layout::push_entry_key(entry, scope, &mut entry_key);
            let value = self.get(snapshot, &entry_key)?.unwrap_or_default();
            let state = layout::split_value(&value).1;
            let state = state.ok_or_else(|| self.damaged(&"an entry lacks its state"))?;
            record.state = Some(value.slice_ref(state));
        }
        Ok(record)
    }

    /// The state of `stream` at the version of `record`. If neither the record nor the memory has it, the stream is
    /// folded.
    pub(super) async fn state_of(
        &self,
        journal: &dyn Journal,
        stream: &StreamName,
        record: &StreamRecord,
    ) -> Result<AnyState, StateError> {
        if let Some(state) = self.definition.decode(record, self.is_inherited) {
            return Ok(state);
        }
        let kept = self.kept_states.lock().get(stream, record);
        let state = match kept {
            Some(state) => state,
            None => Box::pin(self.definition.fold_history(journal, stream, record.version)).await?,
        };
        self.kept_states.lock().keep(stream, record, &state);
        Ok(state)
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

//! The durable state of a replica as of its last checkpoint, and the checkpoint itself.
//!
//! It owns the directory of a replica. The applied state goes in; a list of files comes out, whose pieces are also
//! the snapshots for other nodes, and the backups.
//!
//! A node keeps two checkpoints, and starts from the older one if the newest is corrupt. In three cases this fallback
//! fails until the next checkpoint is written:
//!
//! - The node has installed a snapshot of the leader since.
//! - It has crashed before it saved its first snapshot.
//! - No effect has counted between the two checkpoints, so the second has replaced the file of the first.

pub(crate) mod backups;
mod dump;
mod format;
mod incoming;
mod install;
mod local_pieces;
mod manifest;
mod outgoing;
mod partial_piece;
mod rebuild_gaps;
mod removals;
mod replacement;
mod staging;
mod store;
mod verify;
mod wide_records;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use catga_engine::{KeyHead, RecordHead, State, StreamHead};
use catga_vocabulary::{Fault, FaultCode, Offset, Position, RecordedEvent, StreamName};

use self::wide_records::{SharedRecord, WideRecords};
use crate::storage::archive::{Archive, BackwardReader};
use crate::storage::heads::{KeyDigest, Memtable, forgotten_upto, stream_head};
use crate::storage::history::SCAN_MAX;
use crate::storage::index::{Index, is_table_path};
use crate::storage::record::Record;
use crate::storage::segment::SegmentError;
use crate::storage::stream_walk::{StreamWalk, WalkEnd, WalkFrom};
use crate::storage::wide_effect::next_part;
use crate::{EventScan, Filter, PAGE_BYTES, Page, RecordedOutcome};

pub use self::backups::{
    Ancestry, Backup, BackupError, Backups, ErasedPeople, ListedErasures, ParseWhichError,
    Replacement, RestorePoint, Survey, Which, WholeBackup,
};
pub(crate) use self::dump::dumped;
pub use self::dump::{DumpedEffect, dump_history};
pub(crate) use self::format::Checkpoint;
pub(crate) use self::install::InstalledPieces;
pub(crate) use self::manifest::Manifest;
pub(crate) use self::outgoing::OutgoingPieces;
pub use self::rebuild_gaps::RebuildGap;
pub(crate) use self::replacement::ReplacementSegment;
pub(crate) use self::staging::Staging;
pub(crate) use self::store::CheckpointStore;
pub use self::verify::{FileReport, verify_history};

/// The maximum number of events or effects that one call reads backwards, since each record may need a disk read.
const RECORDS_MAX: usize = 2048;

/// All effects up to some offset, and the resulting heads.
#[derive(Clone, Debug)]
pub(crate) struct DurableState {
    pub(crate) archive: Archive,
    pub(crate) index: Index,
    /// Belongs to `archive`: a state with another archive is a [`new`](Self::new) one.
    wide_records: Arc<WideRecords>,
}

impl DurableState {
    pub(crate) fn new(archive: Archive, index: Index) -> Self {
        Self { archive, index, wide_records: Arc::default() }
    }

    /// The offset of the last effect.
    pub(crate) fn offset(&self) -> Offset {
        self.archive.last()
    }

    pub(crate) fn record(&self, offset: Offset) -> Result<Record, Fault> {
        decode(offset, self.archive.read(offset).map_err(|error| self.fault(error))?)
    }

    fn read_back(&self, reader: &mut BackwardReader<'_>, offset: Offset) -> Result<Bytes, Fault> {
        reader.read(offset).map_err(|error| self.fault(error))
    }

    /// Decodes a record for some of its events, and keeps it for the others if they are many.
    fn decode_shared(&self, offset: Offset, bytes: Bytes) -> Result<Arc<SharedRecord>, Fault> {
        Ok(self.wide_records.offer(offset, bytes.len(), decode(offset, bytes)?))
    }

    fn shared_record(&self, offset: Offset) -> Result<Arc<SharedRecord>, Fault> {
        match self.wide_records.get(offset) {
            Some(shared) => Ok(shared),
            None => self.decode_shared(
                offset,
                self.archive.read(offset).map_err(|error| self.fault(error))?,
            ),
        }
    }

    /// The [`next_part`] of the next effect of `scan`.
    pub(crate) fn part(
        &self,
        incarnation: u64,
        scan: &EventScan,
        limit: usize,
    ) -> Result<(Vec<RecordedEvent>, Option<u32>), Fault> {
        let offset = scan.next_offset();
        let record = &self.shared_record(offset)?.record;
        let (places, rest) = next_part((scan, limit), offset, record.links.len(), |place| {
            record.index_and_version(place)
        });
        let position = Position { incarnation, partition: 0, offset };
        Ok((places.map(|place| record.event(place, position)).collect(), rest))
    }

    /// The answer of the effect at `offset`.
    pub(crate) fn outcome(&self, offset: Offset) -> Result<RecordedOutcome, Fault> {
        let record = &self.shared_record(offset)?.record;
        if record.removed.answer {
            let message = format!(
                "the command was executed at offset {offset}, and a compaction has removed its answer"
            );
            return Err(Fault::new(FaultCode::Expired, message));
        }
        Ok(record.outcome())
    }

    /// The annotation of the effect at `offset`.
    pub(crate) fn annotation(&self, offset: Offset) -> Result<Option<crate::Annotation>, Fault> {
        Ok(crate::Annotation::of(&self.shared_record(offset)?.record.effect.records))
    }

    /// Adds the events of one stream after its version `after` to `events`, newest first.
    pub(crate) fn read_stream_backwards(
        &self,
        incarnation: u64,
        stream: &StreamName,
        after: u64,
        events: &mut Vec<RecordedEvent>,
    ) -> Result<(), Fault> {
        let head = stream_head(&self.index, stream).map_err(storage_fault)?;
        let mut next = head.filter(|head| head.version > after).map(|head| head.offset);
        let mut reader = BackwardReader::new(&self.archive);
        while let Some(offset) = next {
            let record = match self.wide_records.get(offset) {
                Some(record) => record,
                None => self.decode_shared(offset, self.read_back(&mut reader, offset)?)?,
            };
            let own = record.places_of(stream);
            let record = &record.record;
            next = record.before(&own);
            if next.is_some_and(|before| before >= offset) {
                return Err(unreadable(offset));
            }
            let position = Position { incarnation, partition: 0, offset };
            events.extend(own.iter().rev().map(|place| record.event(*place as usize, position)));
            while events.pop_if(|oldest| oldest.meta.version <= after).is_some() {}
            if events.last().is_some_and(|oldest| oldest.meta.version == after + 1) {
                break;
            }
        }
        Ok(())
    }

    /// See [`Journal::page`](crate::Journal::page).
    pub(crate) fn page(
        &self,
        incarnation: u64,
        after: Offset,
        filter: &Filter,
        limit: usize,
    ) -> Result<Page, Fault> {
        let mut page = Page { events: Vec::new(), upto: after };
        let mut scanned = 0;
        let mut bytes = 0;
        for next in self.archive.records_after(after) {
            let (offset, record) = next.map_err(|error| self.fault(error))?;
            let record = decode(offset, record)?;
            scanned += record.links.len().max(1);
            let position = Position { incarnation, partition: 0, offset };
            for event in record.events(position).filter(|event| filter.wants(&event.name)) {
                bytes += event.payload.len();
                page.events.push(event);
            }
            page.upto = offset;
            if page.events.len() >= limit || bytes >= PAGE_BYTES || scanned >= SCAN_MAX {
                break;
            }
        }
        Ok(page)
    }

    /// See [`Journal::page_before`](crate::Journal::page_before); `last` is the first effect to read, and must be in
    /// this state.
    pub(crate) fn page_back(
        &self,
        incarnation: u64,
        last: Offset,
        filter: &Filter,
        limit: usize,
    ) -> Result<Page, Fault> {
        let mut page = Page { events: Vec::new(), upto: last.next() };
        let mut scanned = 0;
        let mut bytes = 0;
        let mut reader = BackwardReader::new(&self.archive);
        while page.upto > Offset(1) {
            let offset = Offset(page.upto.0 - 1);
            let record = decode(offset, self.read_back(&mut reader, offset)?)?;
            scanned += record.links.len().max(1);
            let position = Position { incarnation, partition: 0, offset };
            for event in record.events(position).rev().filter(|event| filter.wants(&event.name)) {
                bytes += event.payload.len();
                page.events.push(event);
            }
            page.upto = offset;
            if page.events.len() >= limit || bytes >= PAGE_BYTES || scanned >= RECORDS_MAX {
                break;
            }
        }
        Ok(page)
    }

    /// Continues `walk` in this state, for one turn.
    pub(crate) fn walk_stream(
        &self,
        incarnation: u64,
        walk: &mut StreamWalk<'_>,
        from: WalkFrom,
    ) -> Result<WalkEnd, Fault> {
        let mut next = match from {
            WalkFrom::Effect(offset) => Some(offset),
            WalkFrom::Last => {
                let head = stream_head(&self.index, walk.stream).map_err(storage_fault)?;
                head.map(|head| head.offset)
            }
        };
        let turn_end = walk.passed + RECORDS_MAX;
        let mut reader = BackwardReader::new(&self.archive);
        while let Some(offset) = next {
            if offset <= walk.after {
                return Ok(WalkEnd::Complete);
            }
            if walk.passed >= turn_end {
                return Ok(WalkEnd::Paused(offset));
            }
            let mut read_bytes = 0;
            let record = if let Some(record) = self.wide_records.get(offset) {
                record
            } else {
                let bytes = self.read_back(&mut reader, offset)?;
                read_bytes = bytes.len();
                // A stream link led to this record, so its only event belongs to the stream and need not be decoded.
                if !walk.wants(offset)
                    && from != WalkFrom::Effect(offset)
                    && let Some(link) =
                        Record::single_link(&bytes).filter(|link| link.previous < offset)
                {
                    next = Some(link.previous).filter(|previous| *previous != Offset::ZERO);
                    if !walk.pass(offset, 1, read_bytes, Vec::new()) {
                        return Ok(WalkEnd::Complete);
                    }
                    continue;
                }
                self.decode_shared(offset, bytes)?
            };
            let own = record.places_of(walk.stream);
            let record = &record.record;
            if own.is_empty() {
                if from == WalkFrom::Effect(offset) {
                    return Ok(WalkEnd::NotInStream);
                }
                if record.removed.events.is_empty() {
                    return Err(unreadable(offset));
                }
                // The stream was forgotten and compacted during the walk.
                return Ok(WalkEnd::Complete);
            }
            next = record.before(&own);
            if next.is_some_and(|before| before >= offset) {
                return Err(unreadable(offset));
            }
            let position = Position { incarnation, partition: 0, offset };
            let places = walk.select(offset, &own, |place| record.index_and_version(place));
            let events = places.iter().rev().map(|place| record.event(*place as usize, position));
            if !walk.pass(offset, own.len(), read_bytes, events.collect()) {
                return Ok(WalkEnd::Complete);
            }
        }
        Ok(WalkEnd::Below)
    }

    /// The fault of a record that cannot be read.
    #[cold]
    pub(crate) fn fault(&self, error: SegmentError) -> Fault {
        if error.is_loss() && self.archive.is_repaired() {
            // The corrupt segment is already logged, so the fault omits the path.
            let message = "a part of the history is corrupt on this node, which requests it from \
                           another node; retry later";
            return Fault::new(FaultCode::HistoryDamaged, message);
        }
        storage_fault(error)
    }

    /// Adds the heads of the records after the offset `after` to `index`. Stops early once `goes_on` is false.
    pub(crate) async fn add_records(
        &self,
        mut index: Index,
        after: Offset,
        goes_on: &(dyn Fn() -> bool + Sync),
    ) -> Result<Index, SegmentError> {
        /// The number of effects per table.
        const BATCH: u64 = 100_000;
        let forgotten_upto = forgotten_upto(&index)?;
        let mut memtable = Memtable::above(forgotten_upto);
        for next in self.archive.records_after(after).take_while(|_| goes_on()) {
            let (offset, bytes) = next?;
            let record = Record::decode(bytes).ok_or_else(|| {
                index.foreign("cannot decode a history record to rebuild the index")
            })?;
            memtable.add_record(offset, &record);
            if offset.0.is_multiple_of(BATCH) {
                index = index.with_changes(Memtable::merge(&[&memtable.take()])).await?;
            }
        }
        index.with_changes(Memtable::merge(&[&memtable])).await
    }
}

impl Memtable {
    /// Updates the heads with a record.
    fn add_record(&mut self, offset: Offset, record: &Record) {
        let effect = &record.effect;
        for (event, place) in effect.events.iter().zip(&record.links) {
            let writer = effect.attempt;
            let head = StreamHead { version: place.version, offset, writer };
            self.state.put_stream(&event.stream, head);
            event.tags.iter().for_each(|tag| self.state.put_tag(tag, offset));
        }
        record.removed.tags.iter().for_each(|tag| self.state.put_tag(tag, offset));
        if let Some(key) = &effect.key
            && !record.removed.answer
        {
            let id = effect.id;
            let payload_hash = effect.payload_hash;
            let head = KeyHead { id, offset, payload_hash, expires_ms: record.key_expires_ms };
            self.keys.insert(KeyDigest::of(key), head);
        }
        for write in &effect.records {
            let head = write.value.clone().map(|value| RecordHead { offset, value });
            self.put_record(&write.key, head);
        }
    }
}

pub(crate) fn decode(offset: Offset, bytes: Bytes) -> Result<Record, Fault> {
    Record::decode(bytes).ok_or_else(|| unreadable(offset))
}

#[cold]
fn unreadable(offset: Offset) -> Fault {
    let message = format!("cannot decode the record at offset {offset} of the history");
    Fault::new(FaultCode::Unreadable, message)
}

/// The fault of a file that cannot be read or written.
#[cold]
pub(crate) fn storage_fault(error: SegmentError) -> Fault {
    let code = match &error {
        error if error.is_full() => FaultCode::StorageFull,
        error if error.is_temporary() => FaultCode::Overloaded,
        // The index is rebuilt, so a retry succeeds.
        error if error.is_loss() && is_table_path(error.path()) => {
            let advice = "the node rebuilds its index by itself; if it has stopped, start it again";
            return Fault::new(FaultCode::HistoryDamaged, format!("{error}; {advice}"));
        }
        // Background work waits after such an error.
        SegmentError::Io { source, .. } if source.raw_os_error().is_some() || !error.is_loss() => {
            FaultCode::StorageFailed
        }
        SegmentError::Io { .. } => FaultCode::Internal,
        _ => FaultCode::Unreadable,
    };
    Fault::new(code, error.to_string())
}

//! Decides what a compaction removes from a record.
//!
//! A node may start from any earlier generation. So a [`Removal`] also names all that the record has lost already.
//!
//! These parts stay for the readers of old writes and answers:
//! - Trees of causes need the keys of overwritten cursors, sagas and jobs, and the first record of each job. They
//!   also need the scope of an expired idempotency key, which names the command, and whether the answer was a
//!   rejection.
//! - Subscribers and importers, however late, need an answer or an annotation that passes a cause on.
//! - Retries need the code and the version of an answer, which are deletions.

use bytes::Bytes;
use catga_engine::{FixedMap, RecordWrite, RecordedAnswer};
use catga_vocabulary::{Fault, Offset, StreamName, Timestamp};

use crate::HistoryReaders;
use crate::replica::reads;
use crate::replica::shared::ReplicaShared;
use crate::storage::checkpoint::storage_fault;
use crate::storage::compaction::{Fate, Removal};
use crate::storage::record::Record;

/// The minimum retention of answers. No idempotency key is remembered for longer.
const ANSWERS_KEPT_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// The most lookups of each kind that are remembered. Each lookup in the index reads and checks a whole block.
const REMEMBERED_MAX: usize = 16 << 10;

pub(super) struct RemovalRules<'a> {
    shared: &'a ReplicaShared,
    readers: HistoryReaders,
    /// The answers of effects before this time are removed, unless their keys are remembered.
    pub(super) answers_from: Timestamp,
    time_ms: u64,
    forgotten_upto: Offset,
    /// The first kept version of recent streams. A mark only rises, so an old one removes nothing that must stay.
    marks: FixedMap<StreamName, u64>,
    /// The offset of the newest write of recent keys; zero if that is a deletion. An overwritten write stays so.
    newest_writes: FixedMap<StreamName, u64>,
}

impl<'a> RemovalRules<'a> {
    pub(super) fn new(shared: &'a ReplicaShared, readers: HistoryReaders) -> Result<Self, Fault> {
        let wall_ms = shared.disk()?.host.wall_ms();
        let state = shared.state()?;
        let engine = &state.engine;
        // The journal's wall time never goes back, so one wrong clock could have put it years ahead.
        let now_ms = engine.wall().as_millis().min(wall_ms);
        // Records lack the idempotency keys of older engine versions. While such a key is live, all answers are kept.
        let has_former_keys = engine.keys(0).current() > 0;
        let from_ms = if has_former_keys { 0 } else { now_ms.saturating_sub(ANSWERS_KEPT_MS) };
        Ok(Self {
            shared,
            readers,
            answers_from: Timestamp::from_millis(from_ms),
            time_ms: engine.time_ms(),
            forgotten_upto: engine.state().forgotten_upto(),
            marks: FixedMap::default(),
            newest_writes: FixedMap::default(),
        })
    }

    /// The removal from `record`, which is at `offset`.
    pub(super) fn removal(&mut self, offset: Offset, record: &Record) -> Result<Removal, Fault> {
        let mut events = vec![Fate::Removed; record.original_events()];
        for (index, (event, link)) in record.effect.events.iter().zip(&record.links).enumerate() {
            let is_forgotten =
                offset <= self.forgotten_upto && link.version < self.first_kept(&event.stream)?;
            events[record.removed.original_index(index) as usize] = Fate::removed_if(is_forgotten);
        }
        // The outline of an effect whose events are all forgotten has neither its writes nor its key.
        let is_outlined = events.is_empty() || events.contains(&Fate::Kept);
        let mut writes = vec![Fate::Removed; record.original_writes()];
        for (write, original) in record.effect.records.iter().zip(record.removed.kept_writes()) {
            writes[original] = self.write(offset, write, is_outlined)?;
        }
        Ok(Removal { answer: self.answer(record, is_outlined), events, writes })
    }

    fn answer(&self, record: &Record, is_outlined: bool) -> Fate {
        let effect = &record.effect;
        if effect.answer == RecordedAnswer::None && effect.key.is_none() {
            return Fate::removed_if(record.removed.answer);
        }
        let is_old = effect.at < self.answers_from && record.key_expires_ms <= self.time_ms;
        if !is_outlined {
            return Fate::removed_if(is_old || record.removed.answer);
        }
        let is_needed = || !effect.events.is_empty() && (self.readers.needs_answer)(effect);
        if record.removed.answer || (is_old && !is_needed()) { Fate::Emptied } else { Fate::Kept }
    }

    fn write(
        &mut self,
        offset: Offset,
        write: &RecordWrite,
        is_outlined: bool,
    ) -> Result<Fate, Fault> {
        // An earlier plan may have emptied the value.
        let is_empty = write.value.as_ref().is_some_and(Bytes::is_empty);
        let unchanged = if is_empty { Fate::Emptied } else { Fate::Kept };
        if !self.is_overwritten(offset, write)? {
            return Ok(unchanged);
        }
        let label = if is_outlined { (self.readers.label)(write) } else { None };
        if label.is_none() {
            return Ok(Fate::Removed);
        }
        let emptied = RecordWrite { key: write.key.clone(), value: Some(Bytes::new()) };
        let is_value_unused = write.value.is_some() && (self.readers.label)(&emptied) == label;
        Ok(if is_value_unused { Fate::Emptied } else { unchanged })
    }

    /// True if the key has a later write. The index has no offsets of deletions, so an absent key keeps all of them.
    fn is_overwritten(&mut self, offset: Offset, write: &RecordWrite) -> Result<bool, Fault> {
        let newest = remembered(&mut self.newest_writes, &write.key, &|key| {
            Ok(reads::record(self.shared, key)?.map_or(0, |head| head.offset.0))
        })?;
        Ok(newest > offset.0 || (newest == 0 && write.value.is_some()))
    }

    fn first_kept(&mut self, stream: &StreamName) -> Result<u64, Fault> {
        remembered(&mut self.marks, stream, &|stream| {
            let mark = self.shared.state()?.engine.state().mark(stream, Offset::ZERO);
            Ok(mark.read().map_err(storage_fault)?.version)
        })
    }
}

fn remembered(
    known: &mut FixedMap<StreamName, u64>,
    name: &StreamName,
    look_up: &dyn Fn(&StreamName) -> Result<u64, Fault>,
) -> Result<u64, Fault> {
    if let Some(number) = known.get(name) {
        return Ok(*number);
    }
    let number = look_up(name)?;
    if known.len() == REMEMBERED_MAX {
        known.clear();
    }
    known.insert(name.clone(), number);
    Ok(number)
}

use std::path::Path;
use std::sync::Arc;

use catga_engine::{
    Applied, Engine, Entry, Limits, MemoryState, Metadata, RecordedAnswer, Verdict,
};
use catga_host::Files;
use catga_vocabulary::{Fault, FaultCode, MessageId, Offset, Position, RecordedEvent, Timestamp};

use super::format::Checkpoint;
use super::storage_fault;
use super::store::CheckpointStore;
use crate::storage::archive::Archive;
use crate::storage::heads::{Heads, MarkLookups};
use crate::storage::record::{Record, StreamLink};
use crate::storage::segment::SegmentError;
use crate::{Delivered, LogIndex};

/// An effect of a history, for tools.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DumpedEffect {
    /// The incarnation of its journal.
    pub incarnation: u64,
    /// Its offset.
    pub offset: Offset,
    /// The id of its command.
    pub message_id: MessageId,
    /// The time of the decision, by the clock of the deciding node.
    pub at: Timestamp,
    /// The answer of the command; none once a compaction has removed it.
    pub answer: RecordedAnswer,
    /// The metadata of its call.
    pub metadata: Metadata,
    /// Its events.
    pub events: Vec<RecordedEvent>,
}

/// Calls `each` for every counted effect of the replica in `dir`, in order, until it returns false:
/// those in the newest readable checkpoint, and those in the `entries` of the log after it. Forgotten
/// events are left out. Changes nothing.
///
/// # Errors
/// When a file is corrupt. If no checkpoint can be read, the error is that of the newest.
pub fn dump_history(
    files: &Arc<dyn Files>,
    dir: &Path,
    incarnation: u64,
    entries: impl Iterator<Item = Result<Delivered, Fault>>,
    mut each: impl FnMut(DumpedEffect) -> bool,
) -> Result<(), Fault> {
    let checkpoints = CheckpointStore::new(Arc::clone(files), dir.to_owned());
    let newest = newest(&checkpoints).map_err(storage_fault)?;
    let mut decided = LogReplay::after(&checkpoints, newest.as_ref().map(|(read, _)| read))?;
    // The log is read first, since its marks forget events of the checkpoint. It is bounded by the checkpoints.
    let mut recent = Vec::new();
    let mut entries = entries;
    let log_end = entries.try_for_each(|delivered| {
        recent.extend(decided.by(&delivered?)?);
        Ok(())
    });
    let archived = newest.iter().flat_map(|(_, archive)| archive.records_after(Offset::ZERO));
    let archived = archived.map(|next| {
        let (offset, bytes) = next.map_err(storage_fault)?;
        Ok::<_, Fault>((offset, super::decode(offset, bytes)?))
    });
    for next in archived.chain(recent.into_iter().map(Ok)) {
        let (offset, record) = next?;
        let mut effect = dumped(record, Position { incarnation, partition: 0, offset });
        let marks = MarkLookups::of(decided.engine.state(), &effect.events);
        marks.remove_forgotten(&mut effect.events).map_err(storage_fault)?;
        if !each(effect) {
            return Ok(());
        }
    }
    log_end
}

fn newest(checkpoints: &CheckpointStore) -> Result<Option<(Checkpoint, Archive)>, SegmentError> {
    let mut first_error = None;
    for path in checkpoints.newest_first()? {
        match checkpoints.read_archive(&path) {
            Ok(read) => return Ok(Some(read)),
            Err(error) => _ = first_error.get_or_insert(error),
        }
    }
    first_error.map_or(Ok(None), Err)
}

/// Decides the log entries after a checkpoint.
struct LogReplay {
    engine: Engine<Heads>,
    index: Option<LogIndex>,
    outcome: Applied,
}

impl LogReplay {
    fn after(
        checkpoints: &CheckpointStore,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<Self, Fault> {
        let limits = Limits::default();
        let (engine, index) = match checkpoint {
            None => (Engine::new(MemoryState::new(), limits).with_state(Heads::in_memory), None),
            Some(checkpoint) => {
                let index = checkpoints.read_index(checkpoint).map_err(storage_fault)?;
                let engine = Engine::restore(&checkpoint.engine, limits).map_err(|error| {
                    Fault::new(FaultCode::Unreadable, format!("cannot decode the engine: {error}"))
                })?;
                (engine.with_state(|_| Heads::on_disk(index)), Some(checkpoint.index))
            }
        };
        Ok(Self { engine, index, outcome: Applied::default() })
    }

    /// The counted effects of an entry, without the links to previous events.
    fn by(&mut self, delivered: &Delivered) -> Result<Vec<(Offset, Record)>, Fault> {
        if Some(delivered.index) <= self.index {
            return Ok(Vec::new());
        }
        self.index = Some(delivered.index);
        let unreadable = |what: String| Fault::new(FaultCode::Unreadable, what);
        let entry = Entry::decode(&delivered.entry).map_err(|error| {
            unreadable(format!("cannot decode the entry at {:?}: {error}", delivered.index))
        })?;
        self.engine.state_mut().prefetch(&entry).map_err(storage_fault)?;
        let decided = self.engine.apply(&entry, &delivered.entry, &mut self.outcome);
        decided.map_err(|error| {
            unreadable(format!("cannot apply the entry at {:?}: {error}", delivered.index))
        })?;
        let mut versions = self.outcome.versions.iter();
        let mut counted = Vec::new();
        for (mut effect, verdict) in entry.effects.into_iter().zip(&self.outcome.verdicts) {
            if let Verdict::Counted { offset } = verdict {
                let own = versions.by_ref().take(effect.events.len());
                let place =
                    |version: &u64| StreamLink { version: *version, previous: Offset::ZERO };
                let links = own.map(place).collect::<Vec<_>>();
                effect.strip_metadata(entry.engine);
                counted.push((*offset, Record::new(effect, links)));
            }
        }
        Ok(counted)
    }
}

pub(crate) fn dumped(record: Record, position: Position) -> DumpedEffect {
    DumpedEffect {
        incarnation: position.incarnation,
        offset: position.offset,
        message_id: record.effect.id,
        at: record.effect.at,
        answer: if record.removed.answer {
            RecordedAnswer::None
        } else {
            record.effect.answer.clone()
        },
        metadata: record.effect.metadata.clone(),
        events: record.events(position).collect::<Vec<_>>(),
    }
}

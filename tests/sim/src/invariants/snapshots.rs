//! I8: a snapshot plus the entries after it equals a replay of all entries. This covers all state that verdicts depend
//! on: sessions, ids, keys, streams, and records with their cursors. Two checkpoints at one entry are byte-identical.
//!
//! *Source.* Double execution after a snapshot without the deduplication table; etcd #17780 (a
//! revision that went back after a compaction). *Observed:* every checkpoint that any node writes,
//! whether its process started from a checkpoint, a peer's snapshot or an empty disk; at the end
//! the records at every node. The simulator's own engine replays all applied entries. *When:*
//! checkpoints against each other as they are written, and against the replay at the end, after a
//! graceful shutdown has written the last ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use catga_engine::{Applied, Engine, Entry, Limits, MemoryState};
use catga_journal::{Journal, LogIndex};
use catga_vocabulary::payload_hash;

use super::{AppliedEntries, DeduplicationModel, Evaluations, Invariant};
use crate::Violation;

/// Hashes of all written checkpoints.
#[derive(Debug, Default)]
pub(crate) struct Snapshots(BTreeMap<LogIndex, Written>);

#[derive(Debug)]
struct Written {
    by: String,
    hash: u64,
    /// Number of equal checkpoints.
    count: u64,
}

impl Snapshots {
    /// Compares a new checkpoint with earlier ones at the same entry.
    pub(crate) fn written(
        &mut self,
        name: &str,
        index: LogIndex,
        engine: &Bytes,
    ) -> Result<(), Violation> {
        let hash = payload_hash(engine);
        let new = || Written { by: name.to_owned(), hash, count: 0 };
        let written = self.0.entry(index).or_insert_with(new);
        written.count += 1;
        match written.hash == hash {
            true => Ok(()),
            false => {
                let what =
                    format!("{} and {name} wrote different checkpoints at {index:?}", written.by);
                Err(Invariant::Snapshots.broken(what))
            }
        }
    }

    /// Replays every entry, compares the state with every checkpoint, and returns the engine;
    /// `counted` checks each verdict.
    pub(crate) fn replay(
        &self,
        delivered: &AppliedEntries,
        limits: Limits,
        counted: &mut DeduplicationModel,
        evaluated: &mut Evaluations,
    ) -> Result<Engine<MemoryState>, Violation> {
        let mut engine = Engine::new(MemoryState::new(), limits);
        let mut outcome = Applied::default();
        for (index, bytes) in delivered.entries() {
            let applied = Entry::decode(bytes).map_err(|error| error.to_string());
            let applied = applied.and_then(|entry| {
                let applied = engine.apply(&entry, bytes, &mut outcome);
                applied.map(|()| entry).map_err(|error| error.to_string())
            });
            let entry = applied.map_err(|error| {
                let what = format!("the entry at {index:?} cannot be applied: {error}");
                Invariant::Snapshots.broken(what)
            })?;
            for (effect, verdict) in entry.effects.iter().zip(&outcome.verdicts) {
                let (time_ms, retention_ms) = (engine.time_ms(), limits.key_retention_ms);
                counted.check(effect, *verdict, time_ms, retention_ms, evaluated)?;
            }
            let Some(written) = self.0.get(&index) else { continue };
            (0..written.count).for_each(|_| evaluated.count(Invariant::Snapshots));
            if payload_hash(&engine.without_heads().checkpoint()) != written.hash {
                let by = &written.by;
                let what = format!("the checkpoint of {by} at {index:?} differs from a replay");
                return Err(Invariant::Snapshots.broken(what));
            }
        }
        Ok(engine)
    }
}

/// Checks that the records at a node equal those of the replay.
pub(crate) async fn check_records(
    name: &str,
    journal: &dyn Journal,
    engine: &Engine<MemoryState>,
    evaluated: &mut Evaluations,
) -> Result<(), Violation> {
    for (key, head) in engine.state().records() {
        evaluated.count(Invariant::Snapshots);
        let there = journal.record(key).await;
        if !matches!(&there, Ok(Some(there)) if there == head) {
            let what = format!("record {key} at {name} is {there:?}, and {head:?} in a replay");
            return Err(Invariant::Snapshots.broken(what));
        }
    }
    Ok(())
}

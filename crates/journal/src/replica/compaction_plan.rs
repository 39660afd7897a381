//! Plans the compaction of a segment. The leader plans for all nodes.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Condition, Fault, FaultCode, Offset, StreamName, Timestamp};
use catga_engine::{FORGETS_EVENTS, FixedMap, RecordWrite, RecordedAnswer};
use catga_host::BoxFuture;

use super::background::behind;
use super::disk::ReplicaDisk;
use super::leftover_callers::{CallerTimes, has_leftover_caller};
use super::reads;
use super::shared::ReplicaShared;
use crate::Compaction;
use crate::storage::archive::SealedSegment;
use crate::storage::checkpoint::{DurableState, decode, storage_fault};
use crate::storage::compaction::{CompactionPlan, CompactionRequest, Removal};
use crate::storage::record::Record;
use crate::storage::rolling_hash::extend_hash;

/// The minimum retention of answers. No idempotency key is remembered for longer.
const ANSWERS_KEPT_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// The number of records sampled to estimate how much of a segment is forgotten, within about 3 %.
const SAMPLES: u64 = 256;

/// A segment is compacted once that frees at least `1 / FREED_PART` of its bytes.
const FREED_PART: usize = 5;

/// The most marks that a plan remembers. Each lookup in the index reads and checks a whole block.
const MARKS_MAX: usize = 16 << 10;

/// See [`Journal::plan_compaction`](crate::Journal::plan_compaction).
pub(super) fn plan(
    shared: &Arc<ReplicaShared>,
    after: Offset,
) -> BoxFuture<'_, Result<Option<Compaction>, Fault>> {
    Box::pin(async move {
        let sealed = shared.read(|state| {
            let engine = &state.engine;
            let has_marks =
                engine.version() >= FORGETS_EVENTS && after < engine.state().forgotten_upto();
            state.durable.as_ref().filter(|_| has_marks)?.archive.sealed_with(after.0 + 1)
        })?;
        let Some(sealed) = sealed else { return Ok(None) };
        behind(shared, "compaction-plan", move |shared, disk| {
            Box::pin(async move { Planner::new(shared, disk)?.examine(sealed.first) })
        })
        .await
    })
}

struct Planner<'a> {
    shared: &'a ReplicaShared,
    disk: &'a ReplicaDisk,
    durable: DurableState,
    time_ms: u64,
    /// The answers of effects before this time are removed, unless their keys are remembered.
    answers_from: Timestamp,
    /// The first kept version of recent streams. A mark only rises, so an old one removes nothing that must stay.
    marks: RefCell<FixedMap<StreamName, u64>>,
}

impl<'a> Planner<'a> {
    fn new(shared: &'a ReplicaShared, disk: &'a ReplicaDisk) -> Result<Self, Fault> {
        let (time_ms, wall, former_keys) = shared.read(|state| {
            (state.engine.time_ms(), state.engine.wall(), state.engine.keys(0).current())
        })?;
        // The journal's wall time never goes back, so one wrong clock could have put it years ahead.
        let now_ms = wall.as_millis().min(disk.host.wall_ms());
        // Records lack the idempotency keys of older engine versions. While such a key is live, all answers are kept.
        let from_ms = if former_keys > 0 { 0 } else { now_ms.saturating_sub(ANSWERS_KEPT_MS) };
        let (durable, answers_from) = (shared.durable()?, Timestamp::from_millis(from_ms));
        Ok(Self { shared, disk, durable, time_ms, answers_from, marks: RefCell::default() })
    }

    fn examine(&self, first: u64) -> Result<Option<Compaction>, Fault> {
        let Some(sealed) = self.durable.archive.sealed_with(first) else { return Ok(None) };
        let (first, last) = (Offset(sealed.first), Offset(sealed.last));
        let mut compaction = Compaction { first, last, ..Compaction::default() };
        let key = CompactionRequest::key(sealed.first);
        let requested = reads::record(self.shared, &key)?.map(|head| head.offset);
        // A new plan must include the removals of the previous one, so this node must have applied that plan first.
        if requested.unwrap_or_default().0 != sealed.generation {
            return Ok(Some(compaction));
        }
        let planned = self.plan_if_due(&sealed);
        // A corrupt segment does not block the compaction of later segments.
        let planned = planned.or_else(|fault| match fault.code() {
            FaultCode::Unreadable | FaultCode::HistoryDamaged => {
                tracing::warn!(node = %self.shared.node, %first, %fault, "cannot compact a history segment");
                Ok(None)
            }
            _ => Err(fault),
        })?;
        if let Some((plan, hash)) = planned {
            let request = CompactionRequest { first: sealed.first, last: sealed.last, hash };
            compaction.conditions =
                vec![Condition::RecordAt { key: key.clone(), offset: requested }];
            compaction.records = vec![
                RecordWrite { key, value: Some(request.encode()) },
                RecordWrite { key: CompactionPlan::key(sealed.first), value: Some(plan) },
            ];
        }
        Ok(Some(compaction))
    }

    fn plan_if_due(&self, sealed: &SealedSegment) -> Result<Option<(Bytes, u64)>, Fault> {
        if !self.is_worthwhile(sealed)? && !self.has_old_callers(sealed)? {
            return Ok(None);
        }
        // Old answers stay while their keys are remembered, so the plan may remove nothing.
        Ok(Some(self.plan(sealed)?).filter(|(_, hash)| *hash != sealed.hash))
    }

    /// True if earlier compactions have left callers of forgotten events, whose answers have become old.
    fn has_old_callers(&self, sealed: &SealedSegment) -> Result<bool, Fault> {
        if sealed.generation == 0 {
            return Ok(false);
        }
        if let Some(times) = self.disk.leftover_callers.get(sealed) {
            return Ok(times.is_due(self.answers_from));
        }
        let mut times = CallerTimes::default();
        for next in self.durable.archive.records_of(sealed) {
            self.disk.check_open()?;
            let (offset, bytes) = next.map_err(|error| self.durable.fault(error))?;
            let record = decode(offset, bytes)?;
            if has_leftover_caller(&record) {
                times.add(record.effect.at);
            }
        }
        self.disk.leftover_callers.put(sealed, times);
        Ok(times.is_due(self.answers_from))
    }

    /// Estimates whether the records with forgotten events would shrink enough. Old answers alone do not count.
    fn is_worthwhile(&self, sealed: &SealedSegment) -> Result<bool, Fault> {
        let (mut all, mut freed, samples) = (0, 0, SAMPLES.min(sealed.count()));
        for sample in 0..samples {
            // Samples one random record per interval, since a fixed stride could coincide with a pattern in the
            // records.
            let [from, to] = [sample, sample + 1].map(|end| end * sealed.count() / samples);
            let offset = Offset(sealed.first + from + self.disk.host.random() % (to - from));
            let bytes = self.durable.archive.read(offset).map_err(|e| self.durable.fault(e))?;
            let (record, length) = (decode(offset, bytes.clone())?, bytes.len());
            let removal = self.removal(&record)?;
            all += length;
            if removal.events.contains(&true) {
                freed += length.saturating_sub(removal.apply(offset, record, bytes).len());
            }
        }
        Ok(freed * FREED_PART >= all)
    }

    /// The plan for the segment, and the hash of its records afterwards.
    fn plan(&self, sealed: &SealedSegment) -> Result<(Bytes, u64), Fault> {
        let (mut plan, mut hash) = (CompactionPlan::default(), 0);
        for next in self.durable.archive.records_of(sealed) {
            self.disk.check_open()?;
            let (offset, bytes) = next.map_err(|error| self.durable.fault(error))?;
            let record = decode(offset, bytes.clone())?;
            let removal = self.removal(&record)?;
            plan.push(&removal);
            hash = extend_hash(hash, &removal.apply(offset, record, bytes));
        }
        Ok((plan.encode(), hash))
    }

    fn first_kept(&self, stream: &StreamName) -> Result<u64, Fault> {
        let mut marks = self.marks.borrow_mut();
        if let Some(version) = marks.get(stream) {
            return Ok(*version);
        }
        let mark = self.shared.state()?.engine.state().mark(stream, Offset::ZERO);
        let version = mark.read().map_err(storage_fault)?.version;
        if marks.len() == MARKS_MAX {
            marks.clear();
        }
        marks.insert(stream.clone(), version);
        Ok(version)
    }

    fn removal(&self, record: &Record) -> Result<Removal, Fault> {
        let effect = &record.effect;
        // Events that an earlier compaction removed stay removed.
        let mut events = vec![true; record.original_events()];
        for (index, (event, link)) in effect.events.iter().zip(&record.links).enumerate() {
            let kept = self.first_kept(&event.stream)?;
            events[record.removed.original_index(index) as usize] = link.version < kept;
        }
        let has_answer = effect.answer != RecordedAnswer::None || effect.key.is_some();
        let is_old = effect.at < self.answers_from && record.key_expires_ms <= self.time_ms;
        Ok(Removal { answer: record.removed.answer || (has_answer && is_old), events })
    }
}

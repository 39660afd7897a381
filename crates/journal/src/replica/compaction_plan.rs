//! Plans the compaction of a segment, or its merge with the next ones. The leader plans for all nodes.

mod merging;
mod rules;

use std::sync::Arc;

use bytes::Bytes;
use catga_engine::RecordWrite;
use catga_host::BoxFuture;
use catga_vocabulary::{Condition, Fault, FaultCode, Offset};

use self::rules::RemovalRules;
use super::background::behind;
use super::compactor::request_of;
use super::disk::ReplicaDisk;
use super::leftover_callers::CallerTimes;
use super::shared::ReplicaShared;
use crate::storage::archive::SealedSegment;
use crate::storage::checkpoint::{DurableState, decode};
use crate::storage::compaction::{CompactionRequest, PlanWriter};
use crate::storage::rolling_hash::extend_hash;
use crate::{Compaction, HistoryReaders};

/// The number of records sampled to estimate how much of a segment can go, within about 3 %.
const SAMPLES: u64 = 256;

/// A segment is compacted once that frees at least `1 / FREED_PART` of its bytes.
const FREED_PART: usize = 5;

/// Most segments have nothing to free. So a pass first takes a small sample of a segment with many records, and
/// goes on only if that frees `1 / GLANCE_PART`. The next pass takes another one.
const GLANCE_SAMPLES: u64 = 32;
const GLANCE_PART: usize = 20;
const GLANCE_FROM_RECORDS: u64 = 16 * SAMPLES;

/// See [`Journal::plan_compaction_for`](crate::Journal::plan_compaction_for).
pub(super) fn plan(
    shared: &Arc<ReplicaShared>,
    after: Offset,
    readers: HistoryReaders,
) -> BoxFuture<'_, Result<Option<Compaction>, Fault>> {
    Box::pin(async move {
        let sealed =
            shared.read(|state| state.durable.as_ref()?.archive.sealed_with(after.0 + 1))?;
        let Some(sealed) = sealed else { return Ok(None) };
        behind(shared, "compaction-plan", move |shared, disk| {
            Box::pin(async move {
                let durable = shared.durable()?;
                let rules = RemovalRules::new(shared, readers)?;
                Planner { shared, disk, durable, rules }.examine(sealed.first)
            })
        })
        .await
    })
}

struct Planner<'a> {
    shared: &'a ReplicaShared,
    disk: &'a ReplicaDisk,
    durable: DurableState,
    rules: RemovalRules<'a>,
}

impl Planner<'_> {
    fn examine(&mut self, first: u64) -> Result<Option<Compaction>, Fault> {
        let Some(sealed) = self.durable.archive.sealed_with(first) else { return Ok(None) };
        let first = Offset(sealed.first);
        let last = Offset(sealed.last);
        // A corrupt segment does not block the compaction of later segments.
        let planned = self.plan_if_due(sealed).or_else(|fault| match fault.code() {
            FaultCode::Unreadable | FaultCode::HistoryDamaged => {
                tracing::warn!(node = %self.shared.node, %first, %fault, "cannot compact a history segment");
                Ok(None)
            }
            _ => Err(fault),
        })?;
        Ok(Some(planned.unwrap_or(Compaction { first, last, ..Compaction::default() })))
    }

    fn plan_if_due(&mut self, sealed: SealedSegment) -> Result<Option<Compaction>, Fault> {
        if !self.is_current(&sealed)? {
            return Ok(None);
        }
        if self.is_worthwhile(&sealed)? || self.has_old_callers(&sealed)? {
            let (request, plan) = self.plan(&[sealed])?;
            // Old answers stay while their keys are remembered, so the plan may remove nothing.
            if request.hash != sealed.hash {
                return Ok(Some(compaction(&[sealed], request, plan)));
            }
        }
        let adjacent = self.mergeable_from(sealed.first)?;
        let sources = merging::sources(&adjacent, self.disk.options.segment_bytes);
        let Some(sources) = sources else { return Ok(None) };
        let (request, plan) = self.plan(sources)?;
        Ok(Some(compaction(sources, request, plan)))
    }

    /// A new plan must include the removals of the previous one, so this node must have applied that plan first.
    fn is_current(&self, sealed: &SealedSegment) -> Result<bool, Fault> {
        let requested = request_of(self.shared, sealed.first)?;
        Ok(requested.map_or(0, |(_, generation)| generation) == sealed.generation)
    }

    /// The adjacent segments from the offset `next` on that compactions have made smaller.
    fn mergeable_from(&self, mut next: u64) -> Result<Vec<SealedSegment>, Fault> {
        let mut adjacent = Vec::new();
        while adjacent.len() < merging::SOURCES_MAX
            && let Some(sealed) = self.durable.archive.sealed_with(next)
            && sealed.generation > 0
            && self.is_current(&sealed)?
        {
            adjacent.push(sealed);
            next = sealed.last + 1;
        }
        Ok(adjacent)
    }

    /// True if earlier compactions have left callers of forgotten events, whose answers have become old.
    fn has_old_callers(&self, sealed: &SealedSegment) -> Result<bool, Fault> {
        let Some((request, _)) = request_of(self.shared, sealed.first)? else { return Ok(false) };
        let from_ms = self.rules.answers_from.as_millis();
        if let Some(due_ms) = request.callers_due_ms.or(self.disk.leftover_callers.get(sealed)) {
            return Ok(due_ms < from_ms);
        }
        let mut callers = CallerTimes::default();
        for next in self.durable.archive.records_of(sealed) {
            self.disk.check_open()?;
            let (offset, bytes) = next.map_err(|error| self.durable.fault(error))?;
            callers.add(&decode(offset, bytes)?);
        }
        self.disk.leftover_callers.put(sealed, callers.due_ms());
        Ok(callers.due_ms() < from_ms)
    }

    fn is_worthwhile(&mut self, sealed: &SealedSegment) -> Result<bool, Fault> {
        if sealed.count() >= GLANCE_FROM_RECORDS
            && !self.frees(sealed, GLANCE_SAMPLES, GLANCE_PART)?
        {
            return Ok(false);
        }
        self.frees(sealed, SAMPLES.min(sealed.count()), FREED_PART)
    }

    /// True if a sample of the records shrinks by `1 / part` or more.
    fn frees(&mut self, sealed: &SealedSegment, samples: u64, part: usize) -> Result<bool, Fault> {
        let mut all = 0;
        let mut freed = 0;
        for sample in 0..samples {
            // Samples one random record per interval, since a fixed stride could coincide with a pattern in the
            // records.
            let from = sample * sealed.count() / samples;
            let to = (sample + 1) * sealed.count() / samples;
            let offset = Offset(sealed.first + from + self.disk.host.random() % (to - from));
            let bytes = self.durable.archive.read(offset).map_err(|e| self.durable.fault(e))?;
            let length = bytes.len();
            let mut record = decode(offset, bytes)?;
            let removal = self.rules.removal(offset, &record)?;
            all += length;
            if record.remove(offset, &removal) {
                freed += length.saturating_sub(record.encode().len());
            }
        }
        Ok(freed * part >= all)
    }

    /// The request and the plan that make one segment of `sources`, which are adjacent.
    fn plan(&mut self, sources: &[SealedSegment]) -> Result<(CompactionRequest, Bytes), Fault> {
        let failed =
            |error: std::io::Error| Fault::internal(format!("cannot compress a plan: {error}"));
        let first = sources[0].first;
        let last = sources[sources.len() - 1].last;
        let mut plan = PlanWriter::new().map_err(failed)?;
        let mut hash = 0;
        let mut callers = CallerTimes::default();
        for next in self.durable.archive.records_of(&SealedSegment { last, ..sources[0] }) {
            self.disk.check_open()?;
            let (offset, bytes) = next.map_err(|error| self.durable.fault(error))?;
            let mut record = decode(offset, bytes.clone())?;
            let removal = self.rules.removal(offset, &record)?;
            plan.push(&removal).map_err(failed)?;
            let is_changed = record.remove(offset, &removal);
            callers.add(&record);
            let compacted = if is_changed { record.encode() } else { bytes };
            hash = extend_hash(hash, &compacted);
        }
        let callers_due_ms = Some(callers.due_ms());
        let request = CompactionRequest { first, last, hash, callers_due_ms };
        Ok((request, plan.finish().map_err(failed)?))
    }
}

/// Replaces the requests and the plans of all `sources`, on condition that no other leader has done so.
fn compaction(sources: &[SealedSegment], request: CompactionRequest, plan: Bytes) -> Compaction {
    let mut records = Vec::new();
    let mut conditions = Vec::new();
    let mut plan = Some(plan);
    for source in sources {
        let key = CompactionRequest::key(source.first);
        let offset = (source.generation > 0).then_some(Offset(source.generation));
        conditions.push(Condition::RecordAt { key: key.clone(), offset });
        records.push(RecordWrite { key, value: Some(request.encode()) });
        // The first segment gets the plan, and those of the others are deleted.
        let key = CompactionRequest::plan_key(source.first);
        records.push(RecordWrite { key, value: plan.take() });
    }
    Compaction { first: Offset(request.first), last: Offset(request.last), records, conditions }
}

//! Rewrites the segments of this node for which the journal has a compaction request.
//!
//! The requests are records, so a node that was down, or has installed a snapshot, still finds them. A rewritten
//! segment is durable with the next checkpoint. Its former file is removed once no checkpoint lists it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::{Backoff, timeout};
use catga_vocabulary::{Fault, FaultCode};

use super::background::behind;
use super::disk::ReplicaDisk;
use super::dyn_log::DynLog;
use super::reads;
use super::shared::ReplicaShared;
use crate::observed::Probe;
use crate::storage::archive::{RewrittenSegment, SealedSegment, SegmentName};
use crate::storage::checkpoint::{DurableState, storage_fault};
use crate::storage::compaction::{CompactionRequest, Fate, PlanReader, REQUESTS};
use crate::storage::record::Record;
use crate::storage::segment::{AtPath, SegmentError};

/// The maximum number of segments rewritten between two checkpoints. Each needs disk space beside its former file.
const SEGMENTS_PER_ROUND: usize = 2;

/// The pause between two rounds while former files remain, or a request cannot be carried out yet.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);

/// The time between two checks of the archive directory while nothing is compacted.
const ARCHIVE_INTERVAL: Duration = Duration::from_mins(10);

/// The pauses after failures. The first is short, since peers soon repair a corrupt segment.
const RETRY: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

/// The number of requests read per page.
const PAGE: usize = 1000;

pub(super) async fn run(log: Weak<dyn DynLog>, shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    let requests = shared.record_watches.add(REQUESTS);
    let mut is_archive_checked = false;
    let mut failures = 0_u32;
    while shared.check_running().is_ok() {
        let round = async {
            if disk.archived.is_some() {
                check_archive(&shared, !is_archive_checked).await?;
                is_archive_checked = true;
            }
            round(&log, &shared, disk).await
        };
        let round = round.await;
        *disk.compactor_fault.lock() = round.as_ref().err().cloned();
        failures = if round.is_err() { failures.saturating_add(1) } else { 0 };
        match round {
            Ok(Round::Done) if disk.archived.is_some() => {
                _ = timeout(&*disk.host, ARCHIVE_INTERVAL, requests.changed()).await;
            }
            Ok(Round::Done) => requests.changed().await,
            Ok(Round::Rewrote) => {}
            Ok(Round::Waits) => _ = timeout(&*disk.host, ROUND_INTERVAL, requests.changed()).await,
            Err(fault) => {
                tracing::warn!(node = %shared.node, %fault, "cannot compact the history; retrying");
                disk.host.sleep(RETRY.delay(failures - 1, disk.host.random())).await;
            }
        }
    }
}

/// Detects an emptied archive directory. The first check also detects an unwritable one, at startup instead of years
/// later at the first compaction.
async fn check_archive(shared: &Arc<ReplicaShared>, is_first: bool) -> Result<(), Fault> {
    behind(shared, "archive-check", move |shared, disk| {
        Box::pin(async move {
            let Some(archived) = disk.archived.clone() else { return Ok(()) };
            let dir = disk.options.dir.clone();
            let node = shared.node.clone();
            let check = async move {
                archived.check_not_emptied(&dir)?;
                if is_first {
                    archived.check(node.as_str()).await.map_err(storage_fault)?;
                }
                Ok(())
            };
            disk.outside(Box::pin(check)).await
        })
    })
    .await
}

enum Round {
    /// All segments have the requested generations, and no former file remains.
    Done,
    Rewrote,
    Waits,
}

async fn round(
    log: &Weak<dyn DynLog>,
    shared: &Arc<ReplicaShared>,
    disk: &ReplicaDisk,
) -> Result<Round, Fault> {
    let due = due_requests(shared)?;
    let mut rewrote = 0;
    let mut failure = None;
    // On Raft, a checkpoint needs a new entry. No segment is rewritten until the earlier rewrites are checkpointed, to
    // bound disk use.
    let to_rewrite = if is_checkpointed(shared, disk)? { &due[..] } else { &[] };
    for &(request, generation) in to_rewrite {
        let rewritten = behind(shared, "compaction", move |shared, disk| {
            Box::pin(compact(shared, disk, request, generation))
        });
        match rewritten.await {
            Ok(done) => rewrote += usize::from(done),
            // A corrupt segment does not block the others.
            Err(fault) if fault.code() == FaultCode::Unreadable => failure = Some(fault),
            Err(fault) => return Err(fault),
        }
        if rewrote == SEGMENTS_PER_ROUND {
            break;
        }
    }
    let has_former_files = || {
        let former = shared.archive()?.other_generations();
        let dir = disk.checkpoints.history_dir();
        Ok::<_, Fault>(!former.at(&dir).map_err(storage_fault)?.is_empty())
    };
    if due.is_empty() && !has_former_files()? {
        return Ok(Round::Done);
    }
    // A checkpoint seals the segments that are still in memory, records the rewritten ones, and removes former files.
    let has_new_effects = shared.applied.get() > disk.status().checkpoint && failure.is_none();
    if (has_new_effects || !is_checkpointed(shared, disk)?)
        && let Some(log) = log.upgrade()
    {
        log.snapshot().await?;
    }
    let _guard = disk.write_lock.lock().await;
    // Removes the files that were still pinned at the last checkpoint.
    disk.checkpoints.remove_others(&shared.durable()?);
    match failure {
        _ if rewrote > 0 => Ok(Round::Rewrote),
        Some(fault) => Err(fault),
        None => Ok(Round::Waits),
    }
}

/// True if the newest checkpoint has the present generation of each segment.
fn is_checkpointed(shared: &ReplicaShared, disk: &ReplicaDisk) -> Result<bool, Fault> {
    let archive = shared.archive()?;
    let listed = disk.newest().map(|newest| newest.archive.sealed).unwrap_or_default();
    Ok(listed.iter().all(|sealed| archive.name_of(sealed.first) == sealed.name()))
}

/// The requests that this node has not carried out, with their generations.
fn due_requests(shared: &ReplicaShared) -> Result<Vec<(CompactionRequest, u64)>, Fault> {
    let archive = shared.archive()?;
    let mut due = Vec::new();
    let mut from = Some(String::new());
    while let Some(key) = from {
        let page = reads::records(shared, REQUESTS, &key, PAGE)?;
        for (key, head) in &page.records {
            if let Some(request) = CompactionRequest::decode(&head.value)
                && archive.name_of(request.first).generation < head.offset.0
                && *key == CompactionRequest::key(request.first)
            {
                due.push((request, head.offset.0));
            }
        }
        from = page.next;
    }
    Ok(due)
}

/// Rewrites the segments of a request as one. False if that is not possible yet, or not needed any more.
async fn compact(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    request: CompactionRequest,
    generation: u64,
) -> Result<bool, Fault> {
    let archive = shared.archive()?;
    let sources = archive.sealed_between(request.first, request.last);
    let plan = reads::record(shared, &CompactionRequest::plan_key(request.first))?;
    let Some(plan) = plan.filter(|plan| plan.offset.0 == generation) else { return Ok(false) };
    if sources.first().is_none_or(|own| own.generation >= generation) {
        return Ok(false);
    }
    if (sources[0].first, sources[sources.len() - 1].last) != (request.first, request.last) {
        return Err(differs(request, "this node's segments have other offsets than the leader's"));
    }
    let dir = disk.checkpoints.history_dir();
    if let Some(archived) = &disk.archived {
        for source in sources {
            let archived = archived.clone();
            let source = *source;
            let path = source.name().path(&dir);
            let incarnation = shared.incarnation;
            let node = shared.node.clone();
            let copy = async move {
                archived
                    .add(incarnation, &source, &path, node.as_str())
                    .await
                    .map_err(storage_fault)
            };
            let copied = disk.outside(Box::pin(copy)).await;
            disk.check_open()?;
            // If the source is corrupt, the scrub starts its repair.
            copied.inspect_err(|_| _ = archive.scrub(source.first - 1))?;
        }
    }
    let mut plan =
        PlanReader::new(plan.value, request.has_writes()).at(&dir).map_err(storage_fault)?;
    let records = archive.records_of(&SealedSegment { last: request.last, ..sources[0] });
    let records = records.take_while(|_| disk.check_open().is_ok()).map(|next| {
        let (offset, bytes) = next?;
        let mut record = Record::decode(bytes.clone()).ok_or_else(|| {
            let path = archive.name_of(offset.0).path(&dir);
            SegmentError::foreign(&path, "cannot decode one of its records")
        })?;
        let removal = plan.next(&record);
        Probe::DroppedWrite.report_if(removal.writes.contains(&Fate::Removed));
        Ok(if record.remove(offset, &removal) { record.encode() } else { bytes })
    });
    let name = SegmentName { first: request.first, generation };
    let rewritten = archive.rewrite(name, records).await.map_err(storage_fault)?;
    let replaced = async {
        disk.check_open()?;
        if rewritten.sealed.hash != request.hash {
            return Err(differs(request, "the result differs from the leader's"));
        }
        replace(shared, disk, &rewritten).await
    };
    let replaced = replaced.await;
    if replaced != Ok(true) {
        archive.discard(&rewritten);
        return replaced;
    }
    disk.words.due.notify_one();
    disk.compacted.fetch_add(1, Ordering::Relaxed);
    Probe::MergedSegment.report_if(sources.len() > 1);
    let CompactionRequest { first, last, .. } = request;
    let bytes = rewritten.sealed.length;
    let former_bytes: u64 = sources.iter().map(|source| source.length).sum();
    tracing::info!(node = %shared.node, first, last, former_bytes, bytes, "compacted a history segment");
    Ok(true)
}

/// Replaces its sources by `rewritten`, unless a snapshot or a repair has done so.
async fn replace(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    rewritten: &RewrittenSegment,
) -> Result<bool, Fault> {
    let _guard = disk.lock_while_open(&disk.write_lock).await?;
    let current = shared.archive()?;
    if !may_replace(shared, &rewritten.sealed)? {
        return Ok(false);
    }
    let archive = current.install(rewritten).await.map_err(storage_fault)?;
    if let Some(durable) = &mut shared.write()?.durable {
        *durable = DurableState::new(archive, durable.index.clone());
    }
    Ok(true)
}

/// True if this node has the records of `compacted` in earlier generations. False while a checkpoint from before its
/// request is pending, which may lack the marks of the removed events, and the writes after the removed ones.
pub(super) fn may_replace(
    shared: &ReplicaShared,
    compacted: &SealedSegment,
) -> Result<bool, Fault> {
    let SealedSegment { first, last, generation, .. } = *compacted;
    let archive = shared.archive()?;
    let own = archive.sealed_between(first, last);
    let is_earlier =
        own.first().is_some_and(|own| own.first == first && own.generation < generation)
            && own.last().is_some_and(|own| own.last == last);
    shared.read(|state| {
        is_earlier && state.frozen.iter().all(|history| history.offset().0 >= generation)
    })
}

/// The newest request for the segment that begins or began at the offset `first`, and its generation.
pub(super) fn request_of(
    shared: &ReplicaShared,
    mut first: u64,
) -> Result<Option<(CompactionRequest, u64)>, Fault> {
    loop {
        let head = reads::record(shared, &CompactionRequest::key(first))?;
        match head.and_then(|head| Some((CompactionRequest::decode(&head.value)?, head.offset.0))) {
            // The merged segment may have a later request.
            Some((merge, _)) if merge.first < first => first = merge.first,
            request => return Ok(request),
        }
    }
}

/// The requested newer generation of a sealed segment, if any, which may have the records of its neighbours too. Its
/// `length` is that of the current file.
pub(super) fn requested(shared: &ReplicaShared, own: &SealedSegment) -> Option<SealedSegment> {
    let (CompactionRequest { first, last, hash, .. }, generation) =
        request_of(shared, own.first).ok()??;
    (generation > own.generation).then_some(SealedSegment { first, last, hash, generation, ..*own })
}

#[cold]
fn differs(CompactionRequest { first, last, .. }: CompactionRequest, why: &str) -> Fault {
    let message = format!(
        "the history segment with the offsets {first} to {last} was not compacted: {why}; verify the data directory"
    );
    Fault::new(FaultCode::Unreadable, message)
}

//! The leader's part of retention: writes the marks before which the journal omits a stream's events.

use std::time::Duration;

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Fault, NO_CONTEXT, Offset, StreamName};
use catga_engine::FORGETS_EVENTS;
use catga_journal::{Journal, KeptFrom};

use super::Retention;
use super::progress::{REPORTS, ReaderProgress, report_key};
use super::queue::{RetentionEntry, RetentionQueues};
use crate::FindingCode;
use crate::base::context::Feature;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::unreadable;
use crate::command::streams::retention_queue::RetentionQueue;
use crate::sagas::records::event::ANSWERED;
use crate::sagas::{SagaRuntime, receipts_before, saga_needing};
use crate::scheduler::Scheduler;
use crate::scheduler::held_time::HeldTime;
use crate::scheduler::listing::RecordScan;
use crate::subscribers::{recorded_subscribers, streams_with_dead_letters};

const LOG_TARGET: &str = "catga_runtime::upkeep::retention::forgetting";

/// The maximum number of entries in one effect.
const BATCH: usize = 256;

/// The maximum total size of their keys.
const BATCH_BYTES: usize = 256 << 10;

/// The most receipts of sagas that one effect removes.
const RECEIPTS_MAX: usize = 2048;

/// How long an entry may be blocked before the leader reports a health warning.
const WARN_AFTER: Duration = Duration::from_hours(7 * 24);

/// The conditions that block retention.
struct Holds {
    forgets_events: bool,
    /// A held saga cannot begin its next wait, which would protect its event.
    has_held_jobs: bool,
    held_time: HeldTime,
    members: Vec<(String, ReaderProgress)>,
    /// The conditions that no report has changed. A member that restarts withdraws its report.
    reports_unchanged: Writes,
    /// The streams with a dead letter or a parked event, each with one of its subscribers.
    dead_letters: VecMap<StreamName, String>,
}

/// The entries of the next effect.
#[derive(Default)]
struct Batch {
    writes: Writes,
    marks: VecMap<StreamName, KeptFrom>,
    bytes: usize,
}

impl Retention {
    /// Forgets the events of the due entries, given the `own` progress of this node. Returns how many are blocked.
    pub(super) async fn forget(
        &self,
        queues: &RetentionQueues,
        own: &ReaderProgress,
    ) -> Result<u32, Fault> {
        let commands = &*self.scheduler.commands;
        let holds = Holds::read(&self.scheduler, own).await?;
        let now_ms = own.at_ms;
        let mut entries = queues.due(commands, now_ms);
        let mut batch = Batch::default();
        let mut held = 0_u32;
        let mut overdue = 0_u64;
        let mut example = None;
        while let Some(entry) = entries.next().await? {
            let why = match holds.of(&entry, now_ms) {
                None => held_by_saga(&self.sagas, &entry).await?,
                why => why,
            };
            // Last, since it asks for a checkpoint of what all other readers have released.
            let Some(why) = why.or_else(|| self.held_by_database(&entry)) else {
                batch.add(&*commands.node.journal, entry).await?;
                if batch.writes.records.len() >= BATCH || batch.bytes >= BATCH_BYTES {
                    std::mem::take(&mut batch).commit(commands, &holds).await?;
                }
                continue;
            };
            if held == 0 {
                tracing::debug!(target: LOG_TARGET, stream = %entry.stream, why, "cannot forget events yet");
            }
            held = held.saturating_add(1);
            if Duration::from_millis(now_ms.saturating_sub(entry.due_ms)) >= WARN_AFTER {
                overdue += 1;
                example.get_or_insert_with(|| format!("{}: {why}", entry.stream));
            }
        }
        holds.remove_former_reports(&*commands.node.journal, &mut batch.writes).await?;
        batch.commit(commands, &holds).await?;
        if let Some(example) = example {
            let streams = "streams that should have been forgotten a week ago";
            let finding = FindingCode::ForgettingOverdue.counted(streams, overdue, &example);
            commands.node.findings.raise(finding);
        } else {
            commands.node.findings.clear(FindingCode::ForgettingOverdue);
        }
        Ok(held)
    }

    /// Why `entry` must wait for the checkpoint in the database; none if it need not.
    fn held_by_database(&self, entry: &RetentionEntry) -> Option<String> {
        let view = self.readers.in_database.as_ref()?.request(&entry.stream, entry.offset)?;
        Some(format!("the checkpoint in the database has no copy of {view} that includes it"))
    }
}

impl Holds {
    async fn read(scheduler: &Scheduler, own: &ReaderProgress) -> Result<Self, Fault> {
        let commands = &*scheduler.commands;
        let mut members = vec![(commands.node.name.to_string(), own.clone())];
        let others = commands.node.peers.as_ref().map(|peers| peers.members()).unwrap_or_default();
        let mut reports_unchanged = Writes::default();
        for member in others.iter().filter(|member| member.name != commands.node.name) {
            let (offset, progress) =
                ReaderProgress::reported_by(commands, member.name.as_str()).await?;
            reports_unchanged.require(report_key(member.name.as_str()), offset);
            members.push((member.name.to_string(), progress));
        }
        // Read after the cursors: the effect that moves a cursor past a failed event also records its dead letter.
        let recorded = recorded_subscribers(&*commands.node.journal).await?;
        let subscribers: VecSet<_> =
            members.iter().flat_map(|(_, it)| &it.subscribers).chain(&recorded).collect();
        let mut dead_letters = Vec::new();
        for subscriber in subscribers {
            let streams = streams_with_dead_letters(&*commands.node.journal, subscriber).await?;
            dead_letters.extend(streams.into_iter().map(|stream| (stream, subscriber.clone())));
        }
        Ok(Self {
            forgets_events: commands.node.has(Feature::Forgetting),
            has_held_jobs: scheduler.may_hold_jobs(),
            held_time: HeldTime::read(&*commands.node.journal).await?,
            members,
            reports_unchanged,
            dead_letters: VecMap::from_iter(dead_letters),
        })
    }

    /// Why `entry` must wait; none if it need not.
    fn of(&self, entry: &RetentionEntry, now_ms: u64) -> Option<String> {
        if !self.forgets_events {
            return Some(format!(
                "engine version {FORGETS_EVENTS} is not active; upgrade all members"
            ));
        }
        if self.has_held_jobs {
            let why = "jobs are held, and a saga may still need it; run `resume`, or start without CATGA_HOLD_JOBS";
            return Some(why.to_owned());
        }
        if now_ms < entry.due_ms.saturating_add(self.held_time.delay_ms(entry.offset)) {
            return Some("the time in which jobs were held does not count".to_owned());
        }
        if let Some(subscriber) = self.dead_letters.get(&entry.stream) {
            return Some(format!(
                "subscriber `{subscriber}` has a dead letter of it; retry or discard that"
            ));
        }
        let is_behind = |it: &ReaderProgress| it.at_ms < entry.due_ms || it.upto < entry.offset.0;
        let (node, progress) = self.members.iter().find(|(_, progress)| is_behind(progress))?;
        Some(if progress.at_ms < entry.due_ms || progress.slowest.is_empty() {
            format!("node {node} has not reported how far it has read; start it or remove it")
        } else {
            format!(
                "{} on node {node} has stored nothing after offset {}",
                progress.slowest, progress.upto
            )
        })
    }

    /// Removes up to one batch of reports from former members.
    async fn remove_former_reports(
        &self,
        journal: &dyn Journal,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let is_former = |node: &str, _, _: ReaderProgress| {
            self.members.iter().all(|(member, _)| member != node).then(|| report_key(node))
        };
        let former = RecordScan::new(journal, REPORTS, "").list(BATCH, is_former).await?;
        former.items.into_iter().for_each(|key| writes.delete(key));
        Ok(())
    }
}

impl Batch {
    async fn add(&mut self, journal: &dyn Journal, entry: RetentionEntry) -> Result<(), Fault> {
        let kept = match entry.queue {
            RetentionQueue::Streams => KeptFrom { version: entry.version, offset: entry.offset },
            RetentionQueue::Sagas => answer_of(journal, &entry.stream).await?,
        };
        self.bytes += entry.key.as_str().len();
        self.writes.delete(entry.key);
        let mark = self.marks.entry(entry.stream).or_insert(kept);
        if kept.version > mark.version {
            *mark = kept;
        }
        Ok(())
    }

    /// Commits the marks. After a conflict, the entries stay for the next round.
    async fn commit(self, commands: &Commands, holds: &Holds) -> Result<(), Fault> {
        let Self { mut writes, marks, .. } = self;
        let streams = marks.len();
        let mut receipts = Vec::new();
        writes.append(holds.reports_unchanged.clone());
        for (stream, kept) in marks {
            let key = KeptFrom::key(&stream);
            let head = commands.node.journal.record(&key).await?;
            let former = head.as_ref().and_then(|head| KeptFrom::decode(&head.value));
            if former.is_none_or(|former| former.version < kept.version) {
                // The condition keeps a mark from moving back, even by an effect of a former leader.
                writes.require(key, head.map(|head| head.offset));
                writes.records.push(kept.write(&stream));
            }
            if stream.category() != catga_core::saga::CATEGORY {
                commands.streams.tenants.keep_owner(&stream, kept, &mut writes).await?;
                receipts.extend(receipts_before(&*commands.node.journal, &stream, kept).await?);
            }
        }
        let mut removals = receipts.chunks(RECEIPTS_MAX).map(removal_of);
        writes.append(removals.next().unwrap_or_default());
        if !writes.records.is_empty()
            && let Some(offset) = commands.committer.commit_writes(writes, &NO_CONTEXT).await?
        {
            tracing::debug!(target: LOG_TARGET, streams, %offset, "forgot the earlier events of streams");
            for removal in removals {
                commands.committer.commit_writes(removal, &NO_CONTEXT).await?;
            }
        }
        Ok(())
    }
}

fn removal_of(keys: &[StreamName]) -> Writes {
    let mut writes = Writes::default();
    keys.iter().for_each(|key| writes.delete(key.clone()));
    writes
}

/// Why `entry` must wait for a saga; none if it need not.
async fn held_by_saga(
    sagas: &SagaRuntime,
    entry: &RetentionEntry,
) -> Result<Option<String>, Fault> {
    if entry.queue != RetentionQueue::Streams {
        return Ok(None);
    }
    let kept = KeptFrom { version: entry.version, offset: entry.offset };
    let saga = saga_needing(sagas, &entry.stream, kept).await?;
    Ok(saga.map(|saga| {
        format!("saga {saga} waits for an event that it may have; let the saga go on or cancel it")
    }))
}

/// Finds the event with the answer of an ended saga. Only compensations and the end follow it.
async fn answer_of(journal: &dyn Journal, saga: &StreamName) -> Result<KeptFrom, Fault> {
    let mut before = Offset(u64::MAX);
    while before > Offset(1) {
        let page = journal.stream_page_before(saga, before, 2).await?;
        if let Some(event) = page.events.iter().find(|event| &*event.name == ANSWERED) {
            return Ok(KeptFrom {
                version: event.meta.version,
                offset: event.meta.position.offset,
            });
        }
        before = page.upto;
    }
    Err(unreadable(saga, "it has ended without an answer"))
}

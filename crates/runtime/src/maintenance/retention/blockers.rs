//! Decides whether the events of a due entry must still be kept, and gives the reason in words for an operator.
//!
//! An *entry* of a retention queue names a stream with old events, and is *due* once their retention period is over.
//!
//! A due entry may still be blocked. For example, a subscriber has a dead letter for one of its events, or a table on
//! some member has not stored them. [`Blockers`] has the facts that the leader reads once for all entries.
//! [`blocked_by_saga`] and [`blocked_by_database`] are the two checks that need a lookup for each entry.

use std::collections::{BTreeMap, BTreeSet};

use catga_journal::KeptFrom;
use catga_vocabulary::{Fault, StreamName};

use super::progress::{ReaderProgress, report_key};
use super::queue::RetentionEntry;
use super::readers::Readers;
use crate::command::commit::Writes;
use crate::command::streams::retention_queue::RetentionQueue;
use crate::sagas::{SagaRuntime, saga_needing};
use crate::scheduler::Scheduler;
use crate::scheduler::held_time::HeldTime;
use crate::subscribers::{recorded_subscribers, streams_with_dead_letters};

/// The facts about the cluster that may block a due entry. The leader reads them before each pass over the entries.
pub(super) struct Blockers {
    /// True if work items may be *held*: kept from running until an operator allows it, as after a restore. That blocks
    /// all entries. Retention knows that a saga needs an event only once the saga waits for it, and a held saga cannot
    /// advance to its next wait.
    has_held_work: bool,
    /// The past periods in which work items were held. If items were held for two days after an entry was added, the
    /// entry's events are kept two days longer.
    held_time: HeldTime,
    /// All members, beginning with this node.
    members: Vec<MemberProgress>,
    /// Conditions that make an effect fail if another member's progress report has changed. Every effect that forgets
    /// events carries them, since a member that restarts withdraws its report and may need old events again.
    pub(super) reports_unchanged: Writes,
    /// The streams in which a subscriber has a failed event, or later events queued ("parked") behind one. Each stream
    /// maps to the name of one such subscriber.
    dead_letters: BTreeMap<StreamName, String>,
}

/// How far the readers of one member have read.
struct MemberProgress {
    name: String,
    progress: ReaderProgress,
}

impl Blockers {
    /// Reads the facts from the journal. For this node, `own_progress` is used instead of a recorded report.
    pub(super) async fn read(
        scheduler: &Scheduler,
        own_progress: &ReaderProgress,
    ) -> Result<Self, Fault> {
        let commands = &*scheduler.commands;
        let node = &commands.node;
        let journal = &*node.journal;

        let mut members =
            vec![MemberProgress { name: node.name.to_string(), progress: own_progress.clone() }];
        let cluster = node.peers.as_ref().map(|peers| peers.members()).unwrap_or_default();
        let mut reports_unchanged = Writes::default();
        for member in cluster.iter().filter(|member| member.name != node.name) {
            let (offset, progress) =
                ReaderProgress::reported_by(&commands.node, member.name.as_str()).await?;
            reports_unchanged.require(report_key(member.name.as_str()), offset);
            members.push(MemberProgress { name: member.name.to_string(), progress });
        }

        // Read the dead letters after the progress. A subscriber moves its cursor past a failed event and records the
        // dead letter in one effect. So if the progress says that such an event was read, its dead letter is found
        // here.
        let recorded = recorded_subscribers(journal).await?;
        let reported = members.iter().flat_map(|member| &member.progress.subscribers);
        let subscribers: BTreeSet<_> = reported.chain(&recorded).collect();
        let mut dead_letters = Vec::new();
        for subscriber in subscribers {
            let streams = streams_with_dead_letters(journal, subscriber).await?;
            dead_letters.extend(streams.into_iter().map(|stream| (stream, subscriber.clone())));
        }

        Ok(Self {
            has_held_work: scheduler.may_hold_work(),
            held_time: HeldTime::read(journal).await?,
            members,
            reports_unchanged,
            dead_letters: BTreeMap::from_iter(dead_letters),
        })
    }

    /// True if `node` was a member of the cluster when these facts were read.
    pub(super) fn is_member(&self, node: &str) -> bool {
        self.members.iter().any(|member| member.name == node)
    }

    /// Returns why `entry` must wait at the journal time `now_ms`; `None` if these facts do not block the entry.
    pub(super) fn why_blocked(&self, entry: &RetentionEntry, now_ms: u64) -> Option<String> {
        if self.has_held_work {
            let why = "jobs are held, and a saga may still need it; run `resume`, or start without CATGA_HOLD_JOBS";
            return Some(why.to_owned());
        }
        let delayed_due_ms = entry.due_ms.saturating_add(self.held_time.delay_ms(entry.offset));
        if now_ms < delayed_due_ms {
            return Some("the time in which jobs were held does not count".to_owned());
        }
        if let Some(subscriber) = self.dead_letters.get(&entry.stream) {
            return Some(format!(
                "subscriber `{subscriber}` has a dead letter of it; retry or discard that"
            ));
        }
        self.members.iter().find_map(|member| member.why_blocking(entry))
    }
}

impl MemberProgress {
    /// Returns why `entry` must wait for this member; `None` if the member's readers no longer need its events.
    fn why_blocking(&self, entry: &RetentionEntry) -> Option<String> {
        let Self { name: node, progress } = self;
        // A report counts only if it was made after the entry became due.
        let is_too_old = progress.at_ms < entry.due_ms;
        let is_behind = progress.upto < entry.offset.0;
        if !is_too_old && !is_behind {
            return None;
        }

        // A report that is behind but names no slow reader was made before the member saw this entry. Treat it like a
        // report that is too old.
        if is_too_old || progress.slowest.is_empty() {
            return Some(format!(
                "node {node} has not reported how far it has read; start it or remove it"
            ));
        }
        Some(format!(
            "{} on node {node} has stored nothing after offset {}",
            progress.slowest, progress.upto
        ))
    }
}

/// Returns why `entry` must wait for a saga; `None` if no saga waits for one of the events that would be forgotten.
pub(super) async fn blocked_by_saga(
    sagas: &SagaRuntime,
    entry: &RetentionEntry,
) -> Result<Option<String>, Fault> {
    // There are two queues: streams and ended sagas. An ended saga is never blocked here, since its answer is kept
    // anyway.
    if entry.queue != RetentionQueue::Streams {
        return Ok(None);
    }
    let kept = KeptFrom { version: entry.version, offset: entry.offset };
    let saga = saga_needing(sagas, &entry.stream, kept).await?;
    Ok(saga.map(|saga| {
        format!("saga {saga} waits for an event that it may have; let the saga go on or cancel it")
    }))
}

/// Returns why `entry` must wait for a newer checkpoint in the log's database, and requests that checkpoint. Returns
/// `None` if the database keeps no checkpoint, or if the views in its checkpoint already include the entry's events.
pub(super) fn blocked_by_database(readers: &Readers, entry: &RetentionEntry) -> Option<String> {
    let coverage = readers.checkpoint_coverage.as_ref()?;
    let view = coverage.request(&entry.stream, entry.offset)?;
    Some(format!("the checkpoint in the database has no copy of {view} that includes it"))
}

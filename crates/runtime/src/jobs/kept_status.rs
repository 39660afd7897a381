//! Keeps the result of a named job for the time that `keep_status` has stated.
//!
//! | key | exists | value |
//! |---|---|---|
//! | `catga.agenda/send-open/NAME` | from the transaction of the job until its end | a [`KeptStatus`] without an end |
//! | `catga.agenda/send-ended/NAME` | from that end until its time is over | a [`KeptStatus`] |
//! | `catga.agenda/send-ended-until/TIME/NAME` | as long as the second | empty; the keys sort by that time |
//!
//! The effect that ends a job replaces the first record by the other two. `tx.unsend` does not: it deletes the job
//! without reading it. So an open status without its job means *cancelled*, and the leader records that end when it
//! next [tidies](tidy).

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, StreamName};
use prost::{Enumeration, Message};

use super::{JobRecord, key, progress};
use crate::base::context::NodeContext;
use crate::command::commit::Writes;
use crate::command::jobs::owners::{ENDED, OPEN};
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const ENDED_UNTIL: &str = "catga.agenda/send-ended-until/";

/// The most statuses that one effect of [`tidy`] changes.
const BATCH: usize = 128;

/// How a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum JobEnd {
    /// The job was removed or replaced before it had run.
    Cancelled = 0,
    Replied = 1,
    Rejected = 2,
    /// The handler has answered, but the answer is too large or cannot be encoded.
    AnswerLost = 3,
    SagaBegun = 4,
    /// The job was a dead letter and was discarded, or its `or_else` has taken its last failure.
    Dead = 5,
    Expired = 6,
}

/// What is kept of a job.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeptStatus {
    #[prost(string, tag = "1")]
    pub(super) command: String,
    #[prost(string, optional, tag = "2")]
    pub(super) tenant: Option<String>,
    #[prost(uint64, tag = "3")]
    pub(super) keep_ms: u64,
    /// The wall time until which the status is kept; zero while it is open.
    #[prost(uint64, tag = "4")]
    pub(super) until_ms: u64,
    #[prost(enumeration = "JobEnd", tag = "5")]
    pub(super) end: i32,
    /// The encoded reply or rejection.
    #[prost(bytes = "bytes", tag = "6")]
    pub(super) answer: Bytes,
    /// The version of the command whose handler has answered.
    #[prost(uint32, tag = "7")]
    pub(super) version: u32,
    /// The code of the rejection.
    #[prost(string, optional, tag = "8")]
    pub(super) code: Option<String>,
    /// The [owner](JobRecord::owner) of the job. A status that an earlier release has stored has none.
    #[prost(string, optional, tag = "9")]
    pub(super) owner: Option<String>,
}

pub(super) fn open_key(name: &str) -> StreamName {
    StreamName::from_stored([OPEN, name].concat())
}

pub(super) fn ended_key(name: &str) -> StreamName {
    StreamName::from_stored([ENDED, name].concat())
}

impl KeptStatus {
    /// The status of `job`, which has ended with `end`; `None` if the job keeps no status.
    pub(super) fn of(job: &JobRecord, end: JobEnd) -> Option<Self> {
        let keep_ms = job.policy().keep_status_ms;
        (keep_ms > 0).then(|| Self {
            command: job.command.name.clone(),
            tenant: job.context.tenant.clone(),
            owner: job.owner().map(str::to_owned),
            keep_ms,
            end: end.into(),
            ..Self::default()
        })
    }

    /// Adds the open status of the new job `name` to `writes`.
    pub(super) fn open(name: &str, job: &JobRecord, writes: &mut Writes) {
        if let Some(status) = Self::of(job, JobEnd::Cancelled) {
            writes.put(open_key(name), encode(&status));
        }
    }

    /// Adds the handler's `answer`, unless it exceeds `limits.answer_bytes`.
    pub(super) fn set_answer(&mut self, answer: &StepResult, version: u32, node: &NodeContext) {
        let (end, bytes) = match answer {
            StepResult::Reply(reply) => (JobEnd::Replied, reply),
            StepResult::Rejection(rejection) => {
                self.code = rejection.code.as_deref().map(str::to_owned);
                (JobEnd::Rejected, &rejection.payload)
            }
            StepResult::Fault(_) | StepResult::Event(_) => return,
        };
        if bytes.len() <= node.limits.answer_bytes {
            self.set_end(end);
            self.answer = bytes.clone();
            self.version = version;
        }
    }

    /// Adds the writes that replace the open status of the job `name` by this one.
    pub(super) fn close(mut self, name: &str, node: &NodeContext, writes: &mut Writes) {
        self.until_ms = node.host.wall_ms().saturating_add(self.keep_ms);
        let until_key = format!("{ENDED_UNTIL}{:016x}/{name}", self.until_ms);
        writes.delete(open_key(name));
        writes.put(ended_key(name), encode(&self));
        writes.put(StreamName::from_stored(until_key), Bytes::new());
    }
}

/// Records the end of the cancelled jobs, and deletes outdated progress and the statuses whose time is over. Returns
/// how long it is until the time of the next status is over.
///
/// A late call does no harm, since a reader checks both cases by itself.
pub(super) async fn tidy(scheduler: &Scheduler) -> Result<Option<Duration>, Fault> {
    close_cancelled(scheduler).await?;
    progress::tidy(scheduler).await?;
    delete_outdated(scheduler).await
}

async fn close_cancelled(scheduler: &Scheduler) -> Result<(), Fault> {
    let journal = scheduler.journal();
    let mut writes = Writes::default();
    let mut scan = RecordScan::new(journal, OPEN, "");
    while let Some(ScannedRecord { name, offset, record }) = scan.next::<KeptStatus>().await? {
        // A job that keeps no status may have replaced the one that did.
        let job = read::<JobRecord>(journal, &key(&name)).await?;
        if job.is_some_and(|(_, job)| job.policy().keep_status_ms > 0) {
            continue;
        }
        // The condition fails if the job has just ended, or if a new one has taken its name. Either of these changes
        // the records of jobs, so another count follows, and tidies again.
        writes.require(open_key(&name), Some(offset));
        record.close(&name, &scheduler.node, &mut writes);
        if writes.conditions.len() == BATCH {
            scheduler.commit(std::mem::take(&mut writes)).await?;
        }
    }
    if !writes.records.is_empty() {
        scheduler.commit(writes).await?;
    }
    Ok(())
}

async fn delete_outdated(scheduler: &Scheduler) -> Result<Option<Duration>, Fault> {
    let journal = scheduler.journal();
    // The time is read once, so that statuses which keep ending cannot prolong this call.
    let now_ms = scheduler.node.host.wall_ms();
    loop {
        let mut writes = Writes::default();
        let mut wait = None;
        for (until_key, _) in journal.records(ENDED_UNTIL, ENDED_UNTIL, BATCH).await?.records {
            let time_and_name = &until_key.as_str()[ENDED_UNTIL.len()..];
            let (time, name) = time_and_name.split_once('/').unwrap_or_default();
            let until_ms = u64::from_str_radix(time, 16).unwrap_or_default();
            if until_ms > now_ms {
                wait = Some(Duration::from_millis(until_ms - now_ms));
                break;
            }

            // A later job of the same name may have replaced the status, which then has another time.
            if let Some((offset, status)) = read::<KeptStatus>(journal, &ended_key(name)).await?
                && status.until_ms == until_ms
            {
                writes.require(ended_key(name), Some(offset));
                writes.delete(ended_key(name));
            }
            writes.delete(until_key);
        }

        if writes.records.is_empty() {
            return Ok(wait);
        }
        scheduler.commit(writes).await?;
    }
}

//! Keeps the result of a named send for the time that `keep_status` has stated.
//!
//! | key | exists | value |
//! |---|---|---|
//! | `catga.agenda/send-open/NAME` | from the transaction of the send until its end | a [`KeptStatus`] without an end |
//! | `catga.agenda/send-ended/NAME` | from that end until its time is over | a [`KeptStatus`] |
//! | `catga.agenda/send-ended-until/TIME/NAME` | as long as the second | empty; the keys sort by that time |
//!
//! The effect that ends a send replaces the first record by the other two. `tx.unsend` does not: it deletes the send
//! without reading it. So an open status without its send means *cancelled*, and the leader records that end when it
//! next [tidies](tidy).

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, StreamName};
use prost::{Enumeration, Message};

use super::{SendRecord, key, progress};
use crate::base::context::NodeContext;
use crate::command::commit::Writes;
use crate::command::jobs::owners::{ENDED, OPEN};
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const ENDED_UNTIL: &str = "catga.agenda/send-ended-until/";

/// The most statuses that one effect of [`tidy`] changes.
const BATCH: usize = 128;

/// How a send has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum SendEnd {
    /// The send was removed or replaced before it had run.
    Cancelled = 0,
    Replied = 1,
    Rejected = 2,
    /// The handler has answered, but the answer is too large or cannot be encoded.
    AnswerLost = 3,
    SagaBegun = 4,
    /// The send was a dead letter and was discarded, or its `or_else` has taken its last failure.
    Dead = 5,
    Expired = 6,
}

/// What is kept of a send.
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
    #[prost(enumeration = "SendEnd", tag = "5")]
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
    /// The [owner](SendRecord::owner) of the send. A status that an earlier release has stored has none.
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
    /// The status of `send`, which has ended with `end`; `None` if the send keeps no status.
    pub(super) fn of(send: &SendRecord, end: SendEnd) -> Option<Self> {
        let keep_ms = send.policy().keep_status_ms;
        (keep_ms > 0).then(|| Self {
            command: send.command.name.clone(),
            tenant: send.context.tenant.clone(),
            owner: send.owner().map(str::to_owned),
            keep_ms,
            end: end.into(),
            ..Self::default()
        })
    }

    /// Adds the open status of the new send `name` to `writes`.
    pub(super) fn open(name: &str, send: &SendRecord, writes: &mut Writes) {
        if let Some(status) = Self::of(send, SendEnd::Cancelled) {
            writes.put(open_key(name), encode(&status));
        }
    }

    /// Adds the handler's `answer`, unless it exceeds `limits.answer_bytes`.
    pub(super) fn set_answer(&mut self, answer: &StepResult, version: u32, node: &NodeContext) {
        let (end, bytes) = match answer {
            StepResult::Reply(reply) => (SendEnd::Replied, reply),
            StepResult::Rejection(rejection) => {
                self.code = rejection.code.as_deref().map(str::to_owned);
                (SendEnd::Rejected, &rejection.payload)
            }
            StepResult::Fault(_) | StepResult::Event(_) => return,
        };
        if bytes.len() <= node.limits.answer_bytes {
            self.set_end(end);
            self.answer = bytes.clone();
            self.version = version;
        }
    }

    /// Adds the writes that replace the open status of the send `name` by this one.
    pub(super) fn close(mut self, name: &str, node: &NodeContext, writes: &mut Writes) {
        self.until_ms = node.host.wall_ms().saturating_add(self.keep_ms);
        let until_key = format!("{ENDED_UNTIL}{:016x}/{name}", self.until_ms);
        writes.delete(open_key(name));
        writes.put(ended_key(name), encode(&self));
        writes.put(StreamName::from_stored(until_key), Bytes::new());
    }
}

/// Records the end of the cancelled sends, and deletes outdated progress and the statuses whose time is over. Returns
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
        // A send that keeps no status may have replaced the one that did.
        let send = read::<SendRecord>(journal, &key(&name)).await?;
        if send.is_some_and(|(_, send)| send.policy().keep_status_ms > 0) {
            continue;
        }
        // The condition fails if the send has just ended, or if a new one has taken its name. Either of these changes
        // the records of sends, so another count follows, and tidies again.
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

            // A later send of the same name may have replaced the status, which then has another time.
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

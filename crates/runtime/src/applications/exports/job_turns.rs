//! Lets one node at a time run the handler of a job that takes no `Tx`.
//!
//! A job has a sequence of notes, of which the last one counts. Note 0 has the key of the job, and note n has the key
//! `KEY/turn/n`. The engine counts the first effect with a key, so only one node can write the next note.
//!
//! Earlier builds read only note 0, and repeat the handler without a note if it has their name. They never end their
//! turn. In a cluster, this build adds a line break to its name, so that no earlier build takes the turn for its own.

use std::time::Duration;

use catga_core::{Fault, FaultCode, MessageId, Offset};
use catga_engine::RecordedAnswer;

use super::callee_job::claim;
use crate::command::admission::job_keys::{JobMark, job_key};
use crate::node::NodeInner;

const LOG_TARGET: &str = "catga_runtime::node::applications::job_turns";

/// What the last note says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// `MILLISECONDS NODE`: another node has begun the handler at that wall time, and may still run it.
    Taken,
    /// `ended CODE`: the handler has failed after its caller had stopped waiting.
    FailedLate(FaultCode),
    /// `ended`, or a turn that has timed out or is this node's.
    Free,
}

pub(super) struct JobTurns<'a> {
    node: &'a NodeInner,
    command: &'static str,
    key: String,
    /// The number of notes that were read or written.
    count: u64,
}

impl<'a> JobTurns<'a> {
    pub(crate) fn new(node: &'a NodeInner, command: &'static str, key: &str) -> Self {
        Self { node, command, key: key.to_owned(), count: 0 }
    }

    /// Reads the last note that this node has applied. It searches in growing steps, since a job may fail for days.
    pub(super) async fn read(&mut self) -> Result<Turn, Fault> {
        let node = &self.node.context;
        let mut step = 1;
        let mut last = None;
        self.count = 0;
        while step > 0 {
            match self.find(self.count + step - 1).await? {
                Some(at) => (self.count, step, last) = (self.count + step, step * 2, Some(at)),
                None => step /= 2,
            }
        }
        let Some(last) = last else { return Ok(Turn::Free) };
        // The time of the handler begins once its note is committed.
        let limit = node.limits.attempt_timeout.saturating_add(node.limits.deadline);
        let is_recent = |at_ms| Duration::from_millis(node.host.wall_ms().abs_diff(at_ms)) < limit;
        let note = node.outcome(last).await?.payload;
        Ok(match String::from_utf8_lossy(&note).trim_end_matches('\n').split_once(' ') {
            Some(("ended", code)) => FaultCode::parse(code).map_or(Turn::Free, Turn::FailedLate),
            Some((at, name)) if name != node.name.as_str() && at.parse().is_ok_and(is_recent) => {
                Turn::Taken
            }
            _ => Turn::Free,
        })
    }

    /// Takes the turn. False if another effect came first.
    pub(crate) async fn take(&mut self) -> Result<bool, Fault> {
        let node = &self.node.context;
        let end = if node.peers.is_some() { "\n" } else { "" };
        self.write(format!("{} {}{end}", node.host.wall_ms(), node.name)).await
    }

    /// Lets any node make the next attempt. If that cannot be recorded, the turn stays with this node.
    pub(super) async fn end(&mut self, late_failure: Option<FaultCode>) {
        let note = late_failure.map_or("ended".to_owned(), |it| format!("ended {}", it.as_str()));
        if let Err(fault) = self.write(note).await {
            tracing::debug!(target: LOG_TARGET, command = self.command, %fault, "cannot record the end of an attempt");
        }
    }

    async fn write(&mut self, note: String) -> Result<bool, Fault> {
        let node = &self.node.context;
        let number = self.count;
        if number > 0 && node.peers.is_none() {
            return Ok(true);
        }
        let answer = (RecordedAnswer::Reply(note.clone().into()), None);
        claim(self.node, (self.command, &self.key_of(number)), JobMark::HandlerBegun, answer)
            .await?;
        self.count += 1;
        let Some(offset) = self.find(number).await? else { return Ok(false) };
        Ok(node.outcome(offset).await?.payload == note)
    }

    async fn find(&self, number: u64) -> Result<Option<Offset>, Fault> {
        let key = job_key(self.command, &self.key_of(number));
        let found = self.node.context.journal.recorded(MessageId::default(), Some(&key)).await?;
        Ok(found.map(|(offset, _)| offset))
    }

    fn key_of(&self, number: u64) -> String {
        if number == 0 { self.key.clone() } else { format!("{}/turn/{number}", self.key) }
    }
}

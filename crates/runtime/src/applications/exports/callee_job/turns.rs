//! Lets one node at a time run the handler of another application's job (a send or a saga step), if that handler takes
//! no `Tx`.
//!
//! A node *takes the turn* before it runs the handler, and ends the turn if the attempt leaves no recorded answer. Both
//! steps add a *note* to the journal: an effect whose recorded answer is a short text. The job's last note gives the
//! state:
//!
//! | state       | last note           | what happens                                          | next state  |
//! |-------------|---------------------|-------------------------------------------------------|-------------|
//! | free        | none, or `ended`    | a node takes the turn                                 | taken       |
//! | taken       | `MILLISECONDS NODE` | the attempt fails before the caller stops waiting     | free        |
//! | taken       | `MILLISECONDS NODE` | the attempt is postponed                              | free        |
//! | taken       | `MILLISECONDS NODE` | the attempt fails after the caller stopped waiting    | failed late |
//! | taken       | `MILLISECONDS NODE` | the note grows older than an attempt can take         | free        |
//! | failed late | `ended CODE`        | a request arrives, and gets the failure as its answer | free        |
//! | failed late | `ended CODE`        | a withdrawal takes the turn                           | taken       |
//!
//! `MILLISECONDS NODE` says at what wall time the turn was taken, and by which node. `CODE` is a fault code. A
//! *withdrawal* is the request with which the caller gives the job up.
//!
//! Notes are numbered from 0. Note 0 is written under the job's idempotency key `KEY`, and note n under `KEY/turn/n`.
//! The engine commits only the first effect with a key, so only one node can write the next note. A node without peers
//! writes only note 0.
//!
//! # Earlier builds
//!
//! Earlier builds of Catga read only note 0, and never end a turn. If note 0 names their own node, they assume that the
//! turn is still theirs, and run the handler again without writing a note. That would be wrong if this build had taken
//! the turn and ended it, and the node was then rolled back. In a cluster, this build therefore appends a line break to
//! the node name in its notes, so that an earlier build never recognizes the name as its own.

use std::time::Duration;

use catga_core::{Fault, FaultCode, MessageId, Offset};
use catga_engine::RecordedAnswer;

use super::recorded::claim_key;
use crate::command::admission::job_keys::{JobMark, job_key};
use crate::node::NodeInner;

const LOG_TARGET: &str = "catga_runtime::node::applications::job_turns";

/// What the last note of a job means for this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnState {
    /// The handler has begun for another request, and may still be running.
    Taken,
    /// The handler has failed with this code after the caller had stopped waiting.
    FailedLate(FaultCode),
    /// No other node has the turn: it was never taken, has ended, or has timed out. A turn that this node itself has
    /// taken also counts as free, because `RunningJobs` already tracks which handlers still run here.
    Free,
}

/// Reads and writes the notes of one job.
pub(super) struct JobTurns<'a> {
    node: &'a NodeInner,
    command: &'static str,
    /// The key of the job.
    key: String,
    /// How many notes this request has found or written. It is also the number of the next note.
    count: u64,
}

impl<'a> JobTurns<'a> {
    pub(super) fn new(node: &'a NodeInner, command: &'static str, key: &str) -> Self {
        Self { node, command, key: key.to_owned(), count: 0 }
    }

    /// Finds the last note that this node has applied, and returns what that note means.
    pub(super) async fn read(&mut self) -> Result<TurnState, Fault> {
        // A job that has failed for days has many notes. So the search doubles its step after each note that it finds,
        // and halves the step after each miss.
        let mut step = 1;
        let mut last_offset = None;
        self.count = 0;
        while step > 0 {
            match self.find(self.count + step - 1).await? {
                Some(offset) => {
                    last_offset = Some(offset);
                    self.count += step;
                    step *= 2;
                }
                None => step /= 2,
            }
        }

        let Some(last_offset) = last_offset else { return Ok(TurnState::Free) };
        let note = self.node.context.outcome(last_offset).await?.payload;
        Ok(self.state_of(&String::from_utf8_lossy(&note)))
    }

    /// Parses `note`. The turn counts as taken only if the note names another node and is recent.
    fn state_of(&self, note: &str) -> TurnState {
        let node = &self.node.context;
        // A turn lasts for one attempt plus `limits.deadline`. The handler begins only once its note is committed, and
        // that commit may take up to `limits.deadline`.
        let limit = node.limits.attempt_timeout.saturating_add(node.limits.deadline);
        let is_recent = |at_ms| Duration::from_millis(node.host.wall_ms().abs_diff(at_ms)) < limit;

        match note.trim_end_matches('\n').split_once(' ') {
            Some(("ended", code)) => {
                FaultCode::parse(code).map_or(TurnState::Free, TurnState::FailedLate)
            }
            Some((taken_ms, holder))
                if holder != node.name.as_str() && taken_ms.parse().is_ok_and(is_recent) =>
            {
                TurnState::Taken
            }
            _ => TurnState::Free,
        }
    }

    /// Takes the turn. Returns false if another request has written under the key of the next note first.
    pub(super) async fn take(&mut self) -> Result<bool, Fault> {
        let node = &self.node.context;
        // The line break is for earlier builds; see the top of this file.
        let end = if node.peers.is_some() { "\n" } else { "" };
        self.write(format!("{} {}{end}", node.host.wall_ms(), node.name)).await
    }

    /// Ends the turn, so that any node may make the next attempt. `late_failure` is the fault code if the attempt
    /// failed after the caller had stopped waiting.
    ///
    /// If the note cannot be recorded, this node keeps the turn until the turn times out.
    pub(super) async fn end(&mut self, late_failure: Option<FaultCode>) {
        let note = match late_failure {
            Some(code) => format!("ended {}", code.as_str()),
            None => "ended".to_owned(),
        };
        if let Err(fault) = self.write(note).await {
            tracing::debug!(target: LOG_TARGET, command = self.command, %fault, "cannot record the end of an attempt");
        }
    }

    /// Writes `note` as the next note. Returns false if another effect has taken its key first.
    async fn write(&mut self, note: String) -> Result<bool, Fault> {
        let node = &self.node.context;
        let number = self.count;
        // A node without peers has no other node to exclude. It still needs note 0, which records that the handler may
        // have run.
        if number > 0 && node.peers.is_none() {
            return Ok(true);
        }

        let answer = RecordedAnswer::Reply(note.clone().into());
        let mark = JobMark::HandlerBegun;
        claim_key(self.node, self.command, &self.key_of(number), mark, answer, None).await?;
        self.count += 1;

        // `claim_key` also succeeds if another effect has won, so read the note back.
        let Some(offset) = self.find(number).await? else { return Ok(false) };
        Ok(node.outcome(offset).await?.payload == note)
    }

    /// The offset of the note with this `number`; `None` if this node has not applied such a note.
    async fn find(&self, number: u64) -> Result<Option<Offset>, Fault> {
        let key = job_key(self.command, &self.key_of(number));
        let found = self.node.context.journal.recorded(MessageId::default(), Some(&key)).await?;
        Ok(found.map(|(offset, _)| offset))
    }

    fn key_of(&self, number: u64) -> String {
        if number == 0 { self.key.clone() } else { format!("{}/turn/{number}", self.key) }
    }
}

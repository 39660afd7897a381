//! Lets the commands that have conflicted on a tag take turns, so that they do not conflict again.
//!
//! For example, many orders of one customer all call `tx.require` with the tag of that customer. A handler names its
//! tags only while it runs, so a tag gets a queue only after a conflict. Each command in the queue runs once the views
//! have folded the effect of the previous command.
//!
//! A command waits for its tag before it waits for any stream. Because of this fixed order, commands cannot deadlock.

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{AttemptId, Condition, Staged, StreamName, Tag};

use super::Streams;
use super::queues::{EffectDecision, StreamPermit, StreamQueues};
use crate::base::telemetry::{Contended, StreamWait};

/// One attempt's turn in the queue of a tag. Dropping it lets the next command run.
pub(crate) struct TagTurn {
    queues: Arc<StreamQueues>,
    /// The permit of the tag's queue; `None` once it has been passed on.
    permit: Option<StreamPermit>,
    /// Set when the effect is proposed, and held until the attempt has its verdict. The next command waits until this
    /// value is dropped.
    decision: Option<EffectDecision>,
}

impl TagTurn {
    /// Waits until the earlier commands in the queue of `tag` have their verdicts.
    ///
    /// Returns `None` if the queue stalls, or if the deadline `until` passes in the queue.
    pub(crate) async fn wait(streams: &Streams, tag: &Tag, until: Duration) -> Option<Box<Self>> {
        let queues = Arc::clone(&streams.tag_queues);
        let name = queue_name(tag);
        let waiting = queues.wait(&name, &streams.node, until);
        let permit = streams.node.deadlines.by(until, waiting).await.ok().flatten()?;

        // Make the later commands wait longer before they treat the queue as stalled and leave it. The flag stays set
        // for the whole turn, since a turn can be slow: this command also waits for the views, and its handler may
        // query a table.
        queues.set_awaits_decision(&name, true);
        if let Some(effect) = permit.undecided() {
            let _wait = StreamWait::for_verdict(&streams.node, Contended::Tag, &name);
            streams.has_counted(&effect, until).await;
        }
        Some(Box::new(Self { queues, permit: Some(permit), decision: None }))
    }

    /// Keeps the turn only if `staged` has an event with the tag. Otherwise the next command may run at once.
    pub(crate) fn keep_for(&mut self, staged: &Staged) {
        self.permit.take_if(|permit| !records_tag(staged, permit.stream().as_str()));
    }

    /// Passes the permit to the next command, which then waits for the verdict on the proposed `attempt`.
    pub(crate) fn pass_on(&mut self, attempt: AttemptId) {
        if let Some(permit) = self.permit.take() {
            let names = vec![permit.stream().clone()];
            let states = Vec::new();
            // The effect is announced before the permit is dropped, so that the next command finds it.
            self.decision = Some(EffectDecision::announce(&self.queues, attempt, names, states));
        }
    }

    /// Checks whether `staged` would jump a queue: it requires and records a tag for which other commands are taking
    /// turns. If so, returns the index of its condition on that tag.
    pub(crate) fn overtaken_by(streams: &Streams, staged: &Staged) -> Option<usize> {
        // Usually no tag has a queue. Returning early then avoids allocating the queue names below.
        if streams.tag_queues.len() == 0 {
            return None;
        }
        staged.conditions.iter().position(|condition| {
            let Condition::TagQuiet { tag, .. } = condition else { return false };
            streams.tag_queues.contains(&queue_name(tag)) && records_tag(staged, tag.as_str())
        })
    }
}

/// The key of the queue of `tag`. It is a `StreamName` only because tags reuse [`StreamQueues`].
fn queue_name(tag: &Tag) -> StreamName {
    StreamName::from_stored(tag.as_str())
}

/// True if an event of `staged` has `tag`.
fn records_tag(staged: &Staged, tag: &str) -> bool {
    let mut tags = staged.events.iter().flat_map(|event| &event.tags);
    tags.any(|recorded| recorded.as_str() == tag)
}

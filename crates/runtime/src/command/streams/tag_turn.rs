//! Commands that have conflicted on a tag take turns.
//!
//! A handler names its tags only while it runs, so a tag has a queue only after a conflict. Each command in it runs
//! once the views have the previous one's effect. A command waits for a tag before any stream, so none can deadlock.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{AttemptId, Condition, Staged, StreamName, Tag};

use super::Streams;
use super::queues::{EffectDecision, StreamPermit, StreamQueues};
use crate::base::telemetry::{Contended, StreamWait};

/// The turn of one attempt at a tag. Dropping it lets the next command run.
pub(crate) struct TagTurn {
    queues: Arc<StreamQueues>,
    permit: Option<StreamPermit>,
    /// Held until the attempt has its verdict.
    decision: Option<EffectDecision>,
}

impl TagTurn {
    /// Waits until the commands before this one have their verdicts; none if the queue stalls.
    pub(crate) async fn wait(streams: &Streams, tag: &Tag, until: Duration) -> Option<Box<Self>> {
        let queues = Arc::clone(&streams.tag_queues);
        let name = queue_name(tag);
        let waiting = queues.wait(&name, &streams.node);
        let permit = streams.node.deadlines.by(until, waiting).await.ok()??;
        // This also covers the wait for the views, and a handler that reads a table.
        queues.set_awaits_decision(&name, true);
        if let Some(effect) = permit.undecided() {
            let _wait = StreamWait::for_verdict(&streams.node, Contended::Tag, &name);
            streams.has_counted(&effect, until).await;
        }
        Some(Box::new(Self { queues, permit: Some(permit), decision: None }))
    }

    /// Lets the next command run at once, unless `staged` has an event with the tag.
    pub(crate) fn keep_for(&mut self, staged: &Staged) {
        self.permit.take_if(|permit| !changes(staged, permit.stream().as_str()));
    }

    /// Lets the next command wait for the verdict on `attempt`.
    pub(crate) fn pass_on(&mut self, attempt: AttemptId) {
        if let Some(permit) = self.permit.take() {
            let names = vec![permit.stream().clone()];
            self.decision.replace(EffectDecision::announce(
                &self.queues,
                attempt,
                names,
                Vec::new(),
            ));
        }
    }

    /// The index of a condition on a tag that `staged` changes and for which commands wait.
    pub(crate) fn overtaken_by(streams: &Streams, staged: &Staged) -> Option<usize> {
        if streams.tag_queues.len() == 0 {
            return None;
        }
        staged.conditions.iter().position(|condition| {
            matches!(condition, Condition::TagQuiet { tag, .. }
                if streams.tag_queues.contains(&queue_name(tag)) && changes(staged, tag.as_str()))
        })
    }
}

fn queue_name(tag: &Tag) -> StreamName {
    StreamName::from_stored(tag.as_str())
}

fn changes(staged: &Staged, tag: &str) -> bool {
    staged.events.iter().flat_map(|event| &event.tags).any(|it| it.as_str() == tag)
}

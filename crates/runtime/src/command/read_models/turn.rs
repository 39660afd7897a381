//! Lets the handlers whose guards have failed take turns, so that each of them commits after a few runs.
//!
//! For example, 64 commands count the bookings in one projection, and each adds a booking. One commits, and the others
//! queue at that projection. Each then runs with a [shield](super::shields) on its conditions. Effects that were
//! proposed before the shield can still make that run fail, so the handler keeps its turn until it has an answer.
//!
//! A handler begins its shield after the wait for its turn, and then waits for no stream. The effects that its shield
//! delays may therefore keep their permits.

use std::time::Duration;

use catga_vocabulary::{Condition, StreamName};

use super::{Shield, ShieldNumber};
use crate::command::Commands;
use crate::command::streams::queues::StreamPermit;

/// How long one run of a handler can delay other effects.
const SHIELD_MAX: Duration = Duration::from_secs(2);

/// The conditions of a run that has conflicted.
#[derive(Debug)]
pub(crate) struct Contest {
    pub(crate) conditions: Vec<Condition>,
    /// The index of the condition at whose view, stream or tag the handler queues.
    pub(crate) failed: usize,
}

impl Contest {
    /// The view at which the handler queues, unless that is a stream or a tag.
    pub(crate) fn view(&self) -> Option<StreamName> {
        match &self.conditions[self.failed] {
            Condition::EventsQuiet { view, .. } => Some(StreamName::from_stored(&**view)),
            _ => None,
        }
    }
}

/// The turn of one handler. Dropping it lets the delayed effects go on, and then the next handler.
#[derive(Debug)]
pub(crate) struct Turn {
    shield: Shield,
    /// `None` if the queue has stalled, or if the deadline has passed in it.
    _permit: Option<StreamPermit>,
}

impl Turn {
    /// Waits for the earlier handlers in the queue of `contest`, at most until the deadline `until`.
    pub(crate) async fn wait(commands: &Commands, contest: &Contest, until: Duration) -> Self {
        let streams = &*commands.streams;
        let (queues, name) = match &contest.conditions[contest.failed] {
            Condition::EventsQuiet { .. } => (&streams.view_queues, contest.view()),
            Condition::TagQuiet { tag, .. } => {
                (&streams.tag_queues, Some(StreamName::from_stored(tag.as_str())))
            }
            other => (&streams.queues, other.stream().cloned()),
        };

        let mut permit = None;
        if let Some(name) = &name {
            let waiting = queues.wait(name, &commands.node, until);
            permit = commands.node.deadlines.by(until, waiting).await.ok().flatten();
            if permit.is_some() {
                // A turn includes a commit, so the later handlers must not take a slow log for a stalled queue.
                queues.set_awaits_decision(name, true);
            }
        }
        let shield = commands.committer.shields.begin(&contest.conditions, SHIELD_MAX);
        Self { shield, _permit: permit }
    }

    /// Keeps the turn for another run. A shield that has lapsed stays so, since the handler is too slow for it.
    pub(crate) fn renew(&self, contest: &Contest) {
        self.shield.renew(&contest.conditions);
    }

    pub(crate) fn shield(&self) -> ShieldNumber {
        self.shield.number
    }
}

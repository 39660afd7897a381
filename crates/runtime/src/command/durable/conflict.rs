//! Describes the conflict of an attempt: which effect came first, and in which queues the command waits for its rerun.
//! Also counts conflicts.
//!
//! For example, two commands load the same account and both append to it. The condition of the second effect fails, so
//! the second command waits in the queue of the account's stream, and then runs its handler again.

use std::sync::Arc;

use catga_vocabulary::{Condition, Offset, StreamName, Tag};

use crate::base::context::NodeContext;
use crate::base::telemetry::{Contended, HotStreams};
use crate::command::read_models::{Contest, Guards, Views};

/// Why an attempt must be repeated. Usually another effect came first and broke one of its conditions. A `Conflict` is
/// also made when nothing has failed, and the command merely has to queue behind others for a tag.
pub(super) struct Conflict {
    /// The offset of the effect that came first. Zero if the attempt was stopped before its effect reached the log.
    pub(super) at: Offset,
    /// The stream in whose queue the command waits before it runs again.
    pub(super) stream: Option<StreamName>,
    /// The tag whose condition has failed, or for which the command has to queue. It waits in this tag's queue first,
    /// and then for `stream`.
    pub(super) tag: Option<Tag>,
    /// Set if the command runs again in a turn, which replaces the queues of `stream` and `tag`.
    pub(super) contest: Option<Contest>,
    /// The guards of the attempt, which name the views that the handler has read.
    pub(super) guards: Option<Arc<Guards>>,
    /// True if the handler saw the state after an effect that had no verdict yet, or if the attempt would have
    /// overtaken the commands that queue for a tag.
    pub(super) ran_ahead: bool,
    /// True if the condition is on a tag, a view or a record, such as a person's.
    pub(super) is_beyond_streams: bool,
}

/// What a condition of an effect is about.
pub(super) enum Subject {
    Stream(StreamName),
    Tag(Tag),
    /// Any other condition, such as one on a view, or on the record of a person or of a lease.
    Record,
}

impl Subject {
    pub(super) fn of(condition: &Condition) -> Self {
        match condition {
            Condition::TagQuiet { tag, .. } => Self::Tag(tag.clone()),
            _ => condition.stream().cloned().map_or(Self::Record, Self::Stream),
        }
    }

    fn stream(&self) -> Option<&StreamName> {
        if let Self::Stream(stream) = self { Some(stream) } else { None }
    }
}

impl Conflict {
    /// The conflict of an attempt that records nothing, as with a transient rejection. Its handler saw the state after
    /// an effect that had no verdict yet. So the result cannot be trusted.
    pub(super) const RAN_AHEAD: Self = Self {
        at: Offset::ZERO,
        stream: None,
        tag: None,
        contest: None,
        guards: None,
        ran_ahead: true,
        is_beyond_streams: false,
    };

    /// A conflict on the effect's condition number `index`. `subjects` says what each of the conditions is about.
    pub(super) fn on(subjects: &[Subject], index: usize, at: Offset, ran_ahead: bool) -> Self {
        let failed = &subjects[index];
        let tag = if let Subject::Tag(tag) = failed { Some(tag.clone()) } else { None };
        // If the condition is not on a stream, queue for the first stream among the other conditions anyway: the
        // commands that compete for a tag may also share that stream.
        let stream = failed.stream().or_else(|| subjects.iter().find_map(Subject::stream)).cloned();
        let is_beyond_streams = failed.stream().is_none();
        Self { at, stream, tag, contest: None, guards: None, ran_ahead, is_beyond_streams }
    }

    /// Waits until the views on which the failed condition depends have folded up to `offset`. `of_service` are the
    /// views of the handler's service.
    pub(super) async fn reach_read_views(&self, of_service: &Views, offset: Offset) {
        if self.tag.is_some() {
            of_service.reach_for_tags(offset).await;
        }
        if let Some(guards) = &self.guards {
            guards.views.reach(offset).await;
        }
    }

    /// Counts the conflict for its subject.
    pub(super) fn report(&self, node: &NodeContext) {
        if let Some(view) = self.contest.as_ref().and_then(Contest::view) {
            HotStreams::conflict(node, Contended::View, &view);
        } else if let Some(tag) = &self.tag {
            HotStreams::conflict(node, Contended::Tag, &StreamName::from_stored(tag.as_str()));
        } else if let Some(stream) = &self.stream {
            HotStreams::conflict(node, Contended::Stream, stream);
        }
    }
}

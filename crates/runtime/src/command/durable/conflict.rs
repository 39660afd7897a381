//! Describes the conflict of an attempt: which effect came first, and in which queues the command waits for its rerun.
//!
//! For example, two commands load the same account and both append to it. The condition of the second effect fails, so
//! the second command waits in the queue of the account's stream, and then runs its handler again.

use catga_core::{Condition, Offset, StreamName, Tag};

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::telemetry::{Contended, HotStreams};

/// An attempt that was not recorded, because another effect came first.
pub(super) struct Conflict {
    /// The offset of the effect that came first; zero if the attempt has conflicted before it proposed anything.
    pub(super) at: Offset,
    /// The stream in whose queue the command waits before it runs again.
    pub(super) stream: Option<StreamName>,
    /// The tag whose condition has failed. The command waits in the queue of this tag first, and then for `stream`.
    pub(super) tag: Option<Tag>,
    /// True if the attempt started from an effect that had no verdict yet, or would have overtaken the queue of a tag.
    pub(super) ran_ahead: bool,
    /// True if the failed condition is on a tag or on a record, such as that of a person, and not on a stream.
    pub(super) is_on_tag: bool,
    /// True if the handler has sent a command or published an event outside of its `Tx`, which a rerun would repeat.
    pub(super) has_called: bool,
}

/// What a condition of an effect is about.
pub(super) enum Subject {
    Stream(StreamName),
    Tag(Tag),
    /// Any other condition, such as one on the record of a person or of a lease.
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
    /// The conflict of an attempt that has proposed no effect. Its handler started from the state after an undecided
    /// effect, and that effect has not committed.
    pub(super) const RAN_AHEAD: Self = Self {
        at: Offset::ZERO,
        stream: None,
        tag: None,
        ran_ahead: true,
        is_on_tag: false,
        has_called: false,
    };

    /// The conflict of an attempt whose condition at `index` has failed. `subjects` has the subject of each condition.
    pub(super) fn on(subjects: &[Subject], index: usize, at: Offset, ran_ahead: bool) -> Self {
        let failed = &subjects[index];
        let tag = if let Subject::Tag(tag) = failed { Some(tag.clone()) } else { None };
        // If a tag has failed, the command still queues for the first stream among its conditions, since the commands
        // that change the tag may share that stream.
        let stream = failed.stream().or_else(|| subjects.iter().find_map(Subject::stream)).cloned();
        let is_on_tag = failed.stream().is_none();
        Self { at, stream, tag, ran_ahead, is_on_tag, has_called: false }
    }

    /// Sets [`has_called`](Self::has_called).
    pub(super) fn after_calls(self, has_called: bool) -> Self {
        Self { has_called, ..self }
    }

    /// Counts the conflict for its tag or stream. Also raises a finding if the handler has made calls outside of its
    /// `Tx`: those calls have taken effect, although the attempt has not.
    pub(super) fn report(&self, node: &NodeContext, handler: &str) {
        if let Some(tag) = &self.tag {
            HotStreams::conflict(node, Contended::Tag, &StreamName::from_stored(tag.as_str()));
        } else if let Some(stream) = &self.stream {
            HotStreams::conflict(node, Contended::Stream, stream);
        }

        if self.has_called {
            let message = format!(
                "`{handler}` has sent a command or published an event outside of its `Tx`, and does that again after \
                 a conflict; use `tx.send` or `tx.append`, or give the command a key"
            );
            node.findings.warn(FindingCode::CallRepeated.finding(message).with("handler", handler));
        }
    }
}

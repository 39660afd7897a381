//! What an attempt has conflicted on, and so where its command waits.

use catga_core::{Condition, Offset, StreamName, Tag};

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::telemetry::{Contended, HotStreams};

/// An attempt that was not recorded, since another effect came first.
pub(super) struct Conflict {
    /// The offset of that effect.
    pub(super) at: Offset,
    /// The stream in whose queue the command waits before it runs again.
    pub(super) stream: Option<StreamName>,
    /// The tag in whose queue it waits before that.
    pub(super) tag: Option<Tag>,
    /// True if the attempt started from an undecided effect that was not recorded, or ran before its turn.
    pub(super) ran_ahead: bool,
    /// True if a tag or a person has changed, and no stream.
    pub(super) is_on_tag: bool,
    /// True if the attempt has made a call that a rerun makes again.
    pub(super) has_called: bool,
}

/// What a condition is about.
pub(super) enum Subject {
    Stream(StreamName),
    Tag(Tag),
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
    /// The attempt has no effect, and started from one that was not recorded.
    pub(super) const RAN_AHEAD: Self = Self {
        at: Offset::ZERO,
        stream: None,
        tag: None,
        ran_ahead: true,
        is_on_tag: false,
        has_called: false,
    };

    /// The conflict on the subject at `index`.
    pub(super) fn on(subjects: &[Subject], index: usize, at: Offset, ran_ahead: bool) -> Self {
        let failed = &subjects[index];
        let tag = if let Subject::Tag(tag) = failed { Some(tag.clone()) } else { None };
        // The commands that change a tag may also share a stream with this one.
        let stream = failed.stream().or_else(|| subjects.iter().find_map(Subject::stream)).cloned();
        Self { at, stream, tag, ran_ahead, is_on_tag: failed.stream().is_none(), has_called: false }
    }

    pub(super) fn after_calls(self, has_called: bool) -> Self {
        Self { has_called, ..self }
    }

    /// Counts the conflict, and reports a handler whose calls have taken effect, although its attempt has not.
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

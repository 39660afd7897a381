//! What an attempt has conflicted on, and so where its command waits.

use catga_core::{Condition, Offset, StreamName, Tag};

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
    pub(super) const RAN_AHEAD: Self =
        Self { at: Offset::ZERO, stream: None, tag: None, ran_ahead: true, is_on_tag: false };

    /// The conflict on the subject at `index`.
    pub(super) fn on(subjects: &[Subject], index: usize, at: Offset, ran_ahead: bool) -> Self {
        let failed = &subjects[index];
        let tag = if let Subject::Tag(tag) = failed { Some(tag.clone()) } else { None };
        // The commands that change a tag may also share a stream with this one.
        let stream = failed.stream().or_else(|| subjects.iter().find_map(Subject::stream)).cloned();
        Self { at, stream, tag, ran_ahead, is_on_tag: failed.stream().is_none() }
    }
}

use std::borrow::Cow;

use catga_engine::{Effect, Metadata};
use catga_vocabulary::{MessageId, Timestamp};

/// What summaries read of an effect, whether it is decoded or in the history in memory.
pub(crate) trait Summarized {
    fn id(&self) -> MessageId;

    fn at(&self) -> Timestamp;

    /// None stands for the default.
    fn metadata(&self) -> Option<&Metadata>;

    fn event_count(&self) -> usize;

    /// Of the event number `index`.
    fn event_name(&self, index: usize) -> &str;

    /// Calls `visit` with each tag of the event number `index`.
    fn visit_tags(&self, index: usize, visit: &mut dyn FnMut(&str));

    /// The effect with its payloads, which may have to be decoded.
    fn whole(&self) -> Cow<'_, Effect>;
}

impl Summarized for Effect {
    fn id(&self) -> MessageId {
        self.id
    }

    fn at(&self) -> Timestamp {
        self.at
    }

    fn metadata(&self) -> Option<&Metadata> {
        Some(&self.metadata)
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn event_name(&self, index: usize) -> &str {
        &self.events[index].name
    }

    fn visit_tags(&self, index: usize, visit: &mut dyn FnMut(&str)) {
        for tag in &self.events[index].tags {
            visit(tag.as_str());
        }
    }

    fn whole(&self) -> Cow<'_, Effect> {
        Cow::Borrowed(self)
    }
}

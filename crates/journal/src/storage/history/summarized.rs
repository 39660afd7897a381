//! Shows an effect in memory to the summaries, without decoding its record.

use std::borrow::Cow;
use std::ops::Range;

use catga_engine::{Effect, Metadata};
use catga_vocabulary::{MessageId, Offset, Timestamp};

use super::{History, StoredEffect};
use crate::storage::summaries::Summarized;

struct EffectInMemory<'a> {
    history: &'a History,
    stored: &'a StoredEffect,
    events: Range<usize>,
}

impl History {
    /// The effect at `offset`; none if it is not in this history.
    pub(crate) fn summarized(&self, offset: Offset) -> Option<impl Summarized> {
        let stored = self.stored(offset)?;
        Some(EffectInMemory { history: self, stored, events: self.events_at(offset) })
    }
}

impl Summarized for EffectInMemory<'_> {
    fn id(&self) -> MessageId {
        self.stored.id
    }

    fn at(&self) -> Timestamp {
        self.stored.at
    }

    fn metadata(&self) -> Option<&Metadata> {
        self.stored.metadata.as_deref()
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn event_name(&self, index: usize) -> &str {
        let event = self.history.event(self.events.start + index);
        self.history.interner.name(event.name)
    }

    fn visit_tags(&self, index: usize, visit: &mut dyn FnMut(&str)) {
        for tag in self.history.event(self.events.start + index).tags.clone() {
            visit(self.history.names.get(tag));
        }
    }

    fn whole(&self) -> Cow<'_, Effect> {
        Cow::Owned(self.stored.decode().effect)
    }
}

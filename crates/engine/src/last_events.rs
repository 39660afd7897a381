use std::sync::Arc;

use catga_vocabulary::Offset;

use crate::hashing::FixedMap;

/// The maximum number of names. A program declares far fewer, but an import can bring any.
const NAMES_MAX: usize = 4096;

/// The offset of the last event of each name, since the activation of [`EVENT_CONDITIONS`](crate::EVENT_CONDITIONS).
#[derive(Clone, Debug, Default)]
pub(crate) struct LastEvents {
    pub(crate) by_name: FixedMap<Box<str>, Offset>,
    /// What counts for all other names: the offset of the activation, or of the last event whose name did not fit.
    pub(crate) of_others: Offset,
}

impl LastEvents {
    /// Notes an event of the effect at `offset`.
    pub(crate) fn note(&mut self, name: &str, offset: Offset) {
        if let Some(last) = self.by_name.get_mut(name) {
            *last = offset;
        } else if self.by_name.len() < NAMES_MAX {
            self.by_name.insert(name.into(), offset);
        } else {
            self.of_others = offset;
        }
    }

    /// An offset after which no event has one of `names`. Without a name, no event at all follows it.
    pub(crate) fn last_of(&self, names: &[Arc<str>]) -> Offset {
        if names.is_empty() {
            return self.by_name.values().copied().fold(self.of_others, Offset::max);
        }
        let last = |name: &Arc<str>| self.by_name.get(&**name).copied().unwrap_or(self.of_others);
        names.iter().map(last).fold(Offset::ZERO, Offset::max)
    }
}

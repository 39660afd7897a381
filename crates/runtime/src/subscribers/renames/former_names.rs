//! The name under which each event was first attempted. The keys and the ids of a delivery derive from it, so a
//! handover changes none of them.

use catga_core::sorted::VecSet;
use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::Journal;
use parking_lot::Mutex;
use prost::Message;

use crate::command::commit::Writes;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::cursors::records::{RecordKeys, unreadable};

/// The content of the record, which a handover or a [turn](super::turns) writes. Earlier builds neither read nor write it.
/// With `each = "node"` it is in a [file](crate::subscribers::each_node::cursor_store).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FormerNames {
    /// The first one that contains an event counts.
    #[prost(message, repeated, tag = "1")]
    ranges: Vec<NamedRange>,
}

#[derive(Clone, PartialEq, Message)]
struct NamedRange {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    after: u64,
    #[prost(uint64, tag = "3")]
    upto: u64,
    #[prost(uint32, tag = "4")]
    done: u32,
}

impl FormerNames {
    pub(crate) async fn read(journal: &dyn Journal, subscriber: &str) -> Result<Self, Fault> {
        let key = RecordKeys::of(subscriber).former_names;
        let value = journal.record(&key).await?.map(|it| it.value).unwrap_or_default();
        Self::decode(value).map_err(|error| unreadable(&key, error))
    }

    pub(crate) fn writes(&self, subscriber: &str) -> Writes {
        let mut writes = Writes::default();
        writes.put(RecordKeys::of(subscriber).former_names, self.encode_to_vec().into());
        writes
    }

    /// Gives `name` to the events in this range that have none yet.
    pub(crate) fn add(&mut self, name: &str, ProcessedRange { after, end }: ProcessedRange) {
        let name = name.to_owned();
        let after = after.0;
        self.ranges.push(NamedRange { name, after, upto: end.upto.0, done: end.done });
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.ranges.extend(other.ranges);
    }

    /// None for an event after the last handover.
    pub(crate) fn name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        let contains = |it: &&NamedRange| {
            let end = Cursor { upto: Offset(it.upto), done: it.done };
            ProcessedRange { after: Offset(it.after), end }.contains(EventPosition::of(event))
        };
        self.ranges.iter().find(contains).map(|it| interned(&it.name))
    }
}

/// A delivery has a static name. Programs have declared these names, so there are few.
fn interned(name: &str) -> &'static str {
    static NAMES: Mutex<VecSet<&'static str>> = Mutex::new(VecSet::new());
    let mut names = NAMES.lock();
    let name =
        names.iter().copied().find(|it| *it == name).unwrap_or_else(|| name.to_owned().leak());
    names.insert(name);
    name
}

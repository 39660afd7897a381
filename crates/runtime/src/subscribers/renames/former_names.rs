//! Remembers under which name a renamed subscriber first attempted each event.
//!
//! The idempotency key and the ids of a delivery derive from the name of the subscriber. Suppose `mail` has attempted
//! an event, and is then handed over to `confirmations`. The retry must have the key of the first attempt, or the
//! called system would send a second mail. So `confirmations` stores the ranges of events whose keys derive from
//! `mail`.

use std::collections::BTreeSet;

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use parking_lot::Mutex;
use prost::Message;

use crate::command::commit::Writes;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::cursors::records::{RecordKeys, unreadable};

/// Ranges of a subscriber's events. Each range has the subscriber name that is used in its events' idempotency keys.
///
/// With `each = "cluster"`, this is a record in the journal, which a handover writes. A subscriber also rewrites its
/// record unchanged before it delivers events that another name takes too. The record that was written last thus shows
/// [which name has delivered last](super::turns).
///
/// With `each = "node"`, the ranges are in a [file](crate::subscribers::each_node::cursor_store).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FormerNames {
    /// The ranges may overlap. The first range that contains an event decides its name.
    #[prost(message, repeated, tag = "1")]
    ranges: Vec<NamedRange>,
}

/// The name of a subscriber, and the stored form of a [`ProcessedRange`] of events.
#[derive(Clone, PartialEq, Message)]
struct NamedRange {
    #[prost(string, tag = "1")]
    name: String,
    /// The range begins after this offset.
    #[prost(uint64, tag = "2")]
    after: u64,
    /// `upto` and `done` together are the [`Cursor`] at which the range ends.
    #[prost(uint64, tag = "3")]
    upto: u64,
    #[prost(uint32, tag = "4")]
    done: u32,
}

impl FormerNames {
    /// Reads the record of `subscriber`. A missing record reads as an empty one.
    pub(crate) async fn read(journal: &dyn Journal, subscriber: &str) -> Result<Self, Fault> {
        let key = RecordKeys::of(subscriber).former_names;
        let value = journal.record(&key).await?.map(|record| record.value).unwrap_or_default();
        Self::decode(value).map_err(|error| unreadable(&key, error))
    }

    /// The writes that store these ranges as the record of `subscriber`.
    pub(crate) fn writes(&self, subscriber: &str) -> Writes {
        let mut writes = Writes::default();
        writes.put(RecordKeys::of(subscriber).former_names, self.encode_to_vec().into());
        writes
    }

    /// Gives `name` to the events in `range` that have no name yet.
    pub(crate) fn add(&mut self, name: &str, range: ProcessedRange) {
        self.ranges.push(NamedRange {
            name: name.to_owned(),
            after: range.after.0,
            upto: range.end.upto.0,
            done: range.end.done,
        });
    }

    /// Adds the ranges of `other`. Events that have a name already keep it.
    pub(crate) fn append(&mut self, other: Self) {
        self.ranges.extend(other.ranges);
    }

    /// The name from which the keys of `event` derive. `None` if no range contains the event, as with an event after
    /// the last handover. The caller then uses the subscriber's own name.
    pub(crate) fn name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        let range = self.ranges.iter().find(|range| range.contains(event))?;
        Some(interned(&range.name))
    }
}

impl NamedRange {
    fn contains(&self, event: &RecordedEvent) -> bool {
        let end = Cursor { upto: Offset(self.upto), done: self.done };
        ProcessedRange { after: Offset(self.after), end }.contains(EventPosition::of(event))
    }
}

/// Returns `name` as a `&'static str`, which a delivery needs. Each distinct name is leaked once. That costs little,
/// since all these names were once declared in a program.
pub(super) fn interned(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock();
    let known = names.iter().copied().find(|known| *known == name);
    let name = known.unwrap_or_else(|| name.to_owned().leak());
    names.insert(name);
    name
}

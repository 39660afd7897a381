use std::collections::BTreeSet;
use std::sync::Arc;

use catga_engine::{IdempotencyKey, Metadata, RecordWrite};
use catga_vocabulary::{MessageId, Offset, RecordedEvent, StreamName, Timestamp};

/// A search for effects by their ids or their causes. [`Journal::find_effect`](crate::Journal::find_effect) narrows its
/// range.
///
/// ```
/// use catga_vocabulary::{MessageId, Offset, SessionId};
///
/// let mut search = catga_journal::EffectSearch::between(Offset(7), Offset(900));
/// search.causes.insert(MessageId::new(SessionId(1), 5));
/// assert!(!search.is_done());
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EffectSearch {
    /// The effects after this offset are left to search.
    pub after: Offset,
    /// The effects up to this offset are left to search.
    pub upto: Offset,
    /// True to find the newest effect first.
    pub is_back: bool,
    /// An effect matches if it has one of these ids.
    pub ids: BTreeSet<MessageId>,
    /// An effect matches if one of these ids caused it. Without ids and causes, each effect matches.
    pub causes: BTreeSet<MessageId>,
    /// If set, an effect matches only if it also writes a record whose key begins with this text.
    pub record_prefix: Option<String>,
    /// Gives the [label](RecordChange::label) of a write, or none to leave it out. By default all are left out.
    pub label: fn(&RecordWrite) -> Option<String>,
    /// The number of effects that were examined so far.
    pub examined: u64,
}

impl EffectSearch {
    /// A search for any effect in `(after, upto]`.
    pub fn between(after: Offset, upto: Offset) -> Self {
        let ids = BTreeSet::new();
        let causes = BTreeSet::new();
        Self {
            after,
            upto,
            is_back: false,
            ids,
            causes,
            record_prefix: None,
            label: |_| None,
            examined: 0,
        }
    }

    /// True if no effect is left to search.
    pub fn is_done(&self) -> bool {
        self.after >= self.upto
    }

    pub(crate) fn is_for_all(&self) -> bool {
        self.ids.is_empty() && self.causes.is_empty()
    }

    pub(crate) fn wants(&self, id: MessageId, cause: Option<MessageId>) -> bool {
        self.is_for_all()
            || self.ids.contains(&id)
            || cause.is_some_and(|cause| self.causes.contains(&cause))
    }

    pub(crate) fn wants_writes(&self, writes: &[RecordWrite]) -> bool {
        let Some(prefix) = &self.record_prefix else { return true };
        writes.iter().any(|write| write.key.as_str().starts_with(prefix))
    }

    /// The offset of the next effect to examine.
    pub(crate) fn next_offset(&self) -> Offset {
        if self.is_back { self.upto } else { self.after.next() }
    }
}

/// An effect without its answer, the values of its records, and its forgotten events.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectOutline {
    /// Its offset.
    pub offset: Offset,
    /// The id of its command.
    pub id: MessageId,
    /// The wall time at the node that was called.
    pub at: Timestamp,
    /// That node; none if it has restarted since.
    pub node: Option<Arc<str>>,
    /// The metadata of its call. If all that it has recorded is forgotten, at most its cause is left.
    pub metadata: Metadata,
    /// Its idempotency key, if the history keeps it. A compaction leaves only the scope of an expired one.
    pub key: Option<IdempotencyKey>,
    /// True if its answer is a rejection.
    pub is_rejection: bool,
    /// Its events, in order.
    pub events: Vec<RecordedEvent>,
    /// The writes to which the search has given a label, in order.
    pub records: Vec<RecordChange>,
    /// True if an event is left out because it is forgotten, or a record with the name of such a stream.
    pub has_forgotten: bool,
}

/// The write or the deletion of a record, without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordChange {
    /// The key of the record.
    pub key: StreamName,
    /// True for a deletion.
    pub is_deleted: bool,
    /// What [`EffectSearch::label`] has returned.
    pub label: String,
}

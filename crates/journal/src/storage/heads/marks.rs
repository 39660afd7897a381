//! Looks up the marks of streams. A mark names the first event that is not forgotten.

use catga_engine::FixedMap;
use catga_vocabulary::{Offset, RecordedEvent, StreamName};

use super::{Heads, RecordLookup, record_head};
use crate::KeptFrom;
use crate::storage::segment::SegmentError;

/// A pending lookup of a stream's mark. It begins under the lock of the heads, and reads the index without it.
pub(crate) struct MarkLookup(Option<(StreamName, RecordLookup)>);

impl Heads {
    /// The last offset at which there may be a forgotten event; zero if nothing is forgotten.
    pub(crate) fn forgotten_upto(&self) -> Offset {
        self.memtable.forgotten_upto
    }

    /// Begins to look up the mark of `stream`, for a reader of its events from the offset `from` on.
    pub(crate) fn mark(&self, stream: &StreamName, from: Offset) -> MarkLookup {
        MarkLookup((from.max(Offset(1)) <= self.forgotten_upto()).then(|| {
            let key = KeptFrom::key(stream);
            let lookup = self.record(&key);
            (key, lookup)
        }))
    }
}

impl MarkLookup {
    /// The mark; the default, which keeps all events, if there is none.
    pub(crate) fn read(self) -> Result<KeptFrom, SegmentError> {
        let head = match self.0 {
            None => None,
            Some((_, RecordLookup::Found(head))) => head,
            Some((key, RecordLookup::InIndex(index))) => record_head(&index, &key)?,
        };
        Ok(head.and_then(|head| KeptFrom::decode(&head.value)).unwrap_or_default())
    }
}

/// The marks of the streams of some events.
pub(crate) struct MarkLookups {
    lookups: Vec<(StreamName, MarkLookup)>,
    /// The first kept version of each of these streams; zero until its mark is read.
    kept: FixedMap<StreamName, u64>,
}

impl MarkLookups {
    /// Begins to look up the marks that may concern `events`.
    pub(crate) fn of(heads: &Heads, events: &[RecordedEvent]) -> Self {
        let mut lookups = Vec::new();
        let mut kept = FixedMap::default();
        for meta in events.iter().map(|event| &event.meta) {
            let offset = meta.position.offset;
            if offset <= heads.forgotten_upto() && kept.insert(meta.stream.clone(), 0).is_none() {
                lookups.push((meta.stream.clone(), heads.mark(&meta.stream, offset)));
            }
        }
        Self { lookups, kept }
    }

    /// Removes the forgotten events from `events`.
    pub(crate) fn remove_forgotten(
        self,
        events: &mut Vec<RecordedEvent>,
    ) -> Result<(), SegmentError> {
        let Self { lookups, mut kept } = self;
        for (stream, lookup) in lookups {
            kept.insert(stream, lookup.read()?.version);
        }
        if !kept.is_empty() {
            events.retain(|event| kept.get(&event.meta.stream) <= Some(&event.meta.version));
        }
        Ok(())
    }
}

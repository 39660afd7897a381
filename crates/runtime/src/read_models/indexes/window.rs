//! A *window*: the events that one [batch](super::batch) folds.
//!
//! A batch decodes and writes each state once, however many events it has. So a window takes as many pages of the
//! journal as its memory allows.

use catga_journal::Filter;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};

use super::generation::Generation;
use crate::command::Commands;
use crate::command::streams::tenants::assigned_stream;

/// How many events one read from the journal asks for.
pub(super) const PAGE: usize = 2048;

/// A window takes no further page once its pages have this size.
const BYTES_MAX: usize = 16 << 20;

/// The memory of an event without its payload, roughly.
const EVENT_BYTES: usize = 256;

/// What the journal has for one aggregate, from the offset of its store up to [`upto`](Self::upto).
pub(super) struct Window {
    events: Vec<RecordedEvent>,
    /// The streams that were assigned to a tenant.
    assigned: Vec<StreamName>,
    pub(super) upto: Offset,
    /// Events of other aggregates count too, since a payload may share its buffer with them.
    pub(super) bytes: usize,
}

/// One stream of a window.
pub(super) struct ChangedStream<'a> {
    pub(super) name: &'a StreamName,
    /// Empty if the stream has only got an owner.
    pub(super) events: &'a [&'a RecordedEvent],
}

impl Window {
    pub(super) fn after(offset: Offset) -> Self {
        Self { events: Vec::new(), assigned: Vec::new(), upto: offset, bytes: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Adds the next page of the journal, but no effect after `end`.
    pub(super) async fn read_page(
        &mut self,
        generation: &Generation,
        commands: &Commands,
        end: Offset,
    ) -> Result<(), Fault> {
        let journal = &*commands.node.journal;
        // No filter by name: an unknown event in a stream of the aggregate must fail that stream, as it fails a load.
        let page = commands.releases.page(journal, self.upto, &Filter::All, PAGE).await?;
        let upto = end.min(page.upto);
        let category = &generation.definition.stored_category;

        for event in page.events.into_iter().take_while(|event| event.meta.position.offset <= upto)
        {
            self.bytes += EVENT_BYTES + event.payload.len();
            if event.meta.stream.category() == category {
                self.events.push(event);
            } else if generation.separates_tenants {
                let assigned = assigned_stream(&event);
                self.assigned.extend(assigned.filter(|stream| stream.category() == category));
            }
        }
        self.upto = upto;
        Ok(())
    }

    /// The events in the order of their streams' names.
    pub(super) fn sorted_events(&self) -> Vec<&RecordedEvent> {
        // Names share long beginnings, such as the time in their ids. The next bytes mostly decide without the name.
        let shared =
            self.events.iter().map(name_of).reduce(shared_beginning).map_or(0, <[u8]>::len);
        let mut sorted = Vec::with_capacity(self.events.len());
        sorted.extend(self.events.iter().map(|event| (head(&name_of(event)[shared..]), event)));
        // The sort is stable, so the events of a stream stay in their order.
        sorted.sort_by(|(one_head, one), (other_head, other)| {
            one_head.cmp(other_head).then_with(|| name_of(one).cmp(name_of(other)))
        });
        sorted.into_iter().map(|(_, event)| event).collect()
    }

    /// The streams in the order of their names. `sorted` are the [`sorted_events`](Self::sorted_events).
    pub(super) fn streams<'a>(&'a self, sorted: &'a [&'a RecordedEvent]) -> Vec<ChangedStream<'a>> {
        let by_stream = sorted.chunk_by(|one, other| one.meta.stream == other.meta.stream);
        let mut streams = Vec::with_capacity(sorted.len());
        streams
            .extend(by_stream.map(|events| ChangedStream { name: &events[0].meta.stream, events }));

        if !self.assigned.is_empty() {
            streams.extend(self.assigned.iter().map(|name| ChangedStream { name, events: &[] }));
            // A stream with events stays, and gets its owner when it is folded.
            streams.sort_by_key(|stream| stream.name);
            streams.dedup_by_key(|stream| stream.name);
        }
        streams
    }
}

fn name_of(event: &RecordedEvent) -> &[u8] {
    event.meta.stream.as_str().as_bytes()
}

fn shared_beginning<'a>(one: &'a [u8], other: &'a [u8]) -> &'a [u8] {
    if other.starts_with(one) {
        return one;
    }
    &one[..one.iter().zip(other).take_while(|(own, others)| own == others).count()]
}

/// The first 16 bytes as numbers in the same order. Fewer are padded with zeros.
fn head(bytes: &[u8]) -> (u64, u64) {
    let number = u128::from_be_bytes(match bytes.first_chunk() {
        Some(first) => *first,
        None => std::array::from_fn(|place| bytes.get(place).copied().unwrap_or(0)),
    });
    ((number >> 64) as u64, number as u64)
}

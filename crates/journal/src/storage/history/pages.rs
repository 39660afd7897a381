use std::ops::Range;
use std::sync::Arc;

use catga_vocabulary::{Offset, RecordedEvent, StreamName};

use super::{History, StoredEvent};
use crate::storage::stream_walk::{StreamWalk, WalkEnd, WalkFrom};
use crate::storage::wide_effect::{ByStream, WIDE_EVENTS, next_part};
use crate::{EventScan, Filter, PAGE_BYTES, Page};

/// The maximum number of events or effects that one call scans when few match the filter, about a
/// millisecond's worth: the reader's lock delays the applier.
pub(crate) const SCAN_MAX: usize = 16 * 1024;

impl History {
    /// See [`Journal::page`](crate::Journal::page); `after` is not below the base.
    pub(crate) fn page(&self, after: Offset, filter: &Filter, limit: usize) -> Page {
        let mut start = self.events_end(after);
        let first = start;
        let mut page = Page {
            // Most readers match nearly all events or have almost caught up, so little capacity is wasted.
            events: Vec::with_capacity((self.events.len() - start).min(limit)),
            // A reader ahead of this node keeps its offset.
            upto: after,
        };
        let mut events = self.events.iter_from(start);
        let index = usize::try_from(after.0.saturating_sub(self.base.0)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        for (effect, scanned) in self.effects.iter_from(index).zip(1..) {
            let own = events.by_ref().take(effect.events_end - start);
            let wanted = own.filter(|event| filter.wants(self.interner.name(event.name)));
            let wanted = wanted.inspect(|event| bytes += event.payload.len());
            page.events.extend(wanted.map(|event| self.recorded_event(event, effect)));
            page.upto = page.upto.next();
            start = effect.events_end;
            let scanned = (start - first).max(scanned);
            if page.events.len() >= limit || bytes >= PAGE_BYTES || scanned >= SCAN_MAX {
                break;
            }
        }
        page
    }

    /// See [`Journal::page_before`](crate::Journal::page_before); `last` is the first effect to read, and must be in
    /// this history.
    pub(crate) fn page_back(&self, last: Offset, filter: &Filter, limit: usize) -> Page {
        let mut page = Page { events: Vec::new(), upto: last.next() };
        let mut end = self.events_end(last);
        let mut bytes = 0;
        let mut scanned = 0;
        while page.upto > self.base.next() {
            let offset = Offset(page.upto.0 - 1);
            let Some(effect) = self.stored(offset) else { break };
            let start = self.events_end(Offset(offset.0 - 1));
            let own = (start..end).rev().filter_map(|index| self.events.get(index));
            for event in own.filter(|event| filter.wants(self.interner.name(event.name))) {
                bytes += event.payload.len();
                page.events.push(self.recorded_event(event, effect));
            }
            page.upto = offset;
            scanned += (end - start).max(1);
            end = start;
            if page.events.len() >= limit || bytes >= PAGE_BYTES || scanned >= SCAN_MAX {
                break;
            }
        }
        page
    }

    /// Continues `walk` in this history, and pauses after about `SCAN_MAX` events.
    pub(crate) fn walk_stream(&self, walk: &mut StreamWalk<'_>, from: WalkFrom) -> WalkEnd {
        let stream = walk.stream;
        let last = match from {
            WalkFrom::Last => match self.last_event(stream) {
                Some(last) => last,
                None => return WalkEnd::Below,
            },
            WalkFrom::Effect(offset) => match self.last_in_effect(stream, offset) {
                Some(last) => last,
                None => return WalkEnd::NotInStream,
            },
        };
        let turn_end = walk.passed + SCAN_MAX;
        let mut next = self.events.get(last);
        while let Some(newest) = next {
            let offset = self.offset_at(newest.effect);
            let effect = newest.effect;
            if walk.passed >= turn_end {
                return WalkEnd::Paused(offset);
            }
            let stored = if walk.wants(offset) { self.effects.get(effect) } else { None };
            let recorded = |event: &StoredEvent| {
                stored.map(|effect| self.recorded_in(stream.clone(), event, effect))
            };
            let mut events = Vec::new();
            let mut count = 0;
            if walk.part.is_some() && newest.index as usize >= WIDE_EVENTS {
                let start = self.events_at(offset).start;
                let by_stream = self.by_stream(offset);
                let event = |place: usize| self.event(start + place);
                let own = by_stream.of(stream.as_str(), |place| self.stream_of(start + place));
                for place in walk
                    .select(offset, own, |place| (event(place).index, event(place).version))
                    .iter()
                    .rev()
                {
                    events.extend(recorded(event(*place as usize)));
                }
                count = own.len();
                next = event(own[0] as usize).previous().map(|index| self.event(index));
            }
            while let Some(event) = next.filter(|event| event.effect == effect) {
                events.extend(recorded(event));
                count += 1;
                next = event.previous().and_then(|index| self.events.get(index));
            }
            if !walk.pass(offset, count, events) {
                return WalkEnd::Complete;
            }
        }
        WalkEnd::Below
    }

    /// The index of the stream's last event in the effect at `offset`.
    fn last_in_effect(&self, stream: &StreamName, offset: Offset) -> Option<usize> {
        let all = self.events_at(offset);
        if all.len() < WIDE_EVENTS {
            return all.rev().find(|index| self.is_in(*index, stream));
        }
        let name = |place: usize| self.stream_of(all.start + place);
        let by_stream = self.by_stream(offset);
        by_stream.of(stream.as_str(), name).last().map(|place| all.start + *place as usize)
    }

    /// The [`next_part`] of the next effect of `scan`; none if that is not in this history.
    pub(crate) fn part(
        &self,
        scan: &EventScan,
        limit: usize,
    ) -> Option<(Vec<RecordedEvent>, Option<u32>)> {
        let offset = scan.next_offset();
        let effect = self.stored(offset)?;
        let all = self.events_at(offset);
        let event = |place: usize| self.event(all.start + place);
        let (places, rest) = next_part((scan, limit), offset, all.len(), |place| {
            (event(place).index, event(place).version)
        });
        Some((places.map(|place| self.recorded_event(event(place), effect)).collect(), rest))
    }

    fn by_stream(&self, offset: Offset) -> Arc<ByStream> {
        let all = self.events_at(offset);
        let new = || Arc::new(ByStream::new(all.len(), |place| self.stream_of(all.start + place)));
        Arc::clone(self.by_stream.lock().entry(offset).or_insert_with(new))
    }

    /// The indexes of the events of the effect at `offset`.
    pub(super) fn events_at(&self, offset: Offset) -> Range<usize> {
        self.events_end(Offset(offset.0.saturating_sub(1)))..self.events_end(offset)
    }

    pub(super) fn event(&self, index: usize) -> &StoredEvent {
        self.events.get(index).expect("an effect or a link of this history names the event")
    }
}

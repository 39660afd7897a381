//! The failed events of a subscriber, the events parked behind them, and whether they show an outage.
//!
//! A failure may be that of the event, or that of a system which the subscriber calls. Only a success tells them apart.
//! So an event is *doubtful* from its first failure until any delivery succeeds, and doubtful events of several streams
//! are an outage. New events are still attempted then, so bad events stop no other stream.

use std::sync::Arc;

use catga_core::sorted::VecSet;
use catga_core::{RecordedEvent, StreamName, Timestamp};

use super::parked::{Parked, ParkedRange};
use crate::base::error_texts::shortened;
use crate::subscribers::cursors::cursor::EventPosition;

/// The number of streams with a doubtful event that are an outage.
const OUTAGE_STREAMS: usize = 3;

/// The maximum total size of the stream names in a queue, which must fit into one record.
const NAMES_BYTES_MAX: usize = 256 << 10;

/// The dead letters of one subscriber and the events parked behind them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeadLetterQueue {
    /// In the order in which the events failed. A changed clone shares all other entries.
    pub(crate) entries: Vec<Arc<StreamEntry>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamEntry {
    pub(crate) stream: StreamName,
    /// True if later events of the stream are parked behind the dead letter.
    pub(crate) parks: bool,
    /// None once it was retried with success or discarded: the parked events are delivered next.
    pub(crate) dead_letter: Option<FailedEvent>,
    pub(crate) parked: Parked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedEvent {
    pub(crate) position: EventPosition,
    pub(crate) event_name: String,
    pub(crate) attempts: u32,
    pub(crate) last_error: String,
    /// The wall time of the last attempt.
    pub(crate) at: Timestamp,
    /// The attempts that the owner still makes, between the events of other streams.
    pub(crate) attempts_left: u32,
    /// True until it has used up its first attempts. Only then is it a dead letter to operators.
    pub(crate) is_deferred: bool,
    /// True if a retry can change its failure, and no delivery has succeeded since its first one.
    pub(crate) is_doubtful: bool,
}

/// A change of a queue. The journal stores changes, so what [`DeadLetterQueue::apply`] makes of one must not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueueChange {
    /// An event has failed, or failed again. If it `parks`, later events of its stream wait behind it.
    Failed { stream: StreamName, parks: bool, event: FailedEvent },
    /// Replaces a range with the same beginning.
    Parked { stream: StreamName, range: ParkedRange },
    /// A failed or a released event is delivered or discarded.
    Removed(EventPosition),
}

impl FailedEvent {
    /// A dead letter without attempts left.
    pub(crate) fn new(event: &RecordedEvent, attempts: u32, error: &str, at: Timestamp) -> Self {
        Self {
            position: EventPosition::of(event),
            event_name: event.name.to_string(),
            attempts,
            last_error: shortened(error),
            at,
            attempts_left: 0,
            is_deferred: false,
            is_doubtful: false,
        }
    }
}

impl StreamEntry {
    fn first(&self) -> Option<EventPosition> {
        self.dead_letter.as_ref().map(|it| it.position).or(self.parked.front().map(|it| it.first))
    }

    /// Lets the failed event wait among the parked ones, for new attempts in its turn.
    pub(crate) fn release(&mut self) {
        if let Some(failed) = self.dead_letter.take() {
            self.parked.put(ParkedRange::single(failed.position));
        }
    }

    pub(crate) fn has_failed(&self, position: EventPosition) -> bool {
        self.dead_letter.as_ref().is_some_and(|event| event.position == position)
    }
}

impl DeadLetterQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn dead_letters(&self) -> usize {
        self.failed().filter(|event| !event.is_deferred).count()
    }

    /// The dead letters and the deferred events, oldest first.
    pub(crate) fn failed(&self) -> impl DoubleEndedIterator<Item = &FailedEvent> {
        self.entries.iter().filter_map(|entry| entry.dead_letter.as_ref())
    }

    pub(crate) fn parked(&self) -> usize {
        self.entries.iter().map(|entry| entry.parked.count()).sum()
    }

    /// True if not each parked event is listed.
    pub(crate) fn has_ranges(&self) -> bool {
        self.entries.iter().any(|entry| entry.parked.count() > entry.parked.iter().len())
    }

    /// True if there is no room for one more failed event.
    pub(crate) fn is_full(&self, entries_max: usize) -> bool {
        let names: usize = self.entries.iter().map(|entry| entry.stream.as_str().len()).sum();
        self.entries.len() >= entries_max || names >= NAMES_BYTES_MAX
    }

    /// True if a change is much smaller than the whole queue.
    pub(crate) fn is_long(&self) -> bool {
        self.entries.len() > 4 || self.parked() > 32
    }

    /// True if what the subscriber calls seems to be down. The doubtful events are then retried until one succeeds.
    pub(crate) fn is_outage(&self) -> bool {
        self.has_several_streams(|event| event.is_doubtful)
    }

    /// True if an outage has made enough dead letters to alert operators. Further doubtful events stay deferred.
    pub(crate) fn withholds_dead_letters(&self) -> bool {
        self.has_several_streams(|event| event.is_doubtful && !event.is_deferred)
    }

    fn has_several_streams(&self, counts: fn(&FailedEvent) -> bool) -> bool {
        let mut streams = VecSet::new();
        let mut entries =
            self.entries.iter().filter(|it| it.dead_letter.as_ref().is_some_and(counts));
        entries.any(|entry| streams.insert(&entry.stream) && streams.len() == OUTAGE_STREAMS)
    }

    pub(crate) fn apply(&mut self, change: QueueChange) {
        match change {
            QueueChange::Failed { stream, parks, event } => self.fail(&stream, parks, event),
            QueueChange::Parked { stream, range } => self.park(&stream, range),
            QueueChange::Removed(position) => self.remove(position),
        }
    }

    /// True if events of `stream` must be parked.
    pub(crate) fn blocks(&self, stream: &StreamName) -> bool {
        self.parked_of(stream).is_some()
    }

    /// None unless events of `stream` must be parked.
    pub(crate) fn parked_of(&self, stream: &StreamName) -> Option<&Parked> {
        self.entries.iter().find(|it| it.parks && it.stream == *stream).map(|it| &it.parked)
    }

    fn park(&mut self, stream: &StreamName, range: ParkedRange) {
        if let Some(entry) = self.blocking(stream) {
            entry.parked.put(range);
        }
    }

    fn fail(&mut self, stream: &StreamName, parks: bool, event: FailedEvent) {
        match self.entries.iter_mut().find(|entry| entry.has_failed(event.position)) {
            Some(entry) if parks || !entry.parks => {
                return Arc::make_mut(entry).dead_letter = Some(event);
            }
            _ => self.remove(event.position),
        }
        match self.blocking(stream) {
            Some(released) if parks && released.dead_letter.is_none() => {
                released.dead_letter = Some(event)
            }
            _ => self.entries.push(Arc::new(StreamEntry {
                stream: stream.clone(),
                parks,
                dead_letter: Some(event),
                parked: Parked::default(),
            })),
        }
    }

    pub(crate) fn get(&self, position: EventPosition) -> Option<&FailedEvent> {
        self.failed().find(|event| event.position == position)
    }

    /// True if this event of `stream` has failed or is parked.
    pub(crate) fn contains(&self, stream: &StreamName, position: EventPosition) -> bool {
        let range = self.parked_of(stream).and_then(|parked| parked.at_or_before(position));
        range.is_some_and(|it| position <= it.last) || self.get(position).is_some()
    }

    /// Adds the events of a predecessor, of which this queue contains none.
    pub(crate) fn inherit(&mut self, mut inherited: Self) {
        inherited.remove_empty();
        for own in std::mem::take(&mut self.entries) {
            if !own.parks || !inherited.blocks(&own.stream) {
                inherited.entries.push(own);
                continue;
            }
            // One entry parks a stream, so the later dead letter waits behind the earlier one.
            let failed = own.dead_letter.as_ref().map(|it| ParkedRange::single(it.position));
            for range in failed.into_iter().chain(own.parked.iter()) {
                inherited.park(&own.stream, range);
            }
        }
        *self = inherited;
    }

    /// Adds the events of a past name. In each stream, the earliest event goes first.
    pub(crate) fn merge(&mut self, other: Self) {
        for mut added in other.entries {
            let Some(own) = self.blocking(&added.stream).filter(|_| added.parks) else {
                self.entries.push(added);
                continue;
            };
            let later = Arc::make_mut(&mut added);
            if later.first() < own.first() {
                std::mem::swap(own, later);
            }
            later.release();
            later.parked.iter().for_each(|range| own.parked.put(range));
        }
    }

    /// The failed event that blocks `stream`, if it is after `position`.
    pub(crate) fn failed_after(
        &self,
        stream: &StreamName,
        position: EventPosition,
    ) -> Option<EventPosition> {
        let entry = self.entries.iter().find(|it| it.parks && it.stream == *stream)?;
        entry.dead_letter.as_ref().map(|it| it.position).filter(|it| *it > position)
    }

    /// Removes a released event, or a failed one, which releases the events parked behind it.
    fn remove(&mut self, position: EventPosition) {
        for entry in &mut self.entries {
            if entry.has_failed(position) {
                Arc::make_mut(entry).dead_letter = None;
            }
            if entry.parked.front() == Some(ParkedRange::single(position)) {
                Arc::make_mut(entry).parked.pop_front();
            }
        }
        self.remove_empty();
    }

    /// The next released events, which are still in the queue.
    pub(crate) fn next_released(&self) -> Option<(StreamName, ParkedRange)> {
        let entry = self.entries.iter().find(|entry| entry.dead_letter.is_none())?;
        Some((entry.stream.clone(), entry.parked.front()?))
    }

    /// The entry that parks the events of `stream`. There is at most one.
    pub(crate) fn blocking(&mut self, stream: &StreamName) -> Option<&mut StreamEntry> {
        self.entries.iter_mut().find(|it| it.parks && it.stream == *stream).map(Arc::make_mut)
    }

    fn remove_empty(&mut self) {
        self.entries.retain(|entry| entry.dead_letter.is_some() || entry.parked.count() > 0);
    }
}

#[cfg(test)]
mod tests {
    use catga_core::Offset;

    use super::*;

    fn one(offset: u64) -> ParkedRange {
        ParkedRange::single(at(offset))
    }

    fn at(offset: u64) -> EventPosition {
        EventPosition { offset: Offset(offset), index: 0 }
    }

    fn failed(offset: u64) -> FailedEvent {
        FailedEvent {
            position: at(offset),
            event_name: "e".to_owned(),
            attempts: 3,
            last_error: "no".to_owned(),
            at: Timestamp::default(),
            attempts_left: 0,
            is_deferred: false,
            is_doubtful: false,
        }
    }

    fn stream(name: &str) -> StreamName {
        StreamName::new("s", name)
    }

    #[test]
    fn parked_events_are_released_in_order_and_parked_again_after_a_failure() {
        let mut queue = DeadLetterQueue::default();
        let a = stream("a");
        queue.fail(&a, true, failed(1));
        assert!(queue.blocks(&a) && !queue.blocks(&stream("b")));
        for offset in [4, 6, 9] {
            queue.park(&a, one(offset));
        }
        assert_eq!((queue.dead_letters(), queue.parked(), queue.next_released()), (1, 3, None));
        queue.remove(at(1));
        assert_eq!(queue.next_released(), Some((a.clone(), one(4))));
        assert!(queue.blocks(&a), "new events wait behind the released ones");
        queue.remove(at(4));
        queue.fail(&a, true, failed(6));
        assert_eq!((queue.dead_letters(), queue.parked(), queue.next_released()), (1, 1, None));
        queue.remove(at(6));
        queue.remove(at(9));
        assert_eq!(queue, DeadLetterQueue::default());
    }

    #[test]
    fn a_stream_that_does_not_park_can_have_several_dead_letters() {
        let mut queue = DeadLetterQueue::default();
        let a = stream("a");
        queue.fail(&a, false, failed(1));
        queue.fail(&a, false, failed(2));
        assert!(!queue.blocks(&a));
        queue.remove(at(1));
        assert_eq!(queue.get(at(1)), None);
        queue.fail(&a, false, FailedEvent { attempts: 6, ..failed(2) });
        assert_eq!(queue.get(at(2)).expect("a dead letter").attempts, 6);
        // The subscriber parks from now on.
        queue.fail(&a, true, failed(3));
        queue.park(&a, one(4));
        queue.remove(at(2));
        assert_eq!((queue.dead_letters(), queue.parked()), (1, 1));
    }

    #[test]
    fn an_inherited_dead_letter_parks_the_later_one_of_its_stream() {
        let mut former = DeadLetterQueue::default();
        let mut queue = DeadLetterQueue::default();
        let a = stream("a");
        former.fail(&a, true, failed(1));
        former.park(&a, one(2));
        queue.fail(&a, true, failed(5));
        queue.park(&a, one(7));
        queue.inherit(former);
        queue.park(&a, one(3));
        assert_eq!(queue.failed().collect::<Vec<_>>(), [&failed(1)]);
        assert_eq!(Vec::from_iter(queue.entries[0].parked.iter()), [2, 3, 5, 7].map(one));
    }

    #[test]
    fn a_queue_is_full_at_each_of_its_limits() {
        let mut queue = DeadLetterQueue::default();
        queue.fail(&stream("a"), true, failed(1));
        assert!(queue.is_full(1) && !queue.is_full(2));
        let mut long_name = DeadLetterQueue::default();
        long_name.fail(&stream(&"x".repeat(NAMES_BYTES_MAX)), false, failed(1));
        assert!(long_name.is_full(2));
    }
}

use std::collections::VecDeque;

use catga_core::{StreamName, Timestamp};

use super::cursor::EventPosition;

/// The maximum total size of the stream names in a queue, which is stored in one record.
const NAMES_BYTES_MAX: usize = 256 << 10;

/// The dead letters of one subscriber and the events parked behind them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeadLetterQueue {
    /// In the order in which the events failed.
    pub(super) entries: Vec<StreamEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StreamEntry {
    pub(super) stream: StreamName,
    /// True if later events of the stream are parked behind the dead letter.
    pub(super) parks: bool,
    /// None once it was retried with success or discarded: the parked events are delivered next.
    pub(super) dead_letter: Option<FailedEvent>,
    pub(super) parked: VecDeque<EventPosition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FailedEvent {
    pub(super) position: EventPosition,
    pub(super) event_name: String,
    pub(super) attempts: u32,
    pub(super) last_error: String,
    /// The wall time of the last attempt.
    pub(super) at: Timestamp,
    /// The attempts that the owner still makes, between the events of other streams.
    pub(super) attempts_left: u32,
    /// True until it has used up its first attempts. Only then is it a dead letter to operators.
    pub(super) is_deferred: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DeadLetterLimits {
    pub(super) dead_letters: usize,
    pub(super) parked: usize,
}

impl DeadLetterQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn dead_letters(&self) -> usize {
        self.failed().filter(|event| !event.is_deferred).count()
    }

    /// The dead letters and the deferred events, oldest first.
    pub(super) fn failed(&self) -> impl DoubleEndedIterator<Item = &FailedEvent> {
        self.entries.iter().filter_map(|entry| entry.dead_letter.as_ref())
    }

    pub(super) fn parked(&self) -> usize {
        self.entries.iter().map(|entry| entry.parked.len()).sum()
    }

    /// Returns why the queue is full; none if it has room for one more event.
    pub(super) fn full_reason(&self, limits: DeadLetterLimits) -> Option<String> {
        let names: usize = self.entries.iter().map(|entry| entry.stream.as_str().len()).sum();
        let (entries, parked) = (self.entries.len(), self.parked());
        if entries >= limits.dead_letters || names >= NAMES_BYTES_MAX {
            Some(format!("it has {entries} dead letters; retry or discard some"))
        } else if parked >= limits.parked {
            Some(format!("{parked} events wait behind its dead letters; retry or discard some"))
        } else {
            None
        }
    }

    /// True if events of `stream` must be parked.
    pub(super) fn blocks(&self, stream: &StreamName) -> bool {
        self.entries.iter().any(|entry| entry.parks && entry.stream == *stream)
    }

    pub(super) fn park(&mut self, stream: &StreamName, position: EventPosition) {
        if let Some(entry) = self.blocking(stream) {
            // After a handover, earlier events may arrive after later ones.
            entry.parked.insert(entry.parked.partition_point(|it| *it < position), position);
        }
    }

    /// Makes `event` a dead letter. If it `parks`, the parked events of the stream stay parked behind it.
    pub(super) fn dead_letter(&mut self, stream: &StreamName, parks: bool, event: FailedEvent) {
        match self.blocking(stream) {
            Some(released) if parks && released.dead_letter.is_none() => {
                released.dead_letter = Some(event)
            }
            _ => self.entries.push(StreamEntry {
                stream: stream.clone(),
                parks,
                dead_letter: Some(event),
                parked: VecDeque::new(),
            }),
        }
    }

    pub(super) fn get(&self, position: EventPosition) -> Option<&FailedEvent> {
        self.failed().find(|event| event.position == position)
    }

    pub(super) fn get_mut(&mut self, position: EventPosition) -> Option<&mut FailedEvent> {
        let mut events = self.entries.iter_mut().filter_map(|entry| entry.dead_letter.as_mut());
        events.find(|event| event.position == position)
    }

    /// Makes the deferred event at `position` a dead letter. Unless it `parks`, that releases the events behind it.
    pub(super) fn give_up(&mut self, position: EventPosition, parks: bool) {
        let has_it = |entry: &&mut StreamEntry| {
            entry.dead_letter.as_ref().is_some_and(|event| event.position == position)
        };
        let Some(entry) = self.entries.iter_mut().find(has_it) else { return };
        let event = entry.dead_letter.take();
        let event = event.map(|event| FailedEvent { is_deferred: false, ..event });
        if parks {
            entry.dead_letter = event;
            return;
        }
        let (stream, parked) = (entry.stream.clone(), VecDeque::new());
        self.entries.push(StreamEntry { stream, parks, dead_letter: event, parked });
        self.remove_empty();
    }

    /// Adds the events of a predecessor's queue, except those that this subscriber has `processed`.
    pub(super) fn inherit(&mut self, former: &Self, processed: impl Fn(EventPosition) -> bool) {
        let is_new = |it| {
            !processed(it)
                && self.get(it).is_none()
                && !self.entries.iter().any(|entry| entry.parked.contains(&it))
        };
        let mut inherited = former.clone();
        for entry in &mut inherited.entries {
            entry.dead_letter.take_if(|event| !is_new(event.position));
            entry.parked.retain(|position| is_new(*position));
        }
        inherited.remove_empty();
        for own in std::mem::take(&mut self.entries) {
            if !own.parks || !inherited.blocks(&own.stream) {
                inherited.entries.push(own);
                continue;
            }
            // One entry parks a stream, so the later dead letter waits behind the earlier one.
            for position in own.dead_letter.map(|it| it.position).into_iter().chain(own.parked) {
                inherited.park(&own.stream, position);
            }
        }
        *self = inherited;
    }

    /// Removes the dead letter at `position` and releases the events parked behind it.
    pub(super) fn remove(&mut self, position: EventPosition) {
        for entry in &mut self.entries {
            entry.dead_letter.take_if(|event| event.position == position);
        }
        self.remove_empty();
    }

    /// The next released event, which is still in the queue.
    pub(super) fn next_released(&self) -> Option<(StreamName, EventPosition)> {
        let entry = self.entries.iter().find(|entry| entry.dead_letter.is_none())?;
        Some((entry.stream.clone(), *entry.parked.front()?))
    }

    /// Removes the next released event of `stream`.
    pub(super) fn pop_released(&mut self, stream: &StreamName) {
        if let Some(entry) = self.blocking(stream).filter(|entry| entry.dead_letter.is_none()) {
            entry.parked.pop_front();
        }
        self.remove_empty();
    }

    /// The entry that parks the events of `stream`. There is at most one.
    fn blocking(&mut self, stream: &StreamName) -> Option<&mut StreamEntry> {
        self.entries.iter_mut().find(|entry| entry.parks && entry.stream == *stream)
    }

    fn remove_empty(&mut self) {
        self.entries.retain(|entry| entry.dead_letter.is_some() || !entry.parked.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use catga_core::Offset;

    use super::*;

    const LIMITS: DeadLetterLimits = DeadLetterLimits { dead_letters: 3, parked: 4 };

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
        }
    }

    fn stream(name: &str) -> StreamName {
        StreamName::new("s", name)
    }

    #[test]
    fn parked_events_are_released_in_order_and_parked_again_after_a_failure() {
        let (mut queue, a) = (DeadLetterQueue::default(), stream("a"));
        queue.dead_letter(&a, true, failed(1));
        assert!(queue.blocks(&a) && !queue.blocks(&stream("b")));
        for offset in [4, 6, 9] {
            queue.park(&a, at(offset));
        }
        assert_eq!((queue.dead_letters(), queue.parked(), queue.next_released()), (1, 3, None));
        queue.remove(at(1));
        assert_eq!(queue.next_released(), Some((a.clone(), at(4))));
        assert!(queue.blocks(&a), "new events wait behind the released ones");
        queue.pop_released(&a);
        queue.pop_released(&a);
        queue.dead_letter(&a, true, failed(6));
        assert_eq!((queue.dead_letters(), queue.parked(), queue.next_released()), (1, 1, None));
        queue.remove(at(6));
        queue.pop_released(&a);
        assert_eq!(queue, DeadLetterQueue::default());
    }

    #[test]
    fn a_stream_that_does_not_park_can_have_several_dead_letters() {
        let (mut queue, a) = (DeadLetterQueue::default(), stream("a"));
        queue.dead_letter(&a, false, failed(1));
        queue.dead_letter(&a, false, failed(2));
        assert!(!queue.blocks(&a));
        queue.remove(at(1));
        assert_eq!(queue.get(at(1)), None);
        queue.get_mut(at(2)).expect("a dead letter").attempts = 6;
        assert_eq!(queue.get(at(2)).expect("a dead letter").attempts, 6);
        // The subscriber parks from now on.
        queue.dead_letter(&a, true, failed(3));
        queue.park(&a, at(4));
        queue.remove(at(2));
        assert_eq!((queue.dead_letters(), queue.parked()), (1, 1));
    }

    #[test]
    fn an_inherited_dead_letter_parks_the_later_one_of_its_stream() {
        let (mut former, mut queue, a) =
            (DeadLetterQueue::default(), DeadLetterQueue::default(), stream("a"));
        former.dead_letter(&a, true, failed(1));
        [2, 5].into_iter().for_each(|offset| former.park(&a, at(offset)));
        former.dead_letter(&stream("b"), true, failed(6));
        queue.dead_letter(&a, true, failed(5));
        queue.park(&a, at(7));
        queue.inherit(&former, |position| position > at(4));
        queue.park(&a, at(3));
        assert_eq!(queue.failed().collect::<Vec<_>>(), [&failed(1)]);
        assert_eq!(queue.entries[0].parked, [2, 3, 5, 7].map(at));
    }

    #[test]
    fn a_queue_is_full_at_each_of_its_limits() {
        let mut queue = DeadLetterQueue::default();
        queue.dead_letter(&stream("a"), true, failed(1));
        for offset in 2..6 {
            assert_eq!(queue.full_reason(LIMITS), None);
            queue.park(&stream("a"), at(offset));
        }
        assert!(queue.full_reason(LIMITS).expect("full").contains("4 events wait"));
        queue.remove(at(1));
        queue.pop_released(&stream("a"));
        assert_eq!(queue.full_reason(LIMITS), None);
        queue.dead_letter(&stream("b"), false, failed(7));
        queue.dead_letter(&stream("c"), false, failed(8));
        assert!(queue.full_reason(LIMITS).expect("full").contains("3 dead letters"));
        let mut long_name = DeadLetterQueue::default();
        long_name.dead_letter(&stream(&"x".repeat(NAMES_BYTES_MAX)), false, failed(1));
        assert!(long_name.full_reason(LIMITS).is_some());
    }
}

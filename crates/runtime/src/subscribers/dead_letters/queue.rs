//! The queue of one subscriber: its failed events, and the later events of their streams, which are *parked* behind
//! them.
//!
//! A failed event is *deferred* while it is retried automatically, and then becomes a *dead letter*. Once it is
//! delivered or discarded, the events behind it are *released* for delivery.
//!
//! # Entries
//!
//! An event that fails gets a [`StreamEntry`]. If that entry parks the later events of its stream, it has these states:
//!
//! | state     | what happens                                                | next state |
//! |-----------|-------------------------------------------------------------|------------|
//! | failed    | the event fails again, or a later event is parked           | failed     |
//! | failed    | the event is delivered or discarded, and events are parked  | releasing  |
//! | failed    | the event is delivered or discarded, and no event is parked | removed    |
//! | releasing | a released event is delivered, or a new event is parked     | releasing  |
//! | releasing | a released event fails                                      | failed     |
//! | releasing | the last released event is delivered                        | removed    |
//!
//! # Outages
//!
//! An event may fail because it is bad, or because a system that the subscriber calls is down. Only a success of
//! another delivery tells these cases apart. So an event is *doubtful* from its first failure until any delivery
//! succeeds, and doubtful events in three streams count as an *outage*.
//!
//! During an outage the doubtful events are retried even without attempts left. Events still become dead letters until
//! three streams have one, which is enough to alert operators. Further events stay deferred instead, for up to
//! `limits.retry_period`. New events are still attempted, so a few bad events never stop the other streams.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use catga_vocabulary::{RecordedEvent, StreamName, Timestamp};

use super::overflow::Overflow;
use super::parked::{Parked, ParkedRange};
use crate::base::error_texts::shortened;
use crate::base::retry_hints::RetryHints;
use crate::base::work_error::WorkError;
use crate::subscribers::cursors::cursor::EventPosition;

/// Doubtful events in this many streams count as an outage.
const OUTAGE_STREAMS: usize = 3;

/// The maximum total size of the stream names in a queue. The whole queue must fit into one record.
const NAMES_BYTES_MAX: usize = 256 << 10;

/// The failed events of one subscriber, and the events that are parked behind them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeadLetterQueue {
    /// In the order in which the events failed. A clone of the queue shares each entry until it changes that entry.
    pub(crate) entries: Vec<Arc<StreamEntry>>,
    /// The dead letters that have records of their own. They are not among the `entries`.
    pub(crate) overflows: Vec<Overflow>,
}

/// One failed event, and the later events of its stream that wait behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamEntry {
    pub(crate) stream: StreamName,
    /// True if later events of the stream are parked here. Each stream has at most one entry that parks.
    pub(crate) parks: bool,
    /// The failed event, which may still be deferred. `None` once it is delivered or discarded: the parked events are
    /// then *released*, and are delivered next.
    pub(crate) dead_letter: Option<FailedEvent>,
    pub(crate) parked: Parked,
}

/// A deferred event or a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedEvent {
    pub(crate) position: EventPosition,
    pub(crate) event_name: String,
    /// The number of attempts so far.
    pub(crate) attempts: u32,
    /// The text of the last error. It is only shown to operators, and decisions use `hints`.
    pub(crate) last_error: String,
    /// What the last error says about the next attempt.
    pub(crate) hints: RetryHints,
    /// The wall time of the last attempt.
    pub(crate) at: Timestamp,
    /// How many more attempts will be made automatically, between the events of other streams.
    pub(crate) attempts_left: u32,
    /// True until the event becomes a dead letter, normally by using up its first set of attempts. A retry that an
    /// operator requests later does not make it deferred again.
    pub(crate) is_deferred: bool,
    /// True if an outage may be the cause: the error is transient, and no delivery has succeeded since the event first
    /// failed.
    pub(crate) is_doubtful: bool,
}

/// A change of a queue.
///
/// The journal stores these changes, and each new owner applies them again. So [`DeadLetterQueue::apply`] must always
/// treat a stored change in the same way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueueChange {
    /// An event has failed, or failed again. If `parks` is true, later events of its stream wait behind it.
    Failed { stream: StreamName, parks: bool, event: FailedEvent },
    /// Parks a range of events. It replaces a range that begins at the same event.
    Parked { stream: StreamName, range: ParkedRange },
    /// A failed or a released event is delivered or discarded.
    Removed(EventPosition),
    /// Replaces the overflow with the same id, or removes it if it is empty.
    Overflow(Overflow),
}

impl FailedEvent {
    /// Creates a dead letter without attempts left.
    pub(crate) fn new(
        event: &RecordedEvent,
        attempts: u32,
        error: &WorkError,
        at: Timestamp,
    ) -> Self {
        Self {
            position: EventPosition::of(event),
            event_name: event.name.to_string(),
            attempts,
            last_error: shortened(&error.text),
            hints: error.hints,
            at,
            attempts_left: 0,
            is_deferred: false,
            is_doubtful: false,
        }
    }
}

impl StreamEntry {
    /// The position of the event whose turn is next: the failed one, or else the first parked one.
    fn first_position(&self) -> Option<EventPosition> {
        match &self.dead_letter {
            Some(failed) => Some(failed.position),
            None => self.parked.front().map(|range| range.first),
        }
    }

    /// Turns the failed event into a parked one, which gets new attempts in its turn.
    pub(crate) fn release(&mut self) {
        if let Some(failed) = self.dead_letter.take() {
            self.parked.put(ParkedRange::single(failed.position));
        }
    }

    /// True if the failed event of this entry is at `position`.
    pub(crate) fn has_failed(&self, position: EventPosition) -> bool {
        self.dead_letter.as_ref().is_some_and(|event| event.position == position)
    }

    fn blocks(&self, stream: &StreamName) -> bool {
        self.parks && self.stream == *stream
    }
}

impl DeadLetterQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.overflows.is_empty()
    }

    /// The number of dead letters in the overflows.
    pub(crate) fn overflowed(&self) -> usize {
        let counts = self.overflows.iter().map(|overflow| overflow.count);
        usize::try_from(counts.fold(0, u64::saturating_add)).unwrap_or(usize::MAX)
    }

    /// True if `failed` is the failure that makes its event a dead letter.
    pub(crate) fn makes_dead_letter(&self, failed: &FailedEvent) -> bool {
        !failed.is_deferred && self.get(failed.position).is_none_or(|before| before.is_deferred)
    }

    /// The dead letters and the deferred events, oldest first.
    pub(crate) fn failed(&self) -> impl DoubleEndedIterator<Item = &FailedEvent> {
        self.entries.iter().filter_map(|entry| entry.dead_letter.as_ref())
    }

    /// True if there is a dead letter or a deferred event. Released events do not count.
    pub(crate) fn has_failed_events(&self) -> bool {
        self.failed().next().is_some() || !self.overflows.is_empty()
    }

    /// The failed event at `position`.
    pub(crate) fn get(&self, position: EventPosition) -> Option<&FailedEvent> {
        self.failed().find(|event| event.position == position)
    }

    /// The number of dead letters among the entries. Deferred events do not count.
    pub(crate) fn dead_letters(&self) -> usize {
        self.failed().filter(|event| !event.is_deferred).count()
    }

    /// The number of parked events in all streams.
    pub(crate) fn parked(&self) -> usize {
        self.entries.iter().map(|entry| entry.parked.count()).sum()
    }

    /// True if some parked events are kept as a range, and not listed one by one.
    pub(crate) fn has_ranges(&self) -> bool {
        self.entries.iter().any(|entry| entry.parked.count() > entry.parked.iter().len())
    }

    /// True if there is no room for one more failed event.
    pub(crate) fn is_full(&self, entries_max: usize) -> bool {
        let name_bytes: usize = self.entries.iter().map(|entry| entry.stream.as_str().len()).sum();
        self.entries.len() >= entries_max || name_bytes >= NAMES_BYTES_MAX
    }

    /// True if the queue is so long that recording a change is much cheaper than recording the whole queue.
    pub(crate) fn is_long(&self) -> bool {
        self.entries.len() > 4 || self.parked() > 32 || !self.overflows.is_empty()
    }

    /// True if a system that the subscriber calls seems to be down. The doubtful events are then retried until a
    /// delivery succeeds.
    pub(crate) fn is_outage(&self) -> bool {
        self.is_true_in_several_streams(|event| event.is_doubtful)
    }

    /// True if an outage has made enough dead letters to alert operators. Further doubtful events then stay deferred.
    pub(crate) fn withholds_dead_letters(&self) -> bool {
        self.is_true_in_several_streams(|event| event.is_doubtful && !event.is_deferred)
    }

    /// True if at least [`OUTAGE_STREAMS`] different streams have a failed event that meets `condition`.
    fn is_true_in_several_streams(&self, condition: fn(&FailedEvent) -> bool) -> bool {
        let mut streams = BTreeSet::new();
        for entry in &self.entries {
            if entry.dead_letter.as_ref().is_some_and(condition) {
                streams.insert(&entry.stream);
                if streams.len() == OUTAGE_STREAMS {
                    return true;
                }
            }
        }
        false
    }

    /// True if new events of `stream` must be parked.
    pub(crate) fn blocks(&self, stream: &StreamName) -> bool {
        self.parked_of(stream).is_some()
    }

    /// The parked events of `stream`; `None` if the stream is not blocked.
    pub(crate) fn parked_of(&self, stream: &StreamName) -> Option<&Parked> {
        self.entries.iter().find(|entry| entry.blocks(stream)).map(|entry| &entry.parked)
    }

    /// Mutable access to the entry that parks the events of `stream`. There is at most one such entry.
    pub(crate) fn blocking(&mut self, stream: &StreamName) -> Option<&mut StreamEntry> {
        self.entries.iter_mut().find(|entry| entry.blocks(stream)).map(Arc::make_mut)
    }

    /// True if the event of `stream` at `position` has failed or is parked.
    pub(crate) fn contains(&self, stream: &StreamName, position: EventPosition) -> bool {
        let range = self.parked_of(stream).and_then(|parked| parked.at_or_before(position));
        range.is_some_and(|range| position <= range.last) || self.get(position).is_some()
    }

    /// The position of the failed event that blocks `stream`, if that event is later than `position`.
    pub(crate) fn failed_after(
        &self,
        stream: &StreamName,
        position: EventPosition,
    ) -> Option<EventPosition> {
        let entry = self.entries.iter().find(|entry| entry.blocks(stream))?;
        let failed = entry.dead_letter.as_ref()?;
        (failed.position > position).then_some(failed.position)
    }

    /// The first range of released events, and its stream. The events stay in the queue until they are delivered.
    pub(crate) fn next_released(&self) -> Option<(StreamName, ParkedRange)> {
        let entry = self.entries.iter().find(|entry| entry.dead_letter.is_none())?;
        Some((entry.stream.clone(), entry.parked.front()?))
    }

    pub(crate) fn apply(&mut self, change: QueueChange) {
        match change {
            QueueChange::Failed { stream, parks, event } => self.fail(&stream, parks, event),
            QueueChange::Parked { stream, range } => self.park(&stream, range),
            QueueChange::Removed(position) => self.remove(position),
            QueueChange::Overflow(overflow) => {
                self.overflows.retain(|other| other.id != overflow.id);
                if overflow.count > 0 {
                    self.overflows.push(overflow);
                }
            }
        }
    }

    /// Adds the failed `event` to the queue, or updates it there.
    fn fail(&mut self, stream: &StreamName, parks: bool, event: FailedEvent) {
        // An event that fails again keeps its entry, unless it no longer blocks its stream. That happens when a
        // deferred event becomes a dead letter under `on_failure = "pass"`.
        let existing = self.entries.iter_mut().find(|entry| entry.has_failed(event.position));
        if let Some(entry) = existing
            && (parks || !entry.parks)
        {
            Arc::make_mut(entry).dead_letter = Some(event);
            return;
        }

        // Remove the event from where it was, if anywhere. It was either the failed event of a blocking entry, or the
        // first of the released events.
        self.remove(event.position);

        match self.blocking(stream) {
            // A released event has failed, so the remaining released events wait behind it.
            Some(releasing) if parks && releasing.dead_letter.is_none() => {
                releasing.dead_letter = Some(event);
            }
            _ => self.entries.push(Arc::new(StreamEntry {
                stream: stream.clone(),
                parks,
                dead_letter: Some(event),
                parked: Parked::default(),
            })),
        }
    }

    fn park(&mut self, stream: &StreamName, range: ParkedRange) {
        if let Some(entry) = self.blocking(stream) {
            entry.parked.put(range);
        }
    }

    /// Removes the event at `position`, if it has failed or is the first parked event of its stream. Removing a failed
    /// event releases the events behind it.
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

    fn remove_empty(&mut self) {
        self.entries.retain(|entry| entry.dead_letter.is_some() || entry.parked.count() > 0);
    }

    /// Adds the queue of a predecessor: a renamed subscriber that an operator has handed over to this one, its
    /// successor. No event may be in both queues.
    pub(crate) fn inherit(&mut self, mut inherited: Self) {
        inherited.remove_empty();
        inherited.overflows.append(&mut self.overflows);
        for own in mem::take(&mut self.entries) {
            if !own.parks || !inherited.blocks(&own.stream) {
                inherited.entries.push(own);
                continue;
            }

            // Only one entry may park a stream. So the successor's failed event, which is the later one, is parked
            // behind that of the predecessor.
            if let Some(failed) = &own.dead_letter {
                inherited.park(&own.stream, ParkedRange::single(failed.position));
            }
            for range in own.parked.iter() {
                inherited.park(&own.stream, range);
            }
        }
        *self = inherited;
    }

    /// Adds the queue of an earlier subscriber that this one continues through `past_name`. If both queues block a
    /// stream, the entry with the earlier event stays, and all events of the other entry are parked in it.
    pub(crate) fn merge(&mut self, other: Self) {
        self.overflows.extend(other.overflows);
        for mut added in other.entries {
            let own = if added.parks { self.blocking(&added.stream) } else { None };
            let Some(earlier) = own else {
                self.entries.push(added);
                continue;
            };

            let later = Arc::make_mut(&mut added);
            if later.first_position() < earlier.first_position() {
                mem::swap(earlier, later);
            }
            later.release();
            for range in later.parked.iter() {
                earlier.parked.put(range);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Offset;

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
            hints: RetryHints::default(),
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

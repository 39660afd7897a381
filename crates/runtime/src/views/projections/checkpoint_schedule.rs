use std::time::Duration;

use catga_core::{Offset, RecordedEvent};

/// The number of effects or events, whichever is larger, after which a checkpoint is due. Folding them again takes
/// some hundredths of a second.
const STEPS: u64 = 10_000;

/// The least time between two checkpoints, for small and busy projections.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a checkpoint of a large state, as a multiple of its duration. Such a checkpoint restores, folds,
/// encodes and verifies the whole state, which takes about ten times as long as folding its events.
const REST_FACTOR: u32 = 20;

/// The longest such pause, since a disk that hangs makes a checkpoint slow too.
const REST_MAX: Duration = Duration::from_hours(1);

/// The bytes that are added for each effect, to account for the cost of scanning it.
const SKIPPED_BYTES: u64 = 32;

/// Decides when the next checkpoint of a projection is due: after [`STEPS`], once the folded events have as
/// many bytes as the last checkpoint, and not within [`MIN_INTERVAL`].
///
/// So writing checkpoints costs at most one byte for each byte of events, however large the state is. With
/// the [rest](REST_FACTOR) after each, they take at most a twentieth of a core.
#[derive(Debug, Default)]
pub(super) struct CheckpointSchedule {
    steps: u64,
    bytes: u64,
    /// The size of the last checkpoint.
    len: u64,
    /// The size of the checkpoint that this process has restored.
    len_at_start: u64,
    /// The bytes of events that this process had folded when the last checkpoint began.
    before: u64,
    /// The growth of the state for each byte of events; 1 until it is measured.
    growth: f64,
    not_before: Duration,
    /// Some until the last checkpoint has succeeded: it is repeated this long after `not_before`.
    retry: Option<Duration>,
    /// The offset of the last folded event.
    last_event: Offset,
}

impl CheckpointSchedule {
    /// `len` is the size of the last checkpoint, zero if there is none.
    pub(super) fn new(len: u64) -> Self {
        Self { len, len_at_start: len, growth: 1.0, ..Self::default() }
    }

    /// Counts the folded `events` of the next `effects` effects.
    pub(super) fn folded(&mut self, events: &[RecordedEvent], effects: u64) {
        let payloads: u64 = events.iter().map(|event| event.payload.len() as u64).sum();
        self.steps += effects.max(events.len() as u64);
        self.bytes += payloads + SKIPPED_BYTES * effects;
        if let Some(event) = events.last() {
            self.last_event = event.meta.position.offset;
        }
    }

    /// The time until a checkpoint is due; none while more events must be folded first.
    pub(super) fn wait(&self, now: Duration) -> Option<Duration> {
        let is_due = self.steps >= STEPS && self.bytes >= self.len;
        let pause = if is_due { Duration::ZERO } else { self.retry? };
        Some((self.not_before + pause).saturating_sub(now))
    }

    /// Makes a checkpoint due without further events, a `pause` after the least interval; none ends that.
    pub(super) fn set_retry(&mut self, pause: Option<Duration>) {
        self.retry = pause;
    }

    /// Notes that a checkpoint begins or is still being written. Returns the estimated size of its state.
    pub(super) fn begin(&mut self, now: Duration) -> u64 {
        let len = self.estimated_len();
        self.before += self.bytes;
        (self.steps, self.bytes) = (0, 0);
        self.not_before = now + MIN_INTERVAL;
        len
    }

    /// Notes that the checkpoint of a large state was written between `began` and `now`.
    pub(super) fn rest(&mut self, began: Duration, now: Duration) {
        let rest = now.saturating_sub(began).saturating_mul(REST_FACTOR).min(REST_MAX);
        self.not_before = self.not_before.max(now + rest);
    }

    /// The size of the last checkpoint.
    pub(super) fn saved_len(&self) -> u64 {
        self.len
    }

    /// Estimates the size of the state.
    fn estimated_len(&self) -> u64 {
        self.len.saturating_add((self.bytes as f64 * self.growth) as u64)
    }

    /// Notes that the state has `len` bytes.
    pub(super) fn saved(&mut self, len: u64) {
        self.len = len;
        if self.before > 0 {
            let grown = len.saturating_sub(self.len_at_start);
            self.growth = (grown as f64 / self.before as f64).min(1.0);
        }
    }

    /// Notes that the state could not be saved. The next attempt may fold all events again, so it waits until the
    /// folded bytes have doubled.
    pub(super) fn save_failed(&mut self) {
        self.len = self.len.max(self.before);
    }

    /// Notes that the last checkpoint is unreadable, so that the next one is made from the live state.
    pub(super) fn checkpoint_lost(&mut self) {
        (self.len, self.growth) = (0, 0.0);
    }

    /// True if a final checkpoint at `offset` would speed up the next start, compared to the one at `checkpointed`.
    pub(super) fn is_useful(&self, offset: Offset, checkpointed: Offset) -> bool {
        self.last_event > checkpointed || offset.0.saturating_sub(checkpointed.0) >= STEPS
    }
}

#[cfg(test)]
mod tests {
    use catga_core::{EventMeta, Position, StreamName, Timestamp};

    use super::*;

    fn event(offset: u64, len: usize) -> RecordedEvent {
        let position = Position { offset: Offset(offset), ..Position::default() };
        RecordedEvent {
            name: "e".into(),
            schema: 1,
            payload: vec![0; len].into(),
            tags: [].into(),
            meta: EventMeta::new(position, StreamName::new("s", "1"), offset, Timestamp::default()),
        }
    }

    #[test]
    fn a_checkpoint_is_due_by_count_size_and_time() {
        let mut schedule = CheckpointSchedule::new(0);
        schedule.folded(&[], STEPS - 1);
        assert_eq!(schedule.wait(MIN_INTERVAL), None);
        schedule.folded(&[event(10_000, 1)], 1);
        assert_eq!(schedule.wait(Duration::ZERO), Some(Duration::ZERO), "the first is due at once");
        schedule.begin(MIN_INTERVAL);
        schedule.saved(1 << 20);
        schedule.folded(&[], STEPS);
        assert_eq!(schedule.wait(MIN_INTERVAL), None, "it has more bytes than the events since");
        schedule.folded(&[event(20_001, 1 << 20)], 1);
        assert_eq!(schedule.wait(MIN_INTERVAL), Some(MIN_INTERVAL));
        assert_eq!(schedule.wait(MIN_INTERVAL * 3), Some(Duration::ZERO));
    }

    #[test]
    fn a_slow_checkpoint_delays_the_next_one() {
        let secs = Duration::from_secs;
        for (took, wait) in [(0, 10), (3, 60), (600, 3600)] {
            let mut schedule = CheckpointSchedule::new(0);
            schedule.begin(secs(100));
            schedule.rest(secs(100), secs(100 + took));
            schedule.folded(&[], STEPS);
            assert_eq!(schedule.wait(secs(100 + took)), Some(secs(wait)));
        }
    }

    #[test]
    fn the_estimated_size_grows_at_the_measured_rate() {
        let mut schedule = CheckpointSchedule::new(0);
        schedule.folded(&[event(1, 1 << 20)], 1);
        assert_eq!(schedule.estimated_len(), (1 << 20) + SKIPPED_BYTES, "no rate is measured yet");
        schedule.begin(Duration::ZERO);
        schedule.saved(1 << 19);
        assert_eq!(schedule.estimated_len(), 1 << 19);
        schedule.folded(&[event(2, 1 << 20)], 1);
        assert!(
            (999_000..1_049_000).contains(&schedule.estimated_len()),
            "half of it: {}",
            schedule.estimated_len()
        );
        schedule.begin(Duration::ZERO);
        schedule.saved(16);
        schedule.folded(&[event(3, 1 << 20)], 1);
        assert!(schedule.estimated_len() < 100, "a state that does not grow");
    }

    #[test]
    fn a_failed_save_is_retried_at_twice_the_size() {
        let mut schedule = CheckpointSchedule::new(0);
        schedule.folded(&[event(STEPS, 1 << 20)], STEPS);
        schedule.begin(Duration::ZERO);
        schedule.save_failed();
        schedule.folded(&[event(2 * STEPS, 1 << 19)], STEPS);
        assert_eq!(schedule.wait(MIN_INTERVAL), None);
        schedule.folded(&[event(3 * STEPS, 1 << 20)], STEPS);
        assert_eq!(schedule.wait(MIN_INTERVAL), Some(Duration::ZERO));
    }

    #[test]
    fn each_event_of_an_effect_counts() {
        let mut schedule = CheckpointSchedule::new(0);
        let events: Vec<_> = (0..STEPS).map(|_| event(1, 0)).collect();
        schedule.folded(&events, 1);
        assert_eq!(schedule.wait(Duration::ZERO), Some(Duration::ZERO));
    }

    #[test]
    fn a_last_checkpoint_is_useful_after_an_event_or_many_effects() {
        let mut schedule = CheckpointSchedule::new(0);
        assert!(!schedule.is_useful(Offset(8), Offset(0)), "a few effects without events");
        assert!(schedule.is_useful(Offset(STEPS), Offset(0)));
        schedule.folded(&[event(3, 0)], 3);
        assert!(schedule.is_useful(Offset(3), Offset(2)));
        assert!(!schedule.is_useful(Offset(8), Offset(3)));
    }
}

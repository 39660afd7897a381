//! Decides when the next checkpoint of a projection is due, and estimates the size of its state.
//!
//! A checkpoint is due once all of the following are true, counting from the last checkpoint:
//! - At least [`STEPS`] effects, or that many events, have been folded.
//! - The folded events add up to at least as many bytes as the last checkpoint. So checkpoints write at most one byte
//!   for each byte of events, however large the state is.
//! - [`MIN_INTERVAL`] has passed.
//! - For a large state, an extra pause after the last checkpoint, the [*rest*](REST_FACTOR), has ended. So checkpoints
//!   take at most a twentieth of a core.
//!
//! A checkpoint that has failed can be [repeated](CheckpointSchedule::set_retry) without further events.

use std::time::Duration;

use catga_vocabulary::{Offset, RecordedEvent};

/// How many effects or events must be folded between two checkpoints. Each page of the journal adds its effects or its
/// events, whichever are more. Folding this many again after a crash takes some hundredths of a second.
const STEPS: u64 = 10_000;

/// The minimum time between two checkpoints. It matters for projections that are small and busy.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

/// The rest after a checkpoint of a large state, as a multiple of the time that the checkpoint took.
///
/// Such a checkpoint restores a copy of the state, folds the new events into it, encodes it and verifies the result.
/// That takes about ten times as long as the folding alone.
const REST_FACTOR: u32 = 20;

/// The longest rest. It is bounded, since a checkpoint may have been slow only because the disk hung.
const REST_MAX: Duration = Duration::from_hours(1);

/// Each effect adds this many bytes to the count, on top of its events' payloads. A starting node must scan even the
/// effects that have no event for the projection.
const BYTES_PER_EFFECT: u64 = 32;

/// Counts what one projection has folded since its last checkpoint.
#[derive(Debug, Default)]
pub(super) struct CheckpointSchedule {
    /// The effects or events that were folded since the last checkpoint began.
    new_steps: u64,
    /// The bytes of the events that were folded since the last checkpoint began.
    new_event_bytes: u64,
    /// The bytes of the events that this process had folded before the last checkpoint began.
    earlier_event_bytes: u64,
    /// The size of the last checkpoint. After a failure, `note_encoding_failed` and `note_checkpoint_lost` overwrite it
    /// to change when and how the next attempt is made.
    state_bytes: u64,
    /// The size of the checkpoint that this process has restored.
    state_bytes_at_start: u64,
    /// The bytes by which the state grows for each byte of events. It is 1 until it is measured.
    growth: f64,
    /// The earliest time for the next checkpoint.
    not_before: Duration,
    /// Set while a retry is pending: a checkpoint is then due this long after `not_before`, even without new events.
    retry_pause: Option<Duration>,
    /// The offset of the last folded event.
    last_event: Offset,
}

impl CheckpointSchedule {
    /// `state_bytes` is the size of the restored checkpoint, or zero if there is none.
    pub(super) fn new(state_bytes: u64) -> Self {
        Self { state_bytes, state_bytes_at_start: state_bytes, growth: 1.0, ..Self::default() }
    }

    /// Counts one page of the journal. `effects` is the number of all effects that the page spans, and `events` are the
    /// page's events that this projection folds.
    pub(super) fn note_folded(&mut self, events: &[RecordedEvent], effects: u64) {
        let payload_bytes: u64 = events.iter().map(|event| event.payload.len() as u64).sum();
        self.new_steps += effects.max(events.len() as u64);
        self.new_event_bytes += payload_bytes + BYTES_PER_EFFECT * effects;
        if let Some(event) = events.last() {
            self.last_event = event.meta.position.offset;
        }
    }

    /// The time until a checkpoint is due; `None` while more events must be folded first.
    pub(super) fn time_until_due(&self, now: Duration) -> Option<Duration> {
        let has_folded_enough = self.new_steps >= STEPS && self.new_event_bytes >= self.state_bytes;
        let pause = if has_folded_enough { Duration::ZERO } else { self.retry_pause? };
        Some((self.not_before + pause).saturating_sub(now))
    }

    /// Makes a checkpoint due even without further events, `pause` after the earliest time for the next checkpoint.
    /// `None` cancels such a retry.
    pub(super) fn set_retry(&mut self, pause: Option<Duration>) {
        self.retry_pause = pause;
    }

    /// Restarts the counts when a checkpoint is due, even if the caller then skips it because the previous one is still
    /// being written. Returns the estimated size of the current state.
    pub(super) fn begin(&mut self, now: Duration) -> u64 {
        let estimated_bytes = self.estimated_bytes();
        self.earlier_event_bytes += self.new_event_bytes;
        self.new_steps = 0;
        self.new_event_bytes = 0;
        self.not_before = now + MIN_INTERVAL;
        estimated_bytes
    }

    /// Begins the [rest](REST_FACTOR) after a checkpoint of a large state, which was written between `began` and `now`.
    pub(super) fn rest(&mut self, began: Duration, now: Duration) {
        let took = now.saturating_sub(began);
        let rest = took.saturating_mul(REST_FACTOR).min(REST_MAX);
        self.not_before = self.not_before.max(now + rest);
    }

    /// The size of the last checkpoint.
    pub(super) fn state_bytes(&self) -> u64 {
        self.state_bytes
    }

    /// Estimates the size of the current state without encoding it.
    fn estimated_bytes(&self) -> u64 {
        let grown_bytes = (self.new_event_bytes as f64 * self.growth) as u64;
        self.state_bytes.saturating_add(grown_bytes)
    }

    /// Notes the size of the state that was just encoded, and measures its growth since the start of the process.
    pub(super) fn note_encoded(&mut self, state_bytes: u64) {
        self.state_bytes = state_bytes;
        if self.earlier_event_bytes > 0 {
            let grown_bytes = state_bytes.saturating_sub(self.state_bytes_at_start);
            self.growth = (grown_bytes as f64 / self.earlier_event_bytes as f64).min(1.0);
        }
    }

    /// Notes that the state could not be encoded, and delays the next attempt until the total bytes of folded events
    /// have doubled. An attempt is costly: without a checkpoint to start from, it may have to fold all events again.
    pub(super) fn note_encoding_failed(&mut self) {
        self.state_bytes = self.state_bytes.max(self.earlier_event_bytes);
    }

    /// Notes that the last checkpoint cannot be restored. This sets the estimated size to zero, so that the state
    /// counts as small. The next checkpoint is then made from the state that the program reads, instead of starting
    /// from the last checkpoint.
    pub(super) fn note_checkpoint_lost(&mut self) {
        self.state_bytes = 0;
        self.growth = 0.0;
    }

    /// True if a final checkpoint at `offset` would speed up the next start, compared to the one at `checkpointed`.
    pub(super) fn is_final_useful(&self, offset: Offset, checkpointed: Offset) -> bool {
        self.last_event > checkpointed || offset.0.saturating_sub(checkpointed.0) >= STEPS
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::{EventMeta, Position, StreamName, Timestamp};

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
        schedule.note_folded(&[], STEPS - 1);
        assert_eq!(schedule.time_until_due(MIN_INTERVAL), None);
        schedule.note_folded(&[event(10_000, 1)], 1);
        assert_eq!(
            schedule.time_until_due(Duration::ZERO),
            Some(Duration::ZERO),
            "the first is due at once"
        );
        schedule.begin(MIN_INTERVAL);
        schedule.note_encoded(1 << 20);
        schedule.note_folded(&[], STEPS);
        assert_eq!(
            schedule.time_until_due(MIN_INTERVAL),
            None,
            "it has more bytes than the events since"
        );
        schedule.note_folded(&[event(20_001, 1 << 20)], 1);
        assert_eq!(schedule.time_until_due(MIN_INTERVAL), Some(MIN_INTERVAL));
        assert_eq!(schedule.time_until_due(MIN_INTERVAL * 3), Some(Duration::ZERO));
    }

    #[test]
    fn a_slow_checkpoint_delays_the_next_one() {
        let secs = Duration::from_secs;
        for (took, wait) in [(0, 10), (3, 60), (600, 3600)] {
            let mut schedule = CheckpointSchedule::new(0);
            schedule.begin(secs(100));
            schedule.rest(secs(100), secs(100 + took));
            schedule.note_folded(&[], STEPS);
            assert_eq!(schedule.time_until_due(secs(100 + took)), Some(secs(wait)));
        }
    }

    #[test]
    fn the_estimated_size_grows_at_the_measured_rate() {
        let mut schedule = CheckpointSchedule::new(0);
        schedule.note_folded(&[event(1, 1 << 20)], 1);
        assert_eq!(
            schedule.estimated_bytes(),
            (1 << 20) + BYTES_PER_EFFECT,
            "no rate is measured yet"
        );
        schedule.begin(Duration::ZERO);
        schedule.note_encoded(1 << 19);
        assert_eq!(schedule.estimated_bytes(), 1 << 19);
        schedule.note_folded(&[event(2, 1 << 20)], 1);
        assert!(
            (999_000..1_049_000).contains(&schedule.estimated_bytes()),
            "half of it: {}",
            schedule.estimated_bytes()
        );
        schedule.begin(Duration::ZERO);
        schedule.note_encoded(16);
        schedule.note_folded(&[event(3, 1 << 20)], 1);
        assert!(schedule.estimated_bytes() < 100, "a state that does not grow");
    }

    #[test]
    fn a_failed_save_is_retried_at_twice_the_size() {
        let mut schedule = CheckpointSchedule::new(0);
        schedule.note_folded(&[event(STEPS, 1 << 20)], STEPS);
        schedule.begin(Duration::ZERO);
        schedule.note_encoding_failed();
        schedule.note_folded(&[event(2 * STEPS, 1 << 19)], STEPS);
        assert_eq!(schedule.time_until_due(MIN_INTERVAL), None);
        schedule.note_folded(&[event(3 * STEPS, 1 << 20)], STEPS);
        assert_eq!(schedule.time_until_due(MIN_INTERVAL), Some(Duration::ZERO));
    }

    #[test]
    fn each_event_of_an_effect_counts() {
        let mut schedule = CheckpointSchedule::new(0);
        let events: Vec<_> = (0..STEPS).map(|_| event(1, 0)).collect();
        schedule.note_folded(&events, 1);
        assert_eq!(schedule.time_until_due(Duration::ZERO), Some(Duration::ZERO));
    }

    #[test]
    fn a_last_checkpoint_is_useful_after_an_event_or_many_effects() {
        let mut schedule = CheckpointSchedule::new(0);
        assert!(!schedule.is_final_useful(Offset(8), Offset(0)), "a few effects without events");
        assert!(schedule.is_final_useful(Offset(STEPS), Offset(0)));
        schedule.note_folded(&[event(3, 0)], 3);
        assert!(schedule.is_final_useful(Offset(3), Offset(2)));
        assert!(!schedule.is_final_useful(Offset(8), Offset(3)));
    }
}

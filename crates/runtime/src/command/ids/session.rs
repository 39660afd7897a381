//! Generates the message ids of a session, and tracks which of them may still be retried. Also notices when the journal
//! has closed the session.
//!
//! The engine remembers each recorded id to recognize retries, and must be told when it may forget one. So effects
//! carry the *low-water mark* of their session: the engine may forget all ids below the mark, except the *kept* ids
//! that the effect lists. An id is kept if its command ended with an unknown outcome, so that the caller may still
//! retry it. The mark trails the lowest id in flight by [`RETRYABLE_IDS`].
//!
//! | state of an id | event | next state |
//! |---|---|---|
//! | in flight | the caller gets the outcome | done |
//! | in flight | the command ends with an unknown outcome | kept |
//! | kept | a day passes, or [`KEPT_MAX`] or [`HELD_BACK_MAX`] is exceeded | done |
//! | done | the low-water mark has passed the id | forgotten: a retry gets `Expired` |
//!
//! The leader closes the session of a removed node, with its message ids, after 10 s.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use catga_vocabulary::{MessageId, SessionId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How long a command with an unknown outcome can be retried under its id.
const UNKNOWN_KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// The maximum number of kept ids. Beyond this number the oldest id is dropped, and its retry gets `Expired`.
pub(crate) const KEPT_MAX: usize = 1024;

/// The number of recent ids that can be retried even after their answer, since an answer may get lost on its way to
/// the caller.
const RETRYABLE_IDS: u64 = 65_536;

/// While ids are kept, only one effect in this many raises the low-water mark. Raising the mark means listing the kept
/// ids, and doing that every time would make all effects large.
const RAISE_INTERVAL: u64 = 1024;

/// How many ids the engine's low-water mark may lag behind the session's mark.
///
/// The engine has room for a limited number of kept ids, and its mark stops at the first that does not fit. The lag
/// costs memory: the engine remembers every id above its mark, at 24 bytes each. Beyond this limit, the session gives
/// up the kept id at which the mark has stopped.
const HELD_BACK_MAX: u64 = 1 << 20;

/// The session of this process in the journal. It generates message ids, and knows which of them may still be retried.
#[derive(Debug)]
pub(crate) struct Session {
    /// The [`SessionId`]. [`replace`](Self::replace) writes it last and while `ids` is locked, so a reader that sees
    /// the new id also sees the other fields of the new session.
    id: AtomicU64,
    ids: Mutex<Ids>,
    /// A copy of [`Ids::lowest`] that can be read without the lock.
    lowest: AtomicU64,
    /// The length of [`Ids::kept`], copied here so that it can be read without the lock. It is written before `lowest`,
    /// so a reader that sees the low-water mark pass a kept id also sees that ids are kept.
    kept_count: AtomicUsize,
    /// The sequence of the last effect that raised the low-water mark while ids were kept.
    raised_by: AtomicU64,
    /// Notified when the journal has closed the session.
    closed: Notify,
}

/// The state of each id of a session. An id is represented by its sequence number.
#[derive(Debug)]
struct Ids {
    /// The lowest sequence in flight, or the next sequence if none is in flight. All lower ones are done or kept.
    lowest: u64,
    /// For each generated sequence from `lowest` on, whether its command has ended.
    done: VecDeque<bool>,
    /// The sequences with an unknown outcome, each with the time until which it can be retried.
    kept: BTreeMap<u64, Duration>,
    /// True if the journal has closed the session, or has never opened it.
    closed: bool,
}

/// The acknowledgements that an effect carries for its session. They tell the engine which ids will never be retried,
/// so that it can forget them. The default value acknowledges nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionAcks {
    /// The engine may forget all sequences below this one, except `kept`.
    pub(crate) low_water: u64,
    /// The sequences below `low_water` that may still be retried.
    pub(crate) kept: Vec<u64>,
}

impl Session {
    pub(crate) fn new(id: SessionId) -> Self {
        Self {
            id: AtomicU64::new(id.0),
            ids: Mutex::new(Ids::new()),
            lowest: AtomicU64::new(1),
            kept_count: AtomicUsize::new(0),
            raised_by: AtomicU64::new(0),
            closed: Notify::new(),
        }
    }

    /// A placeholder for the session that a full journal could not open. It generates no usable ids until it is
    /// [replaced](Self::replace).
    pub(crate) fn unopened() -> Self {
        let session = Self::new(SessionId::default());
        session.ids.lock().closed = true;
        session
    }

    /// True once the journal has opened a session for this process, even if it has closed that session since.
    pub(crate) fn was_opened(&self) -> bool {
        self.id() != SessionId::default()
    }

    pub(crate) fn id(&self) -> SessionId {
        SessionId(self.id.load(Ordering::Acquire))
    }

    /// Continues as the new session `id`. The ids of the closed session can no longer be retried.
    pub(crate) fn replace(&self, id: SessionId) {
        let mut ids = self.ids.lock();
        *ids = Ids::new();
        self.kept_count.store(0, Ordering::Relaxed);
        self.raised_by.store(0, Ordering::Relaxed);
        self.lowest.store(1, Ordering::Relaxed);
        self.id.store(id.0, Ordering::Release);
    }

    /// Notes that the journal does not know `id`.
    ///
    /// The journal may forget an id below the low-water mark at any time. If it does not know a later id of this
    /// session, it has closed the session.
    pub(crate) fn id_unknown(&self, id: MessageId) {
        let mut ids = self.ids.lock();
        if id.session == self.id() && id.sequence >= low_water(ids.lowest) {
            ids.closed = true;
            self.closed.notify_one();
        }
    }

    /// Waits until the journal has closed the session. From then on it returns at once, until the session is replaced.
    pub(crate) async fn closed(&self) {
        while !self.ids.lock().closed {
            self.closed.notified().await;
        }
    }

    /// Generates an id. The id is in flight until it is passed to [`finish`](Self::finish) or [`keep`](Self::keep).
    pub(crate) fn next_id(&self) -> MessageId {
        let mut ids = self.ids.lock();
        let sequence = ids.lowest + ids.done.len() as u64;
        ids.done.push_back(false);
        MessageId::new(self.id(), sequence)
    }

    /// The acknowledgements for the effect with `id`.
    ///
    /// `now_and_engine_mark` returns the current time and the engine's low-water mark for this session. It is called
    /// only in the rare case that the effect must list kept ids.
    pub(crate) fn acks(
        &self,
        id: MessageId,
        now_and_engine_mark: impl FnOnce() -> (Duration, Option<u64>),
    ) -> SessionAcks {
        // A caller may retry an id of another session, for which this session cannot acknowledge anything.
        if id.session != self.id() {
            return SessionAcks::default();
        }

        // Usually no id is kept, and no lock is needed.
        let lowest = self.lowest.load(Ordering::Acquire);
        if self.kept_count.load(Ordering::Relaxed) == 0 {
            return SessionAcks { low_water: low_water(lowest), kept: Vec::new() };
        }

        // Only one effect in each `RAISE_INTERVAL` raises the mark. If that effect conflicts, the rerun has the same id
        // (`raised_by`), and gets to raise the mark again.
        let raised_by = self.raised_by.load(Ordering::Relaxed);
        let raises_mark = id.sequence == raised_by || id.sequence >= raised_by + RAISE_INTERVAL;
        if !raises_mark {
            return SessionAcks::default();
        }

        let (now, engine_mark) = now_and_engine_mark();
        let mut ids = self.ids.lock();
        // The session may have been replaced since the first check.
        if id.session != self.id() {
            return SessionAcks::default();
        }
        self.raised_by.store(id.sequence, Ordering::Relaxed);
        let low_water = low_water(ids.lowest);
        ids.prune_kept(now, low_water, engine_mark);
        self.kept_count.store(ids.kept.len(), Ordering::Relaxed);

        let kept = ids.kept.keys().copied().take_while(|sequence| *sequence < low_water).collect();
        SessionAcks { low_water, kept }
    }

    /// Notes that the command with `id` has ended, and that its caller got the outcome.
    pub(crate) fn finish(&self, id: MessageId) {
        let mut ids = self.ids.lock();
        if id.session == self.id() {
            self.mark_done(&mut ids, id.sequence);
        }
    }

    /// Notes that the command with `id` has ended with an unknown outcome, and keeps the id so that it can be retried.
    pub(crate) fn keep(&self, id: MessageId, now: Duration) {
        let mut ids = self.ids.lock();
        if id.session != self.id() {
            return;
        }

        ids.kept.insert(id.sequence, now + UNKNOWN_KEPT_FOR);
        if ids.kept.len() > KEPT_MAX {
            ids.kept.pop_first();
        }
        self.kept_count.store(ids.kept.len(), Ordering::Relaxed);
        self.mark_done(&mut ids, id.sequence);
    }

    /// Marks `sequence` as no longer in flight, and updates the copy of [`Ids::lowest`].
    fn mark_done(&self, ids: &mut Ids, sequence: u64) {
        ids.mark_done(sequence);
        self.lowest.store(ids.lowest, Ordering::Release);
    }
}

/// The low-water mark of a session whose lowest sequence in flight is `lowest`. Sequences begin at 1.
fn low_water(lowest: u64) -> u64 {
    lowest.saturating_sub(RETRYABLE_IDS).max(1)
}

impl Ids {
    fn new() -> Self {
        Self { lowest: 1, done: VecDeque::new(), kept: BTreeMap::new(), closed: false }
    }

    /// Drops the kept ids whose time is over, and those that hold the engine's mark too far back.
    fn prune_kept(&mut self, now: Duration, low_water: u64, engine_mark: Option<u64>) {
        // The engine has room for a limited number of kept ids, and its mark stops at the first one that does not fit.
        // From that id on, all kept ids that are more than `HELD_BACK_MAX` below `low_water` are given up. If the
        // engine's mark has not stopped, the range is empty.
        let stopped_at = engine_mark.filter(|mark| self.kept.contains_key(mark));
        let given_up = stopped_at.unwrap_or(u64::MAX)..low_water.saturating_sub(HELD_BACK_MAX);
        self.kept.retain(|sequence, until| *until > now && !given_up.contains(sequence));
    }

    /// Notes that the command with `sequence` has ended, and advances `lowest` to the first sequence still in flight.
    fn mark_done(&mut self, sequence: u64) {
        let Some(index) = sequence.checked_sub(self.lowest) else {
            // This was a retry of an id that had already ended.
            return;
        };
        if let Some(done) = self.done.get_mut(index as usize) {
            *done = true;
        }
        while self.done.front() == Some(&true) {
            self.done.pop_front();
            self.lowest += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);

    /// Finishes `count` new ids and returns one more.
    fn finish_many(session: &Session, count: u64) -> MessageId {
        for _ in 0..count {
            session.finish(session.next_id());
        }
        session.next_id()
    }

    #[test]
    fn the_low_water_mark_stops_below_an_id_in_flight() {
        let session = Session::new(SessionId(5));
        let first = session.next_id();
        let second = session.next_id();
        assert_eq!(second, MessageId::new(SessionId(5), 2));
        session.finish(second);
        let later = finish_many(&session, RETRYABLE_IDS + 10);
        assert_eq!(session.acks(later, || (NOW, None)).low_water, 1, "the first is in flight");
        session.finish(first);
        assert_eq!(
            session.acks(later, || (NOW, None)),
            SessionAcks { low_water: 13, kept: vec![] }
        );
    }

    #[test]
    fn the_latest_ids_can_be_retried_after_an_answer() {
        let session = Session::new(SessionId(5));
        let later = finish_many(&session, RETRYABLE_IDS);
        assert_eq!(session.acks(later, || (NOW, None)).low_water, 1);
    }

    #[test]
    fn an_id_with_an_unknown_outcome_is_kept_for_a_day() {
        let session = Session::new(SessionId(5));
        session.keep(session.next_id(), NOW);
        let later = finish_many(&session, RETRYABLE_IDS + 1);
        assert_eq!(
            session.acks(later, || (NOW, None)),
            SessionAcks { low_water: 3, kept: vec![1] }
        );
        assert_eq!(
            session.acks(later, || (NOW + UNKNOWN_KEPT_FOR, None)),
            SessionAcks { low_water: 3, kept: vec![] }
        );
    }

    #[test]
    fn the_oldest_kept_id_is_dropped_at_the_limit() {
        let session = Session::new(SessionId(5));
        for _ in 0..=KEPT_MAX {
            session.keep(session.next_id(), NOW);
        }
        let acks = session.acks(finish_many(&session, 2 * RETRYABLE_IDS), || (NOW, None));
        assert_eq!(acks.kept.len(), KEPT_MAX);
        assert_eq!(acks.kept.first(), Some(&2), "the oldest was dropped");
    }

    #[test]
    fn few_effects_name_the_kept_ids() {
        let session = Session::new(SessionId(5));
        session.keep(session.next_id(), NOW);
        session.finish(finish_many(&session, RETRYABLE_IDS));
        let acks = (0..3 * RAISE_INTERVAL).map(|_| {
            let id = session.next_id();
            session.finish(id);
            session.acks(id, || (NOW, None))
        });
        let raises: Vec<_> = acks.filter(|acks| *acks != SessionAcks::default()).collect();
        assert_eq!(raises.len(), 3);
        assert!(raises.iter().all(|acks| acks.kept == [1]), "{raises:?}");
        assert_eq!(raises[2].low_water - raises[0].low_water, 2 * RAISE_INTERVAL);
    }

    #[test]
    fn a_kept_id_without_room_in_the_engine_holds_its_mark_back_only_so_far() {
        let session = Session::new(SessionId(5));
        session.keep(session.next_id(), NOW);
        session.keep(session.next_id(), NOW);
        let kept_after = |count, engine_mark| {
            let id = finish_many(&session, count);
            session.finish(id);
            session.acks(id, || (NOW, Some(engine_mark))).kept
        };
        assert_eq!(kept_after(HELD_BACK_MAX, 2), [1, 2]);
        assert_eq!(kept_after(2 * RETRYABLE_IDS, 3), [1, 2], "the engine has kept both");
        assert_eq!(kept_after(RAISE_INTERVAL, 2), [1]);
    }

    #[test]
    fn ids_of_other_sessions_are_ignored() {
        let session = Session::new(SessionId(5));
        let other = MessageId::new(SessionId(4), 1);
        session.next_id();
        session.finish(other);
        session.keep(other, NOW);
        assert_eq!(session.acks(other, || (NOW, None)), SessionAcks::default());
        assert_eq!(session.acks(MessageId::new(SessionId(5), 1), || (NOW, None)).low_water, 1);
    }

    #[test]
    fn an_unknown_id_above_the_low_water_mark_closes_the_session() {
        let session = Session::new(SessionId(5));
        let first = session.next_id();
        let is_closed = || session.ids.lock().closed;
        session.id_unknown(MessageId::new(SessionId(4), 1));
        assert!(!is_closed(), "an id of another session");
        session.finish(first);
        finish_many(&session, RETRYABLE_IDS + 1);
        session.id_unknown(first);
        assert!(!is_closed(), "an id below the low-water mark");
        session.id_unknown(session.next_id());
        assert!(is_closed());
    }

    #[test]
    fn a_replaced_session_ignores_the_ids_of_the_old_one() {
        let session = Session::new(SessionId(5));
        session.keep(session.next_id(), NOW);
        let old = finish_many(&session, RETRYABLE_IDS + 1);
        session.id_unknown(old);
        session.replace(SessionId(9));
        assert!(!session.ids.lock().closed);
        let first = session.next_id();
        assert_eq!(first, MessageId::new(SessionId(9), 1));
        session.finish(old);
        session.keep(old, NOW);
        session.id_unknown(old);
        assert!(!session.ids.lock().closed);
        assert_eq!(session.acks(old, || (NOW, None)), SessionAcks::default());
        assert_eq!(session.acks(first, || (NOW, None)), SessionAcks { low_water: 1, kept: vec![] });
    }
}

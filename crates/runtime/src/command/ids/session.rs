use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{MessageId, SessionId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How long a command with an unknown outcome can be retried under its id.
const UNKNOWN_KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// The maximum number of ids with an unknown outcome. Beyond it the oldest is dropped, and its retry gets `Expired`.
pub(crate) const KEPT_MAX: usize = 1024;

/// The number of recent ids that can be retried even after their answer, since an answer may get lost on its way to
/// the caller.
const RETRYABLE_IDS: u64 = 65_536;

/// While ids are kept, only one effect in this many raises the low-water mark, since it must list all kept ids.
const RAISE_INTERVAL: u64 = 1024;

/// How far a kept id may hold the engine's mark back. The engine remembers all ids above its mark, in 24 bytes each.
const HELD_BACK_MAX: u64 = 1 << 20;

/// The session of this process in the journal. It generates message ids and knows which of them may
/// still be retried.
#[derive(Debug)]
pub(crate) struct Session {
    /// Written while `ids` is locked, as the last field of a new session.
    id: AtomicU64,
    ids: Mutex<Ids>,
    /// A copy of [`Ids::lowest`], read without the lock.
    lowest: AtomicU64,
    /// The length of [`Ids::kept`]. Written before `lowest`: a reader that sees the low-water mark pass a
    /// kept id also sees that ids are kept.
    kept: AtomicUsize,
    /// The sequence of the last effect that listed the kept ids.
    raised_by: AtomicU64,
    /// Notified when the journal has closed the session.
    closed: Notify,
}

#[derive(Debug)]
struct Ids {
    /// The lowest sequence in flight; all below it are done or kept.
    lowest: u64,
    /// Whether each sequence from `lowest` on is done.
    done: VecDeque<bool>,
    /// The sequences with an unknown outcome, and until when they can be retried.
    kept: VecMap<u64, Duration>,
    /// True if the journal has closed the session, or has never opened it.
    closed: bool,
}

/// Tells the engine which ids of a session are never retried, so that it can forget them: all below
/// `low_water` except `kept`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionAcks {
    pub(crate) low_water: u64,
    pub(crate) kept: Vec<u64>,
}

impl Session {
    pub(crate) fn new(id: SessionId) -> Self {
        Self {
            id: AtomicU64::new(id.0),
            ids: Mutex::new(Ids::new()),
            lowest: AtomicU64::new(1),
            kept: AtomicUsize::new(0),
            raised_by: AtomicU64::new(0),
            closed: Notify::new(),
        }
    }

    /// A session that a full journal could not open. It generates no ids until it is
    /// [replaced](Self::replace).
    pub(crate) fn unopened() -> Self {
        let session = Self::new(SessionId::default());
        session.ids.lock().closed = true;
        session
    }

    /// False until the journal has opened a session.
    pub(crate) fn is_open(&self) -> bool {
        self.id() != SessionId::default()
    }

    pub(crate) fn id(&self) -> SessionId {
        SessionId(self.id.load(Ordering::Acquire))
    }

    /// Continues as the new session `id`. The ids of the closed session can no longer be retried.
    pub(crate) fn replace(&self, id: SessionId) {
        let mut ids = self.ids.lock();
        *ids = Ids::new();
        self.kept.store(0, Ordering::Relaxed);
        self.raised_by.store(0, Ordering::Relaxed);
        self.lowest.store(1, Ordering::Relaxed);
        self.id.store(id.0, Ordering::Release);
    }

    /// Notes that the journal does not know `id`. If the id is not below the low-water mark, the journal
    /// has closed the session.
    pub(crate) fn id_unknown(&self, id: MessageId) {
        let mut ids = self.ids.lock();
        if id.session == self.id() && id.sequence >= low_water(ids.lowest) {
            ids.closed = true;
            self.closed.notify_one();
        }
    }

    /// Ready once the journal has closed the session, until it is replaced.
    pub(crate) async fn closed(&self) {
        while !self.ids.lock().closed {
            self.closed.notified().await;
        }
    }

    /// Generates an id, which is in flight until it is finished or kept.
    pub(crate) fn next_id(&self) -> MessageId {
        let mut ids = self.ids.lock();
        let sequence = ids.lowest + ids.done.len() as u64;
        ids.done.push_back(false);
        MessageId::new(self.id(), sequence)
    }

    /// The acknowledgements for the effect with `id`. `state` returns the time and the engine's low-water mark.
    pub(crate) fn acks(
        &self,
        id: MessageId,
        state: impl FnOnce() -> (Duration, Option<u64>),
    ) -> SessionAcks {
        // A retry of another session's id.
        if id.session != self.id() {
            return SessionAcks::default();
        }
        let lowest = self.lowest.load(Ordering::Acquire);
        if self.kept.load(Ordering::Relaxed) == 0 {
            return SessionAcks { low_water: low_water(lowest), kept: Vec::new() };
        }
        // A command that runs again after a conflict lists the kept ids again.
        let raised_by = self.raised_by.load(Ordering::Relaxed);
        if id.sequence != raised_by && id.sequence < raised_by + RAISE_INTERVAL {
            return SessionAcks::default();
        }
        let (now, engine_mark) = state();
        let mut ids = self.ids.lock();
        if id.session != self.id() {
            return SessionAcks::default();
        }
        self.raised_by.store(id.sequence, Ordering::Relaxed);
        let low_water = low_water(ids.lowest);
        // The engine's mark stops at a kept id for which it has no room.
        let stopped_at = engine_mark.filter(|mark| ids.kept.contains_key(mark));
        let given_up = stopped_at.unwrap_or(u64::MAX)..low_water.saturating_sub(HELD_BACK_MAX);
        ids.kept.retain(|sequence, until| *until > now && !given_up.contains(sequence));
        self.kept.store(ids.kept.len(), Ordering::Relaxed);
        let kept = ids.kept.keys().copied().take_while(|it| *it < low_water).collect();
        SessionAcks { low_water, kept }
    }

    /// Notes that the caller got the outcome of `id`.
    pub(crate) fn finish(&self, id: MessageId) {
        let mut ids = self.ids.lock();
        if id.session == self.id() {
            self.mark_done(&mut ids, id.sequence);
        }
    }

    /// Notes that the caller may retry `id`, since its outcome is unknown.
    pub(crate) fn keep(&self, id: MessageId, now: Duration) {
        let mut ids = self.ids.lock();
        if id.session != self.id() {
            return;
        }
        ids.kept.insert(id.sequence, now + UNKNOWN_KEPT_FOR);
        if ids.kept.len() > KEPT_MAX {
            ids.kept.pop_first();
        }
        self.kept.store(ids.kept.len(), Ordering::Relaxed);
        self.mark_done(&mut ids, id.sequence);
    }

    fn mark_done(&self, ids: &mut Ids, sequence: u64) {
        ids.mark_done(sequence);
        self.lowest.store(ids.lowest, Ordering::Release);
    }
}

fn low_water(lowest: u64) -> u64 {
    lowest.saturating_sub(RETRYABLE_IDS).max(1)
}

impl Ids {
    fn new() -> Self {
        Self { lowest: 1, done: VecDeque::new(), kept: VecMap::new(), closed: false }
    }

    fn mark_done(&mut self, sequence: u64) {
        let Some(index) = sequence.checked_sub(self.lowest) else {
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
        let [first, second] = [session.next_id(), session.next_id()];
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

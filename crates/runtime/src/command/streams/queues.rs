//! Queues the commands on one stream, so that they do not conflict.
//!
//! A command takes a permit for the first stream that it loads, and waits for that permit in FIFO order. It releases
//! the permit as soon as its effect is proposed, and leaves the resulting state in the queue. The next command starts
//! from that state without waiting for the commit. Its own effect then counts only if the previous one does. So several
//! commands on one stream can share a log entry and a disk sync.
//!
//! Commands that have conflicted on a tag or a view use the same kind of queue, with its name in place of the stream.
//!
//! An effect is *undecided* from its proposal until the journal decides whether it counts. Its command *announces* it
//! in the queues of the streams that it changes.
//!
//! The queue of a stream exists only while the stream is in use:
//!
//! | state | event | next state |
//! |---|---|---|
//! | absent or undecided | a command takes the permit | held |
//! | held | the permit is dropped, and a command waits | held by that command |
//! | held | the permit is dropped, no command waits, and the last effect has no decision | undecided |
//! | held | the permit is dropped, no command waits, and no effect lacks a decision | absent |
//! | undecided | the last effect has counted, or any announced effect has failed | absent |
//!
//! Correctness depends only on the conditions of effects. A command without a permit just conflicts more often.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Deadlines, Host};
use catga_vocabulary::{AggregateState, AttemptId, MessageId, StreamName};
use parking_lot::Mutex;
use tokio::sync::{SetOnce, oneshot};

use crate::base::context::NodeContext;
use crate::base::telemetry::{Contended, StreamWait};

/// A queue has stalled if its permit was not passed on for this long. A waiting command then goes on without the
/// permit, which avoids a deadlock if the permit's holder has itself called that command and is waiting for the answer.
const STALL_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest time that a command waits for the decision on the previous effect.
const DECISION_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a waiting command checks whether the previous effect is recorded.
const DECISION_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The queues of the streams that commands are using.
#[derive(Debug, Default)]
pub(crate) struct StreamQueues {
    by_stream: Mutex<HashMap<StreamName, Queue>>,
    /// Says for telemetry whether the keys are streams, tags or views.
    subject: Contended,
}

/// The commands that use one stream.
#[derive(Debug, Default)]
struct Queue {
    /// True while a command has the permit.
    has_holder: bool,
    /// True while the permit's holder waits for the log to decide the previous effect. In a tag's queue, it is true for
    /// the holder's whole turn. The commands in the queue then wait up to [`DECISION_TIMEOUT`] longer before they treat
    /// the queue as stalled.
    awaits_decision: bool,
    /// How often the permit was passed on. A waiting command sees from this count that the queue moves.
    passed_on: u64,
    /// The commands that wait for the permit, oldest first. A closed sender belongs to a command that has given up.
    waiting: VecDeque<oneshot::Sender<StreamPermit>>,
    /// The last effect with events of this stream, until the journal has decided it.
    undecided: Option<UndecidedEffect>,
}

/// An effect that is proposed and has no decision yet, as the next command on one of its streams sees it.
#[derive(Clone, Debug)]
pub(crate) struct UndecidedEffect {
    attempt: AttemptId,
    /// The state of the stream after the effect, if it is known.
    pub(crate) state: Option<AggregateState>,
    /// Whether the effect has counted. Its [`EffectDecision`] sets this once that is known.
    counted: Arc<SetOnce<bool>>,
}

/// The right of one command to run next on a stream. Dropping the permit passes it to the next command in the queue.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    queues: Arc<StreamQueues>,
    stream: StreamName,
}

/// Reports whether a proposed effect has counted. The report goes to the commands that wait for the effect, and to
/// those that have already started from the states after it.
///
/// The command that has proposed the effect owns this value. Dropping it reports that the effect has not counted.
#[derive(Debug)]
pub(crate) struct EffectDecision {
    queues: Arc<StreamQueues>,
    /// The streams in whose queues the effect was announced.
    streams: Vec<StreamName>,
    attempt: AttemptId,
    counted: Arc<SetOnce<bool>>,
}

impl StreamQueues {
    /// Creates queues whose keys name a `subject` other than streams.
    pub(crate) fn of(subject: Contended) -> Self {
        Self { subject, ..Self::default() }
    }

    /// Waits for the permit of `stream`; `None` if the queue [stalls](STALL_TIMEOUT).
    ///
    /// After nine tenths of the time to its deadline `until`, a command goes to the back of the queue.
    /// Otherwise each command of an overrun stream would get its turn just too late to finish, and none would commit.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        stream: &StreamName,
        node: &NodeContext,
        until: Duration,
    ) -> Option<StreamPermit> {
        let (mut receiver, mut seen_passes) = self.enter(stream);
        if let Ok(permit) = receiver.try_recv() {
            return Some(permit);
        }

        let _wait = StreamWait::for_turn(node, self.subject, stream);
        let mut stalled_for = Duration::ZERO;
        let mut yields_at = until - until.saturating_sub(node.host.now()) / 10;
        loop {
            let next_check = node.host.now().saturating_add(STALL_TIMEOUT);
            if yields_at < next_check {
                if let Ok(received) = node.deadlines.by(yields_at, &mut receiver).await {
                    return received.ok();
                }
                yields_at = Duration::MAX;
                (receiver, _) = self.enter(stream);
            }
            if let Ok(received) = node.deadlines.by(next_check, &mut receiver).await {
                return received.ok();
            }

            let mut by_stream = self.by_stream.lock();
            match by_stream.get_mut(stream) {
                // The queue is long, but it moves.
                Some(queue) if queue.passed_on > seen_passes => {
                    seen_passes = queue.passed_on;
                    stalled_for = Duration::ZERO;
                }
                // The holder waits for the log, which may be slow. Keep waiting, but not forever: the holder's future
                // may no longer be polled by its caller.
                Some(queue) if queue.awaits_decision && stalled_for <= DECISION_TIMEOUT => {
                    stalled_for += STALL_TIMEOUT;
                }
                // The queue has stalled, so this command leaves it.
                stalled_queue => {
                    if let Some(queue) = stalled_queue {
                        // Clear the flag, so that the later commands do not each wait `DECISION_TIMEOUT` for the same
                        // holder.
                        queue.awaits_decision = false;
                    }
                    drop(by_stream);
                    // The permit may have arrived between the timeout and the lock.
                    return receiver.try_recv().ok();
                }
            }
        }
    }

    /// Joins the queue of `stream` at its back. Returns where the permit arrives, and how often it was passed on.
    fn enter(self: &Arc<Self>, stream: &StreamName) -> (oneshot::Receiver<StreamPermit>, u64) {
        let (sender, receiver) = oneshot::channel();
        let mut by_stream = self.by_stream.lock();
        let queue = by_stream.entry(stream.clone()).or_default();
        if std::mem::replace(&mut queue.has_holder, true) {
            // Commands that have given up would otherwise pile up behind a slow holder.
            while queue.waiting.front().is_some_and(oneshot::Sender::is_closed) {
                queue.waiting.pop_front();
            }
            queue.waiting.push_back(sender);
        } else {
            sender.send(self.permit(stream)).expect("the receiver exists");
        }
        (receiver, queue.passed_on)
    }

    /// Takes the permit of `stream` without waiting; `None` if another command has it.
    pub(crate) fn try_get(self: &Arc<Self>, stream: &StreamName) -> Option<StreamPermit> {
        let mut by_stream = self.by_stream.lock();
        let queue = by_stream.entry(stream.clone()).or_default();
        let is_free = !std::mem::replace(&mut queue.has_holder, true);
        is_free.then(|| self.permit(stream))
    }

    /// Sets whether the holder of the permit of `stream` waits for the log.
    pub(crate) fn set_awaits_decision(&self, stream: &StreamName, awaits: bool) {
        if let Some(queue) = self.by_stream.lock().get_mut(stream) {
            queue.awaits_decision = awaits;
        }
    }

    /// True if `stream` is in use.
    pub(crate) fn contains(&self, stream: &StreamName) -> bool {
        self.by_stream.lock().contains_key(stream)
    }

    /// The number of streams in use.
    pub(crate) fn len(&self) -> usize {
        self.by_stream.lock().len()
    }

    fn permit(self: &Arc<Self>, stream: &StreamName) -> StreamPermit {
        StreamPermit { queues: Arc::clone(self), stream: stream.clone() }
    }
}

impl StreamPermit {
    pub(crate) fn stream(&self) -> &StreamName {
        &self.stream
    }

    /// The last effect that was proposed for the stream; `None` if that effect is already decided.
    pub(crate) fn undecided(&self) -> Option<UndecidedEffect> {
        self.queues.by_stream.lock().get(&self.stream)?.undecided.clone()
    }
}

impl UndecidedEffect {
    /// Waits for the decision on this effect. Returns true if the effect is known to have counted.
    ///
    /// The decision is reported by the future of the command that proposed the effect. That future's caller may have
    /// stopped polling it, and then no report comes. So the wait also ends in three other cases: `is_recorded` finds
    /// that command in the journal, `until` passes, or [`DECISION_TIMEOUT`] runs out. The result is then false, and the
    /// stream must be read from the journal.
    pub(crate) async fn counted(
        &self,
        host: &dyn Host,
        deadlines: &Deadlines,
        until: Duration,
        is_recorded: impl Fn(MessageId) -> bool,
    ) -> bool {
        let until = until.min(host.now().saturating_add(DECISION_TIMEOUT));
        loop {
            let next_check = host.now().saturating_add(DECISION_CHECK_INTERVAL).min(until);
            if let Ok(counted) = deadlines.by(next_check, self.counted.wait()).await {
                return *counted;
            }
            if host.now() >= until || is_recorded(self.attempt.message) {
                return false;
            }
        }
    }
}

impl EffectDecision {
    /// Announces the proposed effect of `attempt` to the next commands on the `streams` that the effect changes.
    ///
    /// `states` has the states of those streams after the effect, as far as they are known. It must be sorted by name.
    pub(crate) fn announce(
        queues: &Arc<StreamQueues>,
        attempt: AttemptId,
        streams: Vec<StreamName>,
        states: Vec<(StreamName, AggregateState)>,
    ) -> Self {
        let counted = Arc::new(SetOnce::new());
        let mut by_stream = queues.by_stream.lock();
        for stream in &streams {
            let found = states.binary_search_by(|(name, _)| name.cmp(stream));
            let state = found.ok().map(|index| {
                let (_, state) = &states[index];
                AggregateState { undecided: Some(attempt), ..state.clone() }
            });
            let effect = UndecidedEffect { attempt, state, counted: Arc::clone(&counted) };
            by_stream.entry(stream.clone()).or_default().undecided = Some(effect);
        }
        drop(by_stream);
        Self { queues: Arc::clone(queues), streams, attempt, counted }
    }

    /// Reports whether the effect has `counted`, and wakes the commands that wait for this decision.
    ///
    /// If it has counted, returns the resulting states for the cache. A stream for which a later effect has been
    /// announced is left out.
    pub(crate) fn decided(self, counted: bool) -> Vec<(StreamName, AggregateState)> {
        self.end(counted)
    }

    /// Does the work of [`decided`](Self::decided) by reference, so that `drop` can call it too.
    fn end(&self, counted: bool) -> Vec<(StreamName, AggregateState)> {
        let mut states = Vec::new();
        let mut by_stream = self.queues.by_stream.lock();
        for stream in &self.streams {
            let Some(queue) = by_stream.get_mut(stream) else { continue };
            let is_last = queue.undecided.as_ref().is_some_and(|last| last.attempt == self.attempt);
            // Clear the queue's undecided effect if it is this one. If this one has failed, clear a later one too: an
            // effect that started from this one's state fails as well.
            if is_last || !counted {
                let last_state = queue.undecided.take().and_then(|last| last.state);
                if counted && let Some(state) = last_state {
                    states.push((stream.clone(), AggregateState { undecided: None, ..state }));
                }
            }
            if queue.undecided.is_none() && !queue.has_holder {
                by_stream.remove(stream);
            }
        }
        drop(by_stream);

        let _ = self.counted.set(counted);
        states
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut by_stream = self.queues.by_stream.lock();
        let Some(queue) = by_stream.get_mut(&self.stream) else { return };
        queue.passed_on += 1;
        queue.awaits_decision = false;

        while let Some(next) = queue.waiting.pop_front() {
            if !next.is_closed() {
                // The lock is released before the job. If the next command gives up just now, the job fails and drops
                // the new permit. That runs this function again, which passes the permit on.
                drop(by_stream);
                let _ = next.send(self.queues.permit(&self.stream));
                return;
            }
        }

        // No command waits. The queue stays only if the next command must find an undecided effect there.
        queue.has_holder = false;
        if queue.undecided.is_none() {
            by_stream.remove(&self.stream);
        }
    }
}

impl Drop for EffectDecision {
    fn drop(&mut self) {
        if self.counted.get().is_none() {
            self.end(false);
        }
    }
}

//! Commands on the same stream queue up, so that they do not conflict.
//!
//! A command takes a permit for the first stream that it loads, and waits for it in FIFO order. It releases the permit
//! as soon as its effect is proposed, and hands over the resulting state. The next command starts from that state, on
//! condition that the previous effect is recorded. So commands on one stream share entries and syncs of the log.
//!
//! Correctness depends only on conditions. A command without a permit just conflicts more often.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use catga_core::{AggregateState, AttemptId, MessageId, StreamName};
use catga_host::{Deadlines, Host};
use parking_lot::Mutex;
use tokio::sync::{SetOnce, oneshot};

use crate::base::context::NodeContext;
use crate::base::telemetry::{Contended, StreamWait};

/// A command stops waiting when no permit for the stream was passed on for this long. This avoids a deadlock if the
/// holder waits for that command.
const STALL_TIMEOUT: Duration = Duration::from_millis(100);

/// How long a command waits at most for the decision on the effect before it.
const DECISION_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a waiting command checks whether the previous effect is recorded.
const DECISION_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The queues of the streams that commands are using.
#[derive(Debug, Default)]
pub(crate) struct StreamQueues {
    by_stream: Mutex<HashMap<StreamName, Queue>>,
    subject: Contended,
}

#[derive(Debug, Default)]
struct Queue {
    has_holder: bool,
    /// True while the holder waits for the log. The others then wait for the decision timeout too.
    awaits_decision: bool,
    /// How many permits were passed on.
    passed_on: u64,
    waiting: VecDeque<oneshot::Sender<StreamPermit>>,
    /// The last effect with events of this stream, until the journal has decided it.
    undecided: Option<UndecidedEffect>,
}

/// An effect that is proposed and not decided.
#[derive(Clone, Debug)]
pub(crate) struct UndecidedEffect {
    attempt: AttemptId,
    /// The resulting state, if known.
    pub(crate) state: Option<AggregateState>,
    counted: Arc<SetOnce<bool>>,
}

/// Lets one command run next on a stream. Dropping it passes it to the next command in the queue.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    queues: Arc<StreamQueues>,
    stream: StreamName,
}

/// Notifies the commands that started from an effect's states whether it was recorded. Dropping it reports false.
#[derive(Debug)]
pub(crate) struct EffectDecision {
    queues: Arc<StreamQueues>,
    streams: Vec<StreamName>,
    attempt: AttemptId,
    counted: Arc<SetOnce<bool>>,
}

impl StreamQueues {
    pub(crate) fn of_tags() -> Self {
        Self { subject: Contended::Tag, ..Self::default() }
    }

    /// Waits for the permit of `stream`; none if its queue stalls.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        stream: &StreamName,
        node: &NodeContext,
    ) -> Option<StreamPermit> {
        let (sender, mut permit) = oneshot::channel();
        let mut passed_on = {
            let mut by_stream = self.by_stream.lock();
            let queue = by_stream.entry(stream.clone()).or_default();
            if !queue.has_holder {
                queue.has_holder = true;
                return Some(self.permit(stream));
            }
            // Remove waiters that gave up behind a slow holder.
            while queue.waiting.front().is_some_and(oneshot::Sender::is_closed) {
                queue.waiting.pop_front();
            }
            queue.waiting.push_back(sender);
            queue.passed_on
        };
        let _wait = StreamWait::for_turn(node, self.subject, stream);
        let mut stalled = Duration::ZERO;
        loop {
            let until = node.host.now().saturating_add(STALL_TIMEOUT);
            if let Ok(permit) = node.deadlines.by(until, &mut permit).await {
                return permit.ok();
            }
            let mut by_stream = self.by_stream.lock();
            match by_stream.get_mut(stream) {
                Some(queue) if queue.passed_on > passed_on => {
                    (passed_on, stalled) = (queue.passed_on, Duration::ZERO);
                }
                // Bounded, since the holder's caller may have stopped polling it.
                Some(queue) if queue.awaits_decision && stalled <= DECISION_TIMEOUT => {
                    stalled += STALL_TIMEOUT;
                }
                queue => {
                    if let Some(queue) = queue {
                        // Later commands do not wait as long for this holder.
                        queue.awaits_decision = false;
                    }
                    drop(by_stream);
                    // The permit may have arrived after the timeout.
                    return permit.try_recv().ok();
                }
            }
        }
    }

    /// The permit of `stream`; none if another command has it.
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

    /// The last effect on the stream, unless it is decided.
    pub(crate) fn undecided(&self) -> Option<UndecidedEffect> {
        self.queues.by_stream.lock().get(&self.stream)?.undecided.clone()
    }
}

impl UndecidedEffect {
    /// Waits for the decision, which the caller of the command announces; true if the effect counted.
    ///
    /// That caller may have stopped polling its future. So this returns false once `is_recorded` finds the command, or
    /// at `until`. The stream must then be read from the journal.
    pub(crate) async fn counted(
        &self,
        host: &dyn Host,
        deadlines: &Deadlines,
        until: Duration,
        is_recorded: impl Fn(MessageId) -> bool,
    ) -> bool {
        let until = until.min(host.now().saturating_add(DECISION_TIMEOUT));
        loop {
            let next = host.now().saturating_add(DECISION_CHECK_INTERVAL).min(until);
            if let Ok(counted) = deadlines.by(next, self.counted.wait()).await {
                return *counted;
            }
            if host.now() >= until || is_recorded(self.attempt.message) {
                return false;
            }
        }
    }
}

impl EffectDecision {
    /// Announces the proposed effect of `attempt` to the next commands on `streams`, which it changes. `states` are
    /// the resulting states, where known, sorted by name.
    pub(crate) fn announce(
        queues: &Arc<StreamQueues>,
        attempt: AttemptId,
        streams: Vec<StreamName>,
        states: Vec<(StreamName, AggregateState)>,
    ) -> Self {
        let counted = Arc::new(SetOnce::new());
        let mut by_stream = queues.by_stream.lock();
        for stream in &streams {
            let index = states.binary_search_by(|(name, _)| name.cmp(stream));
            let state = index.ok().map(|index| states[index].1.clone());
            let state = state.map(|state| AggregateState { undecided: Some(attempt), ..state });
            let effect = UndecidedEffect { attempt, state, counted: Arc::clone(&counted) };
            by_stream.entry(stream.clone()).or_default().undecided = Some(effect);
        }
        drop(by_stream);
        Self { queues: Arc::clone(queues), streams, attempt, counted }
    }

    /// Wakes the commands that wait for the decision. Returns the resulting states, except for streams with a later
    /// effect.
    pub(crate) fn decided(self, counted: bool) -> Vec<(StreamName, AggregateState)> {
        self.end(counted)
    }

    fn end(&self, counted: bool) -> Vec<(StreamName, AggregateState)> {
        let mut states = Vec::new();
        let mut by_stream = self.queues.by_stream.lock();
        for stream in &self.streams {
            let Some(queue) = by_stream.get_mut(stream) else { continue };
            // If this effect was not recorded, all later effects that started from it fail too.
            let is_last = queue.undecided.as_ref().is_some_and(|last| last.attempt == self.attempt);
            if is_last || !counted {
                let last = queue.undecided.take().and_then(|last| last.state);
                let last = last.map(|state| AggregateState { undecided: None, ..state });
                states.extend(last.filter(|_| counted).map(|state| (stream.clone(), state)));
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
                drop(by_stream);
                // If the waiting command ends just now, this drops the permit, which passes it on.
                let _ = next.send(self.queues.permit(&self.stream));
                return;
            }
        }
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

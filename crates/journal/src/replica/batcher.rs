//! Groups the waiting effects into entries, and appends those to the log in order.

mod returning;
mod yielding;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use catga_engine::{Directive, Effect, Entry, MAX_ENTRY_BYTES, OLDEST_WRITTEN_ENGINE_VERSION};
use catga_host::{BoxFuture, Host};
use catga_vocabulary::{Fault, Offset};
use tokio::sync::{mpsc, oneshot};

use self::returning::ReturningCallers;
use self::yielding::YieldPolicy;
use super::clock::Stamp;
use super::dyn_log::DynLog;
use super::proposals::{Proposal, ProposalId, VerdictSender};
use super::shared::ReplicaShared;
use super::{ReplicaOptions, faults, proposals};
use crate::failpoints::Failpoint;
use crate::{AppendError, Gathering, LogIndex, Role, Watermark};

/// Each time that the log prefers serial appends, they stay so for this many more entries, up to a limit. Busy
/// processors make a quick log look slow for a while, just when small entries cost most.
const SERIAL_ENTRIES: u32 = 32;
const SERIAL_ENTRIES_MAX: u32 = 512;

/// The most effects that a serial entry waits for, and the longest such wait.
const GATHERED_MAX: usize = 128;
const GATHERING_MAX: Duration = Duration::from_millis(4);

/// An effect that waits for its entry.
#[derive(Debug)]
pub(super) struct QueuedEffect {
    pub(super) effect: Effect,
    /// The only term in which it may be appended.
    pub(super) term: Option<u64>,
    pub(super) sender: VerdictSender,
}

/// Groups pending effects into entries, and appends these in order.
///
/// Each entry takes all effects that are pending. If the log [prefers that](crate::Log::prefers_serial_appends), one
/// append is in flight, and under load a [pause](Gathering) follows it. Further ones begin only if they are full.
/// Otherwise appends overlap, and an entry waits briefly for [callers that were just answered](ReturningCallers).
///
/// The batcher exits once it was stopped or the queue has no senders, and every append has returned.
pub(super) struct Batcher {
    host: Arc<dyn Host>,
    shared: Arc<ReplicaShared>,
    log: Arc<dyn DynLog>,
    options: ReplicaOptions,
    queue: mpsc::Receiver<QueuedEffect>,
    stop: Option<oneshot::Receiver<()>>,
    /// Shutting down: all further effects are rejected.
    stopped: bool,
    /// Taken from the queue, at most one entry's worth.
    waiting: Vec<QueuedEffect>,
    /// The number of entries for which appends stay serial; zero while they overlap.
    serial_entries: u32,
    gathering: Gathering,
    yield_policy: YieldPolicy,
    returning: ReturningCallers,
    /// At most [`ReplicaOptions::appends_in_flight_max`].
    in_flight: Vec<PendingAppend>,
    /// The last term in which this node was seen to have applied the entries of all former leaders.
    led_term: Option<u64>,
}

struct PendingAppend {
    proposal_id: ProposalId,
    stamp: Stamp,
    start: Duration,
    effects: usize,
    future: BoxFuture<'static, Result<LogIndex, AppendError>>,
}

impl Batcher {
    pub(super) fn new(
        host: Arc<dyn Host>,
        shared: Arc<ReplicaShared>,
        log: Arc<dyn DynLog>,
        options: ReplicaOptions,
        queue: mpsc::Receiver<QueuedEffect>,
        stop: oneshot::Receiver<()>,
    ) -> Self {
        let gathered_max = GATHERED_MAX.min(options.batch_effects_max).min(options.queue_capacity);
        Self {
            host: Arc::clone(&host),
            shared,
            log,
            options,
            queue,
            stop: Some(stop),
            stopped: false,
            waiting: Vec::new(),
            serial_entries: 0,
            gathering: Gathering::new(gathered_max, GATHERING_MAX),
            yield_policy: YieldPolicy::default(),
            returning: ReturningCallers::new(host),
            in_flight: Vec::new(),
            led_term: None,
        }
    }

    /// Runs the batcher, and then advances `ended` to 1, also when aborted or after a panic.
    pub(super) fn run(mut self, ended: Arc<Watermark>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _end = EndOnDrop(Arc::clone(&self.shared), ended);
            poll_fn(|cx| self.poll(cx)).await;
        })
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_stop(cx);
        self.poll_in_flight(cx);
        self.returning.update(self.shared.proposals.answered(), 0);
        loop {
            if self.stopped {
                return self.poll_reject(cx);
            }
            // The queue is not polled meanwhile, so that single effects wake no thread.
            ready!(self.poll_may_append(cx));
            let room = self.options.batch_effects_max - self.waiting.len();
            // Effects left over from the last entry are sent with newly queued ones.
            let open = room == 0
                || match self.queue.poll_recv_many(cx, &mut self.waiting, room) {
                    Poll::Pending if self.waiting.is_empty() => return Poll::Pending,
                    Poll::Ready(0) => false,
                    _ => true,
                };
            let arrived = self.waiting.len() + room - self.options.batch_effects_max;
            self.shared.proposals.arrivals.taken(arrived);
            self.returning.update(self.shared.proposals.answered(), arrived);
            if !open && self.waiting.is_empty() {
                return self.done();
            }
            if let Err(fault) = self.shared.check_running() {
                self.reject_waiting(&fault);
                continue;
            }
            let full = self.waiting.len() == self.options.batch_effects_max;
            let may_wait = open && !full && self.serial_entries == 0;
            if may_wait {
                let in_flight = self.in_flight.iter().map(|append| append.effects).sum();
                match self.returning.poll_returned(cx, self.waiting.len(), in_flight) {
                    Poll::Ready(()) => {}
                    // The queue wakes this task only after a poll that has found it empty.
                    Poll::Pending if arrived > 0 => continue,
                    Poll::Pending => return Poll::Pending,
                }
            }
            if may_wait && self.yield_policy.should_yield(self.waiting.len()) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.returning.proposed();
            self.propose(cx);
            self.renew_serial_entries();
        }
    }

    /// Pending while the next entry must wait until an append returns, or for more effects.
    fn poll_may_append(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.in_flight.len() >= self.options.appends_in_flight_max {
            return Poll::Pending;
        }
        // Effects are left waiting by an entry that had no room for their bytes.
        if self.serial_entries == 0 || !self.waiting.is_empty() {
            return Poll::Ready(());
        }
        let arrivals = &self.shared.proposals.arrivals;
        if self.in_flight.is_empty() {
            self.gathering.poll(cx, arrivals)
        } else {
            arrivals.poll_queued(cx, self.options.batch_effects_max)
        }
    }

    fn renew_serial_entries(&mut self) {
        self.serial_entries = self.serial_entries.saturating_sub(1);
        let renewed = self.serial_entries + SERIAL_ENTRIES;
        if renewed <= SERIAL_ENTRIES_MAX && self.log.prefers_serial_appends() {
            self.serial_entries = renewed;
        }
    }

    fn poll_stop(&mut self, cx: &mut Context<'_>) {
        let Some(stop) = &mut self.stop else { return };
        if let Poll::Ready(asked) = Pin::new(stop).poll(cx) {
            self.stop = None;
            // The sender was dropped without a signal: the replica is gone, but pending effects are
            // still appended.
            self.stopped = asked.is_ok();
        }
    }

    fn poll_in_flight(&mut self, cx: &mut Context<'_>) {
        let mut index = 0;
        while let Some(append) = self.in_flight.get_mut(index) {
            match append.future.as_mut().poll(cx) {
                Poll::Pending => index += 1,
                Poll::Ready(result) => {
                    let append = self.in_flight.remove(index);
                    self.returning.append_returned(append.start);
                    self.appended(append.proposal_id, append.stamp, result);
                    if self.serial_entries > 0 && self.in_flight.is_empty() {
                        let callers = self.shared.proposals.take_callers();
                        let took = self.host.now().saturating_sub(append.start);
                        self.gathering.round_ended(callers, took, |time| self.host.sleep(time));
                    }
                }
            }
        }
    }

    /// Rejects pending effects until the queue has no senders.
    fn poll_reject(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.queue.close();
        loop {
            self.reject_waiting(&faults::shutting_down());
            let room = self.options.batch_effects_max;
            match self.queue.poll_recv_many(cx, &mut self.waiting, room) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(0) => return self.done(),
                Poll::Ready(_) => {}
            }
        }
    }

    fn done(&self) -> Poll<()> {
        if self.in_flight.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn reject_waiting(&mut self, fault: &Fault) {
        for queued in self.waiting.drain(..) {
            let _ = queued.sender.send(Err(fault.clone()));
        }
    }

    /// Rejects the effects of other terms. This node may have lost and regained leadership since their handlers ran,
    /// and conditions do not cover what a handler has read from a view.
    fn reject_other_terms(&mut self) {
        let term = self.log.term();
        for queued in
            self.waiting.extract_if(.., |queued| queued.term.is_some_and(|own| own != term))
        {
            let _ = queued.sender.send(Err(faults::other_term(term)));
        }
    }

    /// False while this node is elected and has not applied all former entries.
    fn is_leading(&mut self) -> bool {
        if self.led_term != Some(self.log.term()) {
            let leadership = self.log.leadership();
            self.led_term = (leadership.role == Role::Leader).then_some(leadership.term);
        }
        self.led_term.is_some()
    }

    /// Appends one entry with pending effects.
    fn propose(&mut self, cx: &mut Context<'_>) {
        self.reject_other_terms();
        if self.waiting.is_empty() {
            return;
        }
        let count = self.batch_len();
        let is_leading = self.is_leading();
        let stamp = self.shared.clock.stamp(is_leading);
        let mut entry = Entry {
            // The entry that opens a session comes before the one that raises the journal.
            engine: self.shared.engine_version().max(OLDEST_WRITTEN_ENGINE_VERSION),
            elapsed_ms: stamp.elapsed_ms,
            wall: stamp.wall,
            effects: Vec::with_capacity(count),
        };
        let mut senders = Vec::with_capacity(count);
        for QueuedEffect { mut effect, sender, .. } in self.waiting.drain(..count) {
            entry.engine =
                entry.engine.max(activated_version(&effect, self.options.engine_version_max));
            if Failpoint::ConditionsDropped.is_active() {
                effect.conditions.clear();
            }
            if Failpoint::DedupByClient.is_active() && effect.directive.is_none() {
                effect.id.sequence = 0;
                effect.payload_hash = 0;
            }
            entry.effects.push(effect);
            senders.push(sender);
        }
        let bytes = entry.encode();
        debug_assert_eq!(
            Entry::decode(&bytes).as_ref(),
            Ok(&entry),
            "an entry must decode to what was encoded, since only other nodes decode it"
        );
        if bytes.len() > MAX_ENTRY_BYTES {
            self.shared.clock.entry_rejected(stamp);
            let fault = faults::too_large(MAX_ENTRY_BYTES);
            return proposals::reject_all(senders, &fault);
        }
        // Registered before the append, which may apply the entry before it returns.
        let appended = self.shared.clock.now_if_timing();
        let proposal = Proposal { bytes: bytes.clone(), entry, senders, appended };
        let proposal_id = self.shared.proposals.register(proposal);
        let mut future = Arc::clone(&self.log).append(bytes);
        // Polled at once: this fixes the order of the entries, and completes an append to a log in
        // memory.
        match future.as_mut().poll(cx) {
            Poll::Ready(result) => self.appended(proposal_id, stamp, result),
            Poll::Pending => {
                let start = self.returning.now();
                let effects = count;
                self.in_flight.push(PendingAppend { proposal_id, stamp, start, effects, future });
            }
        }
    }

    /// The number of pending effects that fit into the next entry.
    fn batch_len(&self) -> usize {
        let mut bytes = 0;
        let fits = self.waiting.iter().take_while(|queued| {
            bytes += encoded_size(&queued.effect);
            bytes <= self.options.batch_bytes_max
        });
        // An oversized effect gets an entry of its own, which the log accepts or rejects.
        fits.count().max(1)
    }

    fn appended(
        &self,
        proposal_id: ProposalId,
        stamp: Stamp,
        result: Result<LogIndex, AppendError>,
    ) {
        match result {
            // The applier has completed the commits.
            Ok(_) => {}
            Err(AppendError::Refused(rejection)) => {
                self.shared.clock.entry_rejected(stamp);
                self.shared.proposals.reject(proposal_id, &faults::rejected(&rejection));
            }
            Err(AppendError::InDoubt(why)) => {
                tracing::warn!(node = %self.shared.node, why, "append ended in doubt");
                self.shared.clock.entry_in_doubt(stamp);
                self.shared.proposals.keep_in_doubt(proposal_id, self.options.doubtful_max);
            }
        }
    }
}

/// The engine version that an effect activates, if this node supports it.
fn activated_version(effect: &Effect, supported: u32) -> u32 {
    match effect.directive {
        Some(Directive::RaiseEngine { to }) if to <= supported => to,
        _ => 0,
    }
}

fn encoded_size(effect: &Effect) -> usize {
    const FRAME: usize = 64;
    let events = effect.events.iter().map(|event| FRAME + event.payload.len());
    let records = effect.records.iter().map(|write| {
        let value = write.value.as_ref();
        FRAME + value.map_or(0, bytes::Bytes::len)
    });
    FRAME + effect.answer.bytes().len() + events.sum::<usize>() + records.sum::<usize>()
}

/// Completes the remaining commits and signals the end when the batcher is dropped.
struct EndOnDrop(Arc<ReplicaShared>, Arc<Watermark>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.proposals.end();
        self.1.advance(Offset(1));
    }
}

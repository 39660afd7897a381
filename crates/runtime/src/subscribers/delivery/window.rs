//! Delivers the events of several streams at once, for a subscriber with a `concurrency`.
//!
//! The window has the events that are read and not processed. Tasks make their first attempts, and the owner
//! [processes](super::processing) the results one at a time, as they come. The gaps between the events of the window
//! are recorded as the ranges that the cursor jumps over. Such a range begins at an effect, so the results for one
//! effect are processed in their order.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use catga_core::sorted::VecSet;
use catga_core::{Fault, Offset, RecordedEvent};
use catga_host::{AbortOnDrop, BoxFuture};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Semaphore, oneshot};

use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::processing::in_line_wait;
use super::run::{Handled, Rerun, Unhandled, handle};
use super::target::DeliveryError;
use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};

/// No further page is read at this number of events, or at this size of their payloads.
const EVENTS_MAX: usize = 4096;
const BYTES_MAX: usize = 16 << 20;

/// Nor at this number of gaps for each concurrent stream, since each effect records all gaps.
const GAPS_MAX: usize = 4;

type Step<'a> = BoxFuture<'a, Result<(), StopReason>>;

/// The option `concurrency` of a subscriber.
pub(crate) struct Concurrency {
    pub(crate) streams: usize,
    /// Retries and released events run beside the window, and count too.
    pub(super) permits: Semaphore,
    pub(crate) window: fn(usize) -> Box<dyn Lookahead>,
    /// The successes that a finished window could not record, since an earlier event of their effect was open.
    unrecorded: Mutex<VecSet<EventPosition>>,
}

/// A window. It is behind a trait, so that a program without a `concurrency` has none of its code.
pub(crate) trait Lookahead: Send {
    /// Processes some events, or waits for a result or an effect after `seen`.
    fn deliver<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>, seen: Offset) -> Step<'a>;

    /// Records the running attempts that succeed, and forgets all other events.
    fn finish<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>) -> Step<'a>;
}

#[derive(Default)]
struct Window {
    streams: usize,
    /// In the order of the journal.
    slots: VecDeque<Slot>,
    /// The events up to here are processed or have a slot.
    read_upto: Offset,
}

struct Slot {
    event: RecordedEvent,
    /// True if no earlier slot has its stream.
    is_first: bool,
    state: State,
}

enum State {
    /// The event before it in its stream may still fail or record something.
    Waiting,
    Ready,
    Running {
        result: oneshot::Receiver<Box<Attempted>>,
        _task: AbortOnDrop,
    },
    Ended(Box<Attempted>),
    /// It is parked, fails or pauses the subscriber without an attempt.
    Barred,
}

/// The last of the first attempts at an event.
struct Attempted {
    handled: Handled,
    /// The number of attempts before it.
    failures: u32,
    began: Duration,
    ended: Duration,
}

impl Concurrency {
    pub(crate) fn new(streams: usize) -> Self {
        let window = |streams| Box::new(Window { streams, ..Window::default() }) as _;
        Self { streams, permits: Semaphore::new(streams), window, unrecorded: Mutex::default() }
    }
}

impl Lookahead for Window {
    fn deliver<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>, seen: Offset) -> Step<'a> {
        Box::pin(async move {
            // Only a page, so that new events alternate with retries.
            for step in 0..PAGE {
                epoch.owner.check_active()?;
                if epoch.recorder.full_reason().is_some() {
                    break;
                }
                if self.start(epoch)? && self.may_read(epoch) {
                    self.read(epoch).await?;
                } else if let Some(index) = self.next(Slot::is_decided) {
                    self.process(index, epoch).await?;
                } else if step == 0 {
                    return epoch.wait_for_effects(seen).await;
                } else {
                    break;
                }
            }
            Ok(())
        })
    }

    fn finish<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>) -> Step<'a> {
        Box::pin(async move {
            let concurrency = &epoch.owner.subscription.concurrency;
            loop {
                let running = self.collect()?;
                if let Some(index) = self.next(|it, _| matches!(it.result(), Some(Ok(_)))) {
                    match self.process(index, epoch).await {
                        Ok(()) | Err(StopReason::Draining) => continue,
                        Err(reason) => return Err(reason),
                    }
                }
                // An attempt may never end.
                epoch.recorder.flush().await?;
                if running == 0 {
                    if let Some(Concurrency { unrecorded, .. }) = concurrency {
                        let succeeded = self.slots.iter().filter(|it| it.lets_next_begin());
                        unrecorded.lock().retain(|at| epoch.recorder.progress.is_due(*at));
                        unrecorded.lock().extend(succeeded.map(|it| EventPosition::of(&it.event)));
                    }
                    *self = Self { streams: self.streams, ..Self::default() };
                    return Ok(());
                }
                epoch.retries.finished().await;
            }
        })
    }
}

impl Window {
    /// Takes the results of the tasks. Returns the number of those that still run.
    fn collect(&mut self) -> Result<usize, Fault> {
        let mut running = 0;
        for index in 0..self.slots.len() {
            let slot = &mut self.slots[index];
            let State::Running { result, .. } = &mut slot.state else { continue };
            match result.try_recv() {
                Ok(attempted) => slot.state = State::Ended(attempted),
                Err(TryRecvError::Empty) => running += 1,
                Err(TryRecvError::Closed) => {
                    return Err(Fault::internal("the task of a delivery was aborted"));
                }
            }
            if slot.lets_next_begin() {
                self.ready_successor(index);
            }
        }
        Ok(running)
    }

    /// Starts the earliest events that are ready. True if more could run.
    fn start(&mut self, epoch: &OwnershipEpoch<'_>) -> Result<bool, Fault> {
        let owner @ Owner { subscription, commands, .. } = epoch.owner;
        let mut free = self.streams - self.collect()?;
        // Staged effects and failures take memory, so the tasks must not outrun the owner.
        let held =
            self.slots.iter().filter(|it| it.result().is_some() && !it.lets_next_begin()).count();
        // Results that wait for a slow event of their effect leave the owner idle.
        let is_outrun = held >= 2 * self.streams && self.next(Slot::is_decided).is_some();
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if free == 0 || (is_outrun && index > 0) {
                return Ok(false);
            } else if !matches!(slot.state, State::Ready) {
                continue;
            }
            if commands.node.supervisor.is_held()
                || epoch.recorder.progress.queue().blocks(&slot.event.meta.stream)
                || subscription.check_taken(&slot.event).is_err()
            {
                slot.state = State::Barred;
                continue;
            }
            let (sender, result) = oneshot::channel();
            let finished = epoch.retries.finished.clone();
            let attempts = first_attempts(owner.clone(), slot.event.clone());
            let run = attempts.map(move |attempted| {
                let _ = sender.send(Box::new(attempted));
                finished.notify_one();
            });
            let _task = AbortOnDrop(owner.host().spawn("delivery", Box::pin(run)));
            slot.state = State::Running { result, _task };
            free -= 1;
        }
        Ok(free > 0)
    }

    fn may_read(&self, epoch: &OwnershipEpoch<'_>) -> bool {
        let progress = &epoch.recorder.progress;
        self.read_upto.max(progress.cursor.upto) < epoch.owner.journal().applied().get()
            && (self.slots.is_empty() || progress.coverage.ahead.len() < GAPS_MAX * self.streams)
            && self.slots.len() < EVENTS_MAX
            && self.slots.iter().map(|it| it.event.payload.len()).sum::<usize>() < BYTES_MAX
    }

    async fn read(&mut self, epoch: &mut OwnershipEpoch<'_>) -> Result<(), StopReason> {
        let progress = &mut epoch.recorder.progress;
        if self.read_upto == Offset::ZERO {
            progress.skips_until(progress.end());
        }
        let after = self.read_upto.max(progress.cursor.upto);
        let Some(page) = epoch.read_page((after, None), PAGE).await? else { return Ok(()) };
        self.read_upto = page.upto;
        for event in page.events.into_iter().filter(|it| epoch.recorder.is_due(it)) {
            let before = self.slots.iter().rfind(|it| it.event.meta.stream == event.meta.stream);
            let is_first = before.is_none();
            let is_ready = before.is_none_or(Slot::lets_next_begin);
            let state = if is_ready { State::Ready } else { State::Waiting };
            self.slots.push_back(Slot { event, is_first, state });
        }
        if self.slots.is_empty() { epoch.recorder.reach(page.upto).await } else { Ok(()) }
    }

    /// The index of a wanted slot that is the first of its stream and of its effect.
    fn next(&self, wants: fn(&Slot, usize) -> bool) -> Option<usize> {
        let mut before = Offset::ZERO;
        self.slots.iter().enumerate().position(|(index, slot)| {
            let offset = slot.event.meta.position.offset;
            mem::replace(&mut before, offset) < offset && slot.is_first && wants(slot, index)
        })
    }

    /// Hands the result of a slot to the owner. After an error the slot stays, so that no gap includes its event.
    async fn process(
        &mut self,
        index: usize,
        epoch: &mut OwnershipEpoch<'_>,
    ) -> Result<(), StopReason> {
        let gap = self.gap_around(index);
        let mut failures = None;
        let slot = &mut self.slots[index];
        if let State::Ended(mut it) = mem::replace(&mut slot.state, State::Barred) {
            if let Err(Unhandled::Failed(DeliveryError::Postponed { wait, .. })) = &mut it.handled {
                *wait = wait.saturating_sub(epoch.owner.host().now() - it.ended);
            }
            failures = Some(it.failures);
            epoch.retries.ended = Some((it.handled, it.ended - it.began));
        }
        let processed = epoch.process(&slot.event, gap, failures).await;
        epoch.retries.ended = None;
        processed?;
        if let Some(successor) = self.ready_successor(index) {
            successor.is_first = true;
        }
        self.slots.remove(index);
        epoch.recorder.record_if_due().await
    }

    /// The events between the neighbours of a slot.
    fn gap_around(&self, index: usize) -> ProcessedRange {
        let position = |index| self.slots.get(index).map(|it| EventPosition::of(&it.event));
        let before = |it: EventPosition| Cursor { done: it.index, ..Cursor::after(it) };
        ProcessedRange {
            after: index.checked_sub(1).and_then(position).map_or(Offset::ZERO, |it| it.offset),
            end: position(index + 1).map_or(Cursor::at(self.read_upto), before),
        }
    }

    /// Lets the next event of the same stream begin, and returns its slot.
    fn ready_successor(&mut self, index: usize) -> Option<&mut Slot> {
        let mut slots = self.slots.range_mut(index..);
        let stream = &slots.next()?.event.meta.stream;
        let successor = slots.find(|it| it.event.meta.stream == *stream)?;
        if matches!(successor.state, State::Waiting) {
            successor.state = State::Ready;
        }
        Some(successor)
    }
}

impl Slot {
    fn result(&self) -> Option<&Handled> {
        if let State::Ended(attempted) = &self.state { Some(&attempted.handled) } else { None }
    }

    /// True if it has succeeded, and has nothing to commit.
    fn lets_next_begin(&self) -> bool {
        matches!(self.result(), Some(Ok(None)))
    }

    /// True if the owner can process it. It pauses at an event only after all earlier ones.
    fn is_decided(&self, index: usize) -> bool {
        match self.result() {
            Some(Err(Unhandled::Failed(DeliveryError::Unreadable(_)))) => index == 0,
            result => result.is_some() || matches!(self.state, State::Barred),
        }
    }
}

/// Attempts `event` until it has succeeded, or the owner must decide about it.
async fn first_attempts(owner: Owner, event: RecordedEvent) -> Attempted {
    let mut counted = 0;
    let started = owner.host().now();
    let concurrency = owner.subscription.concurrency.as_ref();
    let at = EventPosition::of(&event);
    if concurrency.is_some_and(|it| it.unrecorded.lock().contains(&at)) {
        return Attempted { handled: Ok(None), failures: 0, began: started, ended: started };
    }
    loop {
        let failures = counted;
        let began = owner.host().now();
        let handled = handle(&owner, &event, failures + 1, Rerun::default()).await;
        if let Err(Unhandled::Failed(DeliveryError::Failed(error))) = &handled
            && let Some(wait) = in_line_wait(&owner, error, &mut counted, started)
        {
            owner.subscription.retrying(&event, failures + 1, error);
            if owner.sleep(wait).await.is_ok() {
                continue;
            }
        }
        return Attempted { handled, failures, began, ended: owner.host().now() };
    }
}

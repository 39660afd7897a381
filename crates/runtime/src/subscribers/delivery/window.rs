//! Delivers the events of several streams at once, for a subscriber with a `concurrency`.
//!
//! The *window* holds the events that are read but not yet processed, each in a [slot]. Tasks make the first attempts
//! at these events. The main loop of the *owner*, the node that runs the subscriber, [processes](super::processing)
//! their results one at a time, as they come.
//!
//! So events are processed out of order. Suppose that the events at offsets 5 and 9 are slow, and those between them
//! are done. The cursor stays before 5. The finished events from 6 to 8 leave a *gap* in the window, which is recorded
//! as a processed range that the cursor later jumps over.
//!
//! Such a range cannot begin in the middle of an effect. So if one effect has several events, their results are
//! processed in order.

mod slot;

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, Offset};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::sync::oneshot::error::TryRecvError;

use self::slot::{Slot, SlotState};
use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::renames::awaited_events::check_taken;

/// The window reads no further page once it holds this many events.
const EVENTS_MAX: usize = 4096;

/// The window reads no further page once the payloads of its events have this size.
const BYTES_MAX: usize = 16 << 20;

/// The window reads no further page once its number of gaps reaches this value times the `concurrency`. Each write of
/// the cursor includes all gaps, so their number must stay small.
const GAPS_MAX: usize = 4;

/// The future of a method of [`Lookahead`].
type Step<'a> = BoxFuture<'a, Result<(), StopReason>>;

/// The option `concurrency` of a subscriber, with the state that outlasts a single window.
pub(crate) struct Concurrency {
    /// How many streams may be delivered at once.
    pub(crate) streams: usize,
    /// Each run of the subscriber takes one permit. That includes the runs outside the window, for failed events and
    /// for the events that have waited behind them.
    pub(super) permits: Semaphore,
    /// Creates an empty window for a number of streams.
    pub(super) new_window: fn(usize) -> Box<dyn Lookahead>,
    /// Events that were delivered, but not yet recorded when their window finished, because an earlier event of the
    /// same effect was still unprocessed. The next window does not deliver them again.
    unrecorded: Mutex<BTreeSet<EventPosition>>,
}

/// The interface of a [`Window`]. It is a trait, so that the window's code is left out of a program in which no
/// subscriber has a `concurrency`.
pub(crate) trait Lookahead: Send {
    /// Processes some events. If there is nothing to do, waits for the result of a task or for an effect after `seen`.
    fn deliver<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>, seen: Offset) -> Step<'a>;

    /// Waits for the running attempts and records those that succeed. All other events are dropped from the window, and
    /// will be read again.
    fn finish<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>) -> Step<'a>;
}

/// The events that are read but not yet processed.
#[derive(Default)]
struct Window {
    /// How many tasks may run at once.
    streams: usize,
    /// One slot for each event, in the order of the journal.
    slots: VecDeque<Slot>,
    /// Each event up to this offset is processed or has a slot.
    read_upto: Offset,
}

impl Concurrency {
    pub(crate) fn new(streams: usize) -> Self {
        Self {
            streams,
            permits: Semaphore::new(streams),
            new_window: |streams| Box::new(Window { streams, ..Window::default() }),
            unrecorded: Mutex::default(),
        }
    }
}

impl Lookahead for Window {
    fn deliver<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>, seen: Offset) -> Step<'a> {
        Box::pin(async move {
            // The number of steps is limited, so that new events alternate with retries.
            for step in 0..PAGE {
                epoch.owner.check_active()?;
                if epoch.recorder.full_reason().is_some() {
                    // The queue of failed events is full. Return to the main loop, which waits for room.
                    break;
                }

                let has_free_tasks = self.start_tasks(epoch)?;
                if has_free_tasks && self.may_read(epoch) {
                    self.read(epoch).await?;
                } else if let Some(index) = self.next_in_order(Slot::is_decided) {
                    self.process(index, epoch).await?;
                } else if step == 0 {
                    return epoch.wait_for_effects(seen).await;
                } else {
                    // Do not wait here. The earlier steps took time, so the main loop must first check for other work.
                    break;
                }
            }
            Ok(())
        })
    }

    fn finish<'a>(&'a mut self, epoch: &'a mut OwnershipEpoch<'_>) -> Step<'a> {
        Box::pin(async move {
            loop {
                let running = self.collect_results()?;
                if let Some(index) = self.next_in_order(|slot, _| slot.has_succeeded()) {
                    match self.process(index, epoch).await {
                        // Ignore `Draining`. A shutdown is the usual reason for this call, and the remaining successes
                        // must still be recorded.
                        Ok(()) | Err(StopReason::Draining) => continue,
                        Err(reason) => return Err(reason),
                    }
                }

                // The progress is recorded before each wait, since a running attempt may never end.
                epoch.recorder.flush().await?;
                if running == 0 {
                    self.remember_unrecorded(epoch);
                    *self = Self { streams: self.streams, ..Self::default() };
                    return Ok(());
                }
                epoch.retries.finished().await;
            }
        })
    }
}

impl Window {
    /// Takes the results of the tasks that have ended. Returns the number of tasks that still run.
    fn collect_results(&mut self) -> Result<usize, Fault> {
        let mut running = 0;
        for index in 0..self.slots.len() {
            let slot = &mut self.slots[index];
            let SlotState::Running { result, .. } = &mut slot.state else { continue };
            match result.try_recv() {
                Ok(attempted) => slot.state = SlotState::Ended(attempted),
                Err(TryRecvError::Empty) => running += 1,
                Err(TryRecvError::Closed) => {
                    return Err(Fault::internal("the task of a delivery was aborted"));
                }
            }
            if slot.lets_next_begin() {
                self.ready_next_of_stream(index);
            }
        }
        Ok(running)
    }

    /// Starts tasks for the earliest events that are ready. Returns true if further tasks could run.
    fn start_tasks(&mut self, epoch: &OwnershipEpoch<'_>) -> Result<bool, Fault> {
        let Owner { subscription, commands, .. } = epoch.owner;
        let mut free = self.streams - self.collect_results()?;

        // Results with staged writes or an error take memory, so start no task while many of them wait to be processed.
        // This limit applies only if the owner can process a slot right now. It cannot, for example, if all results
        // wait for one slow event earlier in their effect.
        let backlog =
            self.slots.iter().filter(|slot| slot.result().is_some() && !slot.lets_next_begin());
        let is_owner_behind =
            backlog.count() >= 2 * self.streams && self.next_in_order(Slot::is_decided).is_some();

        for (index, slot) in self.slots.iter_mut().enumerate() {
            // The earliest event may start even if the owner is behind, since the cursor waits for it.
            if free == 0 || (is_owner_behind && index > 0) {
                return Ok(false);
            }
            if !matches!(slot.state, SlotState::Ready) {
                continue;
            }

            let is_barred = commands.node.supervisor.is_in_safe_mode()
                || epoch.recorder.progress.queue().blocks(&slot.event.meta.stream)
                || check_taken(subscription, &slot.event).is_err();
            if is_barred {
                slot.state = SlotState::Barred;
            } else {
                slot.start(epoch);
                free -= 1;
            }
        }
        Ok(free > 0)
    }

    /// True if the journal has effects that are not read, and the window has room for their events.
    fn may_read(&self, epoch: &OwnershipEpoch<'_>) -> bool {
        let progress = &epoch.recorder.progress;
        let payload_bytes =
            || self.slots.iter().map(|slot| slot.event.payload.len()).sum::<usize>();

        // An empty window ignores the limit on gaps, since only further reading can move the cursor past them.
        self.read_upto.max(progress.cursor.upto) < epoch.owner.journal().applied().get()
            && (self.slots.is_empty() || progress.coverage.ahead.len() < GAPS_MAX * self.streams)
            && self.slots.len() < EVENTS_MAX
            && payload_bytes() < BYTES_MAX
    }

    /// Reads the next page, and gives a slot to each of its events that is not processed yet.
    async fn read(&mut self, epoch: &mut OwnershipEpoch<'_>) -> Result<(), StopReason> {
        let progress = &mut epoch.recorder.progress;
        if self.read_upto == Offset::ZERO {
            // On the first read, tell `progress` that this window skips the events which an earlier window has
            // processed ahead of the cursor. Parked events (those behind a failed one) are stored as ranges, and a
            // range must not grow over the skipped events.
            progress.note_skipped_until(progress.end());
        }

        let after = self.read_upto.max(progress.cursor.upto);
        let Some(page) = epoch.read_page(after, None, PAGE).await? else { return Ok(()) };
        self.read_upto = page.upto;

        for event in page.events.into_iter().filter(|event| epoch.recorder.is_due(event)) {
            let stream = &event.meta.stream;
            let previous = self.slots.iter().rfind(|slot| slot.event.meta.stream == *stream);
            let is_first_of_stream = previous.is_none();
            let is_ready = previous.is_none_or(Slot::lets_next_begin);
            let state = if is_ready { SlotState::Ready } else { SlotState::Waiting };
            self.slots.push_back(Slot { event, is_first_of_stream, state });
        }

        // Normally the cursor moves when a slot is processed. If there is no slot, move it to the end of the page here.
        if self.slots.is_empty() {
            epoch.recorder.reach(page.upto).await?;
        }
        Ok(())
    }

    /// The index of the earliest slot that may be processed next, and for which `is_wanted(slot, index)` is true. A
    /// slot may be processed next if no earlier slot has the same stream or the same effect.
    fn next_in_order(&self, is_wanted: fn(&Slot, usize) -> bool) -> Option<usize> {
        let mut previous_offset = Offset::ZERO;
        for (index, slot) in self.slots.iter().enumerate() {
            let offset = slot.event.meta.position.offset;
            let is_first_of_effect = previous_offset < offset;
            if is_first_of_effect && slot.is_first_of_stream && is_wanted(slot, index) {
                return Some(index);
            }
            previous_offset = offset;
        }
        None
    }

    /// Lets the owner process the event of a slot, and removes the slot.
    ///
    /// After an error the slot stays. If it were removed, a neighbouring slot's gap would later include this event, and
    /// mark it as processed.
    async fn process(
        &mut self,
        index: usize,
        epoch: &mut OwnershipEpoch<'_>,
    ) -> Result<(), StopReason> {
        let gap = self.gap_around(index);
        let slot = &mut self.slots[index];

        // Pass the task's result to the owner, which uses it instead of running the subscriber itself.
        let mut failures = None;
        if let SlotState::Ended(attempted) = mem::replace(&mut slot.state, SlotState::Barred) {
            failures = Some(attempted.failures);
            epoch.retries.from_window = Some(attempted.into_finished_run(epoch.owner));
        }
        let processed = epoch.process(&slot.event, gap, failures).await;
        // Clear the result, so that the next event does not take it. It is still there if this event was parked behind
        // a failed one.
        epoch.retries.from_window = None;
        processed?;

        if let Some(next) = self.ready_next_of_stream(index) {
            next.is_first_of_stream = true;
        }
        self.slots.remove(index);
        epoch.recorder.record_if_due().await
    }

    /// The gap that the slot at `index` leaves when it is removed: all events between its two neighbours.
    fn gap_around(&self, index: usize) -> ProcessedRange {
        let position_at = |index| self.slots.get(index).map(|slot| EventPosition::of(&slot.event));
        let after = match index.checked_sub(1).and_then(position_at) {
            Some(previous) => previous.offset,
            None => Offset::ZERO,
        };
        let end = match position_at(index + 1) {
            Some(next) => Cursor::before(next),
            None => Cursor::at(self.read_upto),
        };
        ProcessedRange { after, end }
    }

    /// Finds the next slot with the same stream as the slot at `index`, lets its event begin, and returns it.
    fn ready_next_of_stream(&mut self, index: usize) -> Option<&mut Slot> {
        let mut slots = self.slots.range_mut(index..);
        let stream = &slots.next()?.event.meta.stream;
        let next = slots.find(|slot| slot.event.meta.stream == *stream)?;
        if matches!(next.state, SlotState::Waiting) {
            next.state = SlotState::Ready;
        }
        Some(next)
    }

    /// Notes in [`Concurrency::unrecorded`] the successes that are left in the window when it finishes.
    fn remember_unrecorded(&self, epoch: &OwnershipEpoch<'_>) {
        let Some(Concurrency { unrecorded, .. }) = &epoch.owner.subscription.concurrency else {
            return;
        };
        let succeeded = self.slots.iter().filter(|slot| slot.lets_next_begin());
        unrecorded.lock().retain(|position| epoch.recorder.progress.is_due(*position));
        unrecorded.lock().extend(succeeded.map(|slot| EventPosition::of(&slot.event)));
    }
}

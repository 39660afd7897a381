//! Limits the number of work items of one kind that run at once. Each running item occupies one *slot*.
//!
//! The limit, such as `limits.sends_running`, is the number of slots that all commands share. Each command also has a
//! small reserve of its own. For example, with a limit of 64, one command's items may hang in all 64 shared slots, and
//! each other command can still run 8 items.
//!
//! Each application that items call has as many slots again: see [`waiting_room`](super::waiting_room).

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::select;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::supervisor::Work;

/// The reserve of each command is the limit of running work items divided by this number, rounded up.
const RESERVE_DIVISOR: usize = 8;

/// The slots in which the work items of one command run.
#[derive(Debug)]
pub(crate) struct Slots {
    /// The supervisor's handle for the work items of this command.
    pub(crate) work: Work,
    /// Caps this command's running work items at the limit. Each item needs one of these permits, besides a permit from
    /// `shared` or `reserve`. Otherwise one command could fill all shared slots and its reserve too.
    own: Arc<Semaphore>,
    /// The permits that all commands share.
    shared: Arc<Semaphore>,
    /// The permits that only this command can use, when no shared one is free.
    reserve: Arc<Semaphore>,
    /// The number of [`Waiting`] guards. There can be several, since the scheduler has one scanner of due work items
    /// per clock. Each scanner may have items of this command that wait for a slot.
    backlogs: Mutex<usize>,
}

/// The permission to run one work item. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Slot {
    _own: OwnedSemaphorePermit,
    _shared_or_reserve: OwnedSemaphorePermit,
}

/// While this guard lives, the supervisor knows that work items of the command wait for a slot.
pub(crate) struct Waiting<'a>(&'a Slots);

impl Slots {
    pub(crate) fn new(work: Work, shared: &Arc<Semaphore>, limit: usize) -> Self {
        Self {
            work,
            own: Arc::new(Semaphore::new(limit)),
            shared: Arc::clone(shared),
            reserve: Arc::new(Semaphore::new(limit.div_ceil(RESERVE_DIVISOR))),
            backlogs: Mutex::new(0),
        }
    }

    /// Takes a slot if one is free.
    pub(crate) fn try_take(&self) -> Option<Slot> {
        let take = |permits: &Arc<Semaphore>| Arc::clone(permits).try_acquire_owned().ok();
        let own = take(&self.own)?;
        let shared_or_reserve = take(&self.shared).or_else(|| take(&self.reserve))?;
        Some(Slot { _own: own, _shared_or_reserve: shared_or_reserve })
    }

    /// Waits for a slot. Slots are granted in FIFO order.
    pub(crate) async fn take(&self) -> Slot {
        let take = |permits: &Arc<Semaphore>| Arc::clone(permits).acquire_owned();
        let own = take(&self.own).await;
        let shared = pin!(take(&self.shared));
        let reserve = pin!(take(&self.reserve));
        let (shared_or_reserve, _) = select(shared, reserve).await.factor_first();

        Slot {
            _own: own.expect("the semaphores are never closed"),
            _shared_or_reserve: shared_or_reserve.expect("the semaphores are never closed"),
        }
    }

    /// Tells the supervisor that work items wait for a slot, so that it can detect a stall.
    pub(crate) fn waiting(&self) -> Waiting<'_> {
        self.count_backlogs(1);
        Waiting(self)
    }

    fn count_backlogs(&self, change: isize) {
        let mut backlogs = self.backlogs.lock();
        *backlogs = backlogs.saturating_add_signed(change);
        self.work.set_waiting(*backlogs > 0);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.count_backlogs(-1);
    }
}

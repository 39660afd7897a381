use std::pin::pin;
use std::sync::Arc;

use futures_util::future::select;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::supervisor::Work;

/// The limit of running jobs, divided by this, is the reserve of each command.
const RESERVE_DIVISOR: usize = 8;

/// The slots in which the jobs of one command run.
///
/// All commands share the slots of the limit. Each also has a reserve, so that it goes on while the jobs of another
/// command hang in all shared slots.
#[derive(Debug)]
pub(crate) struct Slots {
    pub(crate) work: Work,
    /// Keeps the command within the limit, although it has a reserve.
    own: Arc<Semaphore>,
    shared: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    backlogs: Mutex<usize>,
}

/// The permission to run one job.
pub(crate) type Slot = [OwnedSemaphorePermit; 2];

/// Reports that jobs wait for a slot, until it is dropped.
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

    pub(crate) fn try_take(&self) -> Option<Slot> {
        let take = |permits: &Arc<Semaphore>| Arc::clone(permits).try_acquire_owned().ok();
        Some([take(&self.own)?, take(&self.shared).or_else(|| take(&self.reserve))?])
    }

    /// Waits for a slot. Slots are granted in FIFO order.
    pub(crate) async fn take(&self) -> Slot {
        let take = |permits: &Arc<Semaphore>| Arc::clone(permits).acquire_owned();
        let own = take(&self.own).await;
        let shared = pin!(take(&self.shared));
        let reserve = pin!(take(&self.reserve));
        let (other, _) = select(shared, reserve).await.factor_first();
        [own, other].map(|permit| permit.expect("the semaphores are never closed"))
    }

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

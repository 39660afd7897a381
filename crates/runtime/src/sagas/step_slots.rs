//! Limits the steps of all sagas that run at once (`limits.steps_running`), so that a backlog does not take the
//! program's pool of connections. Each `saga.run` call and each command without a `Tx` needs a slot.
//!
//! A step gives up its slot when it begins to wait for a saga, which may need that slot itself. It takes none
//! afterwards: it may hold a connection that the steps in the slots wait for.
//!
//! The slots of one saga are interchangeable, and belong to the task of its worker, which polls all its steps.
//!
//! A limit of workers would not limit parallel steps, and sagas that call each other could take all workers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use catga_host::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::base::supervisor::Work;
use crate::scheduler::slots::{Slot, Slots};

tokio::task_local! {
    static OF_SAGA: RefCell<SagaSlots>;
}

/// The slots of all sagas. As with jobs, each command has a reserve.
pub(super) struct StepSlots {
    limit: usize,
    shared: Arc<Semaphore>,
    by_command: Mutex<BTreeMap<String, Arc<Slots>>>,
}

/// The slots that one saga holds or waits for.
struct SagaSlots {
    of_command: Arc<Slots>,
    /// The first slot is apart, so that a saga without parallel steps allocates nothing.
    first: Option<Slot>,
    further: Vec<Slot>,
    /// The attempts that have taken a slot and are still awaited, even if they have given it up.
    counted: usize,
    /// True if a due step has got no slot.
    is_lacking: bool,
    /// The saga's place in the queue for a slot. It outlasts the passes of the worker.
    queued: Option<BoxFuture<'static, Slot>>,
    /// The slot that `queued` has got.
    spare: Option<Slot>,
}

impl StepSlots {
    pub(super) fn new(limit: usize) -> Self {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Self { limit, shared: Arc::new(Semaphore::new(limit)), by_command: Mutex::default() }
    }

    /// Runs the `worker` of a saga of `command`. Its slots become free when it ends.
    pub(super) fn scope<F: Future>(
        &self,
        command: &str,
        work: &Work,
        worker: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let mut by_command = self.by_command.lock();
        let of_command = by_command.get(command).cloned().unwrap_or_else(|| {
            let slots = Arc::new(Slots::new(work.clone(), &self.shared, self.limit));
            by_command.insert(command.to_owned(), Arc::clone(&slots));
            slots
        });
        let slots = SagaSlots {
            of_command,
            first: None,
            further: Vec::new(),
            counted: 0,
            is_lacking: false,
            queued: None,
            spare: None,
        };
        OF_SAGA.scope(RefCell::new(slots), worker)
    }
}

impl SagaSlots {
    fn free_one(&mut self) {
        if self.further.pop().is_none() {
            self.first = None;
        }
    }
}

fn with_slots<T>(change: impl FnOnce(&mut SagaSlots) -> T) -> Option<T> {
    OF_SAGA.try_with(|slots| change(&mut slots.borrow_mut())).ok()
}

/// Takes a slot for an attempt. Returns false if none is free.
pub(super) fn try_take() -> bool {
    let taken = with_slots(|slots| {
        let Some(slot) = slots.spare.take().or_else(|| slots.of_command.try_take()) else {
            slots.is_lacking = true;
            return false;
        };
        slots.further.extend(slots.first.replace(slot));
        slots.counted += 1;
        true
    });
    taken.unwrap_or(true)
}

/// Begins a pass of the worker. Frees the slots of the attempts that have ended, or that the saga no longer awaits.
pub(super) fn keep_for(awaited: usize) {
    with_slots(|slots| {
        for _ in awaited..slots.counted {
            slots.free_one();
        }
        slots.counted = awaited;
        slots.is_lacking = false;
    });
}

/// Frees a slot that no attempt has taken, and leaves the queue unless a step still needs a slot.
pub(super) fn drop_unneeded() {
    with_slots(|slots| {
        slots.spare = None;
        if !slots.is_lacking {
            slots.queued = None;
        }
    });
}

/// True if a due step has got no slot in this pass.
pub(super) fn is_lacking() -> bool {
    with_slots(|slots| slots.is_lacking).unwrap_or(false)
}

/// Ready once a step that has got no slot can take one.
pub(super) fn poll_lacking(cx: &mut Context<'_>) -> Poll<()> {
    let polled = with_slots(|slots| {
        if !slots.is_lacking {
            return Poll::Pending;
        }
        let queued = slots.queued.get_or_insert_with(|| {
            let of_command = Arc::clone(&slots.of_command);
            Box::pin(async move { of_command.take().await })
        });
        slots.spare = Some(ready!(queued.as_mut().poll(cx)));
        slots.queued = None;
        Poll::Ready(())
    });
    polled.unwrap_or(Poll::Pending)
}

/// Frees the slot of the calling step, which is about to wait for a saga. Does nothing outside of a step.
pub(crate) fn give_up() {
    with_slots(SagaSlots::free_one);
}

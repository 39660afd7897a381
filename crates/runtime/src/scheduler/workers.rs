//! Keeps track of the running workers of one kind of work, so that a work item never has two workers.
//!
//! A *pointer* is a record that says when an item is due. Another pointer may become due while the item runs, as when
//! an event wakes a running saga. The scanner then puts that pointer into the worker's [`Mailbox`]. The worker ends
//! once its mailbox is empty.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga_journal::Journal;
use catga_vocabulary::StreamName;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};

use super::gate::Gate;
use super::slots::{Slot, Slots};
use super::turnstile::Turn;
use super::waiting_room::Wait;
use crate::base::supervisor::{Supervisor, Work, WorkKind};

/// While this guard lives, a work item counts against its concurrency limit. Nothing is sent on the channel. The worker
/// drops the guard when it has handled the pointer, which wakes the receiver in the [limiter](super::limiter).
pub(crate) type LimitGuard = oneshot::Sender<()>;

/// The running work items of one kind. Each has one worker, which occupies a *slot*: one of the limited places in which
/// the items of its command may run.
#[derive(Debug)]
pub(crate) struct Workers {
    supervisor: Arc<Supervisor>,
    kind: WorkKind,
    /// The mailbox of each running worker, by the name of its work item.
    mailboxes: Mutex<BTreeMap<String, Arc<Mailbox>>>,
    /// Notified when the last mailbox is removed.
    emptied: Notify,
    /// The slots of each command, by the name of the command.
    slots: Mutex<BTreeMap<String, Arc<Slots>>>,
    /// The permits for the slots that all commands share.
    shared: Arc<Semaphore>,
    /// The number of shared slots. It is also the most workers that any one command may have.
    limit: usize,
    /// The slots for calls to other applications, by the name of the application.
    at_callees: Mutex<BTreeMap<String, CalleeSlots>>,
}

/// The slots of the workers that call one other application.
#[derive(Debug)]
struct CalleeSlots {
    shared: Arc<Semaphore>,
    by_command: BTreeMap<String, Arc<Slots>>,
}

/// The slot that a worker occupies.
#[derive(Debug)]
pub(super) struct WorkerPlace {
    /// It becomes free when it is replaced, or when the mailbox is dropped.
    pub(super) _slot: Slot,
    /// Set if the slot is one of a callee.
    pub(super) gate: Option<Arc<Gate>>,
    /// Set if the work item is to be parked when [`ScheduledWork::run`](super::scheduled_work::ScheduledWork::run)
    /// returns.
    pub(super) wait: Option<Box<Wait>>,
    /// The turn for which the worker was started.
    pub(super) turn: Option<Turn>,
}

/// The due pointers of one work item that its worker has yet to handle.
#[derive(Debug)]
pub(crate) struct Mailbox {
    /// The name of the work item.
    pub(crate) name: String,
    /// The supervisor's handle for all work items of this item's command.
    pub(crate) work: Work,
    /// Set when the worker fails and has to load its work item again. Its last effect may have been committed in spite
    /// of the failure, so the item may have ended without the worker noticing.
    pub(crate) has_failed: AtomicBool,
    pointers: Mutex<Vec<StreamName>>,
    /// One guard for each pointer that has come from the limiter.
    limit_guards: Mutex<Vec<LimitGuard>>,
    /// Notified when a pointer is put in.
    filled: Notify,
    pub(super) place: Mutex<WorkerPlace>,
}

impl Workers {
    pub(crate) fn new(supervisor: &Arc<Supervisor>, kind: WorkKind, limit: usize) -> Self {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Self {
            supervisor: Arc::clone(supervisor),
            kind,
            mailboxes: Mutex::default(),
            emptied: Notify::new(),
            slots: Mutex::default(),
            shared: Arc::new(Semaphore::new(limit)),
            limit,
            at_callees: Mutex::default(),
        }
    }

    /// The slots of `command`, which are created on first use.
    pub(crate) fn slots(&self, command: &str) -> Arc<Slots> {
        let mut by_command = self.slots.lock();
        if let Some(slots) = by_command.get(command) {
            return Arc::clone(slots);
        }
        let work = self.supervisor.work(self.kind, command);
        let slots = Arc::new(Slots::new(work, &self.shared, self.limit));
        by_command.insert(command.to_owned(), Arc::clone(&slots));
        slots
    }

    /// The slots in which the work items of `command` call the application of `gate`. They are created on first use.
    pub(super) fn slots_at(&self, gate: &Gate, command: &str) -> Arc<Slots> {
        let mut at_callees = self.at_callees.lock();
        let known =
            at_callees.get(&gate.application).and_then(|callee| callee.by_command.get(command));
        if let Some(slots) = known {
            return Arc::clone(slots);
        }
        let callee = at_callees.entry(gate.application.clone()).or_insert_with(|| CalleeSlots {
            shared: Arc::new(Semaphore::new(self.limit)),
            by_command: BTreeMap::new(),
        });
        let work = self.slots(command).work.clone();
        let slots = Arc::new(Slots::new(work, &callee.shared, self.limit));
        callee.by_command.insert(command.to_owned(), Arc::clone(&slots));
        slots
    }

    /// Puts `pointer` into the mailbox of `name`. Returns false if the work item has no worker.
    pub(super) fn post(&self, name: &str, pointer: &StreamName) -> bool {
        // The lock is held during the `put`, so that the worker cannot release its mailbox and miss the pointer.
        let mailboxes = self.mailboxes.lock();
        let Some(mailbox) = mailboxes.get(name) else { return false };
        mailbox.put([pointer.clone()]);
        true
    }

    /// Opens a mailbox with `pointer` for `name`. The caller must spawn a worker for the returned mailbox.
    ///
    /// Returns `None` if the work item has got a worker meanwhile. That worker then gets `pointer`, and `slot` is
    /// freed.
    pub(crate) fn open(
        &self,
        name: &str,
        pointer: &StreamName,
        work: &Work,
        slot: Slot,
        limit_guard: Option<LimitGuard>,
    ) -> Option<Arc<Mailbox>> {
        let mut mailboxes = self.mailboxes.lock();
        if let Some(mailbox) = mailboxes.get(name) {
            mailbox.put([pointer.clone()]);
            mailbox.limit_guards.lock().extend(limit_guard);
            return None;
        }

        let mailbox = Arc::new(Mailbox {
            name: name.to_owned(),
            work: work.clone(),
            has_failed: AtomicBool::new(false),
            pointers: Mutex::new(vec![pointer.clone()]),
            limit_guards: Mutex::new(Vec::from_iter(limit_guard)),
            filled: Notify::new(),
            place: Mutex::new(WorkerPlace::new(slot, None)),
        });
        mailboxes.insert(name.to_owned(), Arc::clone(&mailbox));
        Some(mailbox)
    }

    /// Removes `mailbox` if it is empty, after which its worker must end. Returns false if the worker must continue.
    pub(super) fn release(&self, mailbox: &Mailbox) -> bool {
        let mut mailboxes = self.mailboxes.lock();
        let is_released = mailbox.is_empty() && mailboxes.remove(&mailbox.name).is_some();
        if mailboxes.is_empty() {
            self.emptied.notify_one();
        }
        is_released
    }

    pub(super) fn has_worker(&self, name: &str) -> bool {
        self.mailboxes.lock().contains_key(name)
    }

    /// True if no worker runs.
    pub(super) fn are_idle(&self) -> bool {
        self.mailboxes.lock().is_empty()
    }

    /// Waits until no worker runs.
    pub(super) async fn idle(&self) {
        while !self.are_idle() {
            self.emptied.notified().await;
        }
    }
}

impl WorkerPlace {
    pub(super) fn new(slot: Slot, gate: Option<Arc<Gate>>) -> Self {
        Self { _slot: slot, gate, wait: None, turn: None }
    }
}

impl Mailbox {
    /// True if the worker occupies a slot of any callee.
    pub(crate) fn is_at_callee(&self) -> bool {
        self.place.lock().gate.is_some()
    }

    /// True if the worker occupies a slot of the callee of `gate`.
    pub(crate) fn is_at(&self, gate: &Arc<Gate>) -> bool {
        self.place.lock().gate.as_ref().is_some_and(|own| Arc::ptr_eq(own, gate))
    }

    /// Asks for the work item to be [parked](super::waiting_room). `ScheduledWork::run` must return next, and must not
    /// put the pointers of `wait` back.
    pub(crate) fn park(&self, wait: Wait) {
        self.place.lock().wait = Some(Box::new(wait));
    }

    /// Takes all pointers out of the mailbox.
    pub(crate) fn take(&self) -> Vec<StreamName> {
        std::mem::take(&mut self.pointers.lock())
    }

    /// Takes out the [`LimitGuard`]s of the pointers that have arrived so far.
    pub(super) fn take_limit_guards(&self) -> Vec<LimitGuard> {
        std::mem::take(&mut self.limit_guards.lock())
    }

    /// Adds the `new` pointers, and wakes the worker.
    pub(crate) fn put(&self, new: impl IntoIterator<Item = StreamName>) {
        let mut pointers = self.pointers.lock();
        for pointer in new {
            // A scanner may pass the same pointer several times.
            if pointers.last() != Some(&pointer) {
                pointers.push(pointer);
            }
        }
        drop(pointers);
        self.filled.notify_one();
    }

    /// Drops the pointers that were deleted from the journal. A pointer whose record cannot be read is kept.
    pub(crate) async fn forget_removed(&self, journal: &dyn Journal) {
        for pointer in self.take() {
            if !matches!(journal.record(&pointer).await, Ok(None)) {
                self.put([pointer]);
            }
        }
    }

    /// Waits until the mailbox has a pointer.
    pub(crate) async fn filled(&self) {
        while self.is_empty() {
            self.filled.notified().await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pointers.lock().is_empty()
    }
}

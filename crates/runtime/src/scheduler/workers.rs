use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga_core::StreamName;
use catga_core::sorted::VecMap;
use catga_journal::Journal;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};

use super::slots::{Slot, Slots};
use crate::base::supervisor::{Supervisor, Work, WorkKind};

/// Counts a job against its limit of concurrency, until it is dropped.
pub(super) type Turn = oneshot::Sender<()>;

/// The running jobs of one kind: at most one worker for each job, each in a slot of its command.
#[derive(Debug)]
pub(crate) struct Workers {
    supervisor: Arc<Supervisor>,
    kind: WorkKind,
    mailboxes: Mutex<BTreeMap<String, Arc<Mailbox>>>,
    emptied: Notify,
    slots: Mutex<VecMap<String, Arc<Slots>>>,
    shared: Arc<Semaphore>,
    limit: usize,
}

/// The due pointers of one job, for its worker.
#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(crate) job: String,
    /// The jobs of its command.
    pub(crate) work: Work,
    /// True once the worker had to load its job again. The job's last effect may have counted.
    pub(crate) has_failed: AtomicBool,
    pointers: Mutex<Vec<StreamName>>,
    turns: Mutex<Vec<Turn>>,
    filled: Notify,
    _slot: Slot,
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
        }
    }

    pub(crate) fn slots(&self, command: &str) -> Arc<Slots> {
        let mut all = self.slots.lock();
        if let Some(slots) = all.get(command) {
            return Arc::clone(slots);
        }
        let work = self.supervisor.work(self.kind, command);
        let slots = Arc::new(Slots::new(work, &self.shared, self.limit));
        all.insert(command.to_owned(), Arc::clone(&slots));
        slots
    }

    /// Posts `pointer` to the worker of `job`. Returns false if it has none.
    pub(super) fn post(&self, job: &str, pointer: &StreamName) -> bool {
        self.mailboxes.lock().get(job).inspect(|mailbox| mailbox.put([pointer.clone()])).is_some()
    }

    /// Returns the mailbox for a new worker of `job`. None if the job has got a worker meanwhile, which gets `pointer`.
    pub(crate) fn open(
        &self,
        job: &str,
        pointer: &StreamName,
        work: &Work,
        slot: Slot,
        turn: Option<Turn>,
    ) -> Option<Arc<Mailbox>> {
        let mut mailboxes = self.mailboxes.lock();
        if let Some(mailbox) = mailboxes.get(job) {
            mailbox.put([pointer.clone()]);
            mailbox.turns.lock().extend(turn);
            return None;
        }
        let pointers = Mutex::new(vec![pointer.clone()]);
        let filled = Notify::new();
        let mailbox = Arc::new(Mailbox {
            job: job.to_owned(),
            work: work.clone(),
            has_failed: AtomicBool::new(false),
            pointers,
            turns: Mutex::new(Vec::from_iter(turn)),
            filled,
            _slot: slot,
        });
        mailboxes.insert(job.to_owned(), Arc::clone(&mailbox));
        Some(mailbox)
    }

    /// Removes the mailbox if it is empty. Returns false if its worker must continue.
    pub(super) fn release(&self, mailbox: &Mailbox) -> bool {
        let mut mailboxes = self.mailboxes.lock();
        let is_released = mailbox.is_empty() && mailboxes.remove(&mailbox.job).is_some();
        if mailboxes.is_empty() {
            self.emptied.notify_one();
        }
        is_released
    }

    pub(super) fn are_idle(&self) -> bool {
        self.mailboxes.lock().is_empty()
    }

    /// Ready when no worker runs.
    pub(super) async fn idle(&self) {
        while !self.are_idle() {
            self.emptied.notified().await;
        }
    }
}

impl Mailbox {
    pub(crate) fn take(&self) -> Vec<StreamName> {
        std::mem::take(&mut self.pointers.lock())
    }

    /// Takes the turns of the pointers that were put so far.
    pub(super) fn take_turns(&self) -> Vec<Turn> {
        std::mem::take(&mut self.turns.lock())
    }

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

    /// Drops the pointers that were deleted from the journal.
    pub(crate) async fn forget_removed(&self, journal: &dyn Journal) {
        for pointer in self.take() {
            if !matches!(journal.record(&pointer).await, Ok(None)) {
                self.put([pointer]);
            }
        }
    }

    /// Ready when there is a pointer.
    pub(crate) async fn filled(&self) {
        while self.is_empty() {
            self.filled.notified().await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pointers.lock().is_empty()
    }
}

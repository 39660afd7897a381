use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use catga_core::StreamName;
use catga_journal::Journal;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::mutex::lock;

/// The running jobs of one kind: at most one worker for each job, and a limit for all.
#[derive(Debug)]
pub(super) struct Workers {
    mailboxes: Mutex<BTreeMap<String, Arc<Mailbox>>>,
    permits: Arc<Semaphore>,
    limit: u32,
}

/// The due pointers of one job, for its worker.
#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(crate) job: String,
    pointers: Mutex<Vec<StreamName>>,
    filled: Notify,
    _permit: OwnedSemaphorePermit,
}

impl Workers {
    pub(super) fn new(limit: usize) -> Self {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        Self {
            mailboxes: Mutex::default(),
            permits: Arc::new(Semaphore::new(limit as usize)),
            limit,
        }
    }

    /// Posts `pointer` to the worker of `job`. If it has none, waits for a permit and returns a new worker's mailbox.
    pub(super) async fn post(&self, job: &str, pointer: &StreamName) -> Option<Arc<Mailbox>> {
        let mut permit = None;
        loop {
            {
                let mut mailboxes = lock(&self.mailboxes);
                if let Some(mailbox) = mailboxes.get(job) {
                    mailbox.put([pointer.clone()]);
                    return None;
                }
                if let Some(_permit) = permit {
                    let (pointers, filled) = (Mutex::new(vec![pointer.clone()]), Notify::new());
                    let mailbox =
                        Arc::new(Mailbox { job: job.to_owned(), pointers, filled, _permit });
                    mailboxes.insert(job.to_owned(), Arc::clone(&mailbox));
                    return Some(mailbox);
                }
            }
            permit = Some(Arc::clone(&self.permits).acquire_owned().await.ok()?);
        }
    }

    /// Removes the mailbox if it is empty. Returns false if its worker must continue.
    pub(super) fn release(&self, mailbox: &Mailbox) -> bool {
        let mut mailboxes = lock(&self.mailboxes);
        mailbox.is_empty() && mailboxes.remove(&mailbox.job).is_some()
    }

    pub(super) fn are_idle(&self) -> bool {
        lock(&self.mailboxes).is_empty()
    }

    /// Ready when no worker runs.
    pub(super) async fn idle(&self) {
        drop(self.permits.acquire_many(self.limit).await);
    }
}

impl Mailbox {
    pub(crate) fn take(&self) -> Vec<StreamName> {
        std::mem::take(&mut lock(&self.pointers))
    }

    pub(crate) fn put(&self, new: impl IntoIterator<Item = StreamName>) {
        let mut pointers = lock(&self.pointers);
        pointers.extend(new);
        // A scanner may pass the same pointer several times.
        pointers.dedup();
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
        lock(&self.pointers).is_empty()
    }
}

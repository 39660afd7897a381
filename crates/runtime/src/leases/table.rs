//! The table of the leases that this process holds or waits for. It is in memory, and does no I/O.
//!
//! The tasks of the program add waiters to the table, and the [holder task](super::holder) answers them. For each name,
//! the table has a queue of waiters and at most one [`Grant`], the state of an acquired lease. So two tasks of one
//! process exclude each other, as two processes do.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_journal::FillLevel;
use catga_vocabulary::{Fault, FaultCode};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::lease::{Grant, Lease};
use crate::base::context::NodeContext;
use crate::base::lifecycle::shutting_down;

/// The maximum number of leases that one process holds or waits for.
const NAMES_MAX: usize = 1024;

/// The answer to a waiter. A waiter from `acquire` only ever gets the lease. An *impatient* waiter, from `try_acquire`,
/// may instead get a fault, or `None` if the lease is already held.
type Answer = Result<Option<Lease>, Fault>;

/// The leases that this process holds or waits for, and the settings that a [`Lease`] needs.
pub(super) struct LeaseTable {
    pub(super) host: Arc<dyn Host>,
    /// `limits.lease_time`: how long other nodes wait for a renewal before they end the leases of this process.
    pub(super) lease_time: Duration,
    /// `limits.deadline`: how long [`Lease::release`] waits for the journal.
    pub(super) deadline: Duration,
    /// Wakes the holder task when a waiter is added, or a lease is revoked or given up.
    pub(super) changed: Notify,
    slots: Mutex<Slots>,
}

/// The part of the table that is under its lock.
#[derive(Default)]
struct Slots {
    by_name: BTreeMap<Arc<str>, Slot>,
    /// True once the node is stopping. No waiter is added after that.
    is_closed: bool,
}

/// The state of one lease in this process.
#[derive(Default)]
struct Slot {
    /// Present from when the lease is handed out until it is released.
    grant: Option<Arc<Grant>>,
    /// The tasks that wait for the lease, oldest first.
    waiters: VecDeque<Waiter>,
}

/// A task that waits for a lease.
struct Waiter {
    answer: oneshot::Sender<Answer>,
    patience: Patience,
}

/// What a waiter does if it cannot have the lease now.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Patience {
    /// Waits for another holder to release the lease, and for an outage of the journal to end. This is `acquire`.
    Patient,
    /// Gives up in both of these cases. This is `try_acquire`.
    Impatient,
}

/// The leases of the table at one moment, grouped by what the holder task must do with them.
#[derive(Default)]
pub(super) struct Survey {
    /// The leases to acquire: they have waiters and no grant.
    pub(super) wanted: Vec<Arc<str>>,
    /// The leases to keep: those that are held, and those that are lost (not renewed in time, or revoked) but whose
    /// [margin](LeaseTable::margin) has not passed yet.
    pub(super) kept: Vec<Arc<Grant>>,
    /// The leases to release: the program has given them up, or they are lost and their margin has passed.
    pub(super) ended: Vec<Arc<str>>,
}

impl LeaseTable {
    pub(super) fn new(node: &NodeContext) -> Self {
        Self {
            host: node.host.clone(),
            lease_time: node.limits.lease_time,
            deadline: node.limits.deadline,
            changed: Notify::new(),
            slots: Mutex::default(),
        }
    }

    /// The time from the loss of a lease until another process may get it. The margin lets the program stop its work,
    /// and allows for clocks that drift.
    pub(super) fn margin(&self) -> Duration {
        self.lease_time / 10
    }

    /// Adds a waiter for the lease `name`, and returns the channel of its answer. Dropping the receiver cancels the
    /// wait.
    pub(super) fn add_waiter(
        &self,
        name: &str,
        patience: Patience,
    ) -> Result<oneshot::Receiver<Answer>, Fault> {
        let mut slots = self.slots.lock();
        if slots.is_closed {
            return Err(shutting_down());
        }
        if slots.by_name.len() >= NAMES_MAX && !slots.by_name.contains_key(name) {
            // Before refusing, free the slots whose waiters have all been cancelled.
            slots.prune();
            if slots.by_name.len() >= NAMES_MAX {
                let message = format!(
                    "this process holds or waits for {NAMES_MAX} leases, which is the limit; release some first"
                );
                return Err(Fault::new(FaultCode::Overloaded, message));
            }
        }

        let (sender, receiver) = oneshot::channel();
        let slot = slots.by_name.entry(name.into()).or_default();
        slot.waiters.push_back(Waiter { answer: sender, patience });
        self.changed.notify_one();
        Ok(receiver)
    }

    /// Groups the leases for a step of the holder task. Also answers the impatient waiters for each kept lease with
    /// `None`, since another task of this process has that lease.
    pub(super) fn survey(&self) -> Survey {
        let mut slots = self.slots.lock();
        let now = self.host.now();
        slots.prune();

        let mut survey = Survey::default();
        for (name, slot) in slots.by_name.iter_mut() {
            match slot.grant.clone() {
                None => survey.wanted.push(name.clone()),
                Some(grant) if grant.ends_at(self.margin()) <= now => {
                    survey.ended.push(name.clone());
                }
                Some(grant) => {
                    slot.answer_impatient(|| Ok(None));
                    survey.kept.push(grant);
                }
            }
        }
        survey
    }

    /// Tells the impatient waiters for the lease `name` that another process holds it.
    pub(super) fn refuse_impatient(&self, name: &str) {
        if let Some(slot) = self.slots.lock().by_name.get_mut(name) {
            slot.answer_impatient(|| Ok(None));
        }
    }

    /// Answers the impatient waiters for all leases with `fault`.
    pub(super) fn fail_impatient(&self, fault: &Fault) {
        for slot in self.slots.lock().by_name.values_mut() {
            slot.answer_impatient(|| Err(fault.clone()));
        }
    }

    /// Stores `grant`, and gives its lease to the first waiter that is not cancelled. If there is no such waiter, the
    /// [`Lease`] is dropped here, which makes the holder task release it.
    pub(super) fn hand_out(self: &Arc<Self>, grant: Grant) {
        let grant = Arc::new(grant);
        let mut slots = self.slots.lock();
        let slot = slots.by_name.entry(grant.name.clone()).or_default();
        slot.grant = Some(grant.clone());

        let lease = Lease::new(grant, self.clone());
        while let Some(waiter) = slot.waiters.pop_front() {
            if waiter.answer.send(Ok(Some(lease.clone()))).is_ok() {
                break;
            }
        }
    }

    /// Removes the grant of the lease `name` and marks it as released, because the journal no longer has its record.
    pub(super) fn remove_grant(&self, name: &str) {
        let grant = self.slots.lock().by_name.get_mut(name).and_then(|slot| slot.grant.take());
        if let Some(grant) = grant {
            grant.set_released(&*self.host);
        }
    }

    /// Removes all grants and marks them as released, because the leases have expired or the holder task has ended.
    pub(super) fn remove_all_grants(&self) {
        let mut slots = self.slots.lock();
        for grant in slots.by_name.values_mut().filter_map(|slot| slot.grant.take()) {
            grant.set_released(&*self.host);
        }
    }

    /// Drops all waiters, accepts no new ones, and revokes all grants. Returns the grants, so that the caller can wait
    /// for their release.
    pub(super) fn close(&self) -> Vec<Arc<Grant>> {
        let mut slots = self.slots.lock();
        slots.is_closed = true;
        for slot in slots.by_name.values_mut() {
            slot.waiters.clear();
        }

        let grants: Vec<_> = slots.by_name.values().filter_map(|slot| slot.grant.clone()).collect();
        for grant in &grants {
            grant.revoke(&*self.host);
        }
        self.changed.notify_one();
        grants
    }

    /// The number of leases that this process holds or waits for, and its limit.
    pub(super) fn fill_level(&self) -> FillLevel {
        let mut slots = self.slots.lock();
        slots.prune();
        FillLevel::new("leases", slots.by_name.len(), NAMES_MAX)
    }
}

impl Slots {
    /// Removes the waiters whose futures were dropped, and then the slots that have neither a grant nor a waiter.
    fn prune(&mut self) {
        self.by_name.retain(|_, slot| {
            slot.waiters.retain(|waiter| !waiter.answer.is_closed());
            slot.grant.is_some() || !slot.waiters.is_empty()
        });
    }
}

impl Slot {
    /// Sends `answer` to each impatient waiter, and removes those waiters. The patient waiters keep their order.
    fn answer_impatient(&mut self, answer: impl Fn() -> Answer) {
        for waiter in std::mem::take(&mut self.waiters) {
            match waiter.patience {
                Patience::Patient => self.waiters.push_back(waiter),
                Patience::Impatient => drop(waiter.answer.send(answer())),
            }
        }
    }
}

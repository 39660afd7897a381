//! The leases that this process holds or waits for.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode};
use catga_host::Host;
use catga_journal::FillLevel;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::lease::{Grant, Lease};
use crate::base::context::NodeContext;
use crate::base::lifecycle::shutting_down;

/// The most names that are held or waited for.
const NAMES_MAX: usize = 1024;

type Answer = Result<Option<Lease>, Fault>;

pub(super) struct Table {
    pub(super) host: Arc<dyn Host>,
    pub(super) lease_time: Duration,
    pub(super) deadline: Duration,
    /// Wakes the holder.
    pub(super) changed: Notify,
    slots: Mutex<Slots>,
}

#[derive(Default)]
struct Slots {
    by_name: VecMap<Arc<str>, Slot>,
    is_closed: bool,
}

#[derive(Default)]
struct Slot {
    grant: Option<Arc<Grant>>,
    waiters: VecDeque<Waiter>,
}

struct Waiter {
    answer: oneshot::Sender<Answer>,
    /// False if it waits neither for another holder nor for the end of an outage.
    is_patient: bool,
}

/// The table at one moment.
#[derive(Default)]
pub(super) struct Survey {
    /// The names with waiters and without a grant.
    pub(super) wanted: Vec<Arc<str>>,
    /// The grants under which the program may still act.
    pub(super) kept: Vec<Arc<Grant>>,
    /// The names of the other grants.
    pub(super) ended: Vec<Arc<str>>,
}

impl Table {
    pub(super) fn new(node: &NodeContext) -> Self {
        Self {
            host: node.host.clone(),
            lease_time: node.limits.lease_time,
            deadline: node.limits.deadline,
            changed: Notify::new(),
            slots: Mutex::default(),
        }
    }

    /// The time between the loss of a lease and its end, for the program to stop and for clocks to drift.
    pub(super) fn margin(&self) -> Duration {
        self.lease_time / 10
    }

    pub(super) fn wait(
        &self,
        name: &str,
        is_patient: bool,
    ) -> Result<oneshot::Receiver<Answer>, Fault> {
        let mut slots = self.slots.lock();
        if slots.is_closed {
            return Err(shutting_down());
        }
        if slots.by_name.len() >= NAMES_MAX && !slots.by_name.contains_key(name) {
            slots.prune();
            if slots.by_name.len() >= NAMES_MAX {
                let message = format!(
                    "this process holds or waits for {NAMES_MAX} leases, which is the limit; release some first"
                );
                return Err(Fault::new(FaultCode::Overloaded, message));
            }
        }
        let (answer, answered) = oneshot::channel();
        let slot = slots.by_name.entry(name.into()).or_default();
        slot.waiters.push_back(Waiter { answer, is_patient });
        self.changed.notify_one();
        Ok(answered)
    }

    /// Also answers those who do not wait for a lease that this process keeps.
    pub(super) fn survey(&self) -> Survey {
        let (mut slots, mut survey) = (self.slots.lock(), Survey::default());
        let now = self.host.now();
        slots.prune();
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

    /// Answers those who do not wait for the lease `name`, which another process holds.
    pub(super) fn refuse(&self, name: &str) {
        if let Some(slot) = self.slots.lock().by_name.get_mut(name) {
            slot.answer_impatient(|| Ok(None));
        }
    }

    /// Answers all who do not wait for the end of an outage.
    pub(super) fn fail(&self, fault: &Fault) {
        for slot in self.slots.lock().by_name.values_mut() {
            slot.answer_impatient(|| Err(fault.clone()));
        }
    }

    /// Gives `grant` to its first waiter. Without one, it has ended at once.
    pub(super) fn hand_out(self: &Arc<Self>, grant: Grant) {
        let (grant, mut slots) = (Arc::new(grant), self.slots.lock());
        let slot = slots.by_name.entry(grant.name.clone()).or_default();
        slot.grant = Some(grant.clone());
        let lease = Lease::new(grant, self.clone());
        while let Some(waiter) = slot.waiters.pop_front() {
            if waiter.answer.send(Ok(Some(lease.clone()))).is_ok() {
                break;
            }
        }
    }

    /// Notes that the journal no longer has the grant of `name`.
    pub(super) fn forget_grant(&self, name: &str) {
        let grant = self.slots.lock().by_name.get_mut(name).and_then(|slot| slot.grant.take());
        if let Some(grant) = grant {
            grant.set_released(&*self.host);
        }
    }

    pub(super) fn forget_grants(&self) {
        for grant in self.slots.lock().by_name.values_mut().filter_map(|slot| slot.grant.take()) {
            grant.set_released(&*self.host);
        }
    }

    /// Ends all waits, and revokes and returns all grants.
    pub(super) fn close(&self) -> Vec<Arc<Grant>> {
        let mut slots = self.slots.lock();
        slots.is_closed = true;
        slots.by_name.values_mut().for_each(|slot| slot.waiters.clear());
        let grants: Vec<_> = slots.by_name.values().filter_map(|slot| slot.grant.clone()).collect();
        grants.iter().for_each(|grant| grant.revoke(&*self.host));
        self.changed.notify_one();
        grants
    }

    pub(super) fn held(&self) -> FillLevel {
        let mut slots = self.slots.lock();
        slots.prune();
        FillLevel::new("leases", slots.by_name.len(), NAMES_MAX)
    }
}

impl Slots {
    /// Removes the waiters whose futures were dropped, and the names that nothing needs.
    fn prune(&mut self) {
        self.by_name.retain(|_, slot| {
            slot.waiters.retain(|waiter| !waiter.answer.is_closed());
            slot.grant.is_some() || !slot.waiters.is_empty()
        });
    }
}

impl Slot {
    fn answer_impatient(&mut self, answer: impl Fn() -> Answer) {
        for waiter in std::mem::take(&mut self.waiters) {
            match waiter.is_patient {
                true => self.waiters.push_back(waiter),
                false => drop(waiter.answer.send(answer())),
            }
        }
    }
}

//! Corrupts the files of a node, and replaces members that have lost their data.

use std::time::Duration;

use super::{Kind, Nemesis, Step};
use crate::cluster::corruption::Corruption;
use crate::cluster::machine::Machine;
use crate::cluster::replacement::Replacement;
use crate::{Coverage, Violation};

impl Nemesis<'_> {
    /// Continues the replacement of a node. Returns true if none is in progress.
    ///
    /// # Errors
    /// If the removed node keeps running or serving reads.
    pub(in crate::cluster) async fn replace(
        &mut self,
        now: Duration,
        coverage: &mut Coverage,
    ) -> Result<bool, Violation> {
        self.check_corruption(coverage)?;
        let by = self.rng.usize(..self.machines.len());
        let Some(replacement) = &mut self.replacement else { return Ok(self.corruption.is_none()) };
        if !replacement.is_done(self.machines, by, now, &mut coverage.evaluated)? {
            return Ok(false);
        }
        let number = replacement.number;
        self.replacement = None;
        if number == self.corrupted {
            self.corruption = None;
        }
        let machine = &self.machines[number];
        machine.wipe().await;
        self.builds.replaced(number);
        machine.build(self.builds.version(number));
        machine.set_disk_disturbed(false);
        machine.start(self.tuning);
        Ok(true)
    }

    /// Sometimes corrupts a file that a node needs to start.
    pub(super) async fn corrupt(&mut self, now: Duration, coverage: &mut Coverage) {
        if !self.may_corrupt() || self.rng.u8(0..6) > 0 {
            return;
        }
        let machine = &self.machines[self.corrupted];
        let Some(corruption) = Corruption::of(machine, &mut self.rng) else { return };
        corruption.count(coverage);
        machine.set_disk_disturbed(true);
        (self.corruption, self.has_lost_data) = (Some(corruption), true);
        // Usually restart the node, so that it reads the corrupted file soon.
        if self.rng.u8(0..4) > 0 {
            coverage.power_cuts += 1;
            machine.end(true).await;
            self.schedule(now, 1..100, Step::Start(self.corrupted));
        }
    }

    /// Checks how a node reacts to a corrupted file: it refuses to start and is replaced, or it
    /// starts because it does not need the file.
    ///
    /// # Errors
    /// If the node started although it needs the file.
    fn check_corruption(&mut self, coverage: &mut Coverage) -> Result<(), Violation> {
        let Some(corruption) = &self.corruption else { return Ok(()) };
        let (number, machine) = (self.corrupted, &self.machines[self.corrupted]);
        if machine.rejects_corrupt_data() && self.replacement.is_none() {
            machine.host.trace().note("refused");
            coverage.cluster.refused_starts += 1;
            (self.replacement, self.replaced) = (Some(Replacement::new(number)), Some(number));
            self.corruption = None;
        } else if machine.serves() && !corruption.is_unread(machine) {
            corruption.check_tolerated(machine)?;
            self.corruption = None;
            // A node that is being replaced will stop, also with intact files.
            let may_stop = self.has_pending_disk_step(number) || self.is_replaced(number);
            machine.set_disk_disturbed(may_stop);
        }
        Ok(())
    }

    /// Restarts the node if it has not read the corrupted file yet.
    pub(in crate::cluster) async fn expose_corruption(&mut self) {
        let machine = &self.machines[self.corrupted];
        if self.corruption.as_ref().is_some_and(|corruption| corruption.is_unread(machine)) {
            machine.end(true).await;
            machine.start(self.tuning);
        }
    }

    /// Returns true if the other two nodes can serve without this node and have an intact copy of its data.
    pub(super) fn may_be_replaced(&self, number: usize) -> bool {
        self.replacement.is_none()
            && self.builds.may_be_replaced(number)
            && (!self.has_lost_data || number == self.corrupted)
            && self.machines.iter().all(Machine::serves)
    }

    /// Returns true if a required file may be corrupted, because the node can then be replaced.
    fn may_corrupt(&self) -> bool {
        self.tuning.corrupts_disks
            && self.kinds.has(Kind::Corruption)
            && self.corruption.is_none()
            && self.replaced.is_none_or(|replaced| replaced == self.corrupted)
            && !self.builds.is_anchor(self.corrupted)
            && self.may_be_replaced(self.corrupted)
    }
}

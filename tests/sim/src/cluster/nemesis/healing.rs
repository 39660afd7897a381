//! Ends the faults before the final checks of a run.

use catga_vocabulary::Offset;

use super::{LATENCY, Nemesis, Step};
use crate::cluster::NODES;

impl Nemesis<'_> {
    /// Ends the faults of two nodes and leaves the third one dead or isolated. Returns the third,
    /// or `None` if the two could not serve without it.
    pub(in crate::cluster) async fn heal_core(&mut self) -> Option<usize> {
        // The bootstrap of a cluster needs all members.
        if !self
            .machines
            .iter()
            .any(|machine| machine.rolling_hash().is_some_and(|(at, _)| at > Offset::ZERO))
        {
            return None;
        }
        let excluded = match (self.replaced, self.has_lost_data) {
            // The replaced node may still be a learner, and the corrupted node may need repairs from the third.
            (Some(replaced), true) if replaced != self.corrupted => return None,
            (Some(replaced), _) => replaced,
            (None, true) => self.corrupted,
            (None, false) => self.rng.usize(..NODES),
        };
        self.network.heal_all();
        self.network.set_latency(LATENCY);
        self.network.set_name_service(self.tuning.names);
        if self.replacement.is_none() && self.rng.bool() {
            self.machines[excluded].end(true).await;
        }
        for number in (0..NODES).filter(|number| *number != excluded) {
            self.cut(excluded, number);
            self.cut(number, excluded);
        }
        let scheduled = std::mem::take(&mut self.scheduled);
        for (when, step) in scheduled {
            match step {
                Step::Start(number) | Step::Resume(number) | Step::Disk(number)
                    if number == excluded =>
                {
                    self.scheduled.push((when, step));
                }
                Step::Start(_) | Step::Resume(_) | Step::Disk(_) => self.run_step(step).await,
                Step::Cut(..) | Step::Heal(..) | Step::Latency | Step::Names => {}
            }
        }
        for number in (0..NODES).filter(|number| *number != excluded) {
            self.restore(number).await;
        }
        Some(excluded)
    }

    /// Ends all faults.
    pub(in crate::cluster) async fn end(&mut self) {
        self.network.heal_all();
        let scheduled = std::mem::take(&mut self.scheduled);
        for (_, step) in scheduled.into_iter().filter(|(_, step)| !matches!(step, Step::Cut(..))) {
            self.run_step(step).await;
        }
        for number in 0..self.machines.len() {
            self.restore(number).await;
        }
    }

    /// Upgrades the remaining machines one after the other.
    pub(in crate::cluster) async fn upgrade_all(&mut self) {
        for number in self.builds.outdated() {
            self.builds.upgrade(number);
            let machine = &self.machines[number];
            machine.build(self.builds.version(number));
            // A machine that is being replaced starts with the newer build anyway.
            if !self.is_replaced(number) {
                machine.drain().await;
                machine.start(self.tuning);
            }
        }
    }

    /// Ends the faults of a machine and starts its node.
    async fn restore(&mut self, number: usize) {
        self.run_step(Step::Resume(number)).await;
        self.run_step(Step::Disk(number)).await;
        let machine = &self.machines[number];
        let ended = !matches!(machine.ended(), Ok(None)) || !machine.runs();
        if ended && !self.is_replaced(number) {
            machine.end(false).await;
            machine.start(self.tuning);
        }
    }
}

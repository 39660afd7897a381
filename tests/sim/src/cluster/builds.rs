use std::time::Duration;

use catga_engine::{ENGINE_VERSION, HIGHEST_ENGINE_VERSION};
use fastrand::Rng;

use super::NODES;

/// The newest engine version of the older build.
const OLDER: u32 = ENGINE_VERSION;

/// That of the newer build. Only a build with failpoints has this version.
pub(super) const NEWER: u32 = HIGHEST_ENGINE_VERSION;

/// The build that each machine runs: the newest one, or one that supports an older engine version
/// only.
///
/// In half of the runs all machines start with the older build, and each restart may upgrade or
/// downgrade. One machine, the anchor, keeps the older build until all others have upgraded for
/// good. So the cluster cannot activate a newer engine version while a machine may still be
/// downgraded, which operators must prevent as well.
#[derive(Clone, Debug, Default)]
pub(super) struct Builds {
    older: [bool; NODES],
    /// The last machine with the older build; `None` once no downgrade is possible.
    anchor: Option<usize>,
    /// End of the time in which downgrades are possible.
    back_until: Duration,
    /// Whether all machines are upgraded in the end.
    pub(super) finishes: bool,
    pub(super) upgrades: u64,
    pub(super) downgrades: u64,
}

impl Builds {
    pub(super) fn draw(rng: &mut Rng, ticks: Duration) -> Self {
        let mixed = rng.bool();
        let anchor = rng.usize(..NODES);
        Self {
            older: [mixed; NODES],
            anchor: mixed.then_some(anchor),
            back_until: ticks.mul_f64(rng.f64()),
            finishes: rng.u8(0..4) > 0,
            upgrades: 0,
            downgrades: 0,
        }
    }

    /// Returns the newest engine version that machine `number` supports.
    pub(super) fn version(&self, number: usize) -> u32 {
        if self.older[number] { OLDER } else { NEWER }
    }

    /// Returns the engine version that all machines support.
    pub(super) fn common(&self) -> u32 {
        if self.older.contains(&true) { OLDER } else { NEWER }
    }

    /// Chooses the build for a restart of machine `number` at `now`.
    pub(super) fn restarts(&mut self, number: usize, now: Duration, rng: &mut Rng) {
        let Some(anchor) = self.anchor.filter(|_| rng.u8(0..3) == 0) else { return };
        if number == anchor {
            if now >= self.back_until && self.others_are_newer(number) {
                self.upgrade(number);
            }
        } else if self.older[number] {
            self.upgrade(number);
        } else if now < self.back_until {
            self.older[number] = true;
            self.downgrades += 1;
        }
    }

    /// Returns true if the machine may be replaced. A replacement runs the newer build, and the cluster may activate
    /// the newer engine version while the machine is not a member.
    pub(super) fn may_be_replaced(&self, number: usize) -> bool {
        self.anchor != Some(number) || self.others_are_newer(number)
    }

    /// Upgrades a machine that is replaced.
    pub(super) fn replaced(&mut self, number: usize) {
        if self.older[number] {
            self.upgrade(number);
        }
    }

    /// Returns the machines that still need an upgrade, the anchor last.
    pub(super) fn outdated(&self) -> Vec<usize> {
        let mut outdated: Vec<_> = (0..NODES).filter(|number| self.older[*number]).collect();
        outdated.sort_by_key(|number| self.anchor == Some(*number));
        outdated
    }

    pub(super) fn upgrade(&mut self, number: usize) {
        self.older[number] = false;
        self.upgrades += 1;
        self.anchor = self.anchor.filter(|anchor| *anchor != number);
    }

    pub(super) fn is_anchor(&self, number: usize) -> bool {
        self.anchor == Some(number)
    }

    fn others_are_newer(&self, number: usize) -> bool {
        (0..NODES).all(|other| other == number || !self.older[other])
    }
}

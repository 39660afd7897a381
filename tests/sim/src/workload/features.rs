use std::fmt;

use fastrand::Rng;

/// A feature that a seed switches on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "most variants have the name of a feature of Catga")]
pub enum Feature {
    /// Commands with keys and conditions on streams, and a projection.
    Accounts,
    Guards,
    Subscribers,
    Tables,
    Sends,
    Schedules,
    Sagas,
    Ending,
    /// Frequent rounds of forgetting. Without it, only each new leader makes one.
    Forgetting,
    Compaction,
    Snapshots,
    Erasure,
    Backups,
    Bridges,
    Releases,
    /// Reads of the history in pages and live, and of former states.
    History,
    /// Tasks that contend for leases, and commands that require one.
    Leases,
    Singletons,
    /// Events that the clients append without a handler.
    Appends,
    /// Passes of the dashboard, of which some are revoked.
    Passes,
    /// Subscribers of several event types and streams, and sends with a limit.
    Concurrency,
    /// The indexes of accounts, and lists by them.
    Indexes,
    /// Policies for retries, reactions to last failures, follow-ups, schedules of handlers, and kept statuses of sends.
    Retries,
}

impl Feature {
    pub(crate) const ALL: [Self; 23] = [
        Self::Accounts,
        Self::Guards,
        Self::Subscribers,
        Self::Tables,
        Self::Sends,
        Self::Schedules,
        Self::Sagas,
        Self::Ending,
        Self::Forgetting,
        Self::Compaction,
        Self::Snapshots,
        Self::Erasure,
        Self::Backups,
        Self::Bridges,
        Self::Releases,
        Self::History,
        Self::Leases,
        Self::Singletons,
        Self::Appends,
        Self::Passes,
        Self::Concurrency,
        Self::Indexes,
        Self::Retries,
    ];
}

/// A set of features.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Features(u32);

impl Features {
    /// The features of `--sagas`.
    pub(crate) fn of_sagas() -> Self {
        [Feature::Sagas, Feature::Sends, Feature::Schedules].into_iter().collect()
    }

    /// Draws the accounts and about two thirds of the other features, and adds those that they need.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        let mut drawn: Self = Feature::ALL
            .into_iter()
            .filter(|it| *it == Feature::Accounts || rng.u8(0..3) > 0)
            .collect();
        let needs = [
            (Feature::Compaction, Feature::Forgetting),
            (Feature::Forgetting, Feature::Ending),
            (Feature::Singletons, Feature::Leases),
        ];
        for (feature, needed) in needs {
            drawn.0 |= u32::from(drawn.has(feature)) << needed as u32;
        }
        drawn
    }

    pub(crate) fn has(self, feature: Feature) -> bool {
        self.0 & 1 << feature as u32 != 0
    }

    pub(crate) fn bits(self) -> u32 {
        self.0
    }
}

impl FromIterator<Feature> for Features {
    fn from_iter<I: IntoIterator<Item = Feature>>(features: I) -> Self {
        Self(features.into_iter().fold(0, |bits, feature| bits | 1 << feature as u32))
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(Feature::ALL.into_iter().filter(|it| self.has(*it))).finish()
    }
}

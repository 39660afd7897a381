use std::fmt;

/// The durability of an acknowledged effect, as shown in status and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Guarantees {
    /// The stable name of the log, such as `memory` or `raft`.
    pub log: &'static str,
    /// What an acknowledged effect survives.
    pub survives: Survives,
    /// What an operator must change so that an effect survives a power failure; empty if it does.
    pub remedy: &'static str,
}

impl Guarantees {
    /// The guarantees of the log called `log`.
    pub const fn new(log: &'static str, survives: Survives) -> Self {
        Self { log, survives, remedy: "" }
    }

    /// The guarantees of a log whose effects a power failure may lose, until an operator follows the `remedy`.
    pub const fn weak(log: &'static str, survives: Survives, remedy: &'static str) -> Self {
        Self { log, survives, remedy }
    }
}

/// What an acknowledged effect survives, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Survives {
    /// Nothing: the log is lost with the process.
    Nothing,
    /// A crash of the process.
    ProcessEnd,
    /// A crash of all processes, and the permanent loss of any minority of the servers. Not a power failure of a
    /// majority: the servers acknowledge before they sync.
    Minority,
    /// A power failure: the effect was synced before it was acknowledged.
    PowerLoss,
    /// A power failure of all nodes, and the permanent loss of any minority.
    Failover,
}

impl Survives {
    /// The level that is displayed as `name`, in any case.
    pub fn named(name: &str) -> Option<Self> {
        let all =
            [Self::Nothing, Self::ProcessEnd, Self::Minority, Self::PowerLoss, Self::Failover];
        all.into_iter().find(|level| level.to_string().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for Survives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nothing => "nothing",
            Self::ProcessEnd => "process-end",
            Self::Minority => "minority",
            Self::PowerLoss => "power-loss",
            Self::Failover => "failover",
        })
    }
}

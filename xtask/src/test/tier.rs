//! Which tests run how often. A test program is quick unless it is listed here.

/// The tiers of tests. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// After each change.
    Quick,
    /// Before each commit is merged. It tests every feature.
    Standard,
    /// Each night. It only repeats: no feature has its only test here.
    Long,
}

/// The test programs that start servers, processes or the compiler, or that run the simulator.
const STANDARD: &[&str] = &[
    "backends",
    "bank",
    "bridges",
    "chaos",
    "compile_fail",
    "distributed_demo",
    "killed_process",
    "nats",
    "on_servers",
    "postgres",
    "processes",
    "redis",
    "releases",
    "saga_demo",
    "signal",
    "sim",
];

/// The test programs that search seeds for injected bugs.
const LONG: &[&str] = &["searches"];

impl Tier {
    /// The first tier that runs the test program `name`.
    pub(super) fn of_program(name: &str) -> Self {
        match (STANDARD.contains(&name), LONG.contains(&name)) {
            (_, true) => Self::Long,
            (true, _) => Self::Standard,
            _ => Self::Quick,
        }
    }

    /// The modules that this tier leaves out of its programs.
    pub(super) fn skipped(self) -> &'static [&'static str] {
        match self {
            Self::Quick => &["random_faults::", "failpoints::"],
            Self::Standard | Self::Long => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Workspace;

    #[test]
    fn each_listed_program_exists() {
        let programs = Workspace::load().unwrap().test_programs();
        for &name in STANDARD.iter().chain(LONG) {
            assert!(programs.iter().any(|program| program == name), "{name}");
        }
    }
}

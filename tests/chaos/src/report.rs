use std::fmt;
use std::time::Duration;

use catga_check::Verdict;

use crate::counts::Counts;
use crate::schedule::FaultLog;

/// Result of a run.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// Verdicts by checker.
    pub verdicts: Vec<(&'static str, Verdict)>,
    /// Failures of nodes that the checkers cannot see.
    pub failures: Vec<String>,
    /// Counts of the run.
    pub counts: Counts,
    /// Time from the last fault until every node had acknowledged an order.
    pub served: Option<Duration>,
    /// Description of the network and the disks.
    pub machine: [String; 2],
    pub(crate) fault_log: FaultLog,
}

/// Maximum number of printed findings per checker, and of failures.
const SHOWN: usize = 6;

impl Report {
    /// Returns true if all checkers pass and no node failed.
    pub fn is_success(&self) -> bool {
        self.failures.is_empty() && self.verdicts.iter().all(|(_, verdict)| verdict.is_pass())
    }

    /// Returns the possible faults that never happened.
    pub fn missing(&self) -> Vec<&'static str> {
        let mut missing = self.fault_log.missing();
        missing.extend((self.fault_log.made() == 0).then_some("backup"));
        missing
    }

    /// Returns the faults that are impossible here, with the reasons.
    pub fn skipped(&self) -> Vec<(&'static str, &str)> {
        let skipped = self.fault_log.skipped.iter();
        skipped.map(|(nemesis, why)| (nemesis.name(), why.as_str())).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for what in &self.machine {
            writeln!(f, "{:>24} {what}", "with")?;
        }
        for (name, count) in self.counts.rows() {
            writeln!(f, "{name:>24} {count}")?;
        }
        let served = self.served.map_or("never".to_owned(), |took| format!("{took:?}"));
        writeln!(f, "{:>24} {served}", "all nodes served after")?;
        for (name, why) in self.skipped() {
            writeln!(f, "{name:>24} skipped: {why}")?;
        }
        for (name, verdict) in &self.verdicts {
            writeln!(f, "{name:>24} {verdict}")?;
            for finding in verdict.findings().iter().take(SHOWN) {
                writeln!(f, "{:>24}   {finding}", "")?;
            }
        }
        for what in self.failures.iter().take(SHOWN) {
            writeln!(f, "{:>24} {what}", "FAILURE")?;
        }
        if self.failures.len() > SHOWN {
            writeln!(f, "{:>24} and {} more", "FAILURE", self.failures.len() - SHOWN)?;
        }
        Ok(())
    }
}

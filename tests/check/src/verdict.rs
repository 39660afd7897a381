use std::fmt;

/// Result of a checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No anomaly was found.
    Pass,
    /// Anomalies were found.
    Violated(Vec<Finding>),
    /// The checker could not decide, which counts as a failure.
    Undecided(String),
}

/// An observed anomaly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Kind of the anomaly.
    pub anomaly: Anomaly,
    /// Description.
    pub what: String,
    /// Numbers of the operations that show it.
    pub operations: Vec<u64>,
}

/// Kind of an anomaly, with the violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Anomaly {
    /// An acknowledged command is missing (I1).
    Lost,
    /// A command took effect twice (I2).
    Duplicate,
    /// A command took effect that was not sent or was reported as not executed (I2).
    Phantom,
    /// A command got two different answers (I2).
    ConflictingAnswers,
    /// A reply does not belong to its request (I5).
    WrongReply,
    /// The operations have no linearization (I4).
    NotLinearizable,
    /// A read misses something that its level guarantees (I4).
    Stale,
    /// Positions contradict the real-time order (I3).
    OutOfOrder,
    /// A reply does not follow from the operations before it (I4).
    WrongState,
    /// Journals of two nodes differ (I3).
    Divergence,
}

impl Verdict {
    pub(crate) fn of(findings: Vec<Finding>) -> Self {
        if findings.is_empty() { Self::Pass } else { Self::Violated(findings) }
    }

    /// Returns true if no anomaly was found.
    pub fn is_pass(&self) -> bool {
        *self == Self::Pass
    }

    /// Returns the anomalies.
    pub fn findings(&self) -> &[Finding] {
        match self {
            Self::Violated(findings) => findings,
            Self::Pass | Self::Undecided(_) => &[],
        }
    }
}

impl Finding {
    pub(crate) fn new(
        anomaly: Anomaly,
        what: impl Into<String>,
        operations: impl IntoIterator<Item = u64>,
    ) -> Self {
        Self { anomaly, what: what.into(), operations: operations.into_iter().collect() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.anomaly, self.what)?;
        if !self.operations.is_empty() {
            write!(f, " (operations {:?})", self.operations)?;
        }
        Ok(())
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pass => f.write_str("pass"),
            Self::Violated(findings) => write!(f, "VIOLATED, {} findings", findings.len()),
            Self::Undecided(why) => write!(f, "UNDECIDED: {why}"),
        }
    }
}

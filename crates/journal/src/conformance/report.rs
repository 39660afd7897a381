use std::fmt;

/// The result of a check without a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The check found no violation.
    Kept,
    /// The check needs an ability that the harness does not have.
    NotApplicable(&'static str),
}

/// A violation of a numbered rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rule {guarantee} is violated: {what}")]
pub struct Violation {
    /// The number of the rule in the documentation of the trait.
    pub guarantee: u8,
    /// What was observed.
    pub what: String,
}

impl Violation {
    /// A violation of rule number `guarantee`.
    pub fn new(guarantee: u8, what: impl fmt::Display) -> Self {
        Self { guarantee, what: what.to_string() }
    }
}

/// The result of a check.
pub type Check = Result<Finding, Violation>;

/// The result of a check that found no violation.
pub(super) const PASSED: Check = Ok(Finding::Kept);

/// The results of a suite.
#[derive(Clone, Debug, Default)]
pub struct Report {
    findings: Vec<(&'static str, Check)>,
}

impl Report {
    pub(super) fn add(&mut self, name: &'static str, check: Check) {
        self.findings.push((name, check));
    }

    /// The checks with their results, in order.
    pub fn findings(&self) -> &[(&'static str, Check)] {
        &self.findings
    }

    /// The names of the checks that were not applicable.
    pub fn not_applicable(&self) -> impl Iterator<Item = &'static str> {
        let findings = self.findings.iter();
        findings
            .filter(|(_, check)| matches!(check, Ok(Finding::NotApplicable(_))))
            .map(|(name, _)| *name)
    }

    /// Panics if any rule was violated.
    ///
    /// # Panics
    /// With the whole report, if a check found a violation.
    #[track_caller]
    pub fn assert_kept(&self) {
        let broken = self.findings.iter().any(|(_, check)| check.is_err());
        assert!(!broken, "{self}");
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, check) in &self.findings {
            match check {
                Ok(Finding::Kept) => writeln!(f, "kept            {name}")?,
                Ok(Finding::NotApplicable(why)) => writeln!(f, "not applicable  {name}: {why}")?,
                Err(violation) => writeln!(f, "VIOLATED        {name}: {violation}")?,
            }
        }
        Ok(())
    }
}

/// Returns a [`Violation`] of rule `$guarantee` unless the condition holds.
macro_rules! ensure {
    ($guarantee:expr, $condition:expr, $($what:tt)+) => {
        if !$condition {
            return Err($crate::conformance::Violation::new($guarantee, format_args!($($what)+)));
        }
    };
}
pub(super) use ensure;

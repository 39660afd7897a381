use std::fmt;

use crate::Invariant;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// What was observed.
    pub what: String,
}

impl Violation {
    /// Adds the `moment` of the power cut.
    pub(crate) fn after(self, moment: impl fmt::Display) -> Self {
        Self { what: format!("after {moment}: {}", self.what), ..self }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant.number(), self.what)
    }
}

impl std::error::Error for Violation {}

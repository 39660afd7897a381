use std::collections::BTreeMap;
use std::fmt;

use catga_core::Timestamp;

/// One reason why a node is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The kind of the problem, such as `work-stalled`. Codes are stable; messages are not.
    pub code: &'static str,
    /// Who must act.
    pub class: FindingClass,
    /// What the problem concerns, such as the name of a subscriber.
    pub parameters: BTreeMap<&'static str, String>,
    /// The problem and its remedy, for operators. It may quote the data of any caller.
    pub message: String,
    /// When its oldest saga or dead letter was blocked. For other findings, since when this node has seen them.
    pub since: Timestamp,
    /// True if the node is not ready because of it.
    pub is_blocking: bool,
}

/// Who must act on a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FindingClass {
    /// The node does not serve.
    NotReady,
    /// The node serves, but some work or resource needs care.
    NeedsOperator,
    /// The node has noticed a likely mistake in the program, which a release must correct.
    NeedsProgrammer,
}

impl FindingClass {
    /// The name in `/health`, such as `needs-operator`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotReady => "not-ready",
            Self::NeedsOperator => "needs-operator",
            Self::NeedsProgrammer => "needs-programmer",
        }
    }
}

impl Finding {
    /// A finding of the program, which needs an operator and leaves the node ready. The node sets its start time.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        let parameters = BTreeMap::new();
        let since = Timestamp::from_millis(0);
        let class = FindingClass::NeedsOperator;
        Self { code, class, parameters, message: message.into(), since, is_blocking: false }
    }

    /// Sets a recorded start, which outlasts elections and restarts.
    pub(crate) fn dated(self, since: Option<Timestamp>) -> Self {
        Self { since: since.unwrap_or(self.since), ..self }
    }

    /// Adds a parameter. It should name the subject: a finding whose parameters change counts as a new one.
    #[must_use]
    #[inline(never)]
    pub fn with(mut self, parameter: &'static str, value: impl fmt::Display) -> Self {
        self.parameters.insert(parameter, value.to_string());
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

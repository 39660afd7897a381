//! [`Finding`], one entry in the health report of a node, such as "subscriber `mail` has 3 dead letters".
//!
//! Catga creates its own findings from a [`FindingCode`](crate::FindingCode). A program creates findings with
//! [`Finding::new`].

use std::collections::BTreeMap;
use std::fmt;

use catga_vocabulary::Timestamp;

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
    /// When the problem began.
    ///
    /// For a finding about sagas or dead letters, this is when the oldest of those sagas was blocked, or the oldest
    /// dead letter was recorded. For any other finding, it is when this node first saw the finding.
    pub since: Timestamp,
    /// True if this finding makes the node not ready.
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
    /// Creates a finding for a health check of the program. Its class is [`FindingClass::NeedsOperator`], and the node
    /// stays ready. The node fills in [`since`](Self::since).
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            class: FindingClass::NeedsOperator,
            parameters: BTreeMap::new(),
            message: message.into(),
            // Zero means that the time is not set yet.
            since: Timestamp::from_millis(0),
            is_blocking: false,
        }
    }

    /// Sets `since` to a time that the journal has recorded, if there is one. Unlike the time at which this node first
    /// saw the finding, a recorded time stays the same across elections and restarts.
    pub(crate) fn dated(self, since: Option<Timestamp>) -> Self {
        Self { since: since.unwrap_or(self.since), ..self }
    }

    /// Adds a parameter that names what the finding concerns, such as a subscriber.
    ///
    /// Avoid values that change, such as counts: a finding with other parameters counts as a new finding.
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

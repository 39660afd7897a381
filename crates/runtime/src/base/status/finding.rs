use std::collections::BTreeMap;
use std::fmt;

use catga_core::Timestamp;

/// One reason why a node is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The kind of the problem, such as `work-stalled`. Codes are stable; messages are not.
    pub code: &'static str,
    /// What the problem concerns, such as the name of a subscriber.
    pub parameters: BTreeMap<&'static str, String>,
    /// The problem and its remedy, for operators. It may quote the data of any caller.
    pub message: String,
    /// When this node first saw a finding with this code and these parameters, without a break since.
    pub since: Timestamp,
    /// True if the node is not ready because of it.
    pub is_blocking: bool,
}

impl Finding {
    /// A finding that does not keep the node from serving. The node sets its start time.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        let (parameters, since) = (BTreeMap::new(), Timestamp::from_millis(0));
        Self { code, parameters, message: message.into(), since, is_blocking: false }
    }

    /// Adds a parameter. It should name the subject: a finding whose parameters change counts as a new one.
    #[must_use]
    pub fn with(mut self, parameter: &'static str, value: impl fmt::Display) -> Self {
        self.parameters.insert(parameter, value.to_string());
        self
    }

    /// Makes the node not ready.
    pub(crate) fn blocking(mut self) -> Self {
        self.is_blocking = true;
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

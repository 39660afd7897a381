//! Counts the calls between two applications that were answered and that have failed, for the metrics.

use prometheus_client::metrics::counter::Counter;

use super::answer::Said;

/// Counts the calls of one import, or of one caller of an export.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    pub(crate) answered: Counter,
    pub(crate) faulted: Counter,
}

impl CallCounts {
    /// Counts a call that has ended with `said`, or without an answer.
    pub(crate) fn count(&self, said: Option<&Said>) {
        match said {
            None | Some(Said::Fault(_)) => self.faulted.inc(),
            Some(_) => self.answered.inc(),
        };
    }
}

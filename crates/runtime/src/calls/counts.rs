//! Counts answered and failed calls between two applications, for the metrics.

use prometheus_client::metrics::counter::Counter;

use super::answer::Said;

/// The call counters of one import or, at the callee, of one calling application.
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

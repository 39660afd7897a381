//! Findings about something that has happened, and that leaves no state from which the health could tell.

use std::time::Duration;

use parking_lot::Mutex;

use crate::Finding;
use crate::base::context::NodeContext;

/// How long a finding lasts after its last incident.
const SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);

/// The last incident of each code and subject, with its time. Subjects are names in the program, so there are few.
#[derive(Debug, Default)]
pub(crate) struct Incidents(Mutex<Vec<(Finding, Duration)>>);

impl Incidents {
    /// Returns true if the finding is new.
    pub(crate) fn report(&self, finding: Finding, now: Duration) -> bool {
        let mut all = self.0.lock();
        let count = all.len();
        all.retain(|(it, _)| (it.code, &it.parameters) != (finding.code, &finding.parameters));
        all.push((finding, now));
        all.len() > count
    }

    pub(crate) fn findings(&self, now: Duration) -> Vec<Finding> {
        let mut all = self.0.lock();
        all.retain(|(_, at)| now < *at + SHOWN_FOR);
        all.iter().map(|(finding, _)| finding.clone()).collect()
    }
}

/// Reports an incident, and logs it if it is new.
pub(crate) fn warn(node: &NodeContext, finding: Finding) {
    if node.incidents.report(finding.clone(), node.host.now()) {
        tracing::warn!("{finding}");
    }
}

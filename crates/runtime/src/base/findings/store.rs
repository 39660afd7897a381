//! Remembers the findings that a health report cannot compute from the current state of the node.
//!
//! A finding gets into the store in one of two ways. Code that notices an incident, such as a command with an empty
//! idempotency key, *raises* a finding. A check that runs in the background instead *replaces* its whole list of
//! findings after each run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use parking_lot::Mutex;

use super::code::{Declaration, Lifetime};
use crate::{Finding, FindingCode};

/// How long a finding with [`Lifetime::Day`] lasts after it was last raised.
const DAY: Duration = Duration::from_hours(24);

/// Remembers findings until their lifetime ends, or until they are cleared.
#[derive(Debug)]
pub struct FindingStore {
    host: Arc<dyn Host>,
    /// The latest finding for each combination of a code and parameters. A vector is enough: the parameters are names
    /// that the program declares, so there are few combinations.
    raised: Mutex<Vec<RaisedFinding>>,
    /// The findings from the last run of each background check, by the name of the check.
    checked: Mutex<BTreeMap<String, Vec<Finding>>>,
}

/// A finding with the time at which it was last raised, on the clock of the host.
#[derive(Debug)]
struct RaisedFinding {
    finding: Finding,
    at: Duration,
}

impl RaisedFinding {
    /// True if the finding's lifetime is a day, and that day is over.
    fn has_expired(&self, now: Duration) -> bool {
        now >= self.at + DAY
            && Declaration::of(self.finding.code).is_some_and(|row| row.lifetime == Lifetime::Day)
    }
}

impl FindingStore {
    /// An empty store on the clock of `host`.
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host, raised: Mutex::default(), checked: Mutex::default() }
    }

    /// Adds `finding`, or replaces the finding with the same code and parameters. Returns true if the finding is new.
    pub(crate) fn raise(&self, finding: Finding) -> bool {
        let now = self.host.now();
        let mut raised = self.raised.lock();
        let index = raised.iter().position(|known| {
            known.finding.code == finding.code && known.finding.parameters == finding.parameters
        });

        let latest = RaisedFinding { finding, at: now };
        match index {
            Some(index) => raised[index] = latest,
            None => raised.push(latest),
        }
        index.is_none()
    }

    /// Raises `finding`, and logs it if it is new.
    pub fn warn(&self, finding: Finding) {
        if self.raise(finding.clone()) {
            tracing::warn!("{finding}");
        }
    }

    /// Ends all raised findings with this code.
    pub(crate) fn clear(&self, code: FindingCode) {
        self.raised.lock().retain(|known| known.finding.code != code.as_str());
    }

    /// Replaces all findings of the background `check` in one step. A finding that persists from one run of the check
    /// to the next is therefore never missing from a health report.
    pub(crate) fn replace(&self, check: &str, findings: Vec<Finding>) {
        self.checked.lock().insert(check.to_owned(), findings);
    }

    /// The findings that have not ended. The findings of background checks come first. The raised findings follow, in
    /// the order in which each was first raised.
    pub fn current(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        for findings in self.checked.lock().values() {
            all.extend_from_slice(findings);
        }

        let now = self.host.now();
        let mut raised = self.raised.lock();
        raised.retain(|known| !known.has_expired(now));
        for known in raised.iter() {
            all.push(known.finding.clone());
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use catga_host::TokioHost;
    use tokio::time::advance;

    use super::*;

    fn messages(store: &FindingStore) -> Vec<String> {
        store.current().into_iter().map(|finding| finding.message).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_finding_lasts_as_long_as_its_declaration_says() {
        let store = FindingStore::new(Arc::new(TokioHost::current()));
        assert!(store.raise(FindingCode::RehearsalFailed.finding("cause")));
        assert!(store.raise(FindingCode::SentSagaFailed.finding("a").with("command", "a")));
        assert!(store.raise(FindingCode::SentSagaFailed.finding("b").with("command", "b")));
        advance(DAY / 2).await;
        assert!(!store.raise(FindingCode::SentSagaFailed.finding("a again").with("command", "a")));
        assert_eq!(messages(&store), ["cause", "a again", "b"]);
        advance(DAY / 2).await;
        assert_eq!(messages(&store), ["cause", "a again"]);
        store.clear(FindingCode::RehearsalFailed);
        assert_eq!(messages(&store), ["a again"]);
    }

    #[tokio::test]
    async fn a_check_replaces_only_its_own_findings() {
        let store = FindingStore::new(Arc::new(TokioHost::current()));
        store.raise(FindingCode::ScheduleSkipped.finding("raised"));
        for check in ["one", "other"] {
            store.replace(check, vec![FindingCode::ScheduleSkipped.finding(check)]);
        }
        store.replace("one", Vec::new());
        assert_eq!(messages(&store), ["other", "raised"]);
    }
}

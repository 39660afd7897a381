use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_host::Host;
use parking_lot::Mutex;

use super::code::{Declaration, Lifetime};
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::base::findings::store";

const DAY: Duration = Duration::from_hours(24);

/// Remembers findings until their lifetime ends, or until they are cleared.
#[derive(Debug)]
pub struct FindingStore {
    host: Arc<dyn Host>,
    /// The last case of each code and subject, with its time. Subjects are names in the program, so there are few.
    raised: Mutex<Vec<(Finding, Duration)>>,
    /// The last result of each background check.
    checked: Mutex<VecMap<String, Vec<Finding>>>,
}

impl FindingStore {
    /// An empty store on the clock of `host`.
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host, raised: Mutex::default(), checked: Mutex::default() }
    }

    /// Adds `finding`, in place of one with the same code and parameters. Returns true if it is new.
    pub(crate) fn raise(&self, finding: Finding) -> bool {
        let (now, mut raised) = (self.host.now(), self.raised.lock());
        let subject = (finding.code, &finding.parameters);
        let index = raised.iter().position(|(it, _)| (it.code, &it.parameters) == subject);
        match index {
            Some(index) => raised[index] = (finding, now),
            None => raised.push((finding, now)),
        }
        index.is_none()
    }

    /// Raises `finding`, and logs it if it is new.
    pub fn warn(&self, finding: Finding) {
        if self.raise(finding.clone()) {
            tracing::warn!(target: LOG_TARGET, "{finding}");
        }
    }

    /// Ends all raised findings with this code.
    pub(crate) fn clear(&self, code: FindingCode) {
        self.raised.lock().retain(|(it, _)| it.code != code.as_str());
    }

    /// Replaces all findings of a background `check` at once, so that those that go on have no break.
    pub(crate) fn replace(&self, check: &str, findings: Vec<Finding>) {
        self.checked.lock().insert(check.to_owned(), findings);
    }

    /// The findings that have not ended. Raised ones keep the order of their first cases.
    pub fn current(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        self.checked.lock().values().for_each(|found| all.extend_from_slice(found));
        let expires = |code| Declaration::of(code).is_some_and(|it| it.lifetime == Lifetime::Day);
        let (now, mut raised) = (self.host.now(), self.raised.lock());
        raised.retain(|(it, at)| now < *at + DAY || !expires(it.code));
        raised.iter().for_each(|(it, _)| all.push(it.clone()));
        all
    }
}

#[cfg(test)]
mod tests {
    use catga_host::TokioHost;
    use tokio::time::advance;

    use super::*;

    fn messages(store: &FindingStore) -> Vec<String> {
        store.current().into_iter().map(|it| it.message).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_finding_lasts_as_long_as_its_declaration_says() {
        let store = FindingStore::new(Arc::new(TokioHost::current()));
        assert!(store.raise(FindingCode::RehearsalFailed.finding("cause")));
        assert!(store.raise(FindingCode::KeyEmpty.finding("a").with("command", "a")));
        assert!(store.raise(FindingCode::KeyEmpty.finding("b").with("command", "b")));
        advance(DAY / 2).await;
        assert!(!store.raise(FindingCode::KeyEmpty.finding("a again").with("command", "a")));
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

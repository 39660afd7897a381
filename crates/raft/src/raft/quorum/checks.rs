//! Decides from the results of the checks whether the quorum is lost.

use std::time::Duration;

/// The quorum counts as lost only after this many failed checks: elapsed time is not enough, since
/// the process may have been suspended.
const FAILED_CHECKS: u32 = 3;

/// The results of the checks so far. Times are measured from a fixed instant.
#[derive(Debug, Default)]
pub(super) struct QuorumChecks {
    /// None until the first quorum, for which a starting node waits without a limit.
    confirmed_at: Option<Duration>,
    /// The failed checks since then.
    failed: u32,
}

impl QuorumChecks {
    /// Records that a quorum elected or confirmed the leader.
    pub(super) fn confirmed(&mut self, now: Duration) {
        *self = Self { confirmed_at: Some(now), failed: 0 };
    }

    /// Records a failed check.
    pub(super) fn failed(&mut self) {
        self.failed += 1;
    }

    pub(super) fn awaits_first_quorum(&self) -> bool {
        self.confirmed_at.is_none()
    }

    /// True if no quorum was confirmed for `grace`, and several checks have failed since.
    pub(super) fn is_lost(&self, now: Duration, grace: Duration) -> bool {
        let is_late = self.confirmed_at.is_some_and(|at| now.saturating_sub(at) >= grace);
        is_late && self.failed >= FAILED_CHECKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(5);

    #[test]
    fn process_suspended_after_start_keeps_its_quorum() {
        let mut checks = QuorumChecks::default();
        // Checks run more often before the first leader.
        (0..9).for_each(|_| checks.failed());
        checks.confirmed(Duration::from_secs(1));
        checks.failed();
        // The process is suspended, and the first check after it fails.
        let resumed = Duration::from_secs(60);
        checks.failed();
        assert!(!checks.is_lost(resumed, GRACE), "{checks:?}");
        checks.failed();
        assert!(checks.is_lost(resumed, GRACE), "no quorum confirmed a leader: {checks:?}");
    }
}

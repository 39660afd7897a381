//! Remembers the violations of permissions, which the server reports without naming the request.

use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};

use crate::names::pinged_callee;

/// How long failed requests are attributed to the last violation.
pub(super) const DENIAL_KEPT: Duration = Duration::from_secs(10);

/// The client library drops its events beyond 128 that wait. So a burst may hide the denial of a subscription.
const BURST: (u32, Duration) = (100, Duration::from_millis(100));

/// The errors of the server, such as `Permissions Violation for Publish to "a.b"`.
#[derive(Default)]
pub(crate) struct Denials {
    pub(super) last: Option<(Instant, String)>,
    /// The first one about a subscription on this connection. The subscription is missing until the next connection.
    pub(super) subscription: Option<String>,
    /// The callees whose nodes this connection may not ping. That is no problem, since calls need no pings.
    pub(super) pinged: HashSet<String>,
    /// The subjects of the last violations. Several may arrive before a waiting task has looked.
    subjects: VecDeque<(Instant, String)>,
    /// When the violations were last counted anew, and their number since.
    counted: Option<(Instant, u32)>,
}

impl Denials {
    /// Notes a violation. True if it completes a burst.
    pub(super) fn add(&mut self, error: String) -> bool {
        if let Some(callee) = subject_of(&error).and_then(pinged_callee) {
            self.pinged.insert(callee.to_owned());
            return false;
        }
        self.subjects.drain(..self.subjects.len().saturating_sub(BURST.0 as usize));
        self.subjects
            .extend(subject_of(&error).map(|subject| (Instant::now(), subject.to_owned())));
        self.last = Some((Instant::now(), error));
        self.counted.take_if(|(since, _)| since.elapsed() > BURST.1);
        let (_, count) = self.counted.get_or_insert((Instant::now(), 0));
        *count += 1;
        *count == BURST.0
    }

    /// The last violation, if it is recent.
    pub(super) fn recent(&self) -> Option<&str> {
        let (_, error) = self.last.as_ref().filter(|(when, _)| when.elapsed() < DENIAL_KEPT)?;
        Some(error)
    }

    pub(crate) fn denies_pings_to(&self, callee: &str) -> bool {
        self.pinged.contains(callee)
    }

    pub(crate) fn of_subscription(&self) -> Option<&str> {
        self.subscription.as_deref()
    }

    /// The violation that may keep requests or responses from arriving now.
    pub(crate) fn current(&self) -> Option<&str> {
        self.of_subscription().or_else(|| self.recent().filter(|error| !is_of_subscription(error)))
    }

    /// True if the last violation is about `subject`.
    pub(super) fn names(&self, subject: &str) -> bool {
        self.last.as_ref().is_some_and(|(_, error)| subject_of(error) == Some(subject))
    }

    /// True if one of the last violations is about `subject`.
    pub(crate) fn has_named(&self, subject: &str) -> bool {
        self.has_named_any(|named| named == subject)
    }

    pub(crate) fn has_named_since(&self, subject: &str, since: Instant) -> bool {
        self.subjects.iter().any(|(when, named)| *when >= since && named == subject)
    }

    pub(super) fn has_named_any(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        self.subjects.iter().any(|(_, subject)| is_meant(subject))
    }
}

fn subject_of(error: &str) -> Option<&str> {
    error.split('"').nth(1)
}

pub(super) fn is_of_subscription(error: &str) -> bool {
    error.starts_with("Permissions Violation for Subscription")
        || error.eq_ignore_ascii_case("maximum subscriptions exceeded")
}

//! Remembers the violations of permissions, which the server reports without naming the request.

use std::time::{Duration, Instant};

/// How long failed requests are attributed to the last violation.
pub(super) const DENIAL_KEPT: Duration = Duration::from_secs(10);

/// The client library drops its events beyond 128 that wait. So a burst may hide the denial of a subscription.
const BURST: (u32, Duration) = (100, Duration::from_secs(1));

/// The errors of the server, such as `Permissions Violation for Publish to "a.b"`.
#[derive(Default)]
pub(crate) struct Denials {
    pub(super) last: Option<(Instant, String)>,
    /// The first one about a subscription on this connection. The subscription is missing until the next connection.
    pub(super) subscription: Option<String>,
    /// The number of violations that have followed each other closely.
    in_a_row: u32,
}

impl Denials {
    /// Notes a violation. True if it completes a burst.
    pub(super) fn add(&mut self, error: String) -> bool {
        let former = self.last.replace((Instant::now(), error));
        let is_close = former.is_some_and(|(at, _)| at.elapsed() < BURST.1);
        self.in_a_row = if is_close { self.in_a_row % BURST.0 + 1 } else { 1 };
        self.in_a_row == BURST.0
    }

    /// The last violation, if it is recent.
    pub(super) fn recent(&self) -> Option<&str> {
        let (_, error) = self.last.as_ref().filter(|(when, _)| when.elapsed() < DENIAL_KEPT)?;
        Some(error)
    }

    pub(crate) fn of_subscription(&self) -> Option<&str> {
        self.subscription.as_deref()
    }

    /// The violation that may keep requests or responses from arriving now.
    pub(crate) fn current(&self) -> Option<&str> {
        self.of_subscription().or_else(|| self.recent().filter(|error| !is_of_subscription(error)))
    }

    /// True if the last violation is about `subject`.
    pub(crate) fn names(&self, subject: &str) -> bool {
        self.last.as_ref().is_some_and(|(_, error)| error.split('"').nth(1) == Some(subject))
    }
}

pub(super) fn is_of_subscription(error: &str) -> bool {
    error.starts_with("Permissions Violation for Subscription")
}

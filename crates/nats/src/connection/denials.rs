//! Remembers the violations of permissions, which the server reports without naming the request.

use std::time::{Duration, Instant};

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
    /// When the violations were last counted anew, and their number since.
    counted: Option<(Instant, u32)>,
}

impl Denials {
    /// Notes a violation. True if it completes a burst.
    pub(super) fn add(&mut self, error: String) -> bool {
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
        || error.eq_ignore_ascii_case("maximum subscriptions exceeded")
}

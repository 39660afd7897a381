//! The rule of a schedule, as plain data. The runtime checks it, and computes its occurrences.

use crate::Timestamp;

/// The times at which a [schedule](crate::Tx::schedule) runs, in an IANA time zone such as `Europe/Berlin`.
///
/// [`daily`](Self::daily), [`weekly`](Self::weekly), [`monthly`](Self::monthly) and [`yearly`](Self::yearly) keep the
/// local time of `first`, also through a change of daylight saving time. A time that the clocks skip runs an hour
/// later, and a time that they repeat runs once.
///
/// `first` is the first occurrence. If it is before `tx.now()`, a new schedule needs [`since`](Self::since), or the
/// transaction fails.
///
/// # Example
/// ```
/// use catga::{Calendar, Timestamp};
///
/// # fn example(first: Timestamp) {
/// let quarterly = Calendar::monthly(first, "Europe/Berlin").every(3);
/// let last_of_month = Calendar::cron("0 18 L * *", "Europe/Berlin");
/// let weekdays_at_nine = Calendar::cron("0 9 * * MON-FRI", "America/New_York");
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Calendar {
    #[doc(hidden)]
    pub rule: CalendarRule,
    #[doc(hidden)]
    pub zone: String,
    #[doc(hidden)]
    pub every: u32,
    #[doc(hidden)]
    pub since: Option<Timestamp>,
}

/// The kind of a [`Calendar`], with its first occurrence or its expression.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CalendarRule {
    Daily(Timestamp),
    Weekly(Timestamp),
    Monthly(Timestamp),
    Yearly(Timestamp),
    Cron(String),
}

impl Calendar {
    /// At `first`, and then each day at the same local time.
    pub fn daily(first: Timestamp, zone: impl AsRef<str>) -> Self {
        Self::new(CalendarRule::Daily(first), zone.as_ref())
    }

    /// At `first`, and then each week on the same weekday, at the same local time.
    pub fn weekly(first: Timestamp, zone: impl AsRef<str>) -> Self {
        Self::new(CalendarRule::Weekly(first), zone.as_ref())
    }

    /// At `first`, and then each month on the same day. A month without that day has its last: January 31, February 28,
    /// March 31.
    pub fn monthly(first: Timestamp, zone: impl AsRef<str>) -> Self {
        Self::new(CalendarRule::Monthly(first), zone.as_ref())
    }

    /// At `first`, and then each year on the same day. February 29 becomes February 28 in a year without it.
    pub fn yearly(first: Timestamp, zone: impl AsRef<str>) -> Self {
        Self::new(CalendarRule::Yearly(first), zone.as_ref())
    }

    /// At each time of a cron expression, which has five fields, or six with the seconds first.
    pub fn cron(expression: impl AsRef<str>, zone: impl AsRef<str>) -> Self {
        Self::new(CalendarRule::Cron(expression.as_ref().to_owned()), zone.as_ref())
    }

    /// Runs only each `n`th day, week, month or year. The transaction fails if `n` is zero, or for a cron expression.
    pub fn every(self, n: u32) -> Self {
        Self { every: n, ..self }
    }

    /// Begins with the first occurrence at or after `time`.
    ///
    /// `.since(tx.now())` resumes a subscription on its old day of the month. `.since(first)` runs each occurrence that
    /// has passed. A change of a schedule never goes back to an occurrence that has run.
    pub fn since(self, time: Timestamp) -> Self {
        Self { since: Some(time), ..self }
    }

    fn new(rule: CalendarRule, zone: &str) -> Self {
        Self { rule, zone: zone.to_owned(), every: 1, since: None }
    }
}

/// Which missed occurrences of a schedule still run, late.
///
/// A schedule misses occurrences during a pause, while there is no leader, and while its previous occurrence still
/// runs.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::{Missed, Schedule};
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "shop.open")]
/// # struct OpenShop {}
///
/// // After an outage, the shop must not open in the middle of the night.
/// let opening = Schedule::new("open-shop", "0 9 * * *", |_| OpenShop {}).missed(Missed::None);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Missed {
    /// Only the latest one; the default of a builder's schedule. The exception is a pause of the command's jobs, as
    /// opposed to a pause of the schedule: occurrences missed during such a pause run as with [`All`](Self::All).
    #[default]
    One,
    /// Each one, oldest first and one at a time; the default of [`Tx::schedule`](crate::Tx::schedule).
    All,
    /// The latest one, if it can be sent at most a minute late.
    None,
}

//! Stages the schedules of a transaction: named sends that recur.

use std::time::Duration;

use super::{Calendar, Missed, SendOptions, StagedSend, Tx};
use crate::{Command, Retry, StreamKey, Timestamp};

/// What makes a staged send recur.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagedSchedule {
    pub calendar: Calendar,
    pub missed: Missed,
    /// The [`Tx::now`] of the transaction.
    pub now: Timestamp,
}

/// The options of a [schedule](Tx::schedule). They apply to each of its occurrences.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # use std::time::Duration;
/// use catga::Missed;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "digest.mail")]
/// # struct MailDigest { user: u64 }
///
/// # fn example(tx: &mut Tx, user: u64) {
/// tx.schedule(&("digest", user), Calendar::cron("0 9 * * MON-FRI", "Asia/Tokyo"), MailDigest { user })
///     .missed(Missed::One)
///     .expires_after(Duration::from_hours(8));
/// # }
/// ```
#[derive(Debug)]
pub struct ScheduleOptions<'t>(SendOptions<'t>);

impl Tx {
    /// Sends `command` at each time of `calendar`, until [`unsend`](Self::unsend) ends the schedule `name`.
    ///
    /// Each occurrence runs like a [send](Self::send), after the one before it has ended. Its handler finds its time in
    /// [`Context::occurrence`](crate::Context::occurrence). An occurrence that fails for good becomes a dead letter of
    /// its own, and the schedule goes on. The transaction fails if the calendar is invalid.
    ///
    /// If the tenant has a schedule `name`, this changes it from now on. No occurrence runs again, and those that are
    /// due still run.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "subscription.renew")]
    /// # struct Renew { id: u64 }
    /// # fn example(tx: &mut Tx, id: u64, first: Timestamp) {
    /// tx.schedule(&("renew", id), Calendar::monthly(first, "Europe/Berlin"), Renew { id });
    /// # }
    /// ```
    pub fn schedule<C: Command>(
        &mut self,
        name: &(impl StreamKey + ?Sized),
        calendar: Calendar,
        command: C,
    ) -> ScheduleOptions<'_> {
        let staged = StagedSchedule { calendar, missed: Missed::All, now: self.now() };
        ScheduleOptions(self.send(command).named(name))
            .change(|schedule| *schedule = Some(Box::new(staged)))
    }
}

impl ScheduleOptions<'_> {
    /// Sets which missed occurrences run, by default [`Missed::All`].
    pub fn missed(self, missed: Missed) -> Self {
        self.change(|schedule| {
            if let Some(schedule) = schedule {
                schedule.missed = missed;
            }
        })
    }

    /// Gives each occurrence this [`retry`](SendOptions::retry). The next occurrence waits for the last attempt.
    pub fn retry(self, retry: Retry) -> Self {
        Self(self.0.retry(retry))
    }

    /// Gives each occurrence this [`or_else`](SendOptions::or_else). The schedule goes on, unless that command ends it.
    pub fn or_else<C: Command>(self, command: C) -> Self {
        Self(self.0.or_else(command))
    }

    /// Lets a rejected occurrence end without a dead letter, as [for a send](SendOptions::ignore_rejection).
    pub fn ignore_rejection(self) -> Self {
        Self(self.0.ignore_rejection())
    }

    /// Gives each occurrence this [`attempt_timeout`](SendOptions::attempt_timeout).
    pub fn attempt_timeout(self, timeout: Duration) -> Self {
        Self(self.0.attempt_timeout(timeout))
    }

    /// Drops an occurrence that has not succeeded within `time` of its own time, as
    /// [for a send](SendOptions::expires_after).
    pub fn expires_after(self, time: Duration) -> Self {
        Self(self.0.expires_after(time))
    }

    /// Makes each occurrence [`urgent`](SendOptions::urgent).
    pub fn urgent(self) -> Self {
        Self(self.0.urgent())
    }

    /// Gives each occurrence this [`concurrency`](SendOptions::concurrency). If the command begins a saga, the limit
    /// must be 1, since two occurrences would otherwise overlap.
    pub fn concurrency(self, key: &(impl StreamKey + ?Sized), limit: usize) -> Self {
        Self(self.0.concurrency(key, limit))
    }

    /// Runs each occurrence for [`tenant`](SendOptions::tenant). The name is then one of that tenant.
    pub fn tenant(self, tenant: impl AsRef<str>) -> Self {
        Self(self.0.tenant(tenant))
    }

    fn change(self, change: impl FnOnce(&mut Option<Box<StagedSchedule>>)) -> Self {
        // The last staged send belongs to another call only if the transaction has already failed.
        if let Some(StagedSend::Send { schedule, .. }) = self.0.tx.shared.staged().sends.last_mut()
        {
            change(schedule);
        }
        self
    }
}

//! Stages the jobs of a transaction, with their options. A schedule is a named job that recurs.

use std::time::Duration;

use super::{Calendar, Missed, SendPolicy, Tx};
use crate::stream::{NAME_BYTES_MAX, checked_name};
use crate::{Command, Due, EncodedCommand, Fault, Retry, StreamKey, Timestamp, check_tenant_name};

/// A change that a transaction makes to the pending jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all add a job, and a box would cost each an allocation"
)]
pub enum StagedSend {
    /// Adds a job, or replaces the one of the same name.
    Send {
        /// The command to run.
        command: EncodedCommand,
        /// When it runs.
        due: Due,
        /// The name that the program has chosen, if any.
        name: Option<String>,
        /// The key that the program has chosen for its saga, if any.
        key: Option<String>,
        /// The key and the limit of its concurrency, if it has one.
        concurrency: Option<(String, u32)>,
        /// How it is attempted, and what is kept of it.
        policy: SendPolicy,
        /// The command that is sent if this one ends badly.
        or_else: Option<Box<EncodedCommand>>,
        /// Set if it recurs. `due` then has no meaning.
        schedule: Option<Box<StagedSchedule>>,
        /// The tenant for which it runs, if that is not the tenant of the transaction.
        tenant: Option<String>,
    },
    /// Removes the job of this name, if there is one.
    Unsend(String),
}

/// The options of a background job, which [`Tx::send`] has enqueued. The API calls such a job a *send*.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # use std::time::Duration;
/// use catga::resilience::Retry;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "invoice.remind")]
/// # struct Remind { invoice: u64 }
///
/// # fn example(tx: &mut Tx, invoice: u64) {
/// tx.send(Remind { invoice })
///     .after(Duration::from_hours(24))
///     .named(&("remind", invoice))
///     .retry(Retry::new(10, Duration::from_secs(5)));
/// # }
/// ```
#[derive(Debug)]
pub struct SendOptions<'t> {
    tx: &'t mut Tx,
    command: &'static str,
}

impl Tx {
    /// Sends `command` once this transaction is recorded. A handler that rejects or fails sends nothing.
    ///
    /// A command whose handler takes a `Tx` takes effect exactly once, a saga begins once, and any other handler runs
    /// at least once. No caller gets the answer, so a job that is rejected or fails for good is a dead letter, unless
    /// it has an [`or_else`](SendOptions::or_else). The transaction fails if the command is invalid.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # use std::time::Duration;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "customer.remind")]
    /// # struct Remind { order: u64 }
    /// # fn example(tx: &mut Tx, order: u64, sale_begins: Timestamp) {
    /// tx.send(Remind { order });
    /// tx.send(Remind { order }).at(sale_begins);
    /// tx.send(Remind { order }).after(Duration::from_hours(24)).named(&("remind", order));
    /// # }
    /// ```
    pub fn send<C: Command>(&mut self, command: C) -> SendOptions<'_> {
        let send = |command| StagedSend::Send {
            command,
            due: Due::NOW,
            name: None,
            key: None,
            concurrency: None,
            policy: SendPolicy::default(),
            or_else: None,
            schedule: None,
            tenant: None,
        };
        self.stage_send(EncodedCommand::of(&command).map(send));
        SendOptions { tx: self, command: C::NAME }
    }

    /// Sends `command` at each time of `calendar`, until [`unsend`](Self::unsend) ends the schedule `name`.
    ///
    /// Each occurrence runs like a [job](Self::send), after the one before it has ended. Its handler finds its time in
    /// [`Context::occurrence`](crate::Context::occurrence). An occurrence that fails for good becomes a dead letter of
    /// its own, and the schedule goes on. The transaction fails if the calendar is invalid.
    ///
    /// If the tenant has a schedule `name`, this changes it from now on. No occurrence runs again, and those that are
    /// due still run.
    ///
    /// Those run with the new command and options. To give the schedule another type of command, call `unsend` first in
    /// the same transaction. An ended schedule leaves no trace, so resume it with [`Calendar::since`]. The dead letter
    /// of an occurrence is named `NAME@TIME`, and `unsend` does not remove it.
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

    /// Removes the job that is [named](SendOptions::named) `name` in the transaction's tenant, if it has not run.
    /// It also ends the [schedule](Self::schedule) of that name, with any occurrences that are due.
    ///
    /// The name is compared part by part, so `("remind", 7)` is not `"remind/7"`. A dead letter of that name is removed
    /// too. A running attempt may still take effect, unless its handler takes a `Tx` of the same journal.
    ///
    /// ```
    /// # fn example(tx: &mut catga::Tx, order: u64) {
    /// tx.unsend(&("remind", order));
    /// # }
    /// ```
    pub fn unsend(&mut self, name: &(impl StreamKey + ?Sized)) {
        let invalid = |why| Fault::invalid(format!("cannot remove a job: {why}"));
        self.stage_send(checked_name(name).map(StagedSend::Unsend).map_err(invalid));
    }

    /// True if the transaction adds or removes a job; called by the runtime.
    #[doc(hidden)]
    pub fn has_sends(&self) -> bool {
        !self.shared.staged().sends.is_empty()
    }

    /// True if the transaction may replace or remove a job; called by the runtime.
    #[doc(hidden)]
    pub fn has_named_sends(&self) -> bool {
        self.shared
            .staged()
            .sends
            .iter()
            .any(|send| !matches!(send, StagedSend::Send { name: None, .. }))
    }

    /// The changes of the transaction to the jobs; called by the runtime.
    #[doc(hidden)]
    pub fn staged_sends(&self) -> Vec<StagedSend> {
        self.shared.staged().sends.to_vec()
    }

    fn stage_send(&mut self, send: Result<StagedSend, Fault>) {
        let mut staged = self.shared.staged();
        match send {
            Ok(send) => staged.sends.push(send),
            Err(fault) => staged.fail(fault),
        }
    }
}

impl SendOptions<'_> {
    /// Runs the command after `delay`, at most 100 years. Time in which no node runs counts too.
    pub fn after(self, delay: Duration) -> Self {
        self.due(Due::After(delay))
    }

    /// Runs the command when the leader's clock shows `time`; at once if that has passed.
    pub fn at(self, time: Timestamp) -> Self {
        self.due(Due::At(time))
    }

    /// Runs the command for `tenant`, in place of the tenant of this transaction. Its name is then one of that tenant.
    pub fn tenant(self, tenant: impl AsRef<str>) -> Self {
        let tenant = tenant.as_ref();
        if let Some(StagedSend::Send { tenant: own, .. }) = self.tx.shared.staged().sends.last_mut()
        {
            *own = Some(tenant.to_owned());
        }
        self.change(|_, _, _| check_tenant_name(tenant))
    }

    /// Names the job for [`Tx::unsend`]. It replaces a waiting job of the same name and tenant. If that job has
    /// another command, the transaction fails unless it calls `unsend` first.
    ///
    /// A saga that it begins gets the events since the replaced job, unless the transaction calls `unsend` first.
    pub fn named(self, name: &(impl StreamKey + ?Sized)) -> Self {
        let checked = checked_name(name);
        self.change(|_, name, _| checked.map(|checked| *name = Some(checked)))
    }

    /// Chooses the key of the saga that the command begins, by which `node.saga` finds it.
    ///
    /// The key belongs to the program within the tenant, not to the caller. If it has begun a saga with the same
    /// payload, the job begins none. With another payload, the job becomes a dead letter. The transaction fails if
    /// the key is blank, or if the command is no saga of this application.
    ///
    /// The saga has the same ids as if the program had called it with that key, and `node.saga` needs no principal. A
    /// job that finds its key in use is logged, and counted in `catga_sagas_joined_total`.
    pub fn key(self, key: impl AsRef<str>) -> Self {
        if let Some(StagedSend::Send { key: own, .. }) = self.tx.shared.staged().sends.last_mut() {
            *own = Some(key.as_ref().to_owned());
        }
        self
    }

    /// Lets at most `limit` jobs of this command with this `key` run at once, in the whole cluster.
    ///
    /// The keys take turns, so the backlog of one does not hold up another. A job that begins a saga counts until
    /// that saga has ended. The transaction fails if the key is empty or the limit is zero.
    ///
    /// To run one job of a command at a time, use a constant key: `.concurrency("all", 1)`.
    ///
    /// Even a limit of 1 guarantees no order, and direct calls do not count. A job for another application counts only
    /// until its call ends. A leader that is cut off may still run jobs while the new leader starts others.
    pub fn concurrency(self, key: &(impl StreamKey + ?Sized), limit: usize) -> Self {
        let checked = match (checked_name(key), u32::try_from(limit).unwrap_or(u32::MAX)) {
            (Err(_), _) => {
                Err(format!("the key of its concurrency must have 1 to {NAME_BYTES_MAX} bytes"))
            }
            (_, 0) => Err("its concurrency is 0, so it would never run".to_owned()),
            (Ok(key), limit) => Ok((key, limit)),
        };
        self.change(|_, _, concurrency| checked.map(|checked| *concurrency = Some(checked)))
    }

    /// Limits the attempts, and sets the delays between them. By default a job is retried for a day. After its last
    /// attempt it is a dead letter, unless it has an [`or_else`](Self::or_else). A rejection is retried only if it
    /// is transient.
    ///
    /// The count and the delay go on after a restart, and the job keeps its policy in later releases. The policy also
    /// applies to a handler in another application or shard. If that is unreachable in all attempts, the job is a dead
    /// letter although its command may have run; a retry of the dead letter never runs it twice.
    pub fn retry(self, retry: Retry) -> Self {
        self.change_policy(|policy| policy.retry = Some(retry))
    }

    /// Sends `command` if this job is rejected, has failed for the last time, or expires. It is then no dead letter.
    ///
    /// The follow-up is an ordinary job, with the tenant and the principal of this one. The effect that ends this job
    /// enqueues it, so that happens exactly once. There is none if this job is replaced, removed or discarded.
    ///
    /// The transaction fails if this job begins a saga, which handles its failures itself. If it is unknown whether
    /// another application has run the job, it is a dead letter, and nothing follows.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # use catga::resilience::Retry;
    /// # use std::time::Duration;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "invoice.charge")]
    /// # struct Charge { number: u64 }
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "invoice.mark-failed")]
    /// # struct MarkFailed { number: u64 }
    /// # fn example(tx: &mut Tx, number: u64) {
    /// tx.send(Charge { number })
    ///     .retry(Retry::new(5, Duration::from_hours(1)))
    ///     .or_else(MarkFailed { number });
    /// # }
    /// ```
    pub fn or_else<C: Command>(self, command: C) -> Self {
        self.follow_with(EncodedCommand::of(&command))
    }

    /// Ends the job without a dead letter if its handler rejects it, such as a reminder for an invoice that was paid
    /// meanwhile. An [`or_else`](Self::or_else) then follows only the last failure and the expiry.
    pub fn ignore_rejection(self) -> Self {
        self.change_policy(|policy| policy.ignores_rejection = true)
    }

    /// Limits the time of each attempt, in place of `limits.attempt_timeout`, or of `limits.deadline` for a handler
    /// with a `Tx`. It also limits the handler of another application or shard.
    pub fn attempt_timeout(self, timeout: Duration) -> Self {
        self.change_policy(|policy| policy.attempt_timeout = Some(timeout))
    }

    /// Lets the job overtake the other due jobs of its command. It still waits for a running job to end if all
    /// workers are busy, and it keeps to its [`concurrency`](Self::concurrency).
    ///
    /// If many jobs are urgent, they take turns with the others. Each command has workers of its own, so no job needs
    /// this to overtake another command.
    pub fn urgent(self) -> Self {
        self.change_policy(|policy| policy.is_urgent = true)
    }

    /// Drops the job if it has not succeeded within `time` of becoming due. An attempt that is running may finish. An
    /// expired job is no dead letter.
    ///
    /// The time is measured by the wall clock. The job is dropped as soon as a worker is free, even behind a backlog.
    /// A paused job is dropped when its pause ends. An operator's retry of a dead letter ignores the expiry.
    ///
    /// A job to another application or shard is dropped on time before its first attempt, even while that callee is
    /// down. After the first attempt, it expires only once the callee has confirmed that the command has not run.
    ///
    /// A job with a [`key`](Self::key) for a saga on another shard does not expire after its first attempt.
    pub fn expires_after(self, time: Duration) -> Self {
        self.change_policy(|policy| policy.expires_after = Some(time))
    }

    /// Keeps the result for `time` after the job has ended, at most 30 days, so that `node.sends().state` returns it.
    /// The transaction fails unless the job is [named](Self::named). A rejection is such a result, and no dead letter.
    ///
    /// The time is measured by the wall clock. For a dead letter, it counts from the discard. A later job of the same
    /// name has its own status, if it keeps one. Otherwise the earlier status shows again after that job has ended.
    ///
    /// The status has the whole answer, up to `limits.answer_bytes`. So put personal data into a `Personal`.
    pub fn keep_status(self, time: Duration) -> Self {
        self.change_policy(|policy| policy.keep_status = Some(time))
    }

    fn follow_with(self, follow_up: Result<EncodedCommand, Fault>) -> Self {
        let mut staged = self.tx.shared.staged();
        match (follow_up, staged.sends.last_mut()) {
            (Ok(follow_up), Some(StagedSend::Send { or_else: or_else @ None, .. })) => {
                *or_else = Some(Box::new(follow_up));
            }
            (Ok(_), _) => {
                let message = format!("cannot send `{}`: it has two `or_else`", self.command);
                staged.fail(Fault::invalid(message));
            }
            (Err(fault), _) => staged.fail(fault),
        }
        drop(staged);
        self
    }

    fn change_policy(self, change: impl FnOnce(&mut SendPolicy)) -> Self {
        let mut staged = self.tx.shared.staged();
        if let Some(StagedSend::Send { policy, .. }) = staged.sends.last_mut() {
            change(policy);
            if let Err(why) = policy.check() {
                staged.fail(Fault::invalid(format!("cannot send `{}`: {why}", self.command)));
            }
        }
        drop(staged);
        self
    }

    fn due(self, due: Due) -> Self {
        let checked = due.checked(self.tx.now());
        self.change(|due, _, _| checked.map(|checked| *due = checked))
    }

    fn change(
        self,
        change: impl FnOnce(
            &mut Due,
            &mut Option<String>,
            &mut Option<(String, u32)>,
        ) -> Result<(), String>,
    ) -> Self {
        let mut staged = self.tx.shared.staged();
        // The last staged job belongs to another call only if the transaction has already failed.
        if let Some(StagedSend::Send { due, name, concurrency, .. }) = staged.sends.last_mut()
            && let Err(why) = change(due, name, concurrency)
        {
            staged.fail(Fault::invalid(format!("cannot send `{}`: {why}", self.command)));
        }
        drop(staged);
        self
    }
}

/// What makes a staged job recur.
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

    /// Lets a rejected occurrence end without a dead letter, as [for a job](SendOptions::ignore_rejection).
    pub fn ignore_rejection(self) -> Self {
        Self(self.0.ignore_rejection())
    }

    /// Gives each occurrence this [`attempt_timeout`](SendOptions::attempt_timeout).
    pub fn attempt_timeout(self, timeout: Duration) -> Self {
        Self(self.0.attempt_timeout(timeout))
    }

    /// Drops an occurrence that has not succeeded within `time` of its own time, as
    /// [for a job](SendOptions::expires_after).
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
        // The last staged job belongs to another call only if the transaction has already failed.
        if let Some(StagedSend::Send { schedule, .. }) = self.0.tx.shared.staged().sends.last_mut()
        {
            change(schedule);
        }
        self
    }
}

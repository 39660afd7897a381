//! The public API with which a program or an operator looks at jobs and changes them, as `sends list` and
//! `sends retry` do.
//!
//! [`by_time`] lists jobs in the order in which they are due, and [`filter`] selects them.
//!
//! # Retrying, running and discarding
//!
//! Each request reads the job, checks it, and writes on condition that its record is unchanged. A worker may record a
//! failed attempt in between. The request then begins again with the read.
//!
//! # Running attempts
//!
//! The journal does not record that an attempt has begun. So a job counts as running whenever it is due, unless it is
//! newer than its pause, has long been paused, or is *held*.
//!
//! A held job does not run until an operator allows it, as after a restore or a start with `CATGA_HOLD_JOBS`.
//! The node that runs a job also knows whether it is parked.

mod by_time;
mod filter;

use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Context, Fault, FaultCode, Offset, StreamName, Timestamp, owned_name};
use serde::Serialize;

pub use self::filter::SendFilter;
use super::progress::{self, Progress};
use super::schedules::Occurrence;
use super::stored::StoredJob;
use super::{JobRecord, JobRuntime, PREFIX, SendSchedule};
use crate::base::error_pattern::pattern;
use crate::base::supervisor::WorkKind;
use crate::base::unknown_name::check_known;
use crate::command::balance::Workload;
use crate::sagas::{SagaName, saga_named};
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::failures::Failures;
use crate::scheduler::listing::{ITEMS_MAX, RecordScan, ScannedRecord};
use crate::scheduler::time::{Clock, Now, Time};
use crate::{Listing, Pausable};

/// A job already counts as running this long before it is due. An operator's change takes time to commit, and the job
/// could start meanwhile.
const RUNNING_MARGIN: Duration = Duration::from_secs(1);

/// Lists and changes the jobs that have not run. Get it from [`Node::sends`](crate::Node::sends).
///
/// It works on any node, and its reads are linearizable. In the call of a tenant, it has only that tenant's jobs.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// for send in node.sends().list("", 100).await?.items {
///     println!("{} is due at {:?}", send.name, send.due);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sends<'n>(pub(crate) &'n JobRuntime);

/// A job that waits or is a dead letter.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SendStatus {
    /// The parts of its name, joined by `/`; a UUID if the program has chosen none. The name of a tenant's job ends
    /// with `%@` and that tenant.
    pub name: String,
    /// The tenant for which it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The name of its command.
    pub command: String,
    /// The command as JSON. Only [`Sends::get`] returns it; in a listing it is `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<serde_json::Value>,
    /// When the next attempt is due; `None` for a dead letter.
    pub due: Option<Timestamp>,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The error of the last failed attempt.
    pub last_error: Option<String>,
    /// Changes when another job replaces this one, when the job becomes a dead letter, and when that dead letter is
    /// retried. Failed attempts do not change it.
    pub version: u64,
    /// True if an attempt may be running: the job is due, or will be within a second. It is false for a job that is
    /// held (kept from running, as after a restore), and for a paused job that is newer than its pause, or has been
    /// paused for so long that any attempt has ended. On the node that runs the job, usually the leader, it is also
    /// false while the job waits for a circuit breaker, a rate limit or another application.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub running: bool,
    /// What the running attempt has last [reported](Progress::report).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// The rule and the next occurrence, if `tx.schedule` has made the job. To discard it ends the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<SendSchedule>,
    /// The saga whose compensation this job repeats. If an external step has not succeeded, its compensation is sent
    /// again a day later, in case the step has taken effect late.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensated_saga: Option<SagaName>,
}

/// What an operator does to a job.
enum Change {
    /// Makes the job due now, and forgets its failures. It is refused unless an attempt has failed. A parked job keeps
    /// its failures, and only becomes the next to try.
    Retry,
    /// As `Retry`, but also for a job that has not failed. It is refused if the jobs of the command are paused.
    Run,
    /// Removes the job, even if an attempt may be running.
    Discard,
    /// Removes the job only if no attempt can be running.
    DiscardIdle,
}

impl SendStatus {
    /// The last error without numbers, ids and quoted parts. Jobs with the same cause probably need the same remedy.
    pub fn cause(&self) -> Option<String> {
        self.last_error.as_deref().map(pattern)
    }
}

impl<'a> Sends<'a> {
    /// Lists at most `limit` jobs, from the name `from` on.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn list(self, from: &str, limit: usize) -> Result<Listing<SendStatus>, Fault> {
        self.find(&SendFilter::default(), from, limit).await
    }

    /// Lists at most `limit` jobs that pass `filter`. `from` is empty, or the [`next`](Listing::next) of the page
    /// before.
    ///
    /// In the order of time, a page may be short or empty although it has a `next`, since it passes over only some
    /// thousand cancelled or other jobs. A timer from before a downtime that is overdue, as during a pause, is ranked
    /// without that downtime.
    ///
    /// # Errors
    /// `invalid-message` if `from` is of another order, or if the node has neither the command nor a job of it. Also
    /// when the journal cannot be read.
    pub async fn find(
        self,
        filter: &SendFilter,
        from: &str,
        limit: usize,
    ) -> Result<Listing<SendStatus>, Fault> {
        let limit = limit.clamp(1, ITEMS_MAX);
        let page = if filter.needs_order_of_time() {
            self.page_by_time(filter, from, limit).await?
        } else {
            self.page_by_name(filter, from, limit).await?
        };
        if let Some(command) = &filter.command
            && from.is_empty()
            && page.items.is_empty()
        {
            check_known("command", command, self.commands())?;
        }
        Ok(page)
    }

    /// Returns the job `name` with its payload.
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn get(self, name: &str) -> Result<SendStatus, Fault> {
        let escaped = name.replace('%', "%25").replace('/', "%2F");
        let escaped = self.stored_name(&escaped).await?;
        let name = &*self.stored_name(name).await?;
        let (name, job) = match self.read(name).await {
            // Try the escaped name too: a name with the single part `a/b` is stored as `a%2Fb`. Return the stored name
            // in the status, since the methods that change a job accept only that.
            Err(fault) if fault.code() == FaultCode::NotFound && escaped != name => {
                (&*escaped, self.read(&escaped).await?)
            }
            job => (name, job?),
        };

        let payload = Some(self.0.scheduler.catalog.json_of(&job.record.command));
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        Ok(SendStatus { payload, ..self.status(name, job, &downtimes).await? })
    }

    /// Retries a failed job immediately. If it fails again, it is retried for another `limits.retry_period`.
    ///
    /// A job that waits behind a breaker or a rate limit keeps its failures, and only becomes the next to try.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if no attempt has failed or the next one is due already.
    pub async fn retry(self, name: &str) -> Result<(), Fault> {
        self.change(name, None, Change::Retry).await
    }

    /// As [`retry`](Self::retry), but only if the job still has this [`version`](SendStatus::version).
    ///
    /// # Errors
    /// Also `wrong-state` if the job has another version.
    pub async fn retry_version(self, name: &str, version: u64) -> Result<(), Fault> {
        self.change(name, Some(version), Change::Retry).await
    }

    /// Makes a waiting job due now instead of later. A job that this node keeps behind a circuit breaker or a rate
    /// limit becomes the next of its command. If a `version` is given, the job must still have it.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if it is due already, has another version, or its command is paused.
    pub async fn run_now(self, name: &str, version: Option<u64>) -> Result<(), Fault> {
        self.change(name, version, Change::Run).await
    }

    /// Removes a job. An attempt that is running may still complete; see [`discard_idle`](Self::discard_idle).
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn discard(self, name: &str) -> Result<(), Fault> {
        self.change(name, None, Change::Discard).await
    }

    /// As [`discard`](Self::discard), but only if the job still has this [`version`](SendStatus::version).
    ///
    /// # Errors
    /// Also `wrong-state` if the job has another version.
    pub async fn discard_version(self, name: &str, version: u64) -> Result<(), Fault> {
        self.change(name, Some(version), Change::Discard).await
    }

    /// As [`discard`](Self::discard), but only if no attempt may be [`running`](SendStatus::running), and the job
    /// still has the `version`, if one is given.
    ///
    /// # Errors
    /// Also `wrong-state` if an attempt may be running or the job has another version, and `deadline-in-doubt` if the
    /// job became due during its removal.
    pub async fn discard_idle(self, name: &str, version: Option<u64>) -> Result<(), Fault> {
        self.change(name, version, Change::DiscardIdle).await
    }

    /// The names of the commands that the program of this node handles or imports.
    pub(crate) fn commands(self) -> impl Iterator<Item = &'static str> {
        self.0.scheduler.catalog.handlers().map(|(name, _)| name)
    }

    /// True if the program of this node handles or imports `command`.
    pub(crate) fn knows_command(self, command: &str) -> bool {
        self.0.scheduler.catalog.get(command).is_ok()
    }

    /// Lists at most `limit` jobs, from the name `from` on.
    fn page_by_name(
        self,
        filter: &'a SendFilter,
        from: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<Listing<SendStatus>, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.node.current_journal().await?;
            let downtimes = Downtimes::read(journal).await?;
            let mut items = Vec::new();
            let mut scan = RecordScan::new(journal, PREFIX, from);
            while let Some(ScannedRecord { name, offset, record }) = scan.next().await? {
                let job = StoredJob::complete(journal, &name, offset, record).await?;
                if !filter.wants(&job.record) {
                    continue;
                }
                if items.len() == limit {
                    return Ok(Listing { items, next: Some(name) });
                }
                items.push(self.status(&name, job, &downtimes).await?);
            }
            Ok(Listing { items, next: None })
        })
    }

    /// The name under which the job `name` of the current tenant is stored.
    async fn stored_name(self, name: &str) -> Result<String, Fault> {
        let Some(tenant) = Context::current().tenant else { return Ok(name.to_owned()) };
        let journal = self.0.scheduler.node.current_journal().await?;
        // The name is stored as it is if it comes from a list, from an earlier release, or is that of an unnamed job.
        let job = StoredJob::read(journal, name).await?;
        let is_own = job.is_some_and(|job| job.record.context.tenant.as_deref() == Some(&*tenant));
        Ok(if is_own { name.to_owned() } else { owned_name(name, &tenant) })
    }

    /// Reads the job `name` linearizably. Fails with `not-found` if there is no such job.
    fn read(self, name: &'a str) -> BoxFuture<'a, Result<StoredJob, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.node.current_journal().await?;
            let found = StoredJob::read(journal, name).await?;
            found.ok_or_else(|| {
                let message = format!("there is no job {name}; it may have run or been discarded");
                Fault::new(FaultCode::NotFound, message).of_call()
            })
        })
    }

    /// The status of the job `name`, without its payload.
    async fn status(
        self,
        name: &str,
        job: StoredJob,
        downtimes: &Downtimes,
    ) -> Result<SendStatus, Fault> {
        let running = self.may_run(&job, self.0.scheduler.now(), RUNNING_MARGIN).await?;
        let progress = progress::of_listed(self.0.scheduler.journal(), name).await?;
        let due = job.due();
        let StoredJob { offset, record, .. } = job;
        let version = record.version(offset);
        let now = self.0.scheduler.now();
        let due = due.map(|due| record.wall_time_of(downtimes.apply(due), now));
        let Failures { attempts, mut last_error, .. } = record.failures;
        self.0.scheduler.node.error_texts.show(&mut last_error);
        Ok(SendStatus {
            name: name.to_owned(),
            schedule: record.schedule.map(|schedule| schedule.status(record.context.occurrence_ms)),
            tenant: record.context.tenant,
            command: record.command.name,
            payload: None,
            progress,
            due,
            attempts,
            last_error: (attempts > 0).then_some(last_error),
            version,
            running,
            compensated_saga: record.compensated_saga.as_deref().map(saga_named),
        })
    }

    /// Applies `change` to the job `name`, which must have `version` if one is given.
    ///
    /// The read and the change are repeated after a conflict, unless another job has taken the name meanwhile.
    fn change(
        self,
        name: &'a str,
        version: Option<u64>,
        change: Change,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let name = &*self.stored_name(name).await?;
            // The operator means the job that the first read finds. Remember the offset at which it was created, and
            // fail if a later read finds another job under the same name.
            let mut first_sent_at = None;
            let mut conflicts = Conflicts::default();
            loop {
                let job = self.read(name).await?;
                if let Some(version) = version
                    && version != job.record.version(job.offset)
                {
                    let message = format!(
                        "send {name} does not have version {version}: it was replaced or retried, or has become a dead letter"
                    );
                    return Err(Fault::new(FaultCode::WrongState, message).of_call());
                }
                let sent_at = job.record.sent_at.unwrap_or(job.offset.0);
                if *first_sent_at.get_or_insert(sent_at) != sent_at {
                    let message = format!("send {name} has just been replaced; look at it again");
                    return Err(Fault::new(FaultCode::WrongState, message).of_call());
                }

                let changed = match change {
                    Change::Retry | Change::Run => self.make_due(name, job, &change).await,
                    Change::Discard => self.discard_stored(name, job).await,
                    Change::DiscardIdle => self.discard_if_idle(name, job).await,
                };
                if !conflicts.must_repeat(changed)? {
                    return Ok(());
                }
            }
        })
    }

    /// Makes `job` due now and forgets its failures, for [`Change::Retry`] and [`Change::Run`].
    async fn make_due(self, name: &str, mut job: StoredJob, change: &Change) -> Result<(), Fault> {
        let commands = &self.0.scheduler.commands;
        if let Change::Run = change {
            commands.pauses.check_unpaused(Pausable::Sends, &job.record.command.name)?;
        } else if job.record.failures.attempts == 0 {
            let message = format!("cannot retry send {name}: no attempt has failed");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }

        // A parked job is due already. It cannot pass its breaker or limit, but it can be the next to try.
        if let Some(pointer) = job.next_pointer()
            && self.parked_place(Some(&pointer)).is_some()
        {
            self.0.scheduler.move_to_front(WorkKind::Send, &pointer);
            return Ok(());
        }

        // Refuse if an attempt may be running. Rewriting the record would make that attempt's commit fail with a
        // conflict, and the job would run a second time.
        let now = Box::pin(Now::at_least_the_leaders(commands)).await?;
        if self.may_run(&job, now, Duration::ZERO).await? {
            let message =
                format!("cannot run send {name} again: it is due, so an attempt may be running");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }

        // An operator who retries a dead letter wants it to run, even after the time at which it would have expired.
        if job.record.is_dead_letter()
            && let Some(policy) = &mut job.record.policy
        {
            policy.remove_expiry();
        }
        job.record.failures = Failures::default();
        let writes = job.rewrite(commands, Some(Now::of(commands).ready()));
        commands.request_side_effect(writes).await
    }

    /// Removes `job` unless an attempt may be running. A success means that no attempt began during the removal.
    async fn discard_if_idle(self, name: &str, job: StoredJob) -> Result<(), Fault> {
        let scheduler = &self.0.scheduler;
        let host = &scheduler.node.host;
        let began = host.now();
        // Do not trust a pause that has just ended.
        scheduler.commands.pauses.refresh(&scheduler.node).await?;
        let now = Box::pin(Now::at_least_the_leaders(&scheduler.commands)).await?;
        let pointer = job.next_pointer();
        let place = self.parked_place(pointer.as_ref());
        if self.may_run(&job, now, RUNNING_MARGIN).await? {
            let message = format!(
                "cannot discard send {name}: it is due, so an attempt may be running. Wait until that has ended, or \
                 use `sends discard --force`, after which the attempt may still complete"
            );
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }

        let downtimes = Downtimes::read(scheduler.journal()).await?;
        let due = job.due();
        let is_held = self.is_held(&job.record, job.offset).await?;
        self.discard_stored(name, job).await?;

        // The removal may have taken longer than `RUNNING_MARGIN`, so that the job became due before it was gone.
        let has_stayed_parked = place.is_some() && place == self.parked_place(pointer.as_ref());
        let was_idle = is_held || has_stayed_parked;
        if !was_idle && is_due_within(due, now, host.now().saturating_sub(began), &downtimes) {
            let message = format!(
                "send {name} is removed, but that took until it was due, so one attempt may have run"
            );
            return Err(Fault::new(FaultCode::DeadlineInDoubt, message).of_call());
        }
        Ok(())
    }

    /// Removes `job`, on condition that its record is unchanged since it was read.
    async fn discard_stored(self, name: &str, mut job: StoredJob) -> Result<(), Fault> {
        let scheduler = &self.0.scheduler;
        let writes = job.discarding(&scheduler.node);
        scheduler.commands.request_side_effect(writes).await?;
        tracing::info!(job = name, command = job.record.command.name, "discarded a job");
        Ok(())
    }

    /// True if an attempt may be running, or may begin `within` this time after `now`.
    async fn may_run(self, job: &StoredJob, now: Now, within: Duration) -> Result<bool, Fault> {
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        Ok(is_due_within(job.due(), now, within, &downtimes)
            && self.parked_place(job.next_pointer().as_ref()).is_none()
            && !self.is_held(&job.record, job.offset).await?)
    }

    /// The place of `pointer` in the [waiting room](crate::scheduler::waiting_room), if this node has parked it.
    fn parked_place(self, pointer: Option<&StreamName>) -> Option<u64> {
        self.0.scheduler.parked_place(WorkKind::Send, pointer?)
    }

    /// True if no node attempts the job even when it is due, because it is held or paused. Its `record` was written at
    /// `offset`.
    pub(crate) async fn is_held(self, record: &JobRecord, offset: Offset) -> Result<bool, Fault> {
        let scheduler = &self.0.scheduler;
        let commands = &scheduler.commands;
        let limits = &scheduler.node.limits;
        let command = record.command.name.as_str();

        // Count a pause only once it is `settle_time` old. Its recorded time is from before its commit, and the node
        // that runs the job can begin an attempt until it has read the pause. So allow one deadline for the commit,
        // one for that read, and the time of a whole attempt.
        let settle_time = limits.attempt_timeout.saturating_add(limits.deadline.saturating_mul(2));
        let paused_since_ms = Occurrence::paused_since_ms(self.0, command, &record.id).await?;
        let is_long_paused = paused_since_ms
            .is_some_and(|ms| scheduler.now().since(Time::new(Clock::Wall, ms)) >= settle_time);
        // A job that is newer than its pause has never begun: a worker first reads the pauses up to its job.
        let sent_at = record.sent_at.map_or(offset, Offset);
        let is_paused_from_start =
            paused_since_ms.is_some() && commands.pauses.are_older_than(sent_at);

        // `CATGA_HOLD_JOBS` counts only if this node is the one that runs the job. A node cannot know whether another
        // node was started with that setting, and must assume that it was not.
        let is_held_here = commands.node.supervisor.is_in_safe_mode()
            && commands.balancer.owns(Workload::Sends(command));
        Ok(is_long_paused
            || is_paused_from_start
            || is_held_here
            || scheduler.holds(record.incarnation).await?)
    }
}

/// True if `due` is at most `within` after `now`. A timer is first brought forward by the `downtimes`, the periods in
/// which no node ran. `due` is `None` for a dead letter, which is never due.
fn is_due_within(due: Option<Time>, now: Now, within: Duration, downtimes: &Downtimes) -> bool {
    due.is_some_and(|due| now.sleep_before(downtimes.apply(due)) <= within)
}

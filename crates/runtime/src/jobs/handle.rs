//! The public API with which a program or an operator looks at jobs and changes them, as `sends list` and
//! `sends retry` do.
//!
//! This file has the public methods and the reads.
//!
//! - [`by_time`] lists jobs in the order in which they are due.
//! - [`changes`] retries, runs and discards a job.
//! - [`filter`] selects jobs.
//! - [`running`] decides whether an attempt at a job may be running.

mod by_time;
mod changes;
mod filter;
mod running;

use catga_host::BoxFuture;
use catga_vocabulary::{Context, Fault, FaultCode, Timestamp, owned_name};
use serde::Serialize;

use self::changes::Change;
pub use self::filter::SendFilter;
use self::running::RUNNING_MARGIN;
use super::progress::{self, Progress};
use super::stored::StoredJob;
use super::{JobRuntime, PREFIX, SendSchedule};
use crate::Listing;
use crate::base::error_pattern::pattern;
use crate::base::unknown_name::check_known;
use crate::sagas::{SagaName, saga_named};
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::failures::Failures;
use crate::scheduler::listing::{ITEMS_MAX, RecordScan, ScannedRecord};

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
                let message = format!("there is no send {name}; it may have run or been discarded");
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
}

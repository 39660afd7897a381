use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset, Timestamp};
use catga_host::BoxFuture;
use serde::Serialize;

use super::schedules::Occurrence;
use super::stored::StoredSend;
use super::{PREFIX, SendRecord, SendRuntime};
use crate::base::error_cause::cause;
use crate::command::balance::Workload;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::failures::Failures;
use crate::scheduler::listing::RecordScan;
use crate::scheduler::time::{Clock, Now, Time};
use crate::{Listing, Pausable};

const LOG_TARGET: &str = "catga_runtime::jobs::sends::handle";

/// A send counts as running this long before it is due, since a commit takes time.
const MARGIN: Duration = Duration::from_secs(1);

/// The sends that have not run, from [`Node::sends`](crate::Node::sends). It works on any node, and its reads are linearizable.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// for send in node.sends().dead_letters("", 100).await?.items {
///     node.sends().retry(&send.name).await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sends<'n>(pub(crate) &'n SendRuntime);

/// A send that waits or is a dead letter.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SendStatus {
    /// The parts of its name, joined by `/`; a UUID if the program has chosen none.
    pub name: String,
    /// The name of its command.
    pub command: String,
    /// The command; none in a listing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<serde_json::Value>,
    /// When the next attempt is due; none for a dead letter.
    pub due: Option<Timestamp>,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The error of the last of them.
    pub last_error: Option<String>,
    /// Changes when another send replaces it, when it becomes a dead letter, and when that is retried.
    pub version: u64,
    /// True if an attempt may be running: the send is due within a second, and is neither held nor long paused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub running: bool,
}

/// What an operator does to a send.
enum Change {
    Retry,
    Run,
    Discard,
    DiscardIdle,
}

impl SendStatus {
    /// The last error without numbers, ids and quoted parts. Sends with the same cause probably need the same remedy.
    pub fn cause(&self) -> Option<String> {
        self.last_error.as_deref().map(cause)
    }
}

impl<'a> Sends<'a> {
    /// Lists at most `limit` sends, from the name `from` on.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn list(self, from: &str, limit: usize) -> Result<Listing<SendStatus>, Fault> {
        self.list_where(from, limit, |_| true).await
    }

    /// As [`list`](Self::list), but only the sends that are no longer retried.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn dead_letters(
        self,
        from: &str,
        limit: usize,
    ) -> Result<Listing<SendStatus>, Fault> {
        self.list_where(from, limit, SendRecord::is_dead_letter).await
    }

    /// Returns the send `name` with its payload.
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn get(self, name: &str) -> Result<SendStatus, Fault> {
        let escaped = name.replace('%', "%25").replace('/', "%2F");
        let (name, send) = match self.read(name).await {
            // The program may have named it by one text, which is stored escaped. Changes need the stored name.
            Err(fault) if fault.code() == FaultCode::NotFound && escaped != name => {
                (&*escaped, self.read(&escaped).await?)
            }
            send => (name, send?),
        };
        let payload = Some(self.0.scheduler.catalog.json_of(&send.record.command));
        let due = send.due();
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        let running = self.may_run(&send, self.0.scheduler.now(), MARGIN).await?;
        let status = self.status(name, (send.offset, send.record), due, &downtimes);
        Ok(SendStatus { payload, running, ..status })
    }

    /// Retries a failed send immediately, and then for another `limits.retry_period`.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if no attempt has failed or the next one is due already.
    pub async fn retry(self, name: &str) -> Result<(), Fault> {
        self.change(name, None, Change::Retry).await
    }

    /// As [`retry`](Self::retry), but only if the send still has this [`version`](SendStatus::version).
    ///
    /// # Errors
    /// Also `wrong-state` if it has another one.
    pub async fn retry_version(self, name: &str, version: u64) -> Result<(), Fault> {
        self.change(name, Some(version), Change::Retry).await
    }

    /// Makes a waiting send due now instead of later, if it still has the `version` that is given.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if it is due already, has another version, or its command is paused.
    pub async fn run_now(self, name: &str, version: Option<u64>) -> Result<(), Fault> {
        self.change(name, version, Change::Run).await
    }

    /// Removes a send. An attempt that is running may still complete; see [`discard_idle`](Self::discard_idle).
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn discard(self, name: &str) -> Result<(), Fault> {
        self.change(name, None, Change::Discard).await
    }

    /// As [`discard`](Self::discard), but only if the send still has this [`version`](SendStatus::version).
    ///
    /// # Errors
    /// Also `wrong-state` if it has another one.
    pub async fn discard_version(self, name: &str, version: u64) -> Result<(), Fault> {
        self.change(name, Some(version), Change::Discard).await
    }

    /// As [`discard`](Self::discard), but only if no attempt may be [`running`](SendStatus::running), and the send
    /// still has the `version`, if one is given.
    ///
    /// # Errors
    /// Also `wrong-state` if either does not hold, and `deadline-in-doubt` if the send became due during its removal.
    pub async fn discard_idle(self, name: &str, version: Option<u64>) -> Result<(), Fault> {
        self.change(name, version, Change::DiscardIdle).await
    }

    /// Reads the send and changes it. Both are repeated after a conflict, unless another send has taken the name.
    fn change(
        self,
        name: &'a str,
        version: Option<u64>,
        change: Change,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let mut meant = None;
            let mut conflicts = Conflicts::default();
            loop {
                let send = self.read(name).await?;
                if let Some(version) = version.filter(|it| *it != send.record.version(send.offset))
                {
                    let message = format!(
                        "send {name} does not have version {version}: it was replaced or retried, or has become a dead letter"
                    );
                    return Err(Fault::new(FaultCode::WrongState, message).of_call());
                }
                let sent_at = send.record.sent_at.unwrap_or(send.offset.0);
                if *meant.get_or_insert(sent_at) != sent_at {
                    let message = format!("send {name} has just been replaced; look at it again");
                    return Err(Fault::new(FaultCode::WrongState, message).of_call());
                }
                let changed = match change {
                    Change::Retry | Change::Run => self.make_due(name, send, &change).await,
                    Change::Discard => self.discard_stored(name, send).await,
                    Change::DiscardIdle => self.discard_if_idle(name, send).await,
                };
                if !conflicts.must_repeat(changed)? {
                    return Ok(());
                }
            }
        })
    }

    async fn discard_if_idle(self, name: &str, send: StoredSend) -> Result<(), Fault> {
        let began = self.0.scheduler.node.host.now();
        let now = Box::pin(Now::at_least_the_leaders(&self.0.scheduler.commands)).await?;
        if self.may_run(&send, now, MARGIN).await? {
            let message = format!(
                "cannot discard send {name}: it is due, so an attempt may be running. Wait until that has ended, or \
                 use `sends discard --force`, after which the attempt may still complete"
            );
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        let host = &self.0.scheduler.node.host;
        let due = send.due();
        let is_held =
            self.is_held(name, &send.record.command.name, send.record.incarnation).await?;
        self.discard_stored(name, send).await?;
        if !is_held && is_due(due, now, host.now().saturating_sub(began), &downtimes) {
            let message = format!(
                "send {name} is removed, but that took until it was due, so one attempt may have run"
            );
            return Err(Fault::new(FaultCode::DeadlineInDoubt, message).of_call());
        }
        Ok(())
    }

    /// True if an attempt may be running, or may begin `within` this time. The journal does not record attempts.
    async fn may_run(self, send: &StoredSend, now: Now, within: Duration) -> Result<bool, Fault> {
        let downtimes = Downtimes::read(self.0.scheduler.journal()).await?;
        let SendRecord { id, command, incarnation, .. } = &send.record;
        Ok(is_due(send.due(), now, within, &downtimes)
            && !self.is_held(id, &command.name, *incarnation).await?)
    }

    /// True if no node attempts the send. Only its owner knows whether the owner holds its jobs.
    async fn is_held(self, id: &str, command: &str, incarnation: u64) -> Result<bool, Fault> {
        let commands = &self.0.scheduler.commands;
        let limits = &self.0.scheduler.node.limits;
        // A pause is dated before its commit, and an attempt may begin until its owner has read that.
        let wait = limits.attempt_timeout.saturating_add(limits.deadline.saturating_mul(2));
        let since_ms = Occurrence::paused_since_ms(self.0, command, id).await?;
        let is_paused = since_ms
            .is_some_and(|ms| self.0.scheduler.now().since(Time::new(Clock::Wall, ms)) >= wait);
        let is_held_here =
            commands.node.supervisor.is_held() && commands.balancer.owns(Workload::Sends(command));
        Ok(is_paused || is_held_here || self.0.scheduler.holds(incarnation).await?)
    }

    async fn make_due(
        self,
        name: &str,
        mut send: StoredSend,
        change: &Change,
    ) -> Result<(), Fault> {
        let commands = &self.0.scheduler.commands;
        if let Change::Run = change {
            commands.pauses.check_unpaused(Pausable::Sends, &send.record.command.name)?;
        } else if send.record.failures.attempts == 0 {
            let message = format!("cannot retry send {name}: no attempt has failed");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        let now = Box::pin(Now::at_least_the_leaders(commands)).await?;
        if self.may_run(&send, now, Duration::ZERO).await? {
            let message =
                format!("cannot run send {name} again: it is due, so an attempt may be running");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        send.record.failures = Failures::default();
        commands.request_side_effect(send.rewrite(commands, Some(Now::of(commands).ready()))).await
    }

    async fn discard_stored(self, name: &str, mut send: StoredSend) -> Result<(), Fault> {
        self.0.scheduler.commands.request_side_effect(send.removal()).await?;
        tracing::info!(target: LOG_TARGET, send = name, command = send.record.command.name, "discarded a send");
        Ok(())
    }

    fn list_where(
        self,
        from: &'a str,
        limit: usize,
        wanted: fn(&SendRecord) -> bool,
    ) -> BoxFuture<'a, Result<Listing<SendStatus>, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.node.current_journal().await?;
            let downtimes = &Downtimes::read(journal).await?;
            let item = |name: &str, offset: Offset, record: SendRecord| {
                let stored = (record.is_large(), record.incarnation);
                let due = record.due;
                wanted(&record)
                    .then(|| (self.status(name, (offset, record), due, downtimes), stored))
            };
            let listed = RecordScan::new(journal, PREFIX, from).list(limit, item).await?;
            let mut items = Vec::new();
            for (mut status, (is_large, incarnation)) in listed.items {
                if is_large && let Some(send) = StoredSend::read(journal, &status.name).await? {
                    let due = send.due();
                    status = self.status(&status.name, (send.offset, send.record), due, downtimes);
                }
                status.running = status.running
                    && !self.is_held(&status.name, &status.command, incarnation).await?;
                items.push(status);
            }
            Ok(Listing { items, next: listed.next })
        })
    }

    fn read(self, name: &'a str) -> BoxFuture<'a, Result<StoredSend, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.node.current_journal().await?;
            let found = StoredSend::read(journal, name).await?;
            found.ok_or_else(|| {
                let message = format!("there is no send {name}; it may have run or been discarded");
                Fault::new(FaultCode::NotFound, message).of_call()
            })
        })
    }

    fn status(
        self,
        name: &str,
        (offset, record): (Offset, SendRecord),
        due: Option<Time>,
        downtimes: &Downtimes,
    ) -> SendStatus {
        let version = record.version(offset);
        let Failures { attempts, mut last_error, .. } = record.failures;
        self.0.scheduler.node.error_texts.show(&mut last_error);
        SendStatus {
            name: name.to_owned(),
            command: record.command.name,
            payload: None,
            due: due.map(|due| self.0.scheduler.now().wall_at(downtimes.apply(due))),
            attempts,
            last_error: (attempts > 0).then_some(last_error),
            version,
            running: is_due(due, self.0.scheduler.now(), MARGIN, downtimes),
        }
    }
}

fn is_due(due: Option<Time>, now: Now, within: Duration, downtimes: &Downtimes) -> bool {
    due.is_some_and(|due| now.sleep_before(downtimes.apply(due)) <= within)
}

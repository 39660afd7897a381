//! Carries out an operator's request to retry a job, run it now, or discard it.
//!
//! Each request reads the job, checks it, and writes on condition that its record is unchanged. A worker may record a
//! failed attempt in between. The request then begins again with the read.

use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode};

use super::Sends;
use super::running::{RUNNING_MARGIN, is_due_within};
use crate::Pausable;
use crate::base::supervisor::WorkKind;
use crate::jobs::stored::StoredJob;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::failures::Failures;
use crate::scheduler::time::Now;

/// What an operator does to a job.
pub(super) enum Change {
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

impl<'a> Sends<'a> {
    /// Applies `change` to the job `name`, which must have `version` if one is given.
    ///
    /// The read and the change are repeated after a conflict, unless another job has taken the name meanwhile.
    pub(super) fn change(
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
        tracing::info!(job = name, command = job.record.command.name, "discarded a send");
        Ok(())
    }
}

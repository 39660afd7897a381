//! Runs an admitted command on this node: finds its recorded answer, or attempts it again after each conflict.

use std::sync::Arc;

use bytes::Bytes;
use catga_core::secret_fields::with_passwords;
use catga_core::{Context, Failure, Fault, FaultCode, Offset};
use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;

use super::CommandPath;
use super::attempt::{Attempt, Unanswered};
use super::conflict::Conflict;
use super::outcome::{contention, emitted_without_load, not_repeatable, undecodable};
use super::stream_reader::StreamReader;
use super::typed_call::{Handled, TypedCall};
use crate::base::telemetry::Stage;
use crate::command::admission::call_context::check_tenant;
use crate::command::admission::{AdmittedCommand, CommandLookup};

/// A command from its admission to its answer.
pub(super) struct Run<'a> {
    pub(super) path: &'a CommandPath,
    pub(super) typed: &'a mut dyn TypedCall,
    pub(super) payload: &'a Bytes,
    pub(super) context: &'a Context,
    pub(super) call: AdmittedCommand<'a>,
}

/// The answer of a command on this node.
pub(super) enum Execution {
    /// The handler's answer and the offset at which it is recorded; none if it is not.
    Completed(Handled, Option<Offset>),
    /// The answer that an earlier attempt recorded. Boxed, since each result on the path has the size of this type.
    Recorded(Offset, Box<RecordedOutcome>),
}

impl Run<'_> {
    /// Runs the command on this node, unless it is recorded.
    pub(super) async fn locally(&mut self, may_be_retry: bool) -> Result<Execution, Fault> {
        let commands = &*self.path.commands;
        self.call.enter(Stage::CatchUp);
        if self.call.joined.is_some() && commands.balancer.is_balanced_follower() {
            Box::pin(commands.forwarder.find_orderer(&mut self.call)).await?;
        }
        commands.committer.bind_to_term(&mut self.call);
        // Catch up before the lookup: the command may be recorded in entries that this node has not applied yet.
        if self.call.orderer.is_some() {
            Box::pin(self.catch_up(None)).await?;
        }
        let in_flight = if may_be_retry {
            let inspect = || self.typed.shape_of(self.payload);
            match commands.admission.look_up(&self.call, &inspect).await {
                Ok(CommandLookup::Recorded(offset, outcome)) => {
                    if self.call.orderer.is_some() {
                        Box::pin(commands.balancer.wait_for_leader(offset)).await;
                    }
                    return self.for_caller(offset, outcome);
                }
                Ok(CommandLookup::Run(in_flight)) => Some(in_flight),
                Err(fault) => return Err(Box::pin(self.check_mismatch(fault)).await),
            }
        } else {
            None
        };
        let execution = self.attempt_until_answered().await;
        if Failpoint::PanicStaysUnderWay.is_active()
            && let Ok(Execution::Completed(Err(Failure::Fault(fault)), _)) = &execution
            && fault.code() == FaultCode::Panicked
        {
            std::mem::forget(in_flight);
        }
        execution
    }

    /// Runs the handler, again after each conflict.
    async fn attempt_until_answered(&mut self) -> Result<Execution, Fault> {
        let path = self.path;
        let commands = &*self.path.commands;
        let mut last_conflict: Option<Box<Conflict>> = None;
        let mut is_current = commands.node.peers.is_none();
        let mut conflicts = 0;
        let runs_once = with_passwords(|| self.typed.is_lossy(self.payload));
        while conflicts <= commands.node.limits.reruns {
            let reader = Arc::new(match last_conflict.as_deref() {
                None => StreamReader::new(commands.streams.clone(), &self.call),
                Some(_) if runs_once => return Err(not_repeatable(path.name)),
                Some(conflict) => {
                    self.call.enter(Stage::CatchUp);
                    path.metrics.reruns.inc();
                    // Wait before reading the views, so that they include the changes of the previous command.
                    let streams = commands.streams.clone();
                    Box::pin(StreamReader::after_conflict(streams, self.call.until, conflict)).await
                }
            });
            self.catch_up(last_conflict.as_deref()).await?;
            commands.releases.check_release()?;
            self.typed
                .restore(self.payload)
                .map_err(|it| undecodable(path.name, &self.call, it))?;
            // A statement of its own, so that the attempt has released its streams before the next wait.
            let attempted = Attempt::begin(self, reader).execute().await;
            let conflict = match attempted {
                // An unrecorded rejection bypasses the log, so leadership must be confirmed separately.
                Ok(Execution::Completed(Err(Failure::Domain(_)), None)) if !is_current => {
                    commands.forwarder.confirm_leadership(&self.call).await?;
                    is_current = true;
                    continue;
                }
                Ok(execution) => return Ok(execution),
                Err(Unanswered::Failed(fault)) => return Err(fault),
                Err(Unanswered::Conflict(conflict)) => conflict,
            };
            conflict.report(&commands.node, path.name);
            // The router forwards the command to the node that has the stream's queue.
            if self.call.orderer.as_ref().is_some_and(|it| it.queue_at.is_some()) {
                path.metrics.reruns.inc();
                break;
            }
            // The same conflict again: the handler does not load the stream, which exists or has ended.
            if !conflict.is_on_tag
                && last_conflict.is_some_and(|last| !last.ran_ahead && last.at == conflict.at)
            {
                if let Some(stream) = &conflict.stream {
                    Box::pin(commands.streams.check_conflicting(stream, self.context)).await?;
                }
                return Err(emitted_without_load(path.name, conflict.at));
            }
            conflicts += 1;
            last_conflict = Some(conflict);
        }
        Err(contention(path.name, &commands.node))
    }

    /// Waits until the journal and the service's views reach the highest of these offsets: the head when the command
    /// arrived, the position that its caller has seen, and the last conflict. A lagging view could reject a command
    /// that depends on an acknowledged one. After a conflict on a tag, it waits for all views that the condition covers.
    async fn catch_up(&self, conflict: Option<&Conflict>) -> Result<(), Fault> {
        let commands = &*self.path.commands;
        let views = &self.path.views;
        let mut wanted = commands.node.journal.applied().get();
        if let Some(seen) = self.context.after {
            wanted = wanted.max(seen.offset);
        }
        if let Some(orderer) = &self.call.orderer {
            wanted = wanted.max(Offset(orderer.head.applied));
        }
        wanted = wanted.max(conflict.map_or(Offset::ZERO, |conflict| conflict.at));
        let is_on_tag = conflict.is_some_and(|conflict| conflict.is_on_tag);
        let applied = commands.node.journal.applied();
        // The usual case, which reads no clock.
        if !is_on_tag && applied.get() >= wanted && views.are_at_after_yield(wanted).await {
            return Ok(());
        }
        let reached = async {
            applied.reach(wanted).await;
            views.reach(wanted).await;
            if is_on_tag {
                Box::pin(views.guarded.reach(wanted)).await;
            }
        };
        let until = self
            .call
            .until
            .min(commands.node.host.now().saturating_add(commands.node.limits.visible_wait));
        commands.node.deadlines.by(until, reached).await.map_err(|_| {
            let message = if applied.get() < wanted {
                format!(
                    "this node did not apply offset {wanted} in time, on which the command may \
                     depend; try again"
                )
            } else {
                format!(
                    "a view or table of the command's service did not reach offset {wanted} in time; try \
                     again, and see whether `/health` reports a full disk or a database that is down"
                )
            };
            Fault::new(FaultCode::PositionNotReached, message)
        })
    }

    /// The answer that is recorded at `offset`.
    pub(super) async fn recorded(&self, offset: Offset) -> Result<Execution, Fault> {
        self.for_caller(offset, self.path.commands.node.outcome(offset).await?)
    }

    /// Withholds an answer that was recorded for another tenant.
    pub(super) fn for_caller(
        &self,
        offset: Offset,
        outcome: RecordedOutcome,
    ) -> Result<Execution, Fault> {
        let node = &self.path.commands.node;
        check_tenant(node, self.path.name, self.context, outcome.tenant.as_deref())?;
        Ok(Execution::Recorded(offset, Box::new(outcome)))
    }

    /// The offset at which the command is recorded with its sets and maps in another order.
    pub(super) async fn same_command(&self) -> Result<Offset, Fault> {
        let inspect = || self.typed.shape_of(self.payload);
        self.path.commands.admission.same_command(&self.call, &inspect).await
    }

    /// Compares the command again if `fault` is the `payload-mismatch` of a peer. The order of lists is hashed from the
    /// decoded command, so a release with a further field does not recognize a retry that this one has recorded.
    pub(super) async fn compare_here(&self, fault: Fault) -> Result<Execution, Fault> {
        if fault.code() == FaultCode::PayloadMismatch
            && let Ok(offset) = self.same_command().await
        {
            return self.recorded(offset).await;
        }
        Err(fault)
    }

    pub(super) async fn check_mismatch(&self, fault: Fault) -> Fault {
        self.path.versions.check_mismatch(&self.path.commands, &self.call, fault).await
    }
}

//! Runs an admitted command on this node: returns the recorded answer of a retry, or makes attempts until one has an
//! answer.
//!
//! | state | event | next state |
//! |---|---|---|
//! | looking up | the journal has the command's id or key | answered, by the recorded answer |
//! | looking up | the command is new, or cannot be a retry | catching up |
//! | catching up | the journal and the views are current | attempting |
//! | attempting | the effect commits, or the answer is not to be recorded | answered |
//! | attempting | in a cluster, the first rejection that is not recorded | catching up, once a quorum confirms the leader |
//! | attempting | a conflict | queued |
//! | attempting | the same conflict again, or a conflict after `limits.reruns` reruns | failed |
//! | attempting | a conflict, and the stream's queue is on another node | failed; the router forwards the command |
//! | queued | the command is first in the queues of the conflict's tag and stream, or of its view | catching up |
//! | any | a fault | failed |

use std::sync::Arc;

use bytes::Bytes;
use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{Context, Failure, Fault, FaultCode, Offset, Shape};

use super::CommandPath;
use super::attempt::{CommandAttempt, Unanswered};
use super::conflict::Conflict;
use super::faults::{
    contention, emitted_without_load, not_repeatable, position_not_reached, undecodable,
};
use super::stream_reader::StreamReader;
use super::typed_call::{TypedCall, UntypedAnswer};
use crate::base::telemetry::Stage;
use crate::command::admission::{AdmittedCommand, CommandLookup, Rehashed};

/// One call of a command, from its admission to its answer.
pub(super) struct Run<'a> {
    pub(super) path: &'a CommandPath,
    /// Holds the message before the handler runs, and the reply or the rejection afterwards.
    pub(super) typed: &'a mut dyn TypedCall,
    /// The encoded message. The handler consumes the message, so each rerun decodes it from these bytes.
    pub(super) payload: &'a Bytes,
    pub(super) context: &'a Context,
    pub(super) call: AdmittedCommand<'a>,
}

/// The answer of a command on this node.
pub(super) enum Execution {
    /// The handler has run. The offset is that of the effect; `None` if the answer is not recorded, as for a fault.
    Completed(UntypedAnswer, Option<Offset>),
    /// An earlier call or attempt has recorded this answer at this offset. The answer is boxed to keep this enum small,
    /// since every command returns it through several calls.
    Recorded(Offset, Box<RecordedOutcome>),
}

impl Run<'_> {
    /// Runs the command on this node. If it `may_be_retry`, the journal is first searched for a recorded answer.
    pub(super) async fn locally(&mut self, may_be_retry: bool) -> Result<Execution, Fault> {
        let commands = &*self.path.commands;
        self.call.enter(Stage::CatchUp);

        // On a follower that runs handlers itself, find the leader that will append the effect to the log. The router
        // normally does that, but the command of a work item bypasses the router.
        if self.call.joined.is_some() && commands.balancer.is_balanced_follower() {
            Box::pin(commands.forwarder.find_orderer(&mut self.call)).await?;
        }
        commands.committer.bind_to_term(&mut self.call);

        // A follower catches up before the lookup, since the command may be recorded in entries that it has not
        // applied.
        if self.call.orderer.is_some() {
            Box::pin(self.catch_up(None)).await?;
        }

        // While this guard lives, a concurrent retry of the same command waits and does not run the handler.
        let in_flight = if may_be_retry {
            let rehash = |shapes: &[Shape]| self.rehash(shapes);
            match commands.admission.look_up(&self.call, &rehash).await? {
                CommandLookup::Recorded(offset, outcome) => {
                    if self.call.orderer.is_some() {
                        // Answer only once the leader has applied the effect too; this follower may be ahead of it. The
                        // caller's next command catches up only to what the leader has applied, and must not miss the
                        // effect.
                        Box::pin(commands.balancer.wait_for_leader(offset)).await;
                    }
                    return Ok(Execution::Recorded(offset, Box::new(outcome)));
                }
                CommandLookup::Run(in_flight) => Some(in_flight),
            }
        } else {
            None
        };

        let execution = self.attempt_until_answered().await;
        // An injected bug for the simulator: after a panic, the command seems to run forever.
        if Failpoint::PanicStaysUnderWay.is_active()
            && let Ok(Execution::Completed(Err(Failure::Fault(fault)), _)) = &execution
            && fault.code() == FaultCode::Panicked
        {
            std::mem::forget(in_flight);
        }
        execution
    }

    /// Runs the handler, and runs it again after each conflict, at most `limits.reruns` times.
    async fn attempt_until_answered(&mut self) -> Result<Execution, Fault> {
        let path = self.path;
        let commands = &*self.path.commands;
        let mut last_conflict: Option<Box<Conflict>> = None;
        let mut is_leader_confirmed = commands.node.peers.is_none();
        let mut conflicts = 0;
        let mut turn = None;
        // A rerun decodes the payload. If that gives a different command, the handler may run only once.
        let runs_once = with_passwords(|| self.typed.is_lossy(self.payload));

        while conflicts <= commands.node.limits.reruns {
            let reader = Arc::new(match last_conflict.as_deref() {
                None => StreamReader::new(commands.streams.clone(), &self.call),
                Some(_) if runs_once => return Err(not_repeatable(path.name)),
                Some(conflict) => {
                    self.call.enter(Stage::CatchUp);
                    path.metrics.reruns.inc();
                    // The command waits for its turn before it catches up, so that the views include the effect of the
                    // previous command in the queue.
                    let until = self.call.until;
                    Box::pin(StreamReader::after_conflict(commands, until, conflict, &mut turn))
                        .await
                }
            });
            self.catch_up(last_conflict.as_deref()).await?;
            commands.releases.check_release()?;
            self.typed
                .restore(self.payload)
                .map_err(|error| undecodable(path.name, &self.call, error))?;

            // This is a statement of its own, so that the attempt is dropped here and releases its streams before the
            // next wait.
            let attempted = CommandAttempt::begin(self, reader, conflicts).execute().await;
            let conflict = match attempted {
                // This rejection is not recorded, so the log cannot reveal that it came from a deposed leader's stale
                // state. Have a quorum confirm the leader, and then run the handler once more.
                Ok(Execution::Completed(Err(Failure::Domain(_)), None)) if !is_leader_confirmed => {
                    commands.forwarder.confirm_leadership(&self.call).await?;
                    is_leader_confirmed = true;
                    continue;
                }
                Ok(execution) => return Ok(execution),
                Err(Unanswered::Failed(fault)) => return Err(fault),
                Err(Unanswered::Conflict(conflict)) => conflict,
            };
            conflict.report(&commands.node);

            // The command must queue on another node. The router sees `queue_at`, ignores the fault that this function
            // returns, and forwards the command to that node.
            if self.call.orderer.as_ref().is_some_and(|orderer| orderer.queue_at.is_some()) {
                path.metrics.reruns.inc();
                break;
            }

            // Give up after two conflicts with the same effect. A handler that loads the stream would have seen that
            // effect in its rerun. So this handler writes without loading, to a stream that already exists or has
            // ended, and no rerun can help.
            let is_same_conflict = !conflict.is_beyond_streams
                && last_conflict.is_some_and(|last| !last.ran_ahead && last.at == conflict.at);
            if is_same_conflict {
                if let Some(stream) = &conflict.stream {
                    Box::pin(commands.streams.check_conflicting(stream, self.context)).await?;
                }
                return Err(emitted_without_load(path.name, conflict.at));
            }

            conflicts += 1;
            last_conflict = Some(conflict);
        }
        let has_guards = last_conflict.is_some_and(|last| last.guards.is_some());
        Err(contention(path.name, &commands.node, has_guards))
    }

    /// Waits until the journal and the service's views have everything that the command may depend on. Otherwise a
    /// lagging view could reject a command that builds on an acknowledged one.
    ///
    /// The wait is for the highest of these offsets: what this node has applied, what the leader had applied (on a
    /// follower), the position that the caller has seen, and the effect of the last `conflict`. After a conflict on a
    /// tag or a view, this also waits for the views of other services that the handler may have read.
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
        let beyond_streams = conflict.filter(|conflict| conflict.is_beyond_streams);
        let applied = commands.node.journal.applied();

        // Usually everything has caught up already, and then no clock is read.
        if beyond_streams.is_none()
            && applied.get() >= wanted
            && views.are_at_after_yield(wanted).await
        {
            return Ok(());
        }

        if applied.get() < wanted {
            commands.node.journal.note_reader();
        }
        let reached = async {
            let is_applied = views.reach_after(applied, wanted).await;
            if is_applied && let Some(conflict) = beyond_streams {
                Box::pin(conflict.reach_read_views(views, wanted)).await;
            }
            is_applied
        };
        let longest_wait = commands.node.limits.visible_wait;
        let until = self.call.until.min(commands.node.host.now().saturating_add(longest_wait));
        if commands.node.deadlines.by(until, reached).await == Ok(true) {
            return Ok(());
        }
        Err(position_not_reached(wanted, applied.get()))
    }

    /// Reads the answer that is recorded at `offset`.
    pub(super) async fn recorded(&self, offset: Offset) -> Result<Execution, Fault> {
        let outcome = self.path.commands.node.outcome(offset).await?;
        Ok(Execution::Recorded(offset, Box::new(outcome)))
    }

    /// Checks that this command is the one that is recorded under its id or key, although the exact hashes differ.
    /// Returns the offset of the recorded effect.
    pub(super) async fn same_command(&self) -> Result<Offset, Fault> {
        let rehash = |shapes: &[Shape]| self.rehash(shapes);
        self.path.commands.admission.same_command(&self.call, &rehash).await
    }

    fn rehash(&self, shapes: &[Shape]) -> Vec<Rehashed> {
        // In the scope of another command, these hashes might match a payload of that command.
        if self.context.request.key_scope.is_some() {
            return Vec::new();
        }
        self.typed.rehash(self.payload, shapes)
    }

    /// Compares the command with the recorded one on this node, if a peer has answered `payload-mismatch`. Any other
    /// `fault` is returned as it is.
    ///
    /// The peer can be wrong if it runs another release, since it then reads the command as another type.
    pub(super) async fn recheck_peer_mismatch(&self, fault: Fault) -> Result<Execution, Fault> {
        if fault.code() == FaultCode::PayloadMismatch
            && let Ok(offset) = self.same_command().await
        {
            return self.recorded(offset).await;
        }
        Err(fault)
    }
}

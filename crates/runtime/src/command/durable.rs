//! Runs the commands whose handlers take a `Tx`, from the call to the answer.
//!
//! A call is admitted, routed to the node that runs it, and attempted until its effect commits. The handler may run
//! several times for one call, but at most one effect is recorded. [`CommandPath::execute`] has these steps.
//!
//! A call on this node passes through the children in this order:
//!
//! 1. [`dispatch`] takes the call through the edge layers (the middleware around the whole call), and [`command_log`]
//!    times, counts and logs it.
//! 2. [`typed_call`] hides the Rust type of the message behind a trait, and [`encoding`] encodes and hashes the
//!    message.
//! 3. [`routing`] chooses the node that runs the handler. A leader, and a node without peers, skip this step.
//! 4. [`run`] returns the recorded answer of a retry, or makes attempts until one has an answer.
//! 5. [`attempt`] runs the handler once and commits the effect. [`stream_reader`] loads the streams for the handler,
//!    and [`conflict`] describes why an attempt must be repeated.
//!
//! Commands that arrive already encoded skip the edge layers, and enter elsewhere:
//!
//! - [`untyped_dispatch`] runs a command that a peer has forwarded.
//! - [`joined`] runs the command of a job, of a saga's step or of an inbox.
//!
//! [`versions`] converts the payloads of other releases, and [`faults`] builds the errors of this module.
//!
//! [`dispatch`], [`typed_call`] and [`encoding`] are generic, so a program compiles them for each of its command types.
//! The other modules are compiled once.

mod attempt;
pub(crate) mod command_log;
mod conflict;
mod dispatch;
pub(crate) mod encoding;
mod faults;
mod joined;
mod routing;
mod run;
mod stream_reader;
mod typed_call;
mod untyped_dispatch;
mod versions;

pub(crate) use self::dispatch::DurableDispatch;
pub(crate) use self::typed_call::LayeredService;
pub(crate) use self::untyped_dispatch::UntypedDispatch;
pub(crate) use self::versions::CommandVersions;

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;
use catga_vocabulary::{Context, Offset, Report};

use self::encoding::{Payload, check_read_back};
use self::routing::{Route, Routed, Router};
use self::run::{Execution, Run};
use self::typed_call::{TypedCall, UntypedAnswer};
use crate::base::context::check_incarnation;
use crate::base::metrics::{HandlerMetrics, Metrics};
use crate::base::telemetry::Stopwatch;
use crate::command::Commands;
use crate::command::faults::secret_reply;
use crate::command::forward::is_retried_at_leader;
use crate::command::handled::HandledMark;
use crate::command::read_models::Views;

/// The state that all calls of one command type share, such as all calls of `CreateOrder`.
pub(crate) struct CommandPath {
    name: &'static str,
    commands: Arc<Commands>,
    /// The projections and tables of the service that handles the command.
    views: Views,
    versions: CommandVersions,
    /// Adds a marker record to the first effect of this command type. A later release can then tell that the command
    /// has had effects in this journal.
    handled: HandledMark,
    metrics: HandlerMetrics,
}

impl CommandPath {
    pub(crate) fn new(
        versions: CommandVersions,
        views: Views,
        commands: &Arc<Commands>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let name = versions.name;
        let commands = Arc::clone(commands);
        let handled = HandledMark::default();
        let metrics = metrics.handler(name);
        Arc::new(Self { name, commands, views, versions, handled, metrics })
    }

    /// Returns the future of [`execute`](Self::execute) in a box.
    ///
    /// This function is never inlined, so that the large future is compiled once in this crate, and not again in each
    /// program.
    #[inline(never)]
    fn start<'a>(
        &'a self,
        typed: &'a mut dyn TypedCall,
        context: &'a Context,
        report: &'a mut Option<Report>,
        stopwatch: Option<&'a Stopwatch>,
    ) -> BoxFuture<'a, UntypedAnswer> {
        // The box is allocated first, so that the future is built in place and not copied from the stack.
        let future = Box::write(Box::new_uninit(), self.execute(typed, context, report, stopwatch));
        Box::into_pin(future)
    }

    /// Admits the command and runs it, on this node or on another. `report` is set once the command is admitted.
    ///
    /// This future is allocated for every command. The futures of rare branches are boxed, which keeps it small.
    async fn execute(
        &self,
        typed: &mut dyn TypedCall,
        context: &Context,
        report: &mut Option<Report>,
        stopwatch: Option<&Stopwatch>,
    ) -> UntypedAnswer {
        let node = &*self.commands.node;
        typed.check()?;
        if let Some(seen) = context.after {
            check_incarnation(&*node.journal, seen)?;
        }

        let Payload { bytes: payload, hashes, has_private, has_secret_reply } =
            typed.encode(node.peers.is_some())?;
        if has_secret_reply {
            return Err(secret_reply(self.name).into());
        }
        // With peers, `encode` has read the command back.
        if context.key.is_some() && node.peers.is_none() {
            check_read_back(self.name, &*typed, &payload)?;
        }
        let call = self.commands.admission.admit_call(self.name, &payload, hashes, context).await?;
        let mut run = Run { path: self, typed, payload: &payload, context, call };
        run.call.stopwatch = stopwatch;
        if has_private {
            Box::pin(self.commands.admission.use_keyed_hashes(&mut run.call)).await?;
        }

        let report = report.insert(Report::new(run.call.id));
        let may_be_retry = !run.call.is_new(context.message_id.is_some());

        let mut local_fault = None;
        if node.runs_here() {
            match run.locally(may_be_retry).await {
                Ok(Execution::Completed(answer, None)) => return answer,
                Ok(Execution::Completed(answer, Some(offset))) => {
                    self.wait_visible(offset, report).await;
                    return answer;
                }
                Ok(Execution::Recorded(offset, outcome)) => {
                    return Box::pin(self.recorded_answer(&mut run, offset, &outcome, report))
                        .await;
                }
                Err(fault) if node.peers.is_none() || !is_retried_at_leader(&fault) => {
                    return Err(fault.into());
                }
                // This node has lost its leadership, or does not know whether the effect has committed. The router
                // tries the next leader.
                Err(fault) => local_fault = Some(fault),
            }
        }

        let route = Route { may_be_retry, local_fault, is_queued_here: false };
        Box::pin(self.routed_answer(&mut run, route, report)).await
    }

    /// Runs the command on the node that the [`Router`] chooses, and turns the result into the answer for the caller.
    async fn routed_answer(
        &self,
        run: &mut Run<'_>,
        route: Route,
        report: &mut Report,
    ) -> UntypedAnswer {
        let routed = match Router::route(run, route).await {
            Ok(routed) => routed,
            Err(fault) => Routed::Here(Box::pin(run.recheck_peer_mismatch(fault)).await?),
        };

        match routed {
            Routed::Here(Execution::Completed(answer, None)) => answer,
            Routed::Here(Execution::Completed(answer, Some(offset))) => {
                self.wait_visible(offset, report).await;
                answer
            }
            Routed::Here(Execution::Recorded(offset, outcome)) => {
                self.recorded_answer(run, offset, &outcome, report).await
            }
            Routed::Elsewhere(answer) => {
                self.commands.forwarder.report_answer(&answer, &self.views, report).await;
                self.commands.releases.catalog.check_answer(self.name, &answer.outcome).await?;
                run.typed
                    .decode_answer(&self.versions, &answer.outcome, answer.offset)
                    .map_err(|failure| run.call.mark_if_in_doubt(failure))
            }
        }
    }

    /// Decodes the answer that an earlier call or attempt has recorded at `offset`, after waiting for the views.
    async fn recorded_answer(
        &self,
        run: &mut Run<'_>,
        offset: Offset,
        outcome: &RecordedOutcome,
        report: &mut Report,
    ) -> UntypedAnswer {
        // A retry by idempotency key reports the id of the first call.
        report.message_id = outcome.message_id;
        self.wait_visible(offset, report).await;

        self.commands.releases.catalog.check_answer(self.name, outcome).await?;
        run.typed.decode_answer(&self.versions, outcome, Some(offset))
    }

    /// Waits a bounded time until the service's views have folded the effect at `offset`, so that the caller's next
    /// query sees the effect. Writes the position of the effect into `report`, and whether the effect is visible.
    async fn wait_visible(&self, offset: Offset, report: &mut Report) {
        let commands = &self.commands;
        report.position = Some(commands.node.position(offset));

        // Fast path: the views usually catch up while this task yields once, which saves reading the clock and a timer.
        let mut is_folded = self.views.are_at_after_yield(offset).await;
        if !is_folded {
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            is_folded = commands.node.deadlines.by(until, self.views.reach(offset)).await.is_ok();
        }
        report.visible = is_folded;

        // A follower that ran the handler itself may get the verdict from the leader before it has applied the effect.
        // Normally the effect is then reported as not visible. But if the node has a deferred table (one that queries
        // wait for, and commands do not), wait until the effect is applied: a query of that table shows only what the
        // node has applied.
        let applied = commands.node.journal.applied();
        if report.visible && applied.get() < offset {
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            report.visible = commands.views().has_deferred
                && commands.node.deadlines.by(until, applied.reach(offset)).await.unwrap_or(false);
        }
    }
}

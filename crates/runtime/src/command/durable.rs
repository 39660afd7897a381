//! Runs the handlers that take a `Tx`. A call goes in; it is admitted, routed, and attempted until its effect counts;
//! its answer comes out.
//!
//! A program compiles [`dispatch`], [`typed_call`] and [`encoding`] for each of its commands. The rest knows no message
//! type, and is compiled once.

mod attempt;
pub(crate) mod command_log;
mod conflict;
mod dispatch;
pub(crate) mod encoding;
mod joined;
mod outcome;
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

use catga_core::{Context, Offset, Report};
use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;

use self::encoding::{Payload, check_retry};
use self::routing::{Route, Routed, Router};
use self::run::{Execution, Run};
use self::typed_call::{Handled, TypedCall};
use crate::base::context::check_incarnation;
use crate::base::metrics::{HandlerMetrics, Metrics};
use crate::base::telemetry::Stopwatch;
use crate::command::Commands;
use crate::command::forward::is_retried_at_leader;
use crate::command::handled::HandledMark;
use crate::command::views::Views;

/// What all calls of one command share. Its handler may run several times for a call; the effect is recorded once.
pub(crate) struct CommandPath {
    name: &'static str,
    commands: Arc<Commands>,
    views: Views,
    versions: CommandVersions,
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

    /// Starts [`execute`](Self::execute). Boxed and never inlined, so that this crate compiles it, and no program.
    #[inline(never)]
    fn start<'a>(
        &'a self,
        typed: &'a mut dyn TypedCall,
        context: &'a Context,
        report: &'a mut Option<Report>,
        stopwatch: Option<&'a Stopwatch>,
    ) -> BoxFuture<'a, Handled> {
        // Allocated first, so that the future is not copied from the stack.
        let future = Box::write(Box::new_uninit(), self.execute(typed, context, report, stopwatch));
        Box::into_pin(future)
    }

    /// Admits the command and runs it, on this node or on another.
    ///
    /// The future is allocated for every command, so rare branches are boxed.
    async fn execute(
        &self,
        typed: &mut dyn TypedCall,
        context: &Context,
        report: &mut Option<Report>,
        stopwatch: Option<&Stopwatch>,
    ) -> Handled {
        let node = &*self.commands.node;
        typed.check()?;
        if let Some(seen) = context.after {
            check_incarnation(&*node.journal, seen)?;
        }
        let Payload { bytes: payload, hashes, has_private } = typed.encode(node.peers.is_some())?;
        let call = self.commands.admission.admit_call(self.name, &payload, hashes, context).await?;
        let mut run = Run { path: self, typed, payload: &payload, context, call };
        run.call.stopwatch = stopwatch;
        if has_private {
            Box::pin(self.commands.admission.use_keyed_hashes(&mut run.call)).await?;
        }
        let report = report.insert(Report::new(run.call.id));
        let may_be_retry = !run.call.is_new(context.message_id.is_some());
        let mut failed = None;
        if node.runs_here() {
            match run.locally(may_be_retry).await {
                Ok(Execution::Completed(answer, None)) => return answer,
                Ok(Execution::Completed(answer, Some(offset))) => {
                    self.wait_visible(offset, report).await;
                    return answer;
                }
                Ok(Execution::Recorded(offset, outcome)) => {
                    check_retry(node, self.name, &*run.typed, &payload);
                    return Box::pin(self.recorded_answer(&mut run, offset, &outcome, report))
                        .await;
                }
                Err(fault) if node.peers.is_none() || !is_retried_at_leader(&fault) => {
                    return Err(fault.into());
                }
                Err(fault) => failed = Some(fault),
            }
        }
        let route = Route { may_be_retry, failed, is_queued_here: false };
        Box::pin(self.routed_answer(&mut run, route, report)).await
    }

    /// Routes the command of a caller of this node, and returns its answer.
    async fn routed_answer(&self, run: &mut Run<'_>, route: Route, report: &mut Report) -> Handled {
        let routed = match Router::route(run, route).await {
            Ok(routed) => routed,
            Err(fault) => Routed::Here(Box::pin(run.compare_here(fault)).await?),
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
                if !self.versions.is_own_build(&self.commands.node, answer.build) {
                    (self.versions.check_peer_answer)(&self.commands.node, &answer.outcome);
                }
                run.typed
                    .decode_answer(&self.versions, run.payload, &answer.outcome, answer.offset)
                    .map_err(|failure| run.call.mark_if_in_doubt(failure))
            }
        }
    }

    async fn recorded_answer(
        &self,
        run: &mut Run<'_>,
        offset: Offset,
        outcome: &RecordedOutcome,
        report: &mut Report,
    ) -> Handled {
        // A retry by idempotency key reports the id of the first call.
        report.message_id = outcome.message_id;
        self.wait_visible(offset, report).await;
        if self.commands.releases.is_before_start(offset) {
            (self.versions.check_stored_answer)(&self.commands.node, outcome);
        } else if self.commands.node.peers.is_some() {
            (self.versions.check_peer_answer)(&self.commands.node, outcome);
        }
        run.typed.decode_answer(&self.versions, run.payload, outcome, Some(offset))
    }

    /// Waits a bounded time until the service's views have folded the effect, and reports its position.
    async fn wait_visible(&self, offset: Offset, report: &mut Report) {
        let commands = &self.commands;
        report.position = Some(commands.node.position(offset));
        report.visible = self.views.are_at_after_yield(offset).await || {
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            commands.node.deadlines.by(until, self.views.reach(offset)).await.is_ok()
        };
        // A balanced node may have the verdict of the leader before it has applied the effect.
        let applied = commands.node.journal.applied();
        if report.visible && applied.get() < offset {
            // The next query of a deferred table shows only what is applied.
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            report.visible = self.views.guarded.has_deferred_table()
                && commands.node.deadlines.by(until, applied.reach(offset)).await.unwrap_or(false);
        }
    }
}

//! Runs a command in a cluster: at the leader, or on a balanced node with the leader ordering its effect.

use bytes::Bytes;
use catga_core::{
    Answer, Context, Durable, Failure, Fault, FaultCode, Handle, Layer, NodeName, Report, Request,
    Service,
};
use catga_host::BoxFuture;

use super::encoding::shape_of;
use super::{DurableDispatch, Execution};
use crate::base::telemetry::Stage;
use crate::command::Commands;
use crate::command::admission::AdmittedCommand;
use crate::command::forward::{
    CommandParts, EncodedAnswer, NextStep, OnConflict, Orderer, Placement, Resolution, Target,
    is_retried_at_leader,
};
use crate::command::releases::peer_fields;

/// The result of a command, by the node that ran it.
pub(super) enum Routed<R, E> {
    Here(Execution<R, E>),
    /// Another node has run the handler.
    Elsewhere(EncodedAnswer),
}

/// The routing state of a command.
pub(super) struct Route {
    pub(super) may_be_retry: bool,
    /// The fault of an attempt on this node as the leader, if there was one.
    pub(super) failed: Option<Fault>,
    /// True if the command queues up on this node. It may then be forwarded only to the leader.
    pub(super) is_queued_here: bool,
}

impl<S, E, H> DurableDispatch<S, E, H> {
    /// [Routes](Self::route) the command of a caller of this node, and returns its answer.
    pub(super) async fn run_routed<M>(
        &self,
        message: &mut Option<M>,
        payload: &Bytes,
        context: &Context,
        (mut call, route): (AdmittedCommand<'_>, Route),
        report: &mut Report,
    ) -> Answer<M::Reply, M::Error>
    where
        M: Request,
        S: Service + Handle<M, Scope = Durable>,
        E: Layer,
        H: Layer,
    {
        let mut routed = self.route(message, payload, context, &mut call, route).await;
        // A leader of an earlier build cannot compare a digest that has the order of tuples and lists.
        if matches!(&routed, Routed::Here(Execution::Failed(it)) if it.code() == FaultCode::PayloadMismatch)
            && let Ok(of) =
                Box::pin(self.commands.admission.same_command(&call, &|| shape_of::<M>(payload)))
                    .await
        {
            routed = Routed::Here(
                Box::pin(Execution::recorded(&self.commands, of))
                    .await
                    .for_caller::<M>(&self.commands, context),
            );
        }
        match routed {
            Routed::Here(Execution::Completed(answer, None)) => answer,
            Routed::Here(Execution::Completed(answer, Some(offset))) => {
                self.wait_visible(offset, report).await;
                answer
            }
            Routed::Here(Execution::Recorded(offset, outcome)) => {
                self.recorded_answer::<M>(payload, offset, &outcome, report).await
            }
            Routed::Here(Execution::Failed(fault)) => Err(Failure::Fault(fault)),
            Routed::Elsewhere(answer) => {
                self.commands.forwarder.report_answer(&answer, &self.views, report).await;
                if !self.versions.is_own_build::<M>(&self.commands.node, answer.build) {
                    peer_fields::check_answer::<M>(&self.commands.node, &answer.outcome);
                }
                let answer = self.versions.decode::<M>(payload, &answer.outcome, answer.offset);
                answer.map_err(|failure| call.mark_if_in_doubt(failure))
            }
        }
    }

    /// Runs the command, again after each failover, until it is answered or the deadline passes.
    pub(super) async fn route<M>(
        &self,
        message: &mut Option<M>,
        payload: &Bytes,
        context: &Context,
        call: &mut AdmittedCommand<'_>,
        route: Route,
    ) -> Routed<M::Reply, M::Error>
    where
        M: Request,
        S: Service + Handle<M, Scope = Durable>,
        E: Layer,
        H: Layer,
    {
        let mut handler = TypedHandler { dispatch: self, message, payload, context, answer: None };
        let build = self.versions.build::<M>(&self.commands.node);
        let command = (M::NAME, self.versions.sent::<M>(payload, build), payload, context);
        match Router(&self.commands).route(command, call, route, &mut handler).await {
            Routed::Here(Execution::Completed(_, offset)) => {
                let answer = handler.answer.expect("a completed handler has left its answer");
                let answer = match offset {
                    Some(_) => answer,
                    None => answer.map_err(|failure| call.mark_if_in_doubt(failure)),
                };
                Routed::Here(Execution::Completed(answer, offset))
            }
            Routed::Here(Execution::Recorded(at, outcome)) => Routed::Here(
                Execution::Recorded(at, outcome).for_caller::<M>(&self.commands, context),
            ),
            Routed::Here(Execution::Failed(fault)) => Routed::Here(Execution::Failed(fault)),
            Routed::Elsewhere(answer) => Routed::Elsewhere(answer),
        }
    }
}

/// A type-erased handler, so that the [`Router`] is compiled once instead of for each command.
trait LocalHandler: Send {
    /// Runs the handler on this node, and keeps the answer.
    fn run<'a>(
        &'a mut self,
        call: &'a mut AdmittedCommand<'_>,
        may_be_retry: bool,
    ) -> BoxFuture<'a, Execution<(), ()>>;
}

struct TypedHandler<'a, M: Request, S, E, H> {
    dispatch: &'a DurableDispatch<S, E, H>,
    message: &'a mut Option<M>,
    payload: &'a Bytes,
    context: &'a Context,
    answer: Option<Answer<M::Reply, M::Error>>,
}

impl<M, S, E, H> LocalHandler for TypedHandler<'_, M, S, E, H>
where
    M: Request,
    S: Service + Handle<M, Scope = Durable>,
    E: Layer,
    H: Layer,
{
    fn run<'a>(
        &'a mut self,
        call: &'a mut AdmittedCommand<'_>,
        may_be_retry: bool,
    ) -> BoxFuture<'a, Execution<(), ()>> {
        Box::pin(async move {
            let (dispatch, payload, context) = (self.dispatch, self.payload, self.context);
            match dispatch
                .run_locally(&mut *self.message, payload, context, call, may_be_retry)
                .await
            {
                Execution::Completed(answer, offset) => {
                    self.answer = Some(answer);
                    Execution::Completed(Ok(()), offset)
                }
                Execution::Recorded(offset, outcome) => Execution::Recorded(offset, outcome),
                Execution::Failed(fault) => Execution::Failed(fault),
            }
        })
    }
}

/// Chooses the node for each attempt at a command.
#[derive(Clone, Copy)]
struct Router<'a>(&'a Commands);

impl<'a> Router<'a> {
    fn route(
        self,
        command: CommandParts<'a>,
        call: &'a mut AdmittedCommand<'_>,
        route: Route,
        handler: &'a mut dyn LocalHandler,
    ) -> BoxFuture<'a, Routed<(), ()>> {
        // Boxed, so that this crate compiles it, instead of every program.
        Box::pin(async move { self.run_attempts(command, call, route, handler).await })
    }

    async fn run_attempts(
        &self,
        command: CommandParts<'_>,
        call: &mut AdmittedCommand<'_>,
        mut route: Route,
        handler: &mut dyn LocalHandler,
    ) -> Routed<(), ()> {
        let (name, ..) = command;
        let commands = self.0;
        let mut leader_call = commands.forwarder.leader_call(call);
        if let Some(fault) = route.failed.take() {
            leader_call.failed_locally(&fault);
            route.may_be_retry = true;
        }
        // The node that is asked to run the handler.
        let mut pass_to: Option<(NodeName, Placement)> = None;
        let routed = loop {
            call.enter(Stage::Forward);
            let remote_leader = match leader_call.next_target().await {
                Ok(Target::Local) => None,
                Ok(Target::Remote(leader)) => Some(leader),
                Err(resolution) => break self.resolved(resolution).await,
            };
            call.orderer = None;
            if let Some(leader) = remote_leader {
                if let Some((to, placement)) = self.receiver(pass_to.take(), &leader, &mut route) {
                    match commands
                        .forwarder
                        .forward(&mut leader_call, call, command, &to, placement)
                        .await
                    {
                        Ok(Some(answer)) => break Routed::Elsewhere(answer),
                        Ok(None) if to == leader || leader_call.is_running() => {
                            pass_to = Some((to, placement));
                        }
                        Ok(None) => route.is_queued_here = true,
                        Err(resolution) => break self.resolved(resolution).await,
                    }
                    route.may_be_retry = true;
                    continue;
                }
                match leader_call.head(&commands.balancer, &leader, name).await {
                    Ok(NextStep::RunHere(head)) => {
                        let on_conflict = match (head.has_handler, route.is_queued_here) {
                            (true, _) => OnConflict::ToLeader,
                            (false, false) => OnConflict::ToPeer,
                            (false, true) => OnConflict::Stay,
                        };
                        call.orderer =
                            Some(Box::new(Orderer { leader, head, on_conflict, queue_at: None }));
                    }
                    Ok(NextStep::ForwardToLeader) => pass_to = Some((leader, Placement::Leader)),
                    Ok(NextStep::AskAgain) => {}
                    Err(resolution) => break self.resolved(resolution).await,
                }
                if call.orderer.is_none() {
                    continue;
                }
            }
            let fault = match handler.run(call, route.may_be_retry).await {
                Execution::Failed(fault) => fault,
                execution => break Routed::Here(execution),
            };
            route.may_be_retry = true;
            match call.orderer.take() {
                None if is_retried_at_leader(&fault) => leader_call.failed_locally(&fault),
                Some(_) if is_retried_at_leader(&fault) => leader_call.failed_remotely(&fault),
                Some(orderer) if orderer.queue_at.is_some() => {
                    let placement = match orderer.on_conflict {
                        OnConflict::ToLeader => Placement::Leader,
                        _ => Placement::Queue,
                    };
                    pass_to = orderer.queue_at.map(|to| (to, placement));
                }
                Some(orderer)
                    if fault.code() == FaultCode::UpgradePending
                        && let Some(older) = commands.gate.older_handler(name, &orderer) =>
                {
                    // Until that node has announced itself, the handler runs here again.
                    if older.1 != Placement::Leader && !commands.balancer.takes_commands(&older.0) {
                        leader_call.postpone(fault.message().to_owned());
                    }
                    pass_to = Some(older);
                }
                // This node lags, and the leader does not.
                Some(orderer)
                    if orderer.head.has_handler
                        && fault.code() == FaultCode::PositionNotReached =>
                {
                    pass_to = Some((orderer.leader, Placement::Leader));
                }
                _ => {
                    leader_call.note_doubt(&fault);
                    let resolution = leader_call.conclude(fault).await;
                    break self.resolved(resolution).await;
                }
            }
            call.set_in_doubt(leader_call.is_in_doubt());
        };
        call.enter(Stage::Show);
        let recorded_at = match &routed {
            Routed::Here(Execution::Completed(_, offset)) => *offset,
            Routed::Here(Execution::Recorded(offset, _)) => Some(*offset),
            Routed::Here(Execution::Failed(_)) => None,
            Routed::Elsewhere(answer) => answer.offset,
        };
        // An answer that is not recorded says nothing about earlier attempts.
        call.set_in_doubt(recorded_at.is_none() && leader_call.is_in_doubt());
        routed
    }

    /// The node to which the command is sent, if it does not run here.
    fn receiver(
        &self,
        pass_to: Option<(NodeName, Placement)>,
        leader: &NodeName,
        route: &mut Route,
    ) -> Option<(NodeName, Placement)> {
        let is_current = self.0.releases.outdated().is_none();
        let Some(balance) = self.0.balancer.balance.as_ref().filter(|_| is_current) else {
            return Some((leader.clone(), Placement::Leader));
        };
        match pass_to? {
            (to, Placement::Leader) => (to == *leader).then_some((to, Placement::Leader)),
            (to, placement) if balance.directory.knows(&to) => Some((to, placement)),
            _ => {
                route.is_queued_here = true;
                None
            }
        }
    }

    async fn resolved(&self, resolution: Resolution) -> Routed<(), ()> {
        Routed::Here(match resolution {
            Err(fault) => Execution::Failed(fault),
            Ok(offset) => Execution::recorded(self.0, offset).await,
        })
    }
}

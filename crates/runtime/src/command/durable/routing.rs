//! Runs a command in a cluster: at the leader, or on a balanced node with the leader ordering its effect.

use catga_core::{Fault, FaultCode, NodeName};

use super::run::{Execution, Run};
use crate::base::telemetry::Stage;
use crate::command::forward::{
    CommandParts, EncodedAnswer, LeaderCall, NextStep, OnConflict, Orderer, Placement, Resolution,
    Target, is_retried_at_leader,
};

/// The answer of a command, by the node that ran it.
pub(super) enum Routed {
    Here(Execution),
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

/// Chooses the node for each attempt at a command. A [`Resolution`] ends the attempts.
pub(super) struct Router<'r, 'a> {
    run: &'r mut Run<'a>,
    command: CommandParts<'a>,
    route: Route,
    leader_call: LeaderCall<'a>,
    /// The node that is asked to run the handler.
    pass_to: Option<(NodeName, Placement)>,
}

impl<'r, 'a> Router<'r, 'a> {
    /// Runs the command, again after each failover, until it is answered or the deadline passes.
    pub(super) async fn route(run: &'r mut Run<'a>, route: Route) -> Result<Routed, Fault> {
        let node = &*run.path.commands.node;
        let mut router = Self::new(run, route);
        let resolution = loop {
            match router.try_next().await {
                Ok(Some(routed)) => return Ok(router.answered(routed)),
                Ok(None) => {}
                Err(resolution) => break resolution,
            }
        };
        let recorded = match resolution {
            Ok(offset) => node.outcome(offset).await.map(|outcome| (offset, outcome)),
            Err(fault) => Err(fault),
        };
        router.finish(recorded.is_ok());
        let (offset, outcome) = recorded?;
        router.run.for_caller(offset, outcome).map(Routed::Here)
    }

    fn new(run: &'r mut Run<'a>, mut route: Route) -> Self {
        let path = run.path;
        let sent = path.versions.sent(run.payload, path.versions.build(&path.commands.node));
        let command = (path.name, sent, run.payload, run.context);
        let mut leader_call = path.commands.forwarder.leader_call(&run.call);
        if let Some(fault) = route.failed.take() {
            leader_call.failed_locally(&fault);
            route.may_be_retry = true;
        }
        Self { run, command, route, leader_call, pass_to: None }
    }

    /// Runs the command on one node; none if it must be tried again.
    async fn try_next(&mut self) -> Result<Option<Routed>, Resolution> {
        self.run.call.enter(Stage::Forward);
        let target = self.leader_call.next_target().await?;
        self.run.call.orderer = None;
        if let Target::Remote(leader) = target {
            if let Some((to, placement)) = self.receiver(&leader) {
                return self.forward(to, placement, &leader).await;
            }
            self.ask_for_head(leader).await?;
            if self.run.call.orderer.is_none() {
                return Ok(None);
            }
        }
        match Box::pin(self.run.locally(self.route.may_be_retry)).await {
            Ok(execution) => Ok(Some(Routed::Here(execution))),
            Err(fault) => self.failed_here(fault).await.map(|()| None),
        }
    }

    /// The node to which the command is sent, if it does not run here.
    fn receiver(&mut self, leader: &NodeName) -> Option<(NodeName, Placement)> {
        let commands = &*self.run.path.commands;
        let pass_to = self.pass_to.take();
        let is_current = commands.releases.outdated().is_none();
        let Some(balance) = commands.balancer.balance.as_ref().filter(|_| is_current) else {
            return Some((leader.clone(), Placement::Leader));
        };
        match pass_to? {
            (to, Placement::Leader) => (to == *leader).then_some((to, Placement::Leader)),
            (to, placement) if balance.directory.knows(&to) => Some((to, placement)),
            _ => {
                self.route.is_queued_here = true;
                None
            }
        }
    }

    async fn forward(
        &mut self,
        to: NodeName,
        placement: Placement,
        leader: &NodeName,
    ) -> Result<Option<Routed>, Resolution> {
        let forwarder = &self.run.path.commands.forwarder;
        let call = &mut self.run.call;
        match forwarder.forward(&mut self.leader_call, call, self.command, &to, placement).await? {
            Some(answer) => return Ok(Some(Routed::Elsewhere(answer))),
            None if to == *leader || self.leader_call.is_running() => {
                self.pass_to = Some((to, placement));
            }
            None => self.route.is_queued_here = true,
        }
        self.route.may_be_retry = true;
        Ok(None)
    }

    /// Makes `leader` the orderer of the command, if the handler is to run here.
    async fn ask_for_head(&mut self, leader: NodeName) -> Result<(), Resolution> {
        let path = self.run.path;
        match self.leader_call.head(&path.commands.balancer, &leader, path.name).await? {
            NextStep::RunHere(head) => {
                let on_conflict = match (head.has_handler, self.route.is_queued_here) {
                    (true, _) => OnConflict::ToLeader,
                    (false, false) => OnConflict::ToPeer,
                    (false, true) => OnConflict::Stay,
                };
                self.run.call.orderer =
                    Some(Box::new(Orderer { leader, head, on_conflict, queue_at: None }));
            }
            NextStep::ForwardToLeader => self.pass_to = Some((leader, Placement::Leader)),
            NextStep::AskAgain => {}
        }
        Ok(())
    }

    /// Decides where the command is tried after it has ended in `fault` on this node.
    async fn failed_here(&mut self, fault: Fault) -> Result<(), Resolution> {
        let name = self.run.path.name;
        let commands = &*self.run.path.commands;
        let call = &mut self.run.call;
        let leader_call = &mut self.leader_call;
        self.route.may_be_retry = true;
        match call.orderer.take() {
            None if is_retried_at_leader(&fault) => leader_call.failed_locally(&fault),
            Some(_) if is_retried_at_leader(&fault) => leader_call.failed_remotely(&fault),
            Some(orderer) if orderer.queue_at.is_some() => {
                let placement = match orderer.on_conflict {
                    OnConflict::ToLeader => Placement::Leader,
                    _ => Placement::Queue,
                };
                self.pass_to = orderer.queue_at.map(|to| (to, placement));
            }
            Some(orderer)
                if fault.code() == FaultCode::UpgradePending
                    && let Some(older) = commands.gate.older_handler(name, &orderer) =>
            {
                // Until that node has announced itself, the handler runs here again.
                if older.1 != Placement::Leader && !commands.balancer.takes_commands(&older.0) {
                    leader_call.postpone(fault.message().to_owned());
                }
                self.pass_to = Some(older);
            }
            // This node lags, and the leader does not.
            Some(orderer)
                if orderer.head.has_handler && fault.code() == FaultCode::PositionNotReached =>
            {
                self.pass_to = Some((orderer.leader, Placement::Leader));
            }
            _ => {
                leader_call.note_doubt(&fault);
                return Err(leader_call.conclude(fault).await);
            }
        }
        call.set_in_doubt(leader_call.is_in_doubt());
        Ok(())
    }

    fn answered(&mut self, routed: Routed) -> Routed {
        self.finish(match &routed {
            Routed::Here(Execution::Completed(_, offset)) => offset.is_some(),
            Routed::Here(Execution::Recorded(..)) => true,
            Routed::Elsewhere(answer) => answer.offset.is_some(),
        });
        match routed {
            Routed::Here(Execution::Completed(Err(failure), None)) => Routed::Here(
                Execution::Completed(Err(self.run.call.mark_if_in_doubt(failure)), None),
            ),
            routed => routed,
        }
    }

    fn finish(&mut self, is_recorded: bool) {
        self.run.call.enter(Stage::Show);
        // An answer that is not recorded says nothing about earlier attempts.
        self.run.call.set_in_doubt(!is_recorded && self.leader_call.is_in_doubt());
    }
}

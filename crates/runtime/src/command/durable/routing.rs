//! Chooses the node that runs a command in a cluster, and tries again after a failover.
//!
//! Normally a follower forwards the command to the leader. A *balanced* follower runs the handler itself, and the
//! leader only *orders* the effect: it appends the effect to the log and returns the verdict. Such a follower first
//! catches up to the leader's *head*, which tells the leader's term and applied offset.
//!
//! Each pass through [`Router::try_next`] finds the leader, and then takes one of these steps:
//!
//! | situation | step |
//! |---|---|
//! | this node leads | run the handler here |
//! | this node is not balanced, or is too old to read all events | forward the command to the leader |
//! | the last pass has chosen a receiver that is still available | forward the command to that receiver |
//! | otherwise | ask the leader for its head, and run the handler here |
//!
//! A pass chooses a receiver for the next pass in these cases:
//!
//! | case | receiver |
//! |---|---|
//! | a conflict, and the commands on that stream queue on another node | that node |
//! | an older release cannot read the events | a node of that release that has the handler |
//! | this node lags, and the leader has the handler | the leader |
//! | the leader has not answered, or a peer is still running the command | the same node again |

use catga_vocabulary::{Fault, FaultCode, NodeName};

use super::run::{Execution, Run};
use crate::base::telemetry::Stage;
use crate::command::forward::{
    CommandParts, EncodedAnswer, LeaderCall, OnConflict, Orderer, Placement, Receiver, Resolution,
    Target, is_retried_at_leader,
};

/// The answer of a routed command, and where it came from.
pub(super) enum Routed {
    /// This node has run the handler, or has found the answer in its journal.
    Here(Execution),
    /// Another node has run the handler.
    Elsewhere(EncodedAnswer),
}

/// What the router knows about the earlier attempts at a command.
pub(super) struct Route {
    /// True if the command may be recorded already, so that it is looked up before the handler runs.
    pub(super) may_be_retry: bool,
    /// Set if this node already tried the command as the leader before the routing began: the fault of that attempt.
    pub(super) local_fault: Option<Fault>,
    /// After a conflict, a command may move to the node on which the commands of its stream queue. If this is true, it
    /// may move only to the leader. Set if a peer has forwarded the command to queue here, or if the chosen peer has
    /// turned out to be unavailable.
    pub(super) is_queued_here: bool,
}

/// Chooses the node for each attempt at a command.
///
/// The methods return a [`Resolution`] as their error, so that `?` ends the routing. It is not always a failure: either
/// this node has applied the effect of the command, or the command has failed.
pub(super) struct Router<'r, 'a> {
    run: &'r mut Run<'a>,
    command: CommandParts<'a>,
    route: Route,
    /// Tracks the leader and the backoff, and whether an unanswered attempt may have committed.
    leader_call: LeaderCall<'a>,
    /// Where the next pass forwards the command. If `None`, a balanced node runs the handler itself.
    pass_to: Option<Receiver>,
}

impl<'r, 'a> Router<'r, 'a> {
    /// Runs the command, again after each failover, until it is answered or the deadline passes.
    pub(super) async fn route(run: &'r mut Run<'a>, route: Route) -> Result<Routed, Fault> {
        let node = &*run.path.commands.node;
        let mut router = Self::new(run, route);

        let resolution = loop {
            match router.try_next().await {
                Ok(Some(routed)) => return Ok(router.answered(routed)),
                // The next pass waits for a new leader or for the backoff, and fails once the deadline has passed.
                Ok(None) => {}
                Err(resolution) => break resolution,
            }
        };

        // No answer has arrived. If this node has applied the effect nevertheless, the answer is in its journal.
        let recorded = match resolution {
            Resolution::Applied(offset) => {
                node.outcome(offset).await.map(|outcome| (offset, outcome))
            }
            Resolution::Failed(fault) => Err(fault),
        };
        router.finish(recorded.is_ok());
        let (offset, outcome) = recorded?;
        Ok(Routed::Here(Execution::Recorded(offset, Box::new(outcome))))
    }

    fn new(run: &'r mut Run<'a>, mut route: Route) -> Self {
        let path = run.path;
        let command = CommandParts {
            name: path.name,
            version: path.versions.sent(&path.commands.node),
            payload: run.payload,
            context: run.context,
        };

        let mut leader_call = path.commands.forwarder.leader_call(&run.call);
        if let Some(fault) = route.local_fault.take() {
            leader_call.failed_locally(&fault);
            route.may_be_retry = true;
        }
        Self { run, command, route, leader_call, pass_to: None }
    }

    /// Makes one pass: tries the command on one node. Returns `None` if another pass is needed.
    async fn try_next(&mut self) -> Result<Option<Routed>, Resolution> {
        self.run.call.enter(Stage::Forward);
        let target = self.leader_call.next_target().await?;
        self.run.call.orderer = None;

        if let Target::Remote(leader) = target {
            if let Some(Receiver { node, placement }) = self.receiver(&leader) {
                return self.forward(node, placement, &leader).await;
            }
            self.ask_for_head(leader).await?;
            if self.run.call.orderer.is_none() {
                // No head has arrived.
                return Ok(None);
            }
        }

        match Box::pin(self.run.locally(self.route.may_be_retry)).await {
            Ok(execution) => Ok(Some(Routed::Here(execution))),
            Err(fault) => self.failed_here(fault).await.map(|()| None),
        }
    }

    /// The peer to which this pass forwards the command; `None` if the handler is to run on this node.
    fn receiver(&mut self, leader: &NodeName) -> Option<Receiver> {
        let commands = &*self.run.path.commands;
        let pass_to = self.pass_to.take();
        let is_outdated = commands.releases.outdated().is_some();
        let balance = match &commands.balancer.balance {
            Some(balance) if !is_outdated => balance,
            // An outdated node runs no handler, since it cannot read all events.
            _ => return Some(Receiver::leader(leader.clone())),
        };

        let chosen = pass_to?;
        if chosen.placement == Placement::Leader {
            // This choice holds only as long as the chosen node leads.
            (chosen.node == *leader).then_some(chosen)
        } else if balance.directory.knows(&chosen.node) {
            Some(chosen)
        } else {
            // The chosen peer is unreachable or has not announced itself as balanced, so the command stays here.
            self.route.is_queued_here = true;
            None
        }
    }

    /// Sends the command to the peer `to`. Returns `None` if no answer has arrived and another pass is needed.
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
            // Send to the same node again if it is the leader, or if it is still running the command.
            None if to == *leader || self.leader_call.is_running() => {
                self.pass_to = Some(Receiver { node: to, placement });
            }
            // Any other peer may be down, so this node takes the command back.
            None => self.route.is_queued_here = true,
        }
        self.route.may_be_retry = true;
        Ok(None)
    }

    /// Asks `leader` for its head. If the head arrives, this sets the command's `orderer`, which lets the handler run
    /// on this node and have its effect ordered by `leader`.
    async fn ask_for_head(&mut self, leader: NodeName) -> Result<(), Resolution> {
        let path = self.run.path;
        let head = self.leader_call.head(&path.commands.balancer, &leader, path.name).await?;
        let Some(head) = head else { return Ok(()) };

        let on_conflict = if head.has_handler {
            OnConflict::ToLeader
        } else if self.route.is_queued_here {
            OnConflict::Stay
        } else {
            OnConflict::ToPeer
        };
        self.run.call.orderer =
            Some(Box::new(Orderer { leader, head, on_conflict, queue_at: None }));
        Ok(())
    }

    /// Decides where the command is tried next, after it has ended in `fault` on this node. Ends the routing if no
    /// other try can help.
    async fn failed_here(&mut self, fault: Fault) -> Result<(), Resolution> {
        let name = self.run.path.name;
        let commands = &*self.run.path.commands;
        let call = &mut self.run.call;
        let leader_call = &mut self.leader_call;
        self.route.may_be_retry = true;

        match call.orderer.take() {
            // This node ran the command as the leader, and has lost the leadership or has not learned the verdict.
            None if is_retried_at_leader(&fault) => leader_call.failed_locally(&fault),
            // The leader that was to order the effect has changed, or has not confirmed the effect.
            Some(_) if is_retried_at_leader(&fault) => leader_call.failed_remotely(&fault),
            // The effect has conflicted, and the leader has named the node at which the command must queue.
            Some(orderer) if orderer.queue_at.is_some() => {
                let placement = match orderer.on_conflict {
                    OnConflict::ToLeader => Placement::Leader,
                    _ => Placement::Queue,
                };
                self.pass_to = orderer.queue_at.map(|node| Receiver { node, placement });
            }
            // Some nodes cannot read the events of this release yet, so a node of the older release runs the command.
            Some(orderer)
                if fault.code() == FaultCode::UpgradePending
                    && let Some(older) = commands.gate.older_handler(name, &orderer) =>
            {
                // If the older node has not announced itself as balanced yet, the next pass cannot forward to it and
                // runs the handler here again. Back off, so that this does not become a busy loop.
                if older.placement != Placement::Leader
                    && !commands.balancer.takes_commands(&older.node)
                {
                    leader_call.postpone(fault.message().to_owned());
                }
                self.pass_to = Some(older);
            }
            // This node has not caught up in time, so the leader runs the command.
            Some(orderer)
                if orderer.head.has_handler && fault.code() == FaultCode::PositionNotReached =>
            {
                self.pass_to = Some(Receiver::leader(orderer.leader));
            }
            _ => {
                leader_call.note_doubt(&fault);
                return Err(leader_call.conclude(fault).await);
            }
        }
        call.set_in_doubt(leader_call.is_in_doubt());
        Ok(())
    }

    /// Ends the routing with an answer. If that is a fault from this node, and an earlier attempt may have committed,
    /// the fault gets the outcome `Unknown`.
    fn answered(&mut self, routed: Routed) -> Routed {
        let is_recorded = match &routed {
            Routed::Here(Execution::Completed(_, offset)) => offset.is_some(),
            Routed::Here(Execution::Recorded(..)) => true,
            Routed::Elsewhere(answer) => answer.offset.is_some(),
        };
        self.finish(is_recorded);

        match routed {
            Routed::Here(Execution::Completed(Err(failure), None)) => {
                let failure = self.run.call.mark_if_in_doubt(failure);
                Routed::Here(Execution::Completed(Err(failure), None))
            }
            routed => routed,
        }
    }

    /// Starts the last stage of the stopwatch, and notes whether the command's outcome remains unknown.
    fn finish(&mut self, is_recorded: bool) {
        self.run.call.enter(Stage::Show);
        // Only a recorded answer makes the outcome known. After an unrecorded one, an earlier attempt may still commit.
        self.run.call.set_in_doubt(!is_recorded && self.leader_call.is_in_doubt());
    }
}

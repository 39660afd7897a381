//! Sends a command that has passed admission to the node that is to run its handler.
//!
//! [`Forwarder::forward`] makes one attempt, at a given node. [`Forwarder::pass_on`] is for a command that has no
//! handler on this node: it chooses a peer, and retries by itself. Only a *balanced* node does that. Such nodes run
//! handlers even as followers, and announce to each other which handlers they have.
//!
//! The forwarder also has a quorum confirm the leader, and fills the caller's `Report` from the answer of a peer.

use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{Context, Fault, FaultCode, NodeName, ReadLevel, Report};

use super::request::command::OutgoingCommand;
use super::{
    EncodedAnswer, ForwardContext, LeaderCall, Placement, RequestBatcher, Resolution, SentVersion,
    Target,
};
use crate::base::context::NodeContext;
use crate::command::admission::AdmittedCommand;
use crate::command::balance::Balancer;
use crate::command::faults::too_late;
use crate::command::jobs::{CurrentWork, cause_of_call};
use crate::command::read_models::Views;

/// A command as it is sent to a peer.
#[derive(Clone, Copy)]
pub(crate) struct CommandParts<'a> {
    pub(crate) name: &'a str,
    pub(crate) version: SentVersion,
    pub(crate) payload: &'a Bytes,
    pub(crate) context: &'a Context,
}

/// A peer that is asked to run the handler of a command.
pub(crate) struct Receiver {
    pub(crate) node: NodeName,
    /// Tells the peer why it was chosen.
    pub(crate) placement: Placement,
}

impl Receiver {
    pub(crate) fn leader(node: NodeName) -> Self {
        Self { node, placement: Placement::Leader }
    }
}

/// Sends commands and effects to the node that must handle them.
#[derive(Debug)]
pub(crate) struct Forwarder {
    pub(super) node: Arc<NodeContext>,
    pub(crate) balancer: Arc<Balancer>,
    /// Batches the forwarded requests; `None` on a node without peers.
    requests: Option<Arc<RequestBatcher>>,
}

impl Forwarder {
    pub(crate) fn new(node: Arc<NodeContext>, balancer: Arc<Balancer>) -> Self {
        let requests =
            node.peers.clone().map(|peers| RequestBatcher::new(node.host.clone(), peers));
        Self { node, balancer, requests }
    }

    /// The number of requests in batches that are not sent yet.
    pub(crate) fn gathered(&self) -> usize {
        self.requests.as_ref().map_or(0, |requests| requests.len())
    }

    /// Creates the [`LeaderCall`] that tracks all attempts at `command`.
    ///
    /// # Panics
    /// On a node without peers.
    pub(crate) fn leader_call(&self, command: &AdmittedCommand<'_>) -> LeaderCall<'_> {
        let context = self.forward_context().expect("only a node with peers forwards commands");
        let payload_hash = command.recorded_hashes().exact;
        let counted = self.node.journal.counted(command.id, command.key.as_ref(), payload_hash);
        let leader_call = LeaderCall::new(context, counted, command.until);

        let is_balanced = self.balancer.balance.is_some();
        let is_joined = command.joined.is_some();
        if is_balanced && !is_joined {
            leader_call.behind_leader(&self.balancer)
        } else {
            leader_call
        }
    }

    /// The handles that a [`LeaderCall`] needs; `None` on a node without peers.
    pub(crate) fn forward_context(&self) -> Option<ForwardContext<'_>> {
        Some(ForwardContext {
            node: &self.node.name,
            host: &*self.node.host,
            journal: &*self.node.journal,
            requests: self.requests.as_ref()?,
            deadlines: &self.node.deadlines,
        })
    }

    /// Waits until a quorum confirms the leader, and until this node has applied everything that was committed
    /// before.
    ///
    /// # Errors
    /// `NotLeader` if no leader is confirmed, or if this node ran `call` as the leader and has lost the leadership.
    /// Also fails when the deadline of `call` passes first.
    pub(crate) async fn confirm_leadership(&self, call: &AdmittedCommand<'_>) -> Result<(), Fault> {
        let head = self.node.journal.head(ReadLevel::Linearizable);
        match self.node.deadlines.by(call.until, head).await {
            // This node must still lead, unless it runs the handler as a balanced follower. In that case `call.orderer`
            // names the leader that will commit the effect.
            Ok(Ok(_)) if self.node.leads() || call.orderer.is_some() => Ok(()),
            Ok(_) => Err(Fault::new(FaultCode::NotLeader, "the leader does not lead any more")),
            Err(_) => Err(too_late()),
        }
    }

    /// Sends the command to the node `to` once. Returns the answer, or `None` if the command must be tried again.
    ///
    /// # Errors
    /// The [`Resolution`] that ends the call: this node has applied the effect, or the command has failed.
    pub(crate) async fn forward(
        &self,
        leader_call: &mut LeaderCall<'_>,
        call: &mut AdmittedCommand<'_>,
        command: CommandParts<'_>,
        to: &NodeName,
        placement: Placement,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        let CommandParts { name, version, payload, context } = command;
        let work = CurrentWork::of_call(&*self.node.journal, context);
        let cause = match cause_of_call(work, &*self.node.journal, name, call.id).await {
            Ok(cause) => cause,
            Err(fault) => return Err(Box::pin(leader_call.conclude(fault)).await),
        };

        let remaining = call.until.saturating_sub(self.node.host.now());
        // If an earlier attempt may have been recorded, an overloaded receiver must not shed this one: the caller
        // would never learn the outcome.
        let is_rejectable = call.is_rejectable && !leader_call.is_in_doubt();
        let outgoing = OutgoingCommand {
            name,
            payload,
            version,
            hashes: call.hashes,
            keyed_hashes: call.keyed_hashes.as_deref().copied(),
            id_key: call.id_key,
            id: call.id,
            at: call.at,
            acks: call.acks(),
            context,
            cause,
            placement,
            is_rejectable,
        };
        let request = outgoing.encode(remaining);

        // Mark the call as in doubt (it may have been recorded) before the await, since the caller may drop this future
        // while the request is in flight.
        call.set_in_doubt(true);
        let mut sent = match &self.balancer.balance {
            Some(balance) if placement != Placement::Leader => {
                leader_call.send_to_peer(&balance.directory, to, request).await
            }
            _ => leader_call.send(to, request).await,
        };

        if let Some(stopwatch) = call.stopwatch
            && let Ok(Some(answer)) = &mut sent
        {
            stopwatch.answered_by(to, answer.stages.take());
        }
        if let Err(Resolution::Failed(fault)) = &sent {
            leader_call.note_doubt(fault);
        }
        call.set_in_doubt(leader_call.is_in_doubt());
        sent
    }

    /// Forwards a command that has no handler on this node to a peer that announces one, and fails over to other peers.
    /// While no running node has the handler, the call waits until its deadline.
    ///
    /// # Panics
    /// On a node that is not balanced.
    pub(crate) async fn pass_on(
        &self,
        call: &mut AdmittedCommand<'_>,
        command: CommandParts<'_>,
    ) -> Result<EncodedAnswer, Fault> {
        let balance =
            self.balancer.balance.as_ref().expect("only a balanced node has remote commands");
        let directory = &balance.directory;
        let CommandParts { name, .. } = command;
        let mut leader_call = self.leader_call(call);
        // The peer that gets the next attempt, in place of the round-robin choice.
        let mut preferred = None;
        // The peers that have refused this node's version of the command.
        let mut refused_by = Vec::new();

        let resolution = loop {
            // Waits out the backoff. Ends the loop if this node has applied the effect, or cannot wait any longer.
            let target = match leader_call.next_target().await {
                Ok(target) => target,
                Err(resolution) => break resolution,
            };

            let handler = preferred.take().or_else(|| directory.next_handler(name));
            let to = match (handler, target) {
                (Some(handler), _) => handler,
                // Waiting would not help: a handler without a `Tx` never runs a forwarded command.
                (None, _) if directory.is_plain(name) => {
                    break Resolution::Failed(handler_without_tx(name));
                }
                // Try a leader that has announced nothing: it may not be balanced, and may well have the handler.
                (None, Target::Remote(leader)) if !directory.knows(&leader) => leader,
                (None, _) => {
                    leader_call.postpone(format!("no running node has a handler for `{name}`"));
                    continue;
                }
            };

            match self.forward(&mut leader_call, call, command, &to, Placement::Any).await {
                Ok(Some(answer)) => {
                    // If this answer is not recorded, an earlier attempt might still get recorded, so the call stays in
                    // doubt.
                    call.set_in_doubt(answer.offset.is_none() && leader_call.is_in_doubt());
                    return Ok(answer);
                }
                // A peer that is still running the command is asked again, since it will have the answer.
                Ok(None) => preferred = leader_call.is_running().then_some(to),
                // Retry later: the peer has restarted with other services, or had not announced its services yet.
                Err(Resolution::Failed(fault)) if fault.code() == FaultCode::NoHandler => {
                    leader_call.postpone(fault.message().to_owned());
                }
                // During an upgrade, another peer may support this node's version of the command. A second refusal by
                // the same peer ends the call.
                Err(Resolution::Failed(fault))
                    if fault.code() == FaultCode::UpgradePending && !refused_by.contains(&to) =>
                {
                    leader_call.postpone(fault.message().to_owned());
                    refused_by.push(to);
                    preferred = directory.handler_except(name, &refused_by);
                }
                Err(resolution) => break resolution,
            }
        };

        // This node has applied the effect before any peer answered, so the answer is read from the local journal.
        let offset = resolution.into_result()?;
        call.set_in_doubt(false);
        let outcome = self.node.outcome(offset).await?;
        Ok(EncodedAnswer { outcome, offset: Some(offset), stages: None, build: 0 })
    }

    /// Fills the caller's `report` from the answer of a peer. If the answer is recorded, this waits up to
    /// `limits.visible_wait` for the local journal and `views` to reach the effect.
    pub(crate) async fn report_answer(
        &self,
        answer: &EncodedAnswer,
        views: &Views,
        report: &mut Report,
    ) {
        // A retry by idempotency key reports the id of the first call.
        report.message_id = answer.outcome.message_id;
        let Some(offset) = answer.offset else { return };
        report.position = Some(self.node.position(offset));

        let until = self.node.host.now().saturating_add(self.node.limits.visible_wait);
        let visible = views.reach_after(self.node.journal.applied(), offset);
        report.visible = self.node.deadlines.by(until, visible).await == Ok(true);
    }
}

#[cold]
fn handler_without_tx(name: &str) -> Fault {
    let message = format!(
        "the handler of `{name}` takes no `Tx`, so it runs only on the node that is called: add its service \
         to this node, or give the handler a `Tx`"
    );
    Fault::new(FaultCode::NoHandler, message)
}

//! Forwards a command to another node.

use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Context, Fault, FaultCode, NodeName, ReadLevel, Report};

use super::request::SentCall;
use crate::base::context::NodeContext;
use crate::command::admission::AdmittedCommand;
use crate::command::admission::call_context::check_tenant;
use crate::command::balance::Balancer;
use crate::command::faults::too_late;
use crate::command::forward::{
    EncodedAnswer, ForwardContext, LeaderCall, Placement, RequestBatcher, Resolution, SentVersion,
    Target, command_request,
};
use crate::command::sends::{CurrentJob, cause_of_call};
use crate::command::views::Views;

/// The name, the version, the payload and the context of a command.
pub(crate) type CommandParts<'a> = (&'a str, SentVersion, &'a Bytes, &'a Context);

/// Sends commands and effects to the node that must handle them.
#[derive(Debug)]
pub(crate) struct Forwarder {
    pub(super) node: Arc<NodeContext>,
    pub(crate) balancer: Arc<Balancer>,
    /// None without peers.
    requests: Option<Arc<RequestBatcher>>,
}

impl Forwarder {
    pub(crate) fn new(node: Arc<NodeContext>, balancer: Arc<Balancer>) -> Self {
        let requests =
            node.peers.clone().map(|peers| RequestBatcher::new(node.host.clone(), peers));
        Self { node, balancer, requests }
    }

    /// The number of requests that wait for their batch.
    pub(crate) fn gathered(&self) -> usize {
        self.requests.as_ref().map_or(0, |requests| requests.len())
    }

    /// # Panics
    /// Without peers.
    pub(crate) fn leader_call(&self, command: &AdmittedCommand<'_>) -> LeaderCall<'_> {
        let context = self.forward_context().expect("only a node with peers forwards commands");
        let counted = self.node.journal.counted(
            command.id,
            command.key.as_ref(),
            command.recorded_hashes().exact,
        );
        let leader_call = LeaderCall::new(context, counted, command.until);
        match self.balancer.balance.is_some() && command.joined.is_none() {
            true => leader_call.behind_leader(&self.balancer),
            false => leader_call,
        }
    }

    /// None without peers.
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
    /// When the leader of `call` does not lead any more, or there is no quorum until the deadline.
    pub(crate) async fn confirm_leadership(&self, call: &AdmittedCommand<'_>) -> Result<(), Fault> {
        let head = self.node.journal.head(ReadLevel::Linearizable);
        match self.node.deadlines.by(call.until, head).await {
            Ok(Ok(_)) if self.node.leads() || call.orderer.is_some() => Ok(()),
            Ok(_) => Err(Fault::new(FaultCode::NotLeader, "the leader does not lead any more")),
            Err(_) => Err(too_late()),
        }
    }

    /// Sends the command to the node `to` once; see [`LeaderCall::send`].
    pub(crate) async fn forward(
        &self,
        leader_call: &mut LeaderCall<'_>,
        call: &mut AdmittedCommand<'_>,
        (name, version, payload, context): CommandParts<'_>,
        to: &NodeName,
        placement: Placement,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        let job = CurrentJob::of_call(&*self.node.journal, context);
        let context = match cause_of_call(job, &*self.node.journal, (name, call.id)).await {
            Ok(cause) => (context, cause),
            Err(fault) => return Err(Box::pin(leader_call.conclude(fault)).await),
        };
        let remaining = call.until.saturating_sub(self.node.host.now());
        let command = SentCall {
            id: call.id,
            at: call.at,
            hashes: Some(call.hashes),
            keyed_hashes: call.keyed_hashes.as_deref().copied(),
            id_key: Some(call.id_key),
        };
        // A command in doubt must not be rejected early, since its outcome would stay unknown.
        let handling = (placement, call.is_rejectable && !leader_call.is_in_doubt());
        let name = (name, version);
        let acks = call.acks();
        let request = command_request(name, payload, command, acks, context, handling, remaining);
        // Set before the await, since this future may be dropped during it.
        call.set_in_doubt(true);
        let mut sent =
            match self.balancer.balance.as_ref().filter(|_| placement != Placement::Leader) {
                Some(balance) => leader_call.pass(&balance.directory, to, request).await,
                None => leader_call.send(to, request).await,
            };
        if let (Some(stopwatch), Ok(Some(answer))) = (call.stopwatch, &mut sent) {
            stopwatch.answered_by(to, answer.stages.take());
        }
        if let Err(Err(fault)) = &sent {
            leader_call.note_doubt(fault);
        }
        call.set_in_doubt(leader_call.is_in_doubt());
        sent
    }

    /// Forwards a command without a local handler to a peer that announces a handler. Fails over to other peers.
    pub(crate) async fn pass_on(
        &self,
        call: &mut AdmittedCommand<'_>,
        command: CommandParts<'_>,
    ) -> Result<EncodedAnswer, Fault> {
        let balance =
            self.balancer.balance.as_ref().expect("only a balanced node has remote commands");
        let name = command.0;
        let directory = &balance.directory;
        let mut leader_call = self.leader_call(call);
        let mut next = None;
        let mut refused_by = Vec::new();
        let resolution = loop {
            let target = match leader_call.next_target().await {
                Ok(target) => target,
                Err(resolution) => break resolution,
            };
            let to = match (next.take().or_else(|| directory.next_handler(name)), target) {
                (Some(handler), _) => handler,
                (None, _) if directory.is_plain(name) => break Err(records_nothing(name)),
                // A leader that is not balanced announces nothing.
                (None, Target::Remote(leader)) if !directory.knows(&leader) => leader,
                (None, _) => {
                    leader_call.postpone(format!("no running node has a handler for `{name}`"));
                    continue;
                }
            };
            match self.forward(&mut leader_call, call, command, &to, Placement::Any).await {
                Ok(Some(answer)) => {
                    call.set_in_doubt(answer.offset.is_none() && leader_call.is_in_doubt());
                    return Ok(answer);
                }
                Ok(None) => next = leader_call.is_running().then_some(to),
                // The node has restarted with other services, or had not announced them yet.
                Err(Err(fault)) if fault.code() == FaultCode::NoHandler => {
                    leader_call.postpone(fault.message().to_owned());
                }
                // Another node may have the version of this caller.
                Err(Err(fault))
                    if fault.code() == FaultCode::UpgradePending && !refused_by.contains(&to) =>
                {
                    leader_call.postpone(fault.message().to_owned());
                    refused_by.push(to);
                    next = directory.handler_except(name, &refused_by);
                }
                Err(resolution) => break resolution,
            }
        };
        let offset = resolution?;
        call.set_in_doubt(false);
        let outcome = self.node.outcome(offset).await?;
        check_tenant(&self.node, name, command.3, outcome.tenant.as_deref())?;
        Ok(EncodedAnswer { outcome, offset: Some(offset), stages: None, build: 0 })
    }

    /// Waits a bounded time until the effect of a peer's answer is visible on this node, and reports its position.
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
        let visible = async {
            self.node.journal.applied().reach(offset).await;
            views.reach(offset).await;
        };
        report.visible = self.node.deadlines.by(until, visible).await.is_ok();
    }
}

#[cold]
fn records_nothing(name: &str) -> Fault {
    let message = format!(
        "the handler of `{name}` takes no `Tx`, so it runs only on the node that is called: add its service \
         to this node, or give the handler a `Tx`"
    );
    Fault::new(FaultCode::NoHandler, message)
}

//! Forwards a command to another node.

use bytes::Bytes;
use catga_core::{Context, Fault, FaultCode, NodeName, Report};

use crate::command::commit::{AdmittedCommand, Committer};
use crate::command::forward::{
    EncodedAnswer, LeaderCall, Placement, Resolution, SentVersion, Target, command_request,
};
use crate::command::views::Views;

/// The name, the version, the payload and the context of a command.
pub(crate) type CommandParts<'a> = (&'a str, SentVersion, &'a Bytes, &'a Context);

impl Committer {
    /// Sends the command to the node `to` once; see [`LeaderCall::send`].
    pub(crate) async fn forward(
        &self,
        leader_call: &mut LeaderCall<'_>,
        call: &mut AdmittedCommand<'_>,
        (name, version, payload, context): CommandParts<'_>,
        to: &NodeName,
        placement: Placement,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        let remaining = call.until.saturating_sub(self.host.now());
        let (payload, command) = ((payload, Some(call.hashes)), (call.id, call.at));
        // A command in doubt must not be rejected early, since its outcome would stay unknown.
        let handling = (placement, call.is_rejectable && !leader_call.is_in_doubt());
        let (name, acks) = ((name, version), self.acks(call));
        let request = command_request(name, payload, command, acks, context, handling, remaining);
        // Set before the await, since this future may be dropped during it.
        call.set_in_doubt(true);
        let mut sent = match self.balance.as_ref().filter(|_| placement != Placement::Leader) {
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
        let balance = self.balance.as_ref().expect("only a balanced node has remote commands");
        let (name, directory) = (command.0, &balance.directory);
        let mut leader_call = self.leader_call(call);
        let (mut next, mut refused_by) = (None, Vec::new());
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
        Ok(EncodedAnswer {
            outcome: self.outcome(offset).await?,
            offset: Some(offset),
            stages: None,
        })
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
        report.position = Some(self.position(offset));
        let until = self.host.now().saturating_add(self.limits.visible_wait);
        let visible = async {
            self.journal.applied().reach(offset).await;
            views.reach(offset).await;
        };
        report.visible = self.deadlines.by(until, visible).await.is_ok();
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

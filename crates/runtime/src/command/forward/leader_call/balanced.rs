//! The requests of a balanced node.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, NodeName, Outcome};
use catga_engine::Verdict;
use catga_journal::Committed;
use futures_util::future::Either;

use super::{Leader, LeaderCall, Resolution};
use crate::PeerError;
use crate::base::race::unless;
use crate::command::balance::{Balancer, Directory};
use crate::command::forward::order::ORDER_BYTES_MAX;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, LeaderHead, Order, RequestBatcher, head_request,
};

/// How long a node that has applied an effect waits for the response before it asks for the leader's head.
const RESPONSE_WAIT: Duration = Duration::from_millis(10);

/// What a balanced follower does with a command, after it has asked for the head of the leader.
pub(crate) enum NextStep {
    /// It runs the handler from this head.
    RunHere(LeaderHead),
    /// The leader's release has no balanced execution.
    ForwardToLeader,
    AskAgain,
}

impl<'a> LeaderCall<'a> {
    /// Delays resolving the call from a locally applied effect until the leader has applied it too. If the call would
    /// fail meanwhile, the effect still resolves it.
    pub(crate) fn behind_leader(mut self, balancer: &'a Balancer) -> Self {
        let applied = self.applied;
        let counted_at = Arc::new(OnceLock::new());
        self.counted_at = Some(Arc::clone(&counted_at));
        self.applied = Either::Right(Box::pin(async move {
            let offset = applied.await;
            let _ = counted_at.set(offset);
            if !balancer.node.leads() {
                balancer.node.host.sleep(RESPONSE_WAIT).await;
            }
            balancer.wait_for_leader(offset).await;
            offset
        }));
        self
    }

    /// True if the node that was called last still runs the command.
    pub(crate) fn is_running(&self) -> bool {
        self.is_running
    }

    /// Notes that no node can take the command now.
    pub(crate) fn postpone(&mut self, why: String) {
        self.retry(false, why);
    }

    /// Schedules a retry after an attempt with a remote orderer ended in `fault`.
    pub(crate) fn failed_remotely(&mut self, fault: &Fault) {
        self.retry(fault.outcome() == Outcome::Unknown, fault.message().to_owned());
    }

    /// As [`send`](Self::send), to a peer that need not lead. Gives up when that peer stops answering.
    pub(crate) async fn pass(
        &mut self,
        directory: &Directory,
        to: &NodeName,
        request: Bytes,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        match unless(directory.lost(to), self.send(to, request)).await {
            Some(sent) => sent,
            None => {
                self.retry(true, format!("{to} has stopped answering"));
                Ok(None)
            }
        }
    }

    /// Asks `leader` for its head, and whether it has the handler of `command`.
    pub(crate) async fn head(
        &mut self,
        balancer: &Balancer,
        leader: &NodeName,
        command: &str,
    ) -> Result<NextStep, Resolution> {
        let balance = balancer.balance.as_ref().expect("only a balanced node asks for the head");
        let asked = self.context.host.now();
        let request = head_request(command, self.until.saturating_sub(asked));
        let response =
            self.exchange(leader, balance.heads.send(leader, request, self.until)).await?;
        let why = match response.map(ForwardResponse::decode) {
            Ok(Ok(ForwardResponse::Head(head))) => {
                balancer.note_head(&head, asked);
                return Ok(NextStep::RunHere(head));
            }
            Ok(Ok(ForwardResponse::Failed { retry: false, .. })) => {
                return Ok(NextStep::ForwardToLeader);
            }
            Ok(Ok(ForwardResponse::Failed { fault, .. })) => fault.message().to_owned(),
            Ok(Ok(ForwardResponse::NotLeader { term, leader: named })) => {
                self.not_leader(leader, term, named);
                return Ok(NextStep::AskAgain);
            }
            Ok(Ok(_)) => "its response belongs to another request".to_owned(),
            Ok(Err(why)) | Err(PeerError::NotSent(why) | PeerError::Unknown(why)) => why,
            Err(error @ PeerError::TimedOut) => error.to_string(),
        };
        self.retry(false, format!("{leader} did not report its head: {why}"));
        Ok(NextStep::AskAgain)
    }

    /// Sends `order` to `leader` once. Returns the verdict, and after a conflict the node at which the command
    /// queues up.
    ///
    /// # Errors
    /// `NotLeader` and `InDoubt` if the command may be tried again.
    pub(crate) async fn order(
        mut self,
        batcher: &Arc<RequestBatcher>,
        leader: &NodeName,
        order: Order,
    ) -> Result<(Committed, Option<NodeName>), Fault> {
        self.last_tried = Some(Leader { term: order.term, node: leader.clone() });
        let request = order.encode(self.until.saturating_sub(self.context.host.now()));
        if request.len() > ORDER_BYTES_MAX {
            let message = format!("the effect exceeds the limit of {ORDER_BYTES_MAX} bytes");
            return Err(Fault::new(FaultCode::CommandTooLarge, message));
        }
        let response = match self.exchange(leader, batcher.send(leader, request, self.until)).await
        {
            Ok(response) => response,
            Err(resolution) => {
                let of = resolution?;
                return Ok((Committed::new(Verdict::Duplicate { of }, of), None));
            }
        };
        let (code, why) = match response.map(ForwardResponse::decode) {
            Ok(Ok(ForwardResponse::Ordered { committed, queue_at })) => {
                return Ok((committed, queue_at));
            }
            Ok(Ok(ForwardResponse::Failed { fault, retry: false })) => return Err(fault),
            Ok(Ok(ForwardResponse::Failed { fault, .. })) => match fault.outcome() {
                Outcome::Unknown => (FaultCode::InDoubt, fault.message().to_owned()),
                _ => (FaultCode::NotLeader, fault.message().to_owned()),
            },
            Ok(Ok(ForwardResponse::NotLeader { .. })) => {
                (FaultCode::NotLeader, "its term has ended".to_owned())
            }
            Err(PeerError::NotSent(why)) => (FaultCode::NotLeader, why),
            Ok(Ok(_)) => (FaultCode::InDoubt, "its response has no verdict".to_owned()),
            Ok(Err(why)) | Err(PeerError::Unknown(why)) => (FaultCode::InDoubt, why),
            Err(error @ PeerError::TimedOut) => (FaultCode::InDoubt, error.to_string()),
        };
        Err(Fault::new(code, format!("{leader} did not confirm the effect: {why}")))
    }
}

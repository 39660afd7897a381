//! The steps of a [`LeaderCall`] that only a balanced node takes.
//!
//! A balanced follower runs the handler of a command itself. It first asks for the leader's [head](LeaderCall::head)
//! (term, applied offset and journal time), to learn how far it must catch up. After the handler has run, it asks the
//! leader to [order](LeaderCall::order) the effect, that is, to append it to the log. It may also [send the command to
//! a peer](LeaderCall::send_to_peer) that does not lead.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catga_engine::Verdict;
use catga_journal::Committed;
use catga_vocabulary::{Fault, FaultCode, NodeName, Outcome};
use futures_util::future::Either;

use super::{Leader, LeaderCall, Resolution};
use crate::PeerError;
use crate::base::race::unless;
use crate::command::balance::{Balancer, Directory};
use crate::command::forward::order::ORDER_BYTES_MAX;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, LeaderHead, Order, OrderVerdict, RequestBatcher, head_request,
};

/// A follower may apply an effect before the leader's response arrives. It then waits this long for the response,
/// before it sends an extra request to ask whether the leader has applied the effect too.
const RESPONSE_WAIT: Duration = Duration::from_millis(10);

impl<'a> LeaderCall<'a> {
    /// Keeps the call from getting ahead of the leader: an effect that this node has applied ends the call only once
    /// the leader has applied it too. [`Balancer::wait_for_leader`] says why.
    ///
    /// If the call would fail during that wait, [`conclude`](Self::conclude) still ends it with the applied effect.
    pub(crate) fn behind_leader(mut self, balancer: &'a Balancer) -> Self {
        let applied = self.applied;
        let applied_locally = Arc::new(OnceLock::new());
        self.applied_locally = Some(Arc::clone(&applied_locally));
        self.applied = Either::Right(Box::pin(async move {
            let offset = applied.await;
            let _ = applied_locally.set(offset);
            if !balancer.node.leads() {
                balancer.node.host.sleep(RESPONSE_WAIT).await;
            }
            balancer.wait_for_leader(offset).await;
            offset
        }));
        self
    }

    /// True if the receiver of the last attempt is still running the command, and should be asked again.
    pub(crate) fn is_running(&self) -> bool {
        self.is_running
    }

    /// Schedules a retry because no node can take the command at the moment.
    pub(crate) fn postpone(&mut self, why: String) {
        self.retry(Outcome::NotExecuted, why);
    }

    /// Schedules a retry after the handler ran on this node, and the commit through the leader ended in `fault`.
    pub(crate) fn failed_remotely(&mut self, fault: &Fault) {
        self.retry(fault.outcome(), fault.message().to_owned());
    }

    /// As [`send`](Self::send), to a peer that need not lead.
    ///
    /// `send` stops waiting when another leader is elected, but the crash of a follower causes no election. So this
    /// function also gives up the attempt when the peer stops answering and is removed from `directory`.
    pub(crate) async fn send_to_peer(
        &mut self,
        directory: &Directory,
        to: &NodeName,
        request: Bytes,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        match unless(directory.lost(to), self.send(to, request)).await {
            Some(sent) => sent,
            None => {
                self.retry(Outcome::Unknown, format!("{to} has stopped answering"));
                Ok(None)
            }
        }
    }

    /// Asks `leader` for its head, and whether it has the handler of `command`. Returns `None` if no head has arrived:
    /// the caller then chooses the next target, and asks again.
    ///
    /// # Errors
    /// [`Resolution::Applied`] if this node applies the effect of an earlier attempt meanwhile.
    pub(crate) async fn head(
        &mut self,
        balancer: &Balancer,
        leader: &NodeName,
        command: &str,
    ) -> Result<Option<LeaderHead>, Resolution> {
        let balance = balancer.balance.as_ref().expect("only a balanced node asks for the head");
        let asked_at = self.context.host.now();
        let request = head_request(command, self.until.saturating_sub(asked_at));
        let pending = balance.heads.send(leader, request, self.until);
        let response = self.wait_for_response(leader, pending).await?;

        let why = match response.map(ForwardResponse::decode) {
            Ok(Ok(ForwardResponse::Head(head))) => {
                balancer.note_head(&head, asked_at);
                return Ok(Some(head));
            }
            Ok(Ok(ForwardResponse::NotLeader { term, leader: named })) => {
                self.redirected(leader, term, named);
                return Ok(None);
            }
            Ok(Ok(ForwardResponse::Failed { fault, .. })) => fault.message().to_owned(),
            Ok(Ok(_)) => "its response belongs to another request".to_owned(),
            Ok(Err(why)) | Err(PeerError::NotSent(why) | PeerError::Unknown(why)) => why,
            Err(error @ PeerError::TimedOut) => error.to_string(),
        };
        // Asking for the head records nothing, so the outcome is `NotExecuted` even if the response was lost.
        self.retry(Outcome::NotExecuted, format!("{leader} did not report its head: {why}"));
        Ok(None)
    }

    /// Sends `order` to `leader` once, and returns the leader's verdict.
    ///
    /// # Errors
    /// `NotLeader` if the effect was not recorded, and `InDoubt` if it may have been; the command may be tried again
    /// after both. Any other fault is final.
    pub(crate) async fn order(
        mut self,
        batcher: &Arc<RequestBatcher>,
        leader: &NodeName,
        order: Order,
    ) -> Result<OrderVerdict, Fault> {
        // Tells `wait_for_response` which leader it waits for, so that the election of a newer one ends the wait.
        self.last_tried = Some(Leader { term: order.term, node: leader.clone() });
        let request = order.encode(self.until.saturating_sub(self.context.host.now()));
        if request.len() > ORDER_BYTES_MAX {
            let message = format!("the effect exceeds the limit of {ORDER_BYTES_MAX} bytes");
            return Err(Fault::new(FaultCode::CommandTooLarge, message));
        }

        let pending = batcher.send(leader, request, self.until);
        let response = match self.wait_for_response(leader, pending).await {
            Ok(response) => response,
            // This node has applied an effect of the command before the response arrived. That effect may stem from
            // another attempt, so it is reported as a duplicate, and the recorded answer is used.
            Err(resolution) => {
                let offset = resolution.into_result()?;
                let committed = Committed::new(Verdict::Duplicate { of: offset }, offset);
                return Ok(OrderVerdict { committed, queue_at: None });
            }
        };

        let (code, why) = match response.map(ForwardResponse::decode) {
            Ok(Ok(ForwardResponse::Ordered(verdict))) => return Ok(verdict),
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

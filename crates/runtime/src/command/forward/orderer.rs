//! Commits the effects of a balanced follower through the leader.
//!
//! A balanced follower runs handlers, subscribers and work items itself, but only the leader can append to the log. The
//! follower therefore sends each effect to the leader, which *orders* it: the leader gives the effect a place in the
//! log, and returns the verdict. The leader's side is in `command/peer_effects.rs`.

use std::time::Duration;

use catga_engine::{Effect, Verdict};
use catga_journal::Committed;
use catga_vocabulary::{Fault, FaultCode, NodeName, Offset};

use super::{
    Forwarder, LeaderCall, LeaderHead, OnConflict, Order, OrderVerdict, Resolution, Target,
};
use crate::command::admission::AdmittedCommand;
use crate::command::faults::in_doubt;

/// The leader that orders the effect of a command whose handler runs on this node.
#[derive(Debug)]
pub(crate) struct Orderer {
    pub(crate) leader: NodeName,
    /// The leader's term, applied offset and journal time. This node catches up to that offset before the handler runs,
    /// and the leader commits the effect only in that term.
    pub(crate) head: LeaderHead,
    pub(crate) on_conflict: OnConflict,
    /// After a conflict: the node to which the command must be forwarded, to wait in the stream's queue there.
    pub(crate) queue_at: Option<NodeName>,
}

impl Forwarder {
    /// Asks the leader for its `LeaderHead`, and sets `call.orderer`. Leaves it unset if this node has become the
    /// leader.
    ///
    /// This is for a call that must run on this node and has a new message id, such as the command of a work item.
    pub(crate) async fn find_orderer(&self, call: &mut AdmittedCommand<'_>) -> Result<(), Fault> {
        let mut leader_call = self.leader_call(call);
        loop {
            let target = leader_call.next_target().await.map_err(fault_before_proposal)?;
            let Target::Remote(leader) = target else {
                // This node leads, and orders the effect itself.
                return Ok(());
            };

            // The last argument names a command, to ask whether the leader has its handler. Leave it empty, since the
            // call stays here either way.
            let head = leader_call.head(&self.balancer, &leader, "").await;
            if let Some(head) = head.map_err(fault_before_proposal)? {
                let orderer =
                    Orderer { leader, head, on_conflict: OnConflict::Stay, queue_at: None };
                call.orderer = Some(Box::new(orderer));
                return Ok(());
            }
        }
    }

    /// Sends the effect of a handler to the orderer of `call`, once, and returns the verdict.
    ///
    /// # Panics
    /// If `call` has no orderer.
    pub(crate) async fn order_command(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Committed, Fault> {
        let leader_call = self.leader_call(call);
        let until = call.until;
        let is_joined = call.joined.is_some();
        let orderer = call.orderer.as_mut().expect("only a call with an orderer proposes remotely");

        let order = Order { effect, term: orderer.head.term, on_conflict: orderer.on_conflict };
        let OrderVerdict { committed, queue_at } =
            self.send_order(leader_call, &orderer.leader, order).await?;
        orderer.queue_at = queue_at;

        match committed.verdict {
            // The command moves to another node, so this node need not catch up.
            Verdict::Conflict { .. } if orderer.queue_at.is_some() => {}
            // Wait a limited time for this node to apply the effect, and ignore the result: the caller gets its answer
            // even if this node lags.
            Verdict::Counted { .. } if !is_joined => {
                self.node.wait_applied(committed.applied).await;
            }
            // Catch up first, because the next step reads the local journal. That step is a rerun of the handler, the
            // lookup of a recorded answer, or the work item's next step.
            _ => self.catch_up_to_verdict(committed.applied, until).await?,
        }
        Ok(committed)
    }

    /// Sends an effect of a subscriber or of the scheduler to the leader, once. Returns the verdict after this node has
    /// caught up to it.
    pub(crate) async fn order_internal(
        &self,
        effect: Effect,
        until: Duration,
    ) -> Result<Verdict, Fault> {
        let leadership = self.node.journal.leadership();
        let (Some(leader), Some(context)) = (leadership.leader, self.forward_context()) else {
            return Err(Fault::new(FaultCode::NotLeader, "no leader is known"));
        };

        let counted = self.node.journal.counted(effect.id, None, effect.payload_hash);
        let order = Order { effect, term: leadership.term, on_conflict: OnConflict::Stay };
        let leader_call = LeaderCall::new(context, counted, until);
        let OrderVerdict { committed, .. } = self.send_order(leader_call, &leader, order).await?;

        self.catch_up_to_verdict(committed.applied, until).await?;
        Ok(match committed.verdict {
            // The id of an internal effect is used only once, so the recorded "duplicate" is this very effect.
            Verdict::Duplicate { of } => Verdict::Counted { offset: of },
            verdict => verdict,
        })
    }

    async fn send_order(
        &self,
        leader_call: LeaderCall<'_>,
        leader: &NodeName,
        order: Order,
    ) -> Result<OrderVerdict, Fault> {
        let balance =
            self.balancer.balance.as_ref().expect("only a balanced node has effects ordered");
        leader_call.order(&balance.effects, leader, order).await
    }

    /// Waits until this node has applied `offset`, which the leader had applied at the time of a verdict.
    async fn catch_up_to_verdict(&self, offset: Offset, until: Duration) -> Result<(), Fault> {
        match self.node.deadlines.by(until, self.node.journal.applied().reach(offset)).await {
            Ok(true) => Ok(()),
            _ => Err(in_doubt("this node did not catch up with the leader before the deadline")),
        }
    }
}

/// Converts the `resolution` of a call that has not proposed any effect yet. `Applied` would be a bug at that point.
fn fault_before_proposal(resolution: Resolution) -> Fault {
    match resolution {
        Resolution::Applied(_) => Fault::internal("a new id is recorded already"),
        Resolution::Failed(fault) => fault,
    }
}

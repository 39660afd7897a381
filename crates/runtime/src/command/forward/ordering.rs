//! Commits the effects of a balanced follower through the leader.

use std::time::Duration;

use catga_core::{Fault, FaultCode, NodeName, Offset};
use catga_engine::{Effect, Verdict};
use catga_journal::Committed;

use crate::command::admission::AdmittedCommand;
use crate::command::faults::in_doubt;
use crate::command::forward::leader_call::NextStep;
use crate::command::forward::{Forwarder, LeaderCall, LeaderHead, OnConflict, Order, Target};

/// The leader that orders the effects of a handler on this node.
#[derive(Debug)]
pub(crate) struct Orderer {
    pub(crate) leader: NodeName,
    /// The handler starts from this head, so its effect counts only in that term.
    pub(crate) head: LeaderHead,
    pub(crate) on_conflict: OnConflict,
    /// Set after a conflict: the node at which the command queues up.
    pub(crate) queue_at: Option<NodeName>,
}

impl Forwarder {
    /// Finds the orderer for a command that must run on this node, unless this node leads by then.
    pub(crate) async fn find_orderer(&self, call: &mut AdmittedCommand<'_>) -> Result<(), Fault> {
        let mut leader_call = self.leader_call(call);
        loop {
            let failed = |resolution: Result<Offset, Fault>| {
                resolution.err().unwrap_or_else(|| Fault::internal("a new id is recorded already"))
            };
            let Target::Remote(leader) = leader_call.next_target().await.map_err(failed)? else {
                return Ok(());
            };
            match leader_call.head(&self.balancer, &leader, "").await.map_err(failed)? {
                NextStep::RunHere(head) => {
                    let on_conflict = OnConflict::Stay;
                    call.orderer =
                        Some(Box::new(Orderer { leader, head, on_conflict, queue_at: None }));
                    return Ok(());
                }
                NextStep::ForwardToLeader => return Err(not_ordering(&leader)),
                NextStep::AskAgain => {}
            }
        }
    }

    /// Sends the effect of a handler to the orderer of `call`.
    pub(crate) async fn order_command(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Committed, Fault> {
        let leader_call = self.leader_call(call);
        let until = call.until;
        let is_job = call.joined.is_some();
        let orderer = call.orderer.as_mut().expect("only a call with an orderer proposes remotely");
        let order = Order { effect, term: orderer.head.term, on_conflict: orderer.on_conflict };
        let (committed, queue_at) = self.order(leader_call, &orderer.leader, order).await?;
        orderer.queue_at = queue_at;
        match committed.verdict {
            Verdict::Conflict { .. } if orderer.queue_at.is_some() => {}
            // The caller gets its answer even if this node lags.
            Verdict::Counted { .. } if !is_job => {
                _ = self.node.wait_applied(committed.applied).await
            }
            _ => self.reach(committed.applied, until).await?,
        }
        Ok(committed)
    }

    /// Sends an effect of a subscriber or of the scheduler to the leader, once.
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
        let (committed, _) = self.order(leader_call, &leader, order).await?;
        self.reach(committed.applied, until).await?;
        Ok(match committed.verdict {
            // No other effect has its id.
            Verdict::Duplicate { of } => Verdict::Counted { offset: of },
            verdict => verdict,
        })
    }

    async fn order(
        &self,
        leader_call: LeaderCall<'_>,
        leader: &NodeName,
        order: Order,
    ) -> Result<(Committed, Option<NodeName>), Fault> {
        let balance =
            self.balancer.balance.as_ref().expect("only a balanced node has effects ordered");
        leader_call.order(&balance.effects, leader, order).await
    }

    /// Waits until this node has applied `offset`, the leader's applied offset at the time of a verdict.
    async fn reach(&self, offset: Offset, until: Duration) -> Result<(), Fault> {
        match self.node.deadlines.by(until, self.node.journal.applied().reach(offset)).await {
            Ok(true) => Ok(()),
            _ => Err(in_doubt("this node did not catch up with the leader before the deadline")),
        }
    }
}

#[cold]
fn not_ordering(leader: &NodeName) -> Fault {
    let message = format!(
        "the leader {leader} runs a release without balanced execution; finish the upgrade of all nodes"
    );
    Fault::new(FaultCode::UpgradePending, message)
}

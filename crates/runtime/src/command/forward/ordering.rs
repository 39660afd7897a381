//! Commits the effects of balanced followers through the leader. Contains both sides of the exchange.

use std::time::Duration;

use catga_core::{Fault, FaultCode, NodeName, Offset, StreamName};
use catga_engine::{Effect, Verdict};
use catga_journal::{Committed, Pending};

use crate::command::commit::{AdmittedCommand, Committer};
use crate::command::faults::in_doubt;
use crate::command::forward::{
    ForwardResponse, LeaderCall, LeaderHead, OnConflict, Order, Target, journal_fault_response,
};
use crate::command::streams::queues::EffectDecision;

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

/// A proposed effect.
#[derive(Debug)]
pub(crate) enum Proposal {
    Local(Pending),
    /// It is sent to the leader when its verdict is awaited.
    Remote(Box<Effect>),
}

impl Committer {
    /// True if this node runs handlers and sends their effects to the leader.
    pub(crate) fn is_balanced_follower(&self) -> bool {
        self.balance.is_some() && !self.leads()
    }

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
            if let Some(head) = leader_call.head(self, &leader, "").await.map_err(failed)? {
                let head = head.ok_or_else(|| not_ordering(&leader))?;
                let on_conflict = OnConflict::Stay;
                call.orderer =
                    Some(Box::new(Orderer { leader, head, on_conflict, queue_at: None }));
                return Ok(());
            }
        }
    }

    /// Sends the effect of a handler to the orderer of `call`.
    pub(super) async fn order_command(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Committed, Fault> {
        let (leader_call, until, is_job) =
            (self.leader_call(call), call.until, call.joined.is_some());
        let orderer = call.orderer.as_mut().expect("only a call with an orderer proposes remotely");
        let order = Order { effect, term: orderer.head.term, on_conflict: orderer.on_conflict };
        let (committed, queue_at) = self.order(leader_call, &orderer.leader, order).await?;
        orderer.queue_at = queue_at;
        match committed.verdict {
            Verdict::Conflict { .. } if orderer.queue_at.is_some() => {}
            // The caller gets its answer even if this node lags.
            Verdict::Counted { .. } if !is_job => _ = self.wait_applied(committed.applied).await,
            _ => self.reach(committed.applied, until).await?,
        }
        Ok(committed)
    }

    /// Sends an effect of a subscriber or of the agenda to the leader, once.
    pub(super) async fn order_internal(
        &self,
        effect: Effect,
        until: Duration,
    ) -> Result<Verdict, Fault> {
        let leadership = self.journal.leadership();
        let (Some(leader), Some(context)) = (leadership.leader, self.forward_context()) else {
            return Err(Fault::new(FaultCode::NotLeader, "no leader is known"));
        };
        let counted = self.journal.counted(effect.id, None, effect.payload_hash);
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
        let balance = self.balance.as_ref().expect("only a balanced node has effects ordered");
        leader_call.order(&balance.effects, leader, order).await
    }

    /// Waits until this node has applied `offset`, the leader's applied offset at the time of a verdict.
    async fn reach(&self, offset: Offset, until: Duration) -> Result<(), Fault> {
        match self.deadlines.by(until, self.journal.applied().reach(offset)).await {
            Ok(true) => Ok(()),
            _ => Err(in_doubt("this node did not catch up with the leader before the deadline")),
        }
    }

    /// Commits the effect of the peer `from`, as the leader.
    pub(crate) async fn order_for_peer(
        &self,
        from: &NodeName,
        Order { effect, term, on_conflict }: Order,
        remaining: Duration,
    ) -> ForwardResponse {
        let bytes = effect.events.iter().map(|event| event.payload.len()).sum();
        let admitted = self.admit_of_peer(None, effect.id, bytes, remaining, Box::default());
        let mut call = match admitted.await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*self.journal, fault),
        };
        // Another leader may have committed effects that the handler has not seen.
        if self.journal.term() != term {
            return ForwardResponse::not_leader(self.journal.leadership());
        }
        call.term = Some(term);
        let streams = decided_streams(&effect);
        let (now, mut permits) = (self.host.now(), Vec::new());
        for (condition, stream) in &streams {
            let reserved = self.reservations.check(stream, from, now);
            let permit = self.streams.try_get(stream).filter(|it| it.undecided().is_none());
            // Reject the effect before it is logged: recording it would make all queued commands run again.
            let queue_at = match on_conflict {
                OnConflict::ToLeader if permit.is_none() => Some(self.name.clone()),
                OnConflict::ToPeer => reserved,
                _ => None,
            };
            if queue_at.is_some() {
                let verdict = Verdict::Conflict { condition: *condition, at: Offset::ZERO };
                let committed = Committed::new(verdict, Offset::ZERO);
                return ForwardResponse::Ordered { committed, queue_at };
            }
            permits.extend(permit);
        }
        let attempt = self.next_attempt(effect.id);
        let mut effect = effect;
        effect.attempt = attempt;
        let proposal = match self.propose(&mut call, effect) {
            Ok(proposal) => proposal,
            Err(fault) => return journal_fault_response(&*self.journal, fault),
        };
        let queued = permits.iter().map(|permit| permit.stream().clone()).collect();
        let decision = EffectDecision::announce(&self.streams, attempt, queued, Vec::new());
        drop(permits);
        let committed = match self.wait_for_verdict(&mut call, proposal).await {
            Ok(committed) => committed,
            Err(fault) => return journal_fault_response(&*self.journal, fault),
        };
        decision.decided(matches!(committed.verdict, Verdict::Counted { .. }));
        let queue_at = match (committed.verdict, on_conflict) {
            (Verdict::Conflict { .. }, OnConflict::ToLeader) => Some(self.name.clone()),
            (Verdict::Conflict { condition, .. }, OnConflict::ToPeer) => {
                let failed = streams.iter().find(|(index, _)| *index == condition);
                let (now, stream) = (self.host.now(), failed.or(streams.first()));
                stream.and_then(|(_, stream)| self.reservations.reserve(stream, from, now))
            }
            _ => None,
        };
        ForwardResponse::Ordered { committed, queue_at }
    }
}

/// The streams for which `effect` has both events and a condition, each with the index of its first condition.
fn decided_streams(effect: &Effect) -> Vec<(u32, StreamName)> {
    let mut changed: std::collections::HashSet<_> =
        effect.events.iter().map(|event| &event.stream).collect();
    let conditions = (0..).zip(&effect.conditions);
    let streams = conditions.filter_map(|(index, condition)| Some((index, condition.stream()?)));
    streams
        .filter(|(_, stream)| changed.remove(stream))
        .map(|(i, name)| (i, name.clone()))
        .collect()
}

#[cold]
fn not_ordering(leader: &NodeName) -> Fault {
    let message = format!(
        "the leader {leader} runs a release without balanced execution; finish the upgrade of all nodes"
    );
    Fault::new(FaultCode::UpgradePending, message)
}

//! The leader's side of effects that need no handler here. The effect of a peer goes in; its verdict comes out.

mod reservations;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_core::{NodeName, Offset, StreamName};
use catga_engine::{Effect, Verdict};
use catga_journal::{Committed, RecordedOutcome};

use self::reservations::Reservations;
use crate::command::Commands;
use crate::command::admission::saga_keys;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, OnConflict, Order, journal_fault_response,
};
use crate::command::streams::queues::EffectDecision;

/// Commits the effects of peers.
#[derive(Debug)]
pub(crate) struct PeerEffects {
    commands: Arc<Commands>,
    reservations: Reservations,
}

impl PeerEffects {
    pub(crate) fn new(commands: Arc<Commands>) -> Self {
        Self { commands, reservations: Reservations::default() }
    }

    /// Commits the effect of the peer `from`, as the leader.
    pub(crate) async fn order_for_peer(
        &self,
        from: &NodeName,
        Order { effect, term, on_conflict }: Order,
        remaining: Duration,
    ) -> ForwardResponse {
        let commands = &*self.commands;
        let bytes = effect.events.iter().map(|event| event.payload.len()).sum();
        let admitted =
            commands.admission.admit_of_peer(None, effect.id, bytes, remaining, Box::default());
        let mut call = match admitted.await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        // Another leader may have committed effects that the handler has not seen.
        if commands.node.journal.term() != term {
            return ForwardResponse::not_leader(commands.node.journal.leadership());
        }
        call.term = Some(term);
        let streams = decided_streams(&effect);
        let now = commands.node.host.now();
        let mut permits = Vec::new();
        for (condition, stream) in &streams {
            let reserved = self.reservations.check(stream, from, now);
            let permit =
                commands.streams.queues.try_get(stream).filter(|it| it.undecided().is_none());
            // Reject the effect before it is logged: recording it would make all queued commands run again.
            let queue_at = match on_conflict {
                OnConflict::ToLeader if permit.is_none() => Some(commands.node.name.clone()),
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
        let attempt = commands.committer.next_attempt(effect.id);
        let mut effect = effect;
        effect.attempt = attempt;
        commands.releases.add_tags(&mut effect.events);
        let proposal = match commands.committer.propose(&mut call, effect) {
            Ok(proposal) => proposal,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        let queued = permits.iter().map(|permit| permit.stream().clone()).collect();
        let decision =
            EffectDecision::announce(&commands.streams.queues, attempt, queued, Vec::new());
        drop(permits);
        let committed = match commands.committer.wait_for_verdict(&mut call, proposal).await {
            Ok(committed) => committed,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        decision.decided(matches!(committed.verdict, Verdict::Counted { .. }));
        let queue_at = match (committed.verdict, on_conflict) {
            (Verdict::Conflict { .. }, OnConflict::ToLeader) => Some(commands.node.name.clone()),
            (Verdict::Conflict { condition, .. }, OnConflict::ToPeer) => {
                let failed = streams.iter().find(|(index, _)| *index == condition);
                let now = commands.node.host.now();
                let stream = failed.or(streams.first());
                stream.and_then(|(_, stream)| self.reservations.reserve(stream, from, now))
            }
            _ => None,
        };
        ForwardResponse::Ordered { committed, queue_at }
    }

    /// Commits a forwarded effect that needs no handler.
    pub(crate) async fn commit_forwarded(
        &self,
        effect: Effect,
        remaining: Duration,
    ) -> ForwardResponse {
        let commands = &*self.commands;
        let id = effect.id;
        let bytes = effect.events.iter().map(|event| event.payload.len()).sum();
        let mut call = match commands
            .admission
            .admit_of_peer(None, id, bytes, remaining, Box::default())
            .await
        {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        if let Err(fault) = saga_keys::admit_forwarded(&*commands.node.journal, &effect) {
            return journal_fault_response(&*commands.node.journal, fault);
        }
        let mut effect = commands.committer.restamped(&effect);
        commands.releases.add_tags(&mut effect.events);
        match commands.committer.append_locally(&mut call, effect).await {
            Ok(offset) => {
                let refused = false;
                let payload = Bytes::new();
                let outcome = RecordedOutcome {
                    message_id: id,
                    refused,
                    payload,
                    code: None,
                    version: None,
                    tenant: None,
                };
                ForwardResponse::Completed(EncodedAnswer {
                    outcome,
                    offset: Some(offset),
                    stages: None,
                    build: 0,
                })
            }
            Err(fault) => journal_fault_response(&*commands.node.journal, fault),
        }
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

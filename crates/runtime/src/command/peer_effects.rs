//! Commits, on the leader, the effects that peers have made. No handler runs on the leader for them.
//!
//! There are two kinds. [`PeerEffects::order_for_peer`] takes the effect of a handler, a subscriber or a work item that
//! ran on a *balanced* follower, one that runs such work itself. [`PeerEffects::commit_forwarded`] takes an effect that
//! needs no handler at all, such as the opening of a session.
//!
//! [`reservations`] assigns a stream to one follower if the effects of several followers conflict on it.
//! [`peer_shields`] makes room for a handler whose guard has failed on a follower.

mod peer_shields;
mod reservations;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Effect, Verdict};
use catga_journal::{Committed, RecordedOutcome};
use catga_vocabulary::{NodeName, Offset, StreamName};

use self::peer_shields::PeerShields;
use self::reservations::Reservations;
use crate::command::Commands;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, OnConflict, Order, OrderVerdict, journal_fault_response,
};
use crate::command::streams::queues::{EffectDecision, StreamPermit};

/// Commits the effects of peers.
#[derive(Debug)]
pub(crate) struct PeerEffects {
    commands: Arc<Commands>,
    reservations: Reservations,
    shields: PeerShields,
}

/// A stream to which an effect appends events under a condition. Commands on such a stream can conflict.
struct CheckedStream {
    name: StreamName,
    /// The index of the effect's first condition on the stream.
    condition: u32,
}

impl PeerEffects {
    pub(crate) fn new(commands: Arc<Commands>) -> Self {
        Self { commands, reservations: Reservations::default(), shields: PeerShields::default() }
    }

    /// Commits the effect of the balanced follower `from`, and responds with the verdict.
    pub(crate) async fn order_for_peer(
        &self,
        from: &NodeName,
        order: Order,
        remaining: Duration,
    ) -> ForwardResponse {
        let Order { mut effect, term, on_conflict } = order;
        let commands = &*self.commands;
        let bytes = payload_bytes(&effect);
        let admitted =
            commands.admission.admit_from_peer(None, effect.id, bytes, remaining, Box::default());
        let mut call = match admitted.await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };

        let guarded = self.shields.take(from, &effect);
        let own_shield = guarded.as_ref().and_then(|guarded| guarded.shield());
        if let Some(delay) = commands.committer.shields.wait(&effect.events, own_shield, call.until)
        {
            delay.await;
        }

        // Before it ran the handler, the follower caught up with the leader of `term`. Refuse the effect if the term
        // has changed since: another leader may have committed effects that the handler has not seen.
        if commands.node.journal.term() != term {
            return ForwardResponse::not_leader(commands.node.journal.leadership());
        }
        // Makes the journal check the term again when it appends the effect.
        call.term = Some(term);

        let streams = checked_streams(&effect);
        let permits = match self.take_permits(&streams, from, on_conflict) {
            Ok(permits) => permits,
            Err(conflict) => return ForwardResponse::Ordered(conflict),
        };

        let attempt = commands.committer.next_attempt(effect.id);
        effect.attempt = attempt;
        commands.releases.catalog.add_tags(&mut effect.events);
        let proposal = match commands.committer.propose(&mut call, effect) {
            Ok(proposal) => proposal,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };

        // Mark the streams as having an undecided effect before their permits are released, so that the next local
        // command on each stream waits for the verdict. The list of states is empty, since the leader has not run the
        // handler and does not know the aggregates' states after the effect.
        let held_streams = permits.iter().map(|permit| permit.stream().clone()).collect();
        let decision =
            EffectDecision::announce(&commands.streams.queues, attempt, held_streams, Vec::new());
        drop(permits);

        let committed = match commands.committer.wait_for_verdict(&mut call, proposal).await {
            Ok(committed) => committed,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        let has_counted = matches!(committed.verdict, Verdict::Counted { .. });
        decision.decided(has_counted);

        let queue_at = match committed.verdict {
            Verdict::Conflict { condition, .. } => {
                self.queue_after_conflict(&streams, condition, from, on_conflict)
            }
            _ => None,
        };
        if let Some(guarded) = guarded
            && matches!(committed.verdict, Verdict::Conflict { .. })
            && queue_at.is_none()
        {
            self.shields.keep(*guarded, &commands.committer.shields);
        }
        ForwardResponse::Ordered(OrderVerdict { committed, queue_at })
    }

    /// Takes the permits of `streams`; a permit is the right to run the next command on a stream. Never waits: a stream
    /// that another command is using on the leader is skipped, or causes the error below.
    ///
    /// # Errors
    /// A conflict verdict that names the node to which the follower `from` must forward its command:
    /// - the leader, if `on_conflict` is `ToLeader` and one of the streams is in use on the leader;
    /// - another follower, if `on_conflict` is `ToPeer` and that follower has reserved one of the streams.
    ///
    /// The effect is then not logged at all. If it counted, all commands that the named node has queued for the stream
    /// would have to run again.
    fn take_permits(
        &self,
        streams: &[CheckedStream],
        from: &NodeName,
        on_conflict: OnConflict,
    ) -> Result<Vec<StreamPermit>, OrderVerdict> {
        let commands = &*self.commands;
        let now = commands.node.host.now();
        let mut permits = Vec::new();
        for stream in streams {
            // Call `check` even if its result is not needed: it also renews a reservation that `from` holds.
            let reserved_for = self.reservations.check(&stream.name, from, now);
            // A stream whose last effect has no verdict yet is still in use, although its permit is free.
            let permit = commands.streams.queues.try_get(&stream.name);
            let permit = permit.filter(|permit| permit.undecided().is_none());

            let queue_at = match on_conflict {
                OnConflict::ToLeader if permit.is_none() => Some(commands.node.name.clone()),
                OnConflict::ToPeer => reserved_for,
                _ => None,
            };
            if queue_at.is_some() {
                let verdict = Verdict::Conflict { condition: stream.condition, at: Offset::ZERO };
                let committed = Committed::new(verdict, Offset::ZERO);
                return Err(OrderVerdict { committed, queue_at });
            }
            if let Some(permit) = permit {
                permits.push(permit);
            }
        }
        Ok(permits)
    }

    /// After a conflict, chooses the node to which the follower `from` must forward its command. `condition` is the
    /// index of the condition that has failed. `None` means that the command runs again on `from`.
    fn queue_after_conflict(
        &self,
        streams: &[CheckedStream],
        condition: u32,
        from: &NodeName,
        on_conflict: OnConflict,
    ) -> Option<NodeName> {
        let node = &self.commands.node;
        match on_conflict {
            OnConflict::Stay => None,
            OnConflict::ToLeader => Some(node.name.clone()),
            OnConflict::ToPeer => {
                let conflicting = streams.iter().find(|stream| stream.condition == condition);
                let now = node.host.now();
                // The failed condition may be on something else, such as a tag. The first stream is reserved then.
                let stream = conflicting.or(streams.first())?;
                self.reservations.reserve(&stream.name, from, now)
            }
        }
    }

    /// Commits a forwarded effect that needs no handler. The response has the offset of the effect, and an empty
    /// answer.
    pub(crate) async fn commit_forwarded(
        &self,
        effect: Effect,
        remaining: Duration,
    ) -> ForwardResponse {
        let commands = &*self.commands;
        let id = effect.id;
        let bytes = payload_bytes(&effect);
        let admitted =
            commands.admission.admit_from_peer(None, id, bytes, remaining, Box::default());
        let mut call = match admitted.await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };

        let mut effect = commands.committer.restamped(&effect);
        commands.releases.catalog.add_tags(&mut effect.events);
        let offset = match commands.committer.append_locally(&mut call, effect).await {
            Ok(offset) => offset,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };

        let outcome = RecordedOutcome {
            message_id: id,
            refused: false,
            payload: Bytes::new(),
            code: None,
            version: None,
            principal: None,
            tenant: None,
        };
        ForwardResponse::Completed(EncodedAnswer {
            outcome,
            offset: Some(offset),
            stages: None,
            build: 0,
        })
    }
}

/// The total size of the event payloads in `effect`. Admission counts this as the size of the effect.
fn payload_bytes(effect: &Effect) -> usize {
    effect.events.iter().map(|event| event.payload.len()).sum()
}

/// The streams for which `effect` has both events and a condition, in the order of the conditions.
fn checked_streams(effect: &Effect) -> Vec<CheckedStream> {
    let mut with_events: HashSet<_> = effect.events.iter().map(|event| &event.stream).collect();
    let mut streams = Vec::new();
    for (index, condition) in (0..).zip(&effect.conditions) {
        // Removing the stream from the set skips any further condition on it.
        if let Some(stream) = condition.stream()
            && with_events.remove(stream)
        {
            streams.push(CheckedStream { name: stream.clone(), condition: index });
        }
    }
    streams
}

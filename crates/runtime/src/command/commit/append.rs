use std::time::Duration;

use bytes::Bytes;
use catga_core::{
    Condition, Context, Event, Fault, FaultCode, NewEvent, Offset, StreamPlace, new_event,
};
use catga_engine::{Effect, RecordWrite, Verdict};
use catga_journal::RecordedOutcome;

use super::{
    AdmittedCommand, Committer, PayloadHashes, Writes, changed_meanwhile, invalid_effect, not_ended,
};
use crate::base::context::Feature;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, Target, effect_request, is_retried_at_leader,
    journal_fault_response,
};
use crate::command::streams::boundaries::has_begun;

impl Committer {
    /// Appends an event from outside a handler to its stream, at any version that its aggregate accepts.
    pub(crate) async fn append<E: Event>(&self, event: &E) -> Result<(), Fault> {
        let (event, _) = new_event(event)?;
        self.admit_published(&event).await?;
        let stream = event.stream.clone();
        let place = E::place_in_stream();
        if place == StreamPlace::First {
            let absent = vec![Condition::StreamAbsent { stream: stream.clone() }];
            match self.append_on(event.clone(), Vec::new(), absent).await {
                Err(fault) if fault.code() == FaultCode::Contention => {
                    return Err(Fault::stream_exists(&stream, E::NAME));
                }
                // A leader of an earlier build rejects the condition. A read has to do then.
                Err(fault) if fault.code() == FaultCode::InvalidMessage => {}
                appended => return appended,
            }
        }
        if place != StreamPlace::Any {
            let until = self.host.now() + self.limits.deadline;
            let read = self.deadlines.by(until, Box::pin(has_begun(&*self.journal, &stream)));
            match (place, read.await.map_err(|_| super::too_late())??) {
                (StreamPlace::First, true) => return Err(Fault::stream_exists(&stream, E::NAME)),
                (StreamPlace::Later, false) => return Err(Fault::stream_absent(&stream)),
                _ => {}
            }
        }
        // A leader without the agenda rejects all conditions. No stream can end before that leader is upgraded.
        let conditions = Vec::from_iter(self.has(Feature::Agenda).then(|| not_ended(&stream)));
        match self.append_on(event, Vec::new(), conditions).await {
            Err(fault) if fault.code() == FaultCode::Contention => {
                Err(Fault::stream_ended(&stream))
            }
            appended => appended,
        }
    }

    /// Appends an event to its stream, and writes `records` with it.
    pub(crate) async fn append_with_records(
        &self,
        event: NewEvent,
        records: Vec<RecordWrite>,
    ) -> Result<(), Fault> {
        self.append_on(event, records, Vec::new()).await
    }

    async fn append_on(
        &self,
        event: NewEvent,
        records: Vec<RecordWrite>,
        conditions: Vec<Condition>,
    ) -> Result<(), Fault> {
        let context = Context::current();
        let hashes = PayloadHashes::of_bytes(&event.payload);
        let mut call = self.admit(&event.name, &event.payload, hashes, &context).await?;
        let writes = Writes { events: vec![event], records, conditions };
        self.append_writes(&mut call, writes, &context).await
    }

    /// Appends through this node's own journal; returns the offset of the effect.
    pub(super) async fn append_locally(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let (id, key) = (effect.id, effect.key.clone());
        let pending = self.propose(call, effect)?;
        match self.wait_for_verdict(call, pending).await?.verdict {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, key.as_ref(), rejection)),
            Verdict::Conflict { .. } => Err(changed_meanwhile()),
        }
    }

    pub(super) async fn append_at_leader(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<(), Fault> {
        let mut leader_call = self.leader_call(call);
        let appended = loop {
            match leader_call.next_target().await {
                Ok(Target::Local) => {
                    match self.append_locally(call, self.restamped(&effect)).await {
                        Err(fault) if is_retried_at_leader(&fault) => {
                            leader_call.failed_locally(&fault);
                        }
                        Err(fault) => break leader_call.conclude(fault).await,
                        Ok(offset) => break Ok(offset),
                    }
                }
                Ok(Target::Remote(leader)) => {
                    let remaining = call.until.saturating_sub(self.host.now());
                    call.set_in_doubt(true);
                    let request = effect_request(effect.clone(), remaining);
                    match leader_call.send(&leader, request).await {
                        Ok(Some(answer)) => break Ok(answer.offset.unwrap_or_default()),
                        Ok(None) => call.set_in_doubt(leader_call.is_in_doubt()),
                        Err(resolution) => break resolution,
                    }
                }
                Err(resolution) => break resolution,
            }
        };
        call.set_in_doubt(appended.is_err() && leader_call.is_in_doubt());
        // So that the publisher can read the event on this node.
        self.wait_applied(appended?).await;
        Ok(())
    }

    /// Commits a forwarded effect that needs no handler.
    pub(crate) async fn commit_forwarded(
        &self,
        effect: Effect,
        remaining: Duration,
    ) -> ForwardResponse {
        let (id, bytes) = (effect.id, effect.events.iter().map(|event| event.payload.len()).sum());
        let mut call = match self.admit_of_peer(None, id, bytes, remaining, Box::default()).await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*self.journal, fault),
        };
        let effect = self.restamped(&effect);
        match self.append_locally(&mut call, effect).await {
            Ok(offset) => {
                let (refused, payload) = (false, Bytes::new());
                let outcome = RecordedOutcome { message_id: id, refused, payload, version: None };
                ForwardResponse::Completed(EncodedAnswer {
                    outcome,
                    offset: Some(offset),
                    stages: None,
                })
            }
            Err(fault) => journal_fault_response(&*self.journal, fault),
        }
    }

    /// The same effect under a new attempt id of this node.
    fn restamped(&self, effect: &Effect) -> Effect {
        let mut effect = effect.clone();
        effect.attempt = self.next_attempt(effect.id);
        effect
    }
}

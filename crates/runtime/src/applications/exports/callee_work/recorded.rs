//! Reads the state of another application's work item (a job or a saga step) from the journal, and writes effects under
//! the item's idempotency keys.
//!
//! The engine commits only the first effect with a given key, and that effect is the item's state. That effect either
//! comes from a handler with a `Tx`, or has a [`WorkMark`] that says what it means. Two requests may write under one
//! key at once. So a request never assumes that its own write has won, and always reads the answer back.

use std::time::Duration;

use catga_engine::{Lookup, RecordedAnswer};
use catga_vocabulary::{Fault, FaultCode, MessageId, NO_CONTEXT, Offset, Outcome};

use super::{CalleeWork, KEY_RETENTION};
use crate::applications::exports::exported::for_caller;
use crate::calls::answer::{CallAnswer, Said};
use crate::command::admission::work_keys::{OWNER, WorkMark, work_key};
use crate::command::jobs::GotEvents;
use crate::sagas::JoinedSaga;

/// What the journal has under one key of a work item.
enum Recorded {
    /// The work item has ended with this answer, in the effect at this offset.
    Answer(Said, Offset),
    /// A handler without a `Tx` may have run. Its answer is recorded under the work item's *second key*, `KEY/answer`.
    HandlerBegun,
    /// The saga of the work item has begun, in the effect at this offset. Its answer is in the stream of that saga.
    SagaBegun(Offset),
}

impl CalleeWork<'_> {
    /// Records `answer` with `mark`, unless the key already has an effect. Returns whichever answer is recorded under
    /// the key afterwards; another request may have written it.
    pub(super) async fn record(
        mut self,
        mark: WorkMark,
        answer: RecordedAnswer,
    ) -> Result<CallAnswer, Fault> {
        self.claim_key(mark, answer, None).await?;
        self.recorded_answer().await?.ok_or_else(answer_not_visible)
    }

    /// Records that a handler without a `Tx` begins. Returns false if another request has written under the key first.
    pub(super) async fn record_begin(&self) -> Result<bool, Fault> {
        let node = &self.node.context;
        let name = self.message.message.name;
        // The note shows afterwards whether the effect under the key is that of this request.
        let note = format!("{} {}", node.host.wall_ms(), node.name);
        let answer = RecordedAnswer::Reply(note.clone().into());
        self.claim_key(WorkMark::HandlerBegun, answer, None).await?;

        let key = work_key(name, self.key());
        let Some((offset, _)) = node.journal.recorded(MessageId::default(), Some(&key)).await?
        else {
            return Ok(false);
        };
        Ok(node.outcome(offset).await?.payload == note)
    }

    /// The answer of the work item, as far as this node has applied the journal; `None` if the item has no answer yet.
    ///
    /// If the item has begun a saga, this gets the saga's answer from [`join_saga`](Self::join_saga). If a handler
    /// without a `Tx` has begun, this sets `is_external`, and switches the item to its second key.
    pub(super) async fn recorded_answer(&mut self) -> Result<Option<CallAnswer>, Fault> {
        // The loop repeats only to read the second key.
        loop {
            match self.read_key().await? {
                None => return Ok(None),
                Some(Recorded::Answer(said, offset)) => {
                    return self.answer_at(said, offset).map(Some);
                }
                Some(Recorded::SagaBegun(offset)) => {
                    let answer = self.join_saga().await?.ok_or_else(answer_not_visible)?;
                    return Ok(Some(CallAnswer { saga_begun: Some(offset.0), ..answer }));
                }
                Some(Recorded::HandlerBegun) => {
                    self.context.key = Some(format!("{}/answer", self.key()).into());
                    self.is_external = true;
                }
            }
        }
    }

    /// Reads the effect under the current key; `None` if this node has applied no such effect.
    async fn read_key(&self) -> Result<Option<Recorded>, Fault> {
        let node = &self.node.context;
        let key = work_key(self.message.message.name, self.key());
        let Some((offset, _)) = node.journal.recorded(MessageId::default(), Some(&key)).await?
        else {
            return Ok(None);
        };

        // An effect stores its `WorkMark` as a reserved payload hash. `lookup_key` returns `Known` only if the hash
        // matches, and so tells whether the effect has that mark.
        let has_mark = |mark: WorkMark| -> Result<bool, Fault> {
            let lookup = node.journal.lookup_key(&key, mark.hashes().exact)?;
            Ok(matches!(lookup, Lookup::Known { .. }))
        };
        if has_mark(WorkMark::SagaBegun)? {
            return Ok(Some(Recorded::SagaBegun(offset)));
        }
        if has_mark(WorkMark::HandlerBegun)? {
            return Ok(Some(Recorded::HandlerBegun));
        }

        let said = if has_mark(WorkMark::Withdrawn)? {
            Said::Withdrawn
        } else if has_mark(WorkMark::Failed)? {
            Said::Fault(recorded_fault(&node.outcome(offset).await?.payload))
        } else {
            match (self.message.recorded)(&node.outcome(offset).await?, offset) {
                // This release cannot decode the answer. That is a failure of this request, and does not end the work
                // item.
                Said::Fault(unreadable) => return Err(for_caller(unreadable)),
                said => said,
            }
        };
        Ok(Some(Recorded::Answer(said, offset)))
    }

    /// Returns the answer of the work item's saga; `None` if this node knows no such saga. If the request is a
    /// *withdrawal* (the caller gives the item up), this first cancels the saga.
    ///
    /// The answer is the fault `saga-running` if the saga has not ended by the time that this request stops waiting.
    pub(super) async fn join_saga(&self) -> Result<Option<CallAnswer>, Fault> {
        let is_withdrawal = self.headers.is_withdrawal;
        let saga = self.saga();
        let schemas = &self.message.schemas;
        let until = if self.waits_for_saga() { self.until } else { Duration::ZERO };
        let Some(JoinedSaga { result, offset, got }) =
            saga.join(schemas, is_withdrawal, until).await?
        else {
            return Ok(None);
        };

        let said = match Said::from(result) {
            Said::Fault(fault) if is_withdrawal && fault.code() == FaultCode::SagaCancelled => {
                Said::Withdrawn
            }
            Said::Fault(fault) if fault.code() == FaultCode::SagaRunning => {
                Said::Fault(for_caller(fault))
            }
            // A job is done once its saga has begun. Do not pass on why a quick saga has failed, or the caller would
            // take that for the failure of its job.
            Said::Rejection(_) | Said::Fault(_) if !self.headers.waits_for_saga => {
                Said::Fault(Fault::new(FaultCode::SagaFailed, "the saga has begun, and has failed"))
            }
            Said::Fault(fault) => Said::Fault(for_caller(fault)),
            said => said,
        };
        // `got` lists the events that the saga has received, so that the caller's later sagas skip them. A withdrawn
        // saga may have received events without acting on them, so report the list as unknown instead.
        let got = if is_withdrawal && !got.is_empty() { GotEvents::unknown() } else { got };
        Ok(Some(CallAnswer { got, ..self.answer_at(said, offset)? }))
    }

    /// Builds the answer for the caller from what the journal has recorded at `offset`.
    fn answer_at(&self, said: Said, offset: Offset) -> Result<CallAnswer, Fault> {
        let said = match said {
            // The reply is in the current schema. Fail if the caller's version of the message is too old to decode it.
            Said::Reply(_) if self.headers.version < self.message.description.version => {
                self.message.check_version(self.headers.version)?;
                said
            }
            // The handler may have had side effects, so report a timeout. `Withdrawn` would promise that nothing has
            // happened, and the caller would not compensate the step.
            Said::Withdrawn if self.is_external => Said::Fault(Fault::new(
                FaultCode::StepTimedOut,
                "the job was withdrawn after its handler had begun",
            )),
            said => said,
        };
        Ok(CallAnswer {
            recorded_at: Some(self.node.context.position(offset)),
            is_external: self.is_external,
            ..CallAnswer::unrecorded(said)
        })
    }

    /// Tries to commit an effect with `mark` and `answer` under the current key. If the answer is a rejection, `code` is its code.
    ///
    /// Returns once this node has applied an effect with that key. That effect may come from another request.
    pub(super) async fn claim_key(
        &self,
        mark: WorkMark,
        answer: RecordedAnswer,
        code: Option<&str>,
    ) -> Result<(), Fault> {
        let commands = &self.node.commands;
        let command = self.message.message.name;
        let mut context = NO_CONTEXT.clone();
        context.key = Some(self.key().into());
        context.key_owner = Some(OWNER.into());
        context.key_retention = Some(KEY_RETENTION);
        // The other marks say that no handler has run, or follow this one.
        if mark == WorkMark::HandlerBegun {
            context.receipt.clone_from(&self.context.receipt);
        }

        let mut call = commands.admission.admit(command, &[], mark.hashes(), &context).await?;
        match commands.committer.append_answer(&mut call, answer, code, &context).await {
            // A different effect has taken the key first. Wait until this node has applied that effect.
            Err(fault) if fault.code() == FaultCode::PayloadMismatch => {
                commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop)
            }
            // Do not pass `expired` on: the caller would conclude that the work item itself has expired. Make it ask
            // again.
            Err(fault) if fault.code() == FaultCode::Expired => Err(answer_not_visible()),
            appended => appended,
        }
    }
}

/// The fault of a work item that has failed permanently. The journal has only the `code` of the original fault.
fn recorded_fault(code: &[u8]) -> Fault {
    let code = FaultCode::parse(&String::from_utf8_lossy(code));
    Fault::new(code.unwrap_or(FaultCode::InvalidMessage), "an earlier attempt has failed for good")
}

/// The fault that makes the caller ask again, because the work item may have an answer that this node cannot read yet.
pub(super) fn answer_not_visible() -> Fault {
    Fault::new(FaultCode::InDoubt, "this node cannot read the answer of the job yet")
        .with_outcome(Outcome::Unknown)
}

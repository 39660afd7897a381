//! Runs the handler once for another application's work item (a job or a saga step). Records the answer if it is
//! *final*: a reply, or a rejection that is not transient.
//!
//! A handler with a `Tx` records its answer in its own effect, and a saga in its own stream. This module records the
//! other final answers, such as the reply of a handler without a `Tx` or a rejection by an edge layer (middleware
//! around the whole call). It also records permanent faults. The caller retries the item until it gets an answer that
//! is recorded.

use std::pin::pin;

use bytes::Bytes;
use catga_engine::RecordedAnswer;
use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{EncodedRejection, Fault, FaultCode, Outcome};

use super::CalleeWork;
use super::recorded::answer_not_visible;
use crate::applications::exports::running_handlers::RunningHandlers;
use crate::base::race::unless;
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::supervisor::Interrupted;
use crate::calls::answer::{CallAnswer, Said};
use crate::command::admission::work_keys::WorkMark;
use crate::command::catalog::Handler;
use crate::node::NodeInner;

/// The kind of handler that this release has for the command of a work item.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum HandlerKind {
    /// The handler takes neither a `Tx` nor a `Saga`.
    Plain,
    /// The handler takes a `Tx`.
    Durable,
    /// Any other handler, which in practice is a saga.
    Other,
}

/// The result of one attempt.
pub(super) struct EndedAttempt {
    pub(super) answer: Result<CallAnswer, Fault>,
    /// True if the handler ended after the caller had stopped waiting.
    pub(super) is_late: bool,
}

impl HandlerKind {
    pub(super) fn of(node: &NodeInner, command: &str) -> Self {
        match node.scheduling.scheduler.catalog.get(command).ok().map(|entry| &entry.handler) {
            Some(Handler::Plain(_)) => Self::Plain,
            Some(Handler::Durable) => Self::Durable,
            _ => Self::Other,
        }
    }

    /// True if the handler runs in the request's own task, and so must be run under the supervisor from here. False for
    /// a saga, which the scheduler runs.
    pub(super) fn is_supervised(self) -> bool {
        matches!(self, Self::Plain | Self::Durable)
    }
}

impl CalleeWork<'_> {
    /// Runs the handler, and records its answer if that is final.
    pub(super) async fn attempt(
        self,
        running: &RunningHandlers,
        payload: &[u8],
        handler: HandlerKind,
    ) -> EndedAttempt {
        let node = &*self.node.context;
        let name = self.message.message.name;
        let answer = {
            let run = pin!(self.run_handler(payload, handler));
            if handler.is_supervised() {
                running.supervise(node, name, self.callers_key(), run).await
            } else {
                Ok(run.await)
            }
        };
        let is_late = self.time_left().is_zero();

        let answer = match answer {
            // The handler's own effect has recorded this answer, so the journal need not be read again.
            Ok(answer) if handler == HandlerKind::Durable && answer.recorded_at.is_some() => {
                Ok(CallAnswer { is_external: self.is_external, ..answer })
            }
            Ok(answer) => self.record_if_final(answer).await,
            Err(fault) => Err(fault),
        };
        EndedAttempt { answer, is_late }
    }

    /// Runs the edge layers and the handler, with the time limit that applies to this kind of `handler`.
    async fn run_handler(&self, payload: &[u8], handler: HandlerKind) -> CallAnswer {
        let node = self.node;
        let mut context = self.context.clone();
        // The caller's deadline limits only the wait for a saga. Any other handler has the limits that it would have
        // within one application. If it finishes after the caller has stopped waiting, a later request gets the answer.
        let time_limit = self.headers.time_limit;
        let is_send = !self.headers.waits_for_saga;
        context.deadline = match handler {
            HandlerKind::Other => Some(self.time_left()),
            HandlerKind::Durable if is_send => time_limit,
            HandlerKind::Durable | HandlerKind::Plain => None,
        };
        let run = pin!(self.message.run(node, payload, context, self.headers));

        if handler == HandlerKind::Plain {
            let limit = time_limit.unwrap_or(node.context.limits.attempt_timeout);
            let timed_out = |_| {
                let why = match time_limit {
                    Some(_) => format!("{TIMED_OUT} {limit:?} (the limit of the send or the step)"),
                    None => Interrupted::TimedOut(limit).to_string(),
                };
                Fault::internal(why).with_outcome(Outcome::Unknown).into()
            };
            return timeout(&*node.context.host, limit, run).await.unwrap_or_else(timed_out);
        }
        if self.waits_for_saga() {
            return run.await;
        }

        // This request does not wait for the end of a saga, so it stops as soon as the saga has a record.
        // `record_if_final` then finds the saga in the journal, and discards the fault below.
        let saga_record = node.context.journal.watch_records(self.saga().stream().as_str());
        let not_returned =
            || Fault::new(FaultCode::DeadlineInDoubt, "the handler has not returned").into();
        unless(saga_record.changed(), run).await.unwrap_or_else(not_returned)
    }

    /// Records `answer` if it is final or a permanent fault. If the work item's idempotency key already has an answer,
    /// returns that answer instead.
    async fn record_if_final(mut self, mut answer: CallAnswer) -> Result<CallAnswer, Fault> {
        // If the answer is already recorded, wait until this node has applied that effect: it may lag behind the
        // leader.
        if let Some(position) = answer.recorded_at {
            self.node.context.wait_applied(position.offset).await;
        }
        if let Some(recorded) = self.recorded_answer().await? {
            return Ok(recorded);
        }
        // The answer is recorded, but this node cannot read it. The caller must ask again.
        if answer.recorded_at.is_some() {
            return Err(answer_not_visible());
        }

        fail_if_too_large(&mut answer.said, self.node.context.limits.answer_bytes);
        match answer.said {
            Said::Reply(reply) => {
                self.record(WorkMark::Answered, RecordedAnswer::Reply(reply)).await
            }
            Said::Rejection(error) if self.is_final(&error) => {
                let rejection = RecordedAnswer::Rejection(error.payload);
                let code = error.code.as_deref();
                self.claim_key(WorkMark::Answered, rejection, code).await?;
                self.recorded_answer().await?.ok_or_else(answer_not_visible)
            }
            Said::Fault(fault) if fault.is_permanent() => {
                // The text of the fault may quote personal data, so only its code is recorded.
                let code = Bytes::from_static(fault.code().as_str().as_bytes());
                let mut recorded =
                    self.record(WorkMark::Failed, RecordedAnswer::Rejection(code)).await?;
                // Still send the full fault, with its text, in this response, unless another request has recorded a
                // different result first.
                if recorded.fault().is_some_and(|stored| stored.code() == fault.code()) {
                    recorded.said = Said::Fault(fault);
                }
                Ok(recorded)
            }
            // Do not pass `expired` on: the caller would conclude that the work item itself has expired. Make it ask
            // again.
            Said::Fault(fault) if fault.code() == FaultCode::Expired => Err(answer_not_visible()),
            // Another attempt may succeed, so nothing is recorded.
            _ => Ok(CallAnswer { is_external: self.is_external, ..answer }),
        }
    }

    /// True if `rejection` ends the work item, because it can be decoded and is not transient.
    fn is_final(&self, rejection: &EncodedRejection) -> bool {
        let is_json = false;
        (self.message.rejected)(rejection, is_json).is_some_and(|rejected| !rejected.is_transient)
            && !Failpoint::UnrecordedRejectionEndsJob.is_active()
    }
}

/// Replaces a reply or a rejection of more than `limit` bytes by the fault `answer-too-large`.
fn fail_if_too_large(said: &mut Said, limit: usize) {
    let bytes = match said {
        Said::Reply(reply) => reply.len(),
        Said::Rejection(rejection) => rejection.payload.len(),
        _ => return,
    };
    if bytes > limit {
        let message = format!(
            "the handler has run, and its answer exceeds {limit} bytes (`limits.answer_bytes`)"
        );
        *said = Said::Fault(Fault::new(FaultCode::AnswerTooLarge, message));
    }
}

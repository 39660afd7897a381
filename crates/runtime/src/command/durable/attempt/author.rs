//! Implements `Author` for a command: the hooks that [`from_tx`](crate::command::effect::from_tx) calls while it turns
//! a transaction into an effect.
//!
//! The author checks that older nodes can read the events, finds the *cause* (the event or command that has led to this
//! call), encodes the answer, and checks the queues of streams and tags.

use std::sync::Arc;

use catga_engine::RecordedAnswer;
use catga_vocabulary::{Failure, Fault, FaultCode, Offset, Staged, StreamName, Tx};

use super::{CommandAttempt, Unanswered};
use crate::command::admission::work_keys::is_remote_work;
use crate::command::durable::conflict::{Conflict, Subject};
use crate::command::durable::faults::unreadable_answer;
use crate::command::durable::typed_call::UntypedAnswer;
use crate::command::effect::Author;
use crate::command::jobs::ids::{OF_MESSAGE, check_unused};
use crate::command::jobs::names::Replaced;
use crate::command::jobs::{Cause, CurrentWork, JobOrigin, cause_of_call};
use crate::command::read_models::Guards;

/// An attempt from the return of its handler to the proposal of its effect.
pub(super) struct CommandAuthor<'t, 'r, 'a> {
    pub(super) attempt: &'t mut CommandAttempt<'r, 'a>,
    pub(super) answer: &'t UntypedAnswer,
    /// The cause that the effect passes on. Set by `prepare_sends` if a work item has called the command. Boxed, so
    /// that other commands move and drop only a null pointer.
    pub(super) cause: Option<Box<Cause>>,
    /// The answer as the effect records it. Set by `encode_answer`.
    pub(super) recorded: RecordedAnswer,
    /// Commands on the same stream take turns. These are the streams that the effect changes and at which this attempt
    /// has the turn. Set by `accept`.
    pub(super) changed: Vec<StreamName>,
}

/// Why an attempt has proposed no effect.
pub(super) enum Unproposed {
    /// The `ReleaseGate` has refused the transaction, or the journal could not say what its jobs need.
    NotAdmitted(Fault),
    /// The handler's answer is of a kind that is not recorded.
    UnrecordedAnswer,
    /// The answer or the transaction cannot be recorded.
    Failed(Fault),
    /// Other commands already queue for a tag that the attempt requires. It ends as a conflict, to queue behind them.
    Queued(Unanswered),
}

impl From<Fault> for Unproposed {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

impl<'t, 'r, 'a> CommandAuthor<'t, 'r, 'a> {
    pub(super) fn new(attempt: &'t mut CommandAttempt<'r, 'a>, answer: &'t UntypedAnswer) -> Self {
        Self { attempt, answer, cause: None, recorded: RecordedAnswer::None, changed: Vec::new() }
    }
}

impl Author for CommandAuthor<'_, '_, '_> {
    type Error = Unproposed;

    fn work(&self) -> Option<&str> {
        self.attempt.run.call.joined.map(|work| work.origin)
    }

    /// Waits at the `ReleaseGate`, which holds back events that a node of an older release cannot read.
    async fn admit_tx(&self, tx: &Tx) -> Result<(), Unproposed> {
        let run = &*self.attempt.run;
        let gate = &run.path.commands.gate;
        gate.admit_tx(&run.call, tx, self.answer.is_ok()).await.map_err(Unproposed::NotAdmitted)
    }

    async fn wait_for_start_state(&self) {
        self.attempt.reader.wait_for_start_state().await;
    }

    fn note_guards(&mut self, guards: Guards) {
        self.attempt.guards = Some(Arc::new(guards));
    }

    async fn prepare_sends(&mut self, tx: &Tx) -> Result<(), Unproposed> {
        let run = &*self.attempt.run;
        let journal = &*run.path.commands.node.journal;
        let context = run.context;

        // For a broker's message, check that the ids of its jobs are not in use. The ids derive from the work item's
        // `origin`, a text that names the item, and only a broker's message can arrive twice with the same origin.
        if let Some(work) = run.call.joined
            && work.origin.starts_with(OF_MESSAGE)
            && self.answer.is_ok()
            && tx.has_sends()
        {
            let sends = tx.staged_sends();
            let check = Box::pin(check_unused(journal, context, work.origin, &sends));
            check.await.map_err(Unproposed::NotAdmitted)?;
        }

        // Find the cause only if the effect passes it on, since that may take a read of the journal. The effect passes
        // it on if the transaction has jobs, or if the command runs as a work item of another application.
        let calling_work = CurrentWork::of_call(journal, context);
        if calling_work.is_some() && (tx.has_sends() || is_remote_work(context)) {
            let cause = cause_of_call(calling_work, journal, run.path.name, run.call.id).await;
            self.cause = cause.map_err(Unproposed::NotAdmitted)?;
        }
        Ok(())
    }

    /// Encodes the answer into `recorded`. Faults and transient rejections are not recorded. It is an error if the
    /// encoded answer cannot be read back, since a retry could not get it.
    ///
    /// A `Forbidden` rejection depends on the grants of the caller, which may change, so normally it is not recorded.
    /// Nor is `Unauthenticated`: a retry with the right password counts as the same command, and must succeed.
    /// Both are recorded for a job or a step: a work item has no grants, and would keep retrying after an unrecorded
    /// answer.
    fn encode_answer(&mut self) -> Result<usize, Unproposed> {
        let run = &*self.attempt.run;
        let encode =
            || run.typed.encode_answer().map_err(|error| unreadable_answer(run.path.name, &error));
        self.recorded = match self.answer {
            Ok(()) => RecordedAnswer::Reply(encode()?),
            Err(Failure::Domain(rejection))
                if rejection.kind.is_about_caller() && run.call.joined.is_none() =>
            {
                return Err(Unproposed::UnrecordedAnswer);
            }
            Err(Failure::Domain(rejection)) if !rejection.is_transient => {
                RecordedAnswer::Rejection(encode()?)
            }
            Err(_) => return Err(Unproposed::UnrecordedAnswer),
        };
        Ok(self.recorded.bytes().len())
    }

    #[cold]
    fn too_large(&self, bytes: usize, limit: usize) -> Unproposed {
        let message = format!(
            "the handler of `{}` returned an answer or an event of {bytes} bytes; the \
             limit is {limit} (`limits.answer_bytes`)",
            self.attempt.run.path.name
        );
        Fault::new(FaultCode::AnswerTooLarge, message).into()
    }

    /// Checks that the caller can read the reply, and that the attempt would not overtake commands that queue for a
    /// tag. Also notes the stream or tag of each condition, so that a conflict can be traced to it.
    fn accept(
        &mut self,
        staged: &Staged,
        appended: &[StreamName],
        requires_tag: bool,
    ) -> Result<(), Unproposed> {
        let attempt = &mut *self.attempt;
        if let Some(forwarded) = &mut attempt.run.call.forwarded {
            forwarded.proposed = self.recorded.clone();
        }
        self.changed = attempt.reader.changed(staged);

        let of_conditions = staged.conditions.iter().map(Subject::of);
        let of_appended = appended.iter().cloned().map(Subject::Stream);
        attempt.subjects.extend(of_conditions.chain(of_appended));
        if attempt.may_need_turn() {
            attempt.conditions.clone_from(&staged.conditions);
        }

        if requires_tag && let Some(index) = attempt.reader.must_queue(staged) {
            let is_before_its_turn = true;
            let conflict = Conflict::on(&attempt.subjects, index, Offset::ZERO, is_before_its_turn);
            return Err(Unproposed::Queued(attempt.conflict(conflict)));
        }
        Ok(())
    }

    fn send_origin<'s>(&'s self, replaced: Option<&'s Replaced>) -> JobOrigin<'s> {
        let run = &*self.attempt.run;
        let call = &run.call;
        let origin = match call.joined {
            Some(work) => work.origin.to_owned(),
            // With the time, since a journal that has gone back hands out the ids of lost commands again.
            None => {
                let incarnation = run.path.commands.node.journal.incarnation();
                format!("{incarnation}/{}/{}", call.id, call.at.as_millis())
            }
        };
        JobOrigin {
            context: run.context,
            id: call.id,
            origin,
            is_joined: call.joined.is_some(),
            cause: call.joined.map_or(self.cause.as_deref(), |work| work.cause),
            replaced,
        }
    }
}

//! The sends of an attempt, and the cause that it passes on.

use catga_core::{Fault, StagedSend, Tx};
use catga_engine::Effect;

use super::Attempt;
use crate::command::admission::job_keys::is_job;
use crate::command::durable::run::Run;
use crate::command::sends::ids::{OF_MESSAGE, check_unused};
use crate::command::sends::names::{Replaced, check_replaced};
use crate::command::sends::{Cause, CurrentJob, PassedCause, SendOrigin, cause_of_call};

/// What the sends of an attempt need from the journal. Boxed, so that other commands move and drop only null pointers.
pub(super) struct Sends {
    /// Some if a job has called the command.
    cause: Option<Box<Cause>>,
    #[allow(clippy::box_collection, reason = "most commands have none")]
    replaced: Option<Box<Replaced>>,
}

impl Sends {
    pub(super) async fn prepare(
        attempt: &Attempt<'_, '_>,
        tx: &Tx,
        is_reply: bool,
    ) -> Result<Self, Fault> {
        let Run { path, context, ref call, .. } = *attempt.run;
        let node = &*path.commands.node;
        let journal = &*path.commands.node.journal;
        let mut replaced = None;
        if is_reply && tx.has_named_sends() {
            let sends = tx.staged_sends();
            let ran_ahead = attempt.reader.ran_ahead();
            let check = Box::pin(check_replaced(node, context, &sends, Some(path.name), ran_ahead));
            replaced = Some(Box::new(check.await));
        }
        if let Some(job) = call.joined
            && job.origin.starts_with(OF_MESSAGE)
            && is_reply
            && tx.has_sends()
        {
            Box::pin(check_unused(journal, context, job.origin, &tx.staged_sends())).await?;
        }
        let job =
            CurrentJob::of_call(journal, context).filter(|_| tx.has_sends() || is_job(context));
        let cause = cause_of_call(job, journal, (path.name, call.id)).await?;
        Ok(Self { cause, replaced })
    }

    /// Adds the records of `sends` and of the cause to `effect`.
    pub(super) fn join(
        &self,
        run: &Run<'_>,
        sends: &[StagedSend],
        effect: &mut Effect,
    ) -> Result<(), Fault> {
        let commands = &*run.path.commands;
        let context = run.context;
        let call = &run.call;
        if !sends.is_empty() {
            let origin = match call.joined {
                Some(job) => job.origin.to_owned(),
                None => format!("{}/{}", commands.node.journal.incarnation(), call.id),
            };
            let is_job = call.joined.is_some();
            let replaced = self.replaced.as_deref();
            let cause = call.joined.map_or(self.cause.as_deref(), |job| job.cause);
            let sender = SendOrigin { context, origin, id: call.id, is_job, cause, replaced };
            commands.send_writes(sends, &sender)?.join(effect);
        }
        if let Some(cause) = &self.cause
            && is_job(context)
            && !effect.events.is_empty()
        {
            effect.records.extend(PassedCause::annotation(cause));
        }
        Ok(())
    }
}

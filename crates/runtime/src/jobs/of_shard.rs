//! Handles a job with a saga key (`.key(…)`) that another shard has passed on, because the command's payload belongs
//! to this shard.
//!
//! The job begins the saga with that key. If the saga exists already, the job *joins* it: the job is done, and
//! begins nothing. So the call is safe to repeat. Unlike other calls from jobs and saga steps, it records no answer.

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode};

use super::JobRecord;
use super::saga_start::{SagaStart, begin_by_job};
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::request::CallHeaders;
use crate::command::admission::PayloadHashes;
use crate::command::jobs::Cause;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::scheduler::Scheduler;

/// Answers the call with which another shard passes on its job.
///
/// A fault inside an `Ok` answer is final. After an `Err`, the caller tries again.
pub(crate) async fn answer(
    scheduler: &Scheduler,
    name: &str,
    payload: Bytes,
    headers: &CallHeaders,
) -> Result<CallAnswer, Fault> {
    let commands = &scheduler.commands;
    let catalog = &scheduler.catalog;
    let node = &scheduler.node;
    let entry = match catalog.get(name) {
        Ok(entry) if catalog.is_saga(name) => entry,
        _ => {
            let message = "the command is no saga on its shard";
            return Err(Fault::new(FaultCode::UpgradePending, message));
        }
    };

    // The call's own idempotency key is not used, since the key of the saga detects a repetition.
    let mut context = headers.context.clone();
    context.key = None;
    context.key_owner = None;
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit(name, &payload, hashes, &context).await?;

    // This record is never stored. It is built only so that `begin_by_job` can treat the call like a local job.
    let job = JobRecord {
        command: StoredCommand { name: name.to_owned(), schema: entry.schemas.version, payload },
        context: StoredContext::new(&context, call.id),
        cause: headers.cause.clone().map(Cause::of_remote_work),
        key: headers.saga_key.as_deref().map(str::to_owned),
        ..JobRecord::default()
    };
    let saga_start = match catalog.callee_of(&job.command) {
        Some(_) => Err(Fault::new(FaultCode::WrongShard, "the shard lacks the command's key")),
        None => begin_by_job(commands, &job, &entry.schemas, &job.command.payload).await,
    };

    let mut said = Said::Reply(Bytes::new());
    let mut offset = node.journal.applied().get();
    match saga_start {
        Ok(Some(SagaStart { writes, key })) => {
            if key.is_some() {
                call.key = key;
                call.hashes = PayloadHashes::of_saga(call.id);
            }
            // Each failure becomes `in-doubt`. The caller then asks again at once, and joins the saga if it has begun
            // meanwhile.
            let appended = commands.committer.append_writes(&mut call, writes, &context).await;
            offset = appended.map_err(|fault| Fault::new(FaultCode::InDoubt, fault.to_string()))?;
        }
        // The saga exists, and the job has joined it.
        Ok(None) => {}
        Err(fault) if fault.is_permanent() || fault.code() == FaultCode::WrongState => {
            said = Said::Fault(fault);
        }
        Err(fault) => return Err(fault),
    }
    Ok(CallAnswer { recorded_at: Some(node.position(offset)), ..CallAnswer::unrecorded(said) })
}

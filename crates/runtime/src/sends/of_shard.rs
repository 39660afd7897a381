//! Handles a send with a saga key that another shard has passed to this one, because this shard owns the command.
//!
//! It begins the saga of the key, or joins that saga if it exists. The key makes it safe to repeat the call. So, unlike
//! other calls of jobs, this one records no answer.

use bytes::Bytes;
use catga_core::{Fault, FaultCode};

use super::SendRecord;
use super::saga_start::begin_by_send;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::request::CallHeaders;
use crate::command::admission::PayloadHashes;
use crate::command::sends::Cause;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::scheduler::Scheduler;

/// Answers the call of another shard's send.
///
/// A fault inside the answer is final. After a returned fault, the caller tries again.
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

    // This record is never stored. It only lets the saga begin as that of a local send does.
    let send = SendRecord {
        command: StoredCommand { name: name.to_owned(), schema: entry.schemas.version, payload },
        context: StoredContext::new(&context, call.id),
        cause: headers.cause.clone().map(Cause::of_remote_job),
        key: headers.saga_key.as_deref().map(str::to_owned),
        ..SendRecord::default()
    };
    let saga_start = match catalog.callee_of(&send.command) {
        Some(_) => Err(Fault::new(FaultCode::WrongShard, "the shard lacks the command's key")),
        None => begin_by_send(commands, &send, &entry.schemas, &send.command.payload).await,
    };

    let mut said = Said::Reply(Bytes::new());
    let mut offset = node.journal.applied().get();
    match saga_start {
        Ok(Some(writes)) => {
            // Each failure becomes `in-doubt`. The caller then asks again at once, and joins the saga if it has begun
            // meanwhile.
            let appended = commands.committer.append_writes(&mut call, writes, &context).await;
            offset = appended.map_err(|fault| Fault::new(FaultCode::InDoubt, fault.to_string()))?;
        }
        // The saga exists, and the send has joined it.
        Ok(None) => {}
        Err(fault) if fault.is_permanent() || fault.code() == FaultCode::WrongState => {
            said = Said::Fault(fault);
        }
        Err(fault) => return Err(fault),
    }
    Ok(CallAnswer { recorded_at: Some(node.position(offset)), ..CallAnswer::unrecorded(said) })
}

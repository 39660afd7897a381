//! Begins or joins the saga of another shard's send with a key. That key makes a repetition safe, so the job records
//! no answer of its own.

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

pub(crate) async fn answer(
    scheduler: &Scheduler,
    (name, payload): (&str, Bytes),
    headers: &CallHeaders,
) -> Result<CallAnswer, Fault> {
    let commands = &scheduler.commands;
    let catalog = &scheduler.catalog;
    let node = &scheduler.node;
    let Some(entry) = catalog.get(name).ok().filter(|_| catalog.is_saga(name)) else {
        return Err(Fault::new(FaultCode::UpgradePending, "the command is no saga on its shard"));
    };
    let mut context = headers.context.clone();
    (context.key, context.key_owner) = (None, None);
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit(name, &payload, hashes, &context).await?;
    let send = SendRecord {
        command: StoredCommand { name: name.to_owned(), schema: entry.schemas.version, payload },
        context: StoredContext::new(&context, call.id),
        cause: headers.cause.clone().map(Cause::of_remote_job),
        key: headers.saga_key.as_deref().map(str::to_owned),
        ..SendRecord::default()
    };
    let begin = match catalog.callee_of(&send.command) {
        Some(_) => Err(Fault::new(FaultCode::WrongShard, "the shard lacks the command's key")),
        None => begin_by_send(commands, &send, &entry.schemas, &send.command.payload).await,
    };
    let mut said = Said::Reply(Bytes::new());
    let mut offset = node.journal.applied().get();
    match begin {
        Ok(Some(writes)) => {
            // The caller asks again at once, and joins a saga that has begun meanwhile.
            let appended = commands.committer.append_writes(&mut call, writes, &context).await;
            offset = appended.map_err(|it| Fault::new(FaultCode::InDoubt, it.to_string()))?;
        }
        Ok(None) => {}
        Err(it) if it.is_permanent() || it.code() == FaultCode::WrongState => {
            said = Said::Fault(it)
        }
        Err(fault) => return Err(fault),
    }
    Ok(CallAnswer { recorded_at: Some(node.position(offset)), ..CallAnswer::unrecorded(said) })
}

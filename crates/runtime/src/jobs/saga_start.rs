//! Begins the saga of a job whose command is a saga. Also checks the key of a job when the job is made.
//!
//! The key of the saga is the job's id, or the key that the program has chosen with `.key(…)`. If a saga with the
//! chosen key exists and has the same payload, the job *joins* it: the job is done, and begins nothing.

use std::sync::{Arc, Weak};

use catga_engine::IdempotencyKey;
use catga_vocabulary::{Context, EncodedCommand, Fault, FaultCode};

use super::JobRecord;
use super::concurrency::LanePlace;
use crate::command::Commands;
use crate::command::admission::call_context::idempotency_key;
use crate::command::admission::saga_keys::admit_saga;
use crate::command::catalog::Handler;
use crate::command::commit::Writes;
use crate::command::payload_order::tuples_differ;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::unreadable;
use crate::sagas::SagaId;
use crate::sagas::records::event::RunStart;
use crate::sagas::records::instance::Instance;
use crate::sagas::start::dispatch::KEY_BYTES_MAX;

/// Rejects the `key` of a job if it is invalid, or if the command is no saga of this application.
///
/// If this node lacks the handler, it cannot tell whether the command is a saga. The node that runs the job checks
/// that later.
pub(super) fn check_key_of_job(
    commands: &Commands,
    sent: &EncodedCommand,
    key: &str,
) -> Result<(), Fault> {
    let catalog = commands.catalog.get().and_then(Weak::upgrade);
    let command = &*sent.name;
    let entry = catalog.as_ref().and_then(|catalog| catalog.get(command).ok());
    let why = if key.trim().is_empty() {
        "its key is blank"
    } else if key.len() > KEY_BYTES_MAX {
        &format!("its key has {} bytes, and the limit is {KEY_BYTES_MAX}", key.len())
    } else {
        match entry.map(|entry| &entry.handler) {
            Some(Handler::Imported(_)) => "it has a key, but another application runs it",
            Some(Handler::Durable | Handler::Plain(_)) => {
                "it has a key, but its handler is no saga"
            }
            Some(Handler::Saga(_)) | None => return Ok(()),
        }
    };
    Err(Fault::invalid(format!("cannot send `{command}`: {why}")))
}

/// The parts of the effect that begins a saga.
pub(super) struct SagaStart {
    pub(super) writes: Writes,
    /// Set if another release may run a call with the job's key in a `Tx`. The engine commits only one of the two.
    pub(super) key: Option<IdempotencyKey>,
}

/// Returns what begins the saga of `job`, or `None` if that saga exists already. `payload` is the job's
/// command in the current schema.
///
/// # Errors
/// Besides faults of the journal: when the job has a key, and the saga of that key has another payload.
pub(super) async fn begin_by_job(
    commands: &Commands,
    job: &JobRecord,
    schemas: &CommandSchemas,
    payload: &[u8],
) -> Result<Option<SagaStart>, Fault> {
    let journal = &*commands.node.journal;
    let name = &job.command.name;
    // The record of an occurrence is as old as the occurrence before it, whose events its saga must not get.
    let is_occurrence = job.schedule.is_some();
    let mut start = RunStart {
        input: job.command.clone(),
        context: job.context.clone(),
        digest: (schemas.digest)(payload),
        events_from: if is_occurrence { Some(journal.applied().get().0 + 1) } else { job.sent_at },
        cause: Some(job.cause_of_saga()),
        id_salt: commands.node.saga_id_salt.unwrap_or(0),
        id_shard: commands.node.shard_of_saga_ids().await?,
        ..RunStart::default()
    };
    // A job with a key acts as if its sender had called the saga directly with that key. `call` is the context of that
    // imagined call, and stays `None` for a job without a key.
    let mut call = None;
    let id = match &job.key {
        Some(key) => {
            start.tuple_order = (schemas.order)(payload).map_or(0, |order| order.lists);
            SagaId::of_key(journal, name, key, call.insert(context_of_call(job, key))).await?
        }
        None => SagaId::new(name, &job.id, job.context.principal.as_deref()),
    };
    start.id_key = commands.secrets.for_saga(id.stream()).await?;

    if let Some(saga) = Instance::load(journal, &id).await? {
        if call.is_none() {
            return Ok(None);
        }
        let existing = &saga.history.began;

        let mut is_same_payload = existing.digest == start.digest
            && !tuples_differ(existing.tuple_order, start.tuple_order);
        // Different hashes do not prove different payloads, since the saga may have begun with another version of the
        // command. So compare the payloads themselves, if the journal still has the saga's input.
        if !is_same_payload && !saga.history.is_forgotten {
            let compared =
                schemas.is_same(&saga.first_input(journal).await?, payload, |order| order.lists);
            is_same_payload = compared.map_err(|why| unreadable(id.stream(), why))?;
        }
        return if is_same_payload { Ok(None) } else { Err(payload_mismatch(&id)) };
    }

    let mut saga = Instance::begin(commands, id, start);
    let mut writes = saga.take_writes();
    let key = call.and_then(|call| idempotency_key(name, &call));
    if let Some(key) = &key {
        writes.append(admit_saga(journal, name, key).await?);
    }
    LanePlace::occupy(job, saga.id.stream(), &mut writes);
    let key = if commands.node.peers.is_some() { key } else { None };
    Ok(Some(SagaStart { writes, key }))
}

/// The context with which the sender would have called the saga directly with `key`.
fn context_of_call(job: &JobRecord, key: &str) -> Box<Context> {
    let mut context = Box::new(job.context.to_context());
    context.key = Some(key.into());
    // An idempotency key is normally scoped to its caller. This key belongs to the program, so it gets the empty scope,
    // which is the same whichever principal has made the job.
    context.key_owner = Some(Arc::default());
    context
}

fn payload_mismatch(id: &SagaId) -> Fault {
    let message = format!(
        "saga {id} has begun with another payload; discard this job, and use a new key if it is new work"
    );
    Fault::new(FaultCode::PayloadMismatch, message)
}

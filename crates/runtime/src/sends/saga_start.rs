//! Begins the saga of a send, or joins the saga that has its key.

use std::sync::{Arc, Weak};

use catga_core::{Context, EncodedCommand, Fault, FaultCode};

use super::SendRecord;
use super::concurrency::Place;
use crate::command::Commands;
use crate::command::admission::call_context::{check_tenant, idempotency_key};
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

/// Refuses a key that cannot name a saga. If this node lacks the handler, the owner of the send checks its kind.
pub(super) fn check_key_of_send(
    commands: &Commands,
    sent: &EncodedCommand,
    key: &str,
) -> Result<(), Fault> {
    let catalog = commands.catalog.get().and_then(Weak::upgrade);
    let command = &*sent.name;
    let why = match catalog.as_ref().and_then(|it| it.get(command).ok()).map(|it| &it.handler) {
        _ if key.trim().is_empty() => "its key is blank",
        _ if key.len() > KEY_BYTES_MAX => {
            &format!("its key has {} bytes, and the limit is {KEY_BYTES_MAX}", key.len())
        }
        Some(Handler::Imported(_)) => "it has a key, but another application runs it",
        Some(Handler::Durable | Handler::Plain(_)) => "it has a key, but its handler is no saga",
        Some(Handler::Saga(_)) | None => return Ok(()),
    };
    Err(Fault::invalid(format!("cannot send `{command}`: {why}")))
}

/// The writes that begin the saga of a send; none if that saga exists. `payload` is its command in the current schema.
pub(super) async fn begin_by_send(
    commands: &Commands,
    send: &SendRecord,
    schemas: &CommandSchemas,
    payload: &[u8],
) -> Result<Option<Writes>, Fault> {
    let journal = &*commands.node.journal;
    let name = &send.command.name;
    let mut began = RunStart {
        input: send.command.clone(),
        context: send.context.clone(),
        digest: (schemas.digest)(payload),
        events_from: send.sent_at,
        cause: Some(send.cause_of_handler()),
        series: send.series_id().unwrap_or_default(),
        id_salt: commands.saga_salt.get(journal).await?,
        ..RunStart::default()
    };
    let (id, call) = match &send.key {
        Some(key) => {
            began.tuple_order = (schemas.order)(payload).map_or(0, |order| order.lists);
            (SagaId::new(name, key, None), Some(nested_call(send, key)))
        }
        None => (SagaId::new(name, &send.id, send.context.principal.as_deref()), None),
    };
    if let Some(saga) = Instance::load(journal, &id).await? {
        let (Some(call), own) = (call, &saga.history.began) else { return Ok(None) };
        check_tenant(&commands.node, name, &call, own.context.tenant.as_deref())?;
        let mut is_same =
            own.digest == began.digest && !tuples_differ(own.tuple_order, began.tuple_order);
        if !is_same && !saga.history.is_forgotten {
            let compared =
                schemas.is_same(&saga.first_input(journal).await?, payload, |it| it.lists);
            is_same = compared.map_err(|why| unreadable(id.stream(), why))?;
        }
        return if is_same { Ok(None) } else { Err(other_payload(&id)) };
    }
    let mut saga = Instance::begin(commands, id, began);
    let mut writes = saga.take_writes();
    if let Some(key) = call.and_then(|call| idempotency_key(name, &call)) {
        writes.append(admit_saga(journal, &key).await?);
    }
    Place::take(send, saga.id.stream(), &mut writes);
    Ok(Some(writes))
}

/// The context with which the sender would have called the saga. The key of such a call belongs to the program.
fn nested_call(send: &SendRecord, key: &str) -> Box<Context> {
    let mut context = Box::new(send.context.to_context());
    (context.key, context.key_owner) = (Some(key.into()), Some(Arc::default()));
    context
}

fn other_payload(id: &SagaId) -> Fault {
    let message = format!(
        "saga {id} has begun with another payload; discard this send, and use a new key if it is new work"
    );
    Fault::new(FaultCode::PayloadMismatch, message)
}

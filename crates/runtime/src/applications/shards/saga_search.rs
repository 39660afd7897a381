//! Finds a saga by its idempotency key, on whichever shard has the saga.
//!
//! A client that has begun a saga over HTTP may fetch its answer later, from any shard. The idempotency key does not
//! tell which shard runs the saga. So a node looks in its own journal first, and then asks all other shards at once.

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::{Context, Fault, FaultCode, NO_CONTEXT};
use futures_util::future::select_all;
use prost::Message;

use super::OwnShard;
use crate::calls::{Calls, Repeat, request};
use crate::sagas::SagaRuntime;
use crate::{Node, RecordedCall, Sagas};

/// The name of the query, which only other shards may send.
pub(crate) const NAME: &str = "catga.saga";

/// A pointer to [`search`]. The builder creates this pointer only for a shard, so the linker can leave that code out of
/// other programs.
pub(crate) type Search =
    for<'a> fn(&'a OwnShard, &'a Calls, WantedSaga) -> BoxFuture<'a, Result<RecordedCall, Fault>>;

/// The body of the query. The fields are a stable format, since shards of different releases exchange them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WantedSaga {
    #[prost(string, tag = "1")]
    command: String,
    /// The idempotency key with which the saga was begun.
    #[prost(string, tag = "2")]
    key: String,
    /// This and the next two fields of the caller's context decide who owns the key.
    #[prost(string, optional, tag = "3")]
    key_owner: Option<String>,
    #[prost(string, optional, tag = "4")]
    principal: Option<String>,
    #[prost(string, optional, tag = "5")]
    tenant: Option<String>,
}

/// Implements [`Node::recorded_call`].
pub(crate) async fn find(
    node: &Node,
    command: &str,
    key: &str,
    caller: &Context,
) -> Result<RecordedCall, Fault> {
    let wanted = WantedSaga {
        command: command.into(),
        key: key.into(),
        key_owner: caller.key_owner.as_deref().map(Into::into),
        principal: caller.principal.as_deref().map(Into::into),
        tenant: caller.tenant.as_deref().map(Into::into),
    };
    let calls = &node.0.scheduling.calls;
    match (find_here(&node.0.scheduling.sagas, &wanted).await, &node.0.applications.shard) {
        (Err(fault), Some(shard))
            if fault.code() == FaultCode::NotFound && calls.catalog.is_sharded(command) =>
        {
            (shard.search)(shard, calls, wanted).await
        }
        (found, _) => found,
    }
}

/// Asks all other shards at once, and returns the first saga that one of them finds.
pub(crate) fn search<'a>(
    shard: &'a OwnShard,
    calls: &'a Calls,
    wanted: WantedSaga,
) -> BoxFuture<'a, Result<RecordedCall, Fault>> {
    let ask = |application: &'a String| {
        let request = request::new(NAME, 1, wanted.encode_to_vec().into(), &NO_CONTEXT);
        Box::pin(async move {
            let link = calls.links.get(application).map_err(Fault::internal)?;
            let reply = link.reply(calls, request, Repeat::Query, calls.node.limits.deadline);
            RecordedCall::decode(reply.await?).map_err(|why| link.unreadable(&why))
        })
    };
    let mut pending: Vec<_> = shard.others().map(ask).collect();

    Box::pin(async move {
        let mut failure = Fault::new(FaultCode::NotFound, "no shard has a saga with this key");
        while !pending.is_empty() {
            let (found, _, others) = select_all(pending).await;
            match found {
                Ok(call) => return Ok(call),
                // A shard that has failed may have the saga, so the result must no longer be `not-found`.
                Err(fault) if fault.code() != FaultCode::NotFound => failure = fault,
                Err(_) => {}
            }
            pending = others;
        }
        Err(failure)
    })
}

/// Answers the query of another shard from the journal of this shard.
pub(crate) async fn answer(sagas: &SagaRuntime, body: Bytes) -> Result<Bytes, Fault> {
    let wanted = WantedSaga::decode(body).map_err(|why| Fault::invalid(why.to_string()))?;
    Ok(find_here(sagas, &wanted).await?.encode_to_vec().into())
}

async fn find_here(sagas: &SagaRuntime, wanted: &WantedSaga) -> Result<RecordedCall, Fault> {
    let mut caller = Context::default();
    caller.key_owner = wanted.key_owner.as_deref().map(Into::into);
    // No caller gets the sagas of the principal `""`, which are stored apart.
    caller.principal = wanted.principal.as_deref().filter(|id| !id.is_empty()).map(Into::into);
    caller.tenant = wanted.tenant.as_deref().map(Into::into);
    let status = Sagas(sagas).of_caller(&wanted.command, &wanted.key, caller).status().await?;

    let secrets = &sagas.scheduler.commands.secrets;
    let secret = secrets.for_hashes().await?.unwrap_or(secrets.of_process);
    let token = secret.hash_bytes(["token of ", &status.stream].concat().as_bytes());
    let call = RecordedCall { token: format!("{token:032x}"), ..status.call };

    // The HTTP route fetches the answer by sending the input of the saga again. Fail if that input would be routed to
    // another shard, where it would begin a second saga.
    let catalog = &sagas.scheduler.catalog;
    if call.input.as_ref().is_some_and(|input| catalog.callee_of(input).is_some()) {
        let why = "the input of this saga is unreadable, or has the key of another shard";
        return Err(Fault::new(FaultCode::WrongShard, why));
    }
    Ok(call)
}

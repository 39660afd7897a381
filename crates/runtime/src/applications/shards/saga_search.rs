//! Finds a saga by its idempotency key, which does not tell its shard. A client may fetch the answer at any shard.

use bytes::Bytes;
use catga_core::{Fault, FaultCode, NO_CONTEXT};
use catga_host::BoxFuture;
use futures_util::future::select_all;
use prost::Message;

use super::OwnShard;
use crate::calls::{Calls, Repeat, request};
use crate::sagas::SagaRuntime;
use crate::{Node, RecordedCall, Sagas};

/// The query, which only shards may ask.
pub(crate) const NAME: &str = "catga.saga";

/// [`search`]. Only a shard has such a pointer, and so that code.
pub(crate) type Search =
    for<'a> fn(&'a OwnShard, &'a Calls, WantedSaga) -> BoxFuture<'a, Result<RecordedCall, Fault>>;

/// It is a format: shards of different releases exchange it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WantedSaga {
    #[prost(string, tag = "1")]
    command: String,
    #[prost(string, tag = "2")]
    key: String,
    #[prost(string, optional, tag = "3")]
    owner: Option<String>,
}

impl Node {
    /// True if this node belongs to a shard.
    #[doc(hidden)]
    pub fn is_shard(&self) -> bool {
        self.0.applications.shard.is_some()
    }

    /// The saga that `owner` has begun with `key`, here or on another shard.
    #[doc(hidden)]
    pub async fn recorded_call(
        &self,
        command: &str,
        key: &str,
        owner: Option<&str>,
    ) -> Result<RecordedCall, Fault> {
        let wanted =
            WantedSaga { command: command.into(), key: key.into(), owner: owner.map(Into::into) };
        let calls = &self.0.jobs.calls;
        match (find_here(&self.0.jobs.sagas, &wanted).await, &self.0.applications.shard) {
            (Err(fault), Some(shard))
                if fault.code() == FaultCode::NotFound && calls.catalog.is_sharded(command) =>
            {
                (shard.search)(shard, calls, wanted).await
            }
            (found, _) => found,
        }
    }
}

pub(crate) fn search<'a>(
    shard: &'a OwnShard,
    calls: &'a Calls,
    wanted: WantedSaga,
) -> BoxFuture<'a, Result<RecordedCall, Fault>> {
    let ask = |application: &'a String| {
        let request = request::new((NAME, 1), wanted.encode_to_vec().into(), &NO_CONTEXT);
        Box::pin(async move {
            let link = calls.links.get(application).map_err(Fault::internal)?;
            let reply = link.reply(calls, request, Repeat::Query, calls.node.limits.deadline);
            RecordedCall::decode(reply.await?).map_err(|why| link.unreadable(&why))
        })
    };
    let mut asked: Vec<_> = shard.others().map(ask).collect();
    Box::pin(async move {
        let mut why = Fault::new(FaultCode::NotFound, "no shard has a saga with this key");
        while !asked.is_empty() {
            let (found, _, others) = select_all(asked).await;
            match found {
                Ok(call) => return Ok(call),
                // That shard may have the saga.
                Err(fault) if fault.code() != FaultCode::NotFound => why = fault,
                Err(_) => {}
            }
            asked = others;
        }
        Err(why)
    })
}

pub(crate) async fn answer(sagas: &SagaRuntime, body: Bytes) -> Result<Bytes, Fault> {
    let wanted = WantedSaga::decode(body).map_err(|why| Fault::invalid(why.to_string()))?;
    Ok(find_here(sagas, &wanted).await?.encode_to_vec().into())
}

async fn find_here(sagas: &SagaRuntime, wanted: &WantedSaga) -> Result<RecordedCall, Fault> {
    let saga = Sagas(sagas).get(&wanted.command, &wanted.key, wanted.owner.as_deref());
    let call = saga.status().await?.call;
    // The route sends the input again, which would begin a second saga there.
    if call.input.as_ref().is_some_and(|input| sagas.scheduler.catalog.callee_of(input).is_some()) {
        let why = "the input of this saga is unreadable, or has the key of another shard";
        return Err(Fault::new(FaultCode::WrongShard, why));
    }
    Ok(call)
}

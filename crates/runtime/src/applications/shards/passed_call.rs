//! Keeps the caller of a direct call that one shard passes to another.
//!
//! The retry of a client may arrive at any shard, also at the one that has the key. So the idempotency key must have the
//! same scope on each way.

use base64::prelude::{BASE64_STANDARD, Engine};
use catga_calls::{Headers, header};
use catga_core::{Context, Fault};
use prost::Message;

use super::passed_job;

/// It is a format: shards of different releases exchange it.
#[derive(Clone, PartialEq, Message)]
struct PassedCall {
    #[prost(string, optional, tag = "1")]
    key: Option<String>,
    #[prost(string, optional, tag = "2")]
    key_owner: Option<String>,
    #[prost(string, repeated, tag = "3")]
    grants: Vec<String>,
}

pub(crate) fn write(context: &Context, headers: &mut Headers) {
    let call = PassedCall {
        key: context.key.as_deref().map(str::to_owned),
        key_owner: context.key_owner.as_deref().map(str::to_owned),
        grants: context.grants.iter().map(str::to_owned).collect(),
    };
    if call != PassedCall::default() {
        headers.set(header::PASSED, BASE64_STANDARD.encode(call.encode_to_vec()));
    }
}

/// Completes the `context` of a request from another shard.
pub(crate) fn read(headers: &Headers, context: &mut Context) -> Result<(), Fault> {
    if headers.get(header::JOB_SINCE).is_some() {
        passed_job::mark(context);
        return Ok(());
    }
    let bytes = BASE64_STANDARD.decode(headers.get(header::PASSED).unwrap_or_default());
    let Some(call) = bytes.ok().and_then(|it| PassedCall::decode(&*it).ok()) else {
        return Err(Fault::invalid(format!("the header `{}` is malformed", header::PASSED)));
    };
    // Otherwise the other shard has made a key for its own repetitions.
    if let Some(key) = call.key {
        (context.key, context.key_owner) = (Some(key.into()), call.key_owner.map(Into::into));
    }
    context.grants = call.grants.into_iter().collect();
    Ok(())
}

//! Carries the idempotency key and the grants of a direct call that one shard passes on to another.
//!
//! An ordinary call between applications has a hash of the key, and no grants. Between shards that is not enough. The
//! retry of a client may arrive at any shard, including the shard that runs the command. So that shard must see the
//! same key with the same owner, whether the call was passed on or not.

use base64::prelude::{BASE64_STANDARD, Engine};
use catga_calls::{Headers, header};
use catga_core::{Context, Fault};
use prost::Message;

use super::passed_job;

/// The value of the header `PASSED`. The fields are a stable format, since shards of different releases exchange them.
#[derive(Clone, PartialEq, Message)]
struct PassedCall {
    #[prost(string, optional, tag = "1")]
    key: Option<String>,
    #[prost(string, optional, tag = "2")]
    key_owner: Option<String>,
    #[prost(string, repeated, tag = "3")]
    grants: Vec<String>,
}

/// Adds the key and the grants in `context` to the `headers` of a request to another shard.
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

/// Restores the key and the grants in the `context` of a request from another shard.
pub(crate) fn read(headers: &Headers, context: &mut Context) -> Result<(), Fault> {
    // A send or a step has a key of its own and no grants. It is only marked, so that it skips the edge layers.
    if headers.get(header::JOB_SINCE).is_some() {
        passed_job::mark(context);
        return Ok(());
    }

    // A missing header decodes as a call without a key and without grants.
    let decoded = BASE64_STANDARD.decode(headers.get(header::PASSED).unwrap_or_default());
    let Some(call) = decoded.ok().and_then(|bytes| PassedCall::decode(&*bytes).ok()) else {
        return Err(Fault::invalid(format!("the header `{}` is malformed", header::PASSED)));
    };

    // If the client has set no key, the context keeps the key that the other shard has made for its own repetitions.
    if let Some(key) = call.key {
        context.key = Some(key.into());
        context.key_owner = call.key_owner.map(Into::into);
    }
    context.grants = call.grants.into_iter().collect();
    Ok(())
}

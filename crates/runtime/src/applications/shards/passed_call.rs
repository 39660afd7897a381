//! Carries the client's idempotency key and grants (permissions) along when one shard passes a call on to another.
//!
//! An ordinary call between applications has a hash of the key, and no grants. Between shards that is not enough.
//! Suppose shard 0 passes a client's command on to shard 1, and the client's retry then arrives at shard 1 directly.
//! Shard 1 recognizes the retry only if both requests have the same key and the same key owner (normally the user).
//!
//! Any other application gets only the HTTP route of the call. Its journal has the keys, so it must be the one to notice
//! that the route has another command now.

use base64::prelude::{BASE64_STANDARD, Engine};
use catga_calls::{Headers, header};
use catga_vocabulary::{Context, Fault, payload_hash};
use prost::Message;

use super::passed_work;
use crate::command::admission::PayloadHashes;

/// The value of the header `PASSED`. The fields are a stable format, since shards of different releases exchange them.
#[derive(Clone, PartialEq, Message)]
struct PassedCall {
    #[prost(string, optional, tag = "1")]
    key: Option<String>,
    #[prost(string, optional, tag = "2")]
    key_owner: Option<String>,
    #[prost(string, repeated, tag = "3")]
    grants: Vec<String>,
    /// The hash of the HTTP route that the client has called, and the digest of its request.
    #[prost(fixed64, tag = "4")]
    route: u64,
    #[prost(fixed64, tag = "5")]
    digest: u64,
}

impl PassedCall {
    fn write(&self, headers: &mut Headers) {
        if *self != Self::default() {
            headers.set(header::PASSED, BASE64_STANDARD.encode(self.encode_to_vec()));
        }
    }

    /// `None` if the header is malformed. A missing one decodes as a call without a key and without grants.
    fn read(headers: &Headers) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(headers.get(header::PASSED).unwrap_or_default()).ok()?;
        Self::decode(&*bytes).ok()
    }
}

/// Adds the key and the grants in `context` to the `headers` of a request to another shard.
pub(crate) fn write(context: &Context, headers: &mut Headers) {
    let call = PassedCall {
        key: context.key.as_deref().map(str::to_owned),
        key_owner: context.key_owner.as_deref().map(str::to_owned),
        grants: context.grants.iter().map(str::to_owned).collect(),
        route: context.request.route,
        digest: context.request.digest,
    };
    call.write(headers);
}

/// Adds the HTTP route in `context` to the `headers` of a request to another application.
pub(crate) fn write_route(context: &Context, headers: &mut Headers) {
    let route = context.request.route;
    let digest = context.request.digest;
    PassedCall { route, digest, ..PassedCall::default() }.write(headers);
}

/// Copies the HTTP route from the `headers` of a request of the application `caller` into `context`.
pub(crate) fn read_route(caller: &str, headers: &Headers, context: &mut Context) {
    let Some(call) = PassedCall::read(headers) else { return };
    if call.route == 0 || context.key.is_none() {
        return;
    }
    // No caller may name a route of another application, or a digest that has a meaning of its own.
    context.request.route =
        payload_hash(&[&call.route.to_le_bytes()[..], caller.as_bytes()].concat());
    if PayloadHashes::of_digest(call.digest).is_of_request() {
        context.request.digest = call.digest;
    }
}

/// Copies the key and the grants from the `headers` of another shard's request into `context`.
pub(crate) fn read(headers: &Headers, context: &mut Context) -> Result<(), Fault> {
    // A job or a saga step has a key of its own and no grants, so there is nothing to copy. Only mark it, so that it
    // skips the edge layers (middleware such as authorization).
    if headers.get(header::JOB_SINCE).is_some() {
        passed_work::mark(context);
        return Ok(());
    }

    let Some(call) = PassedCall::read(headers) else {
        return Err(Fault::invalid(format!("the header `{}` is malformed", header::PASSED)));
    };

    // If the client has set no key, keep the one that the other shard has generated to make its own retries safe.
    if let Some(key) = call.key {
        context.key = Some(key.into());
        context.key_owner = call.key_owner.map(Into::into);
        context.request.route = call.route;
        context.request.digest = call.digest;
    }
    context.grants = call.grants.into_iter().collect();
    Ok(())
}

//! A query that decides who may read the events of a stream.

use std::collections::BTreeMap;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Uri};
use catga_core::{Context, DomainError, Failure, FaultCode, Query};
use catga_host::BoxFuture;
use catga_runtime::CallOptions;
use serde_json::value::RawValue;

use super::{CallError, Endpoint};
use crate::Problem;
use crate::auth::access::{AccessError, AdmittedClient};
use crate::request::message::draft::{Draft, DraftOf};
use crate::response::problem::Rejected;

/// Ids that no caller has, for a field that is a text or a UUID, and for a number.
const STRANGERS: [&str; 2] = ["ffffffff-ffff-4fff-bfff-ffffffffffff", "2147483647"];

/// An `Authorization` that no caller has, for the field of `token_is`.
const STRANGER_CREDENTIAL: &str = "Bearer ffffffff-ffff-4fff-bfff-ffffffffffff";

/// A type-erased query that authorizes the readers of a stream.
pub(crate) trait StreamCheck: Send + Sync {
    /// Succeeds if the query has a reply that admits this caller. Returns the parameters of the path as the query
    /// has decoded them: a number makes `7` of `007`.
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<Vec<String>, Problem>>;
}

/// A query, and the rule that tells from its reply whether the reader is admitted.
pub(crate) struct ReplyCheck<M: Query> {
    pub(crate) endpoint: Endpoint,
    pub(crate) admits: fn(&M::Reply) -> bool,
    /// Set if `admits` is not the program's own rule, and may miss how the query says no.
    pub(crate) doubt: Option<Doubt<M>>,
}

/// What is known of a reply that `admits`.
pub(crate) struct Doubt<M: Query> {
    /// True if the reply alone shows that it is no refusal.
    pub(crate) is_content: fn(&M::Reply) -> bool,
    /// True if the replies to the reader and to a stranger show that the stream is for all callers.
    pub(crate) is_public: fn(&M::Reply, &M::Reply) -> bool,
}

impl<M: Query> ReplyCheck<M> {
    /// Asks the query for a caller that does not exist. If that one is admitted too, `reply` may be a no.
    async fn is_sure(
        &self,
        reply: M::Reply,
        request: &mut Parts,
        admitted: &AdmittedClient,
        mut context: Context,
    ) -> Result<bool, CallError> {
        let Some(doubt) = &self.doubt else { return Ok(true) };
        let AdmittedClient::Caller(reader, proof) = admitted else {
            // A guest is a stranger already.
            return Ok((doubt.is_public)(&reply, &reply));
        };
        let endpoint = &self.endpoint;
        let fields = &endpoint.caller_fields;
        if fields.token.is_some() {
            request.headers.insert(AUTHORIZATION, HeaderValue::from_static(STRANGER_CREDENTIAL));
        }
        for id in STRANGERS {
            let mut stranger = reader.clone().with_grants(endpoint.guard.grants.clone());
            if fields.caller.is_none() && fields.tenant.is_some() {
                stranger.tenant = Some(id.into());
            } else {
                stranger.id = id.into();
            }
            stranger.write_to(&mut context);
            let stranger = AdmittedClient::Caller(stranger, *proof);
            let mut draft = DraftOf::<M>::without_body();
            if endpoint.read(&mut draft, request, &[], &stranger, Vec::new()).await.is_err() {
                continue;
            }
            return match endpoint.observer.node.ask(draft.take()).context(context).await {
                Ok(other) if (self.admits)(&other) => Ok((doubt.is_public)(&reply, &other)),
                Err(Failure::Fault(fault)) if fault.is_retryable() => Err(CallError::Fault(fault)),
                // A fault proves nothing: the query may refuse unknown users, and tell the others no by its reply.
                Err(Failure::Fault(fault)) => {
                    Ok(matches!(fault.code(), FaultCode::Denied | FaultCode::NotFound)
                        && (doubt.is_content)(&reply))
                }
                Err(Failure::Domain(error)) if error.is_transient() => {
                    Err(CallError::Domain(Rejected::of(&error)))
                }
                _ => Ok(true),
            };
        }
        Ok(true)
    }
}

impl<M: Query> StreamCheck for ReplyCheck<M> {
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<Vec<String>, Problem>> {
        // The query string is left out: with it a client could have the query check another stream.
        let mut request = request.clone();
        request.uri = Uri::default();
        let endpoint = &self.endpoint;
        Box::pin(async move {
            let checked = async {
                let mut draft = DraftOf::<M>::without_body();
                endpoint.read(&mut draft, &mut request, &[], admitted, Vec::new()).await?;
                let parameters = decoded_parameters(&draft.to_json(), &mut request).await;
                let answer =
                    endpoint.observer.node.ask(draft.take()).context(context.clone()).await;
                let reply = answer.map_err(|failure| match failure {
                    Failure::Domain(error) => CallError::Domain(Rejected::of(&error)),
                    Failure::Fault(fault) => CallError::Fault(fault),
                })?;
                if !(self.admits)(&reply) {
                    let why = format!("`{}` has nothing for this caller at this path", M::NAME);
                    return Err(AccessError::Denied(why).into());
                }
                if !self.is_sure(reply, &mut request, admitted, context).await? {
                    let why = format!(
                        "the reply of `{}` may be a refusal: the service must use `events_where`",
                        M::NAME
                    );
                    return Err(AccessError::Denied(why).into());
                }
                Ok::<_, CallError>(parameters)
            };
            checked.await.map_err(|error| endpoint.problem(error, false, trace))
        })
    }
}

async fn decoded_parameters(query: &[u8], request: &mut Parts) -> Vec<String> {
    // As texts, since a `Value` holds no number of more than 64 bits.
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(query).unwrap_or_default();
    let decoded = |(name, text): (&str, &str)| {
        let field = fields.get(name).map_or("", |it| it.get());
        match field.starts_with(|it: char| it == '-' || it.is_ascii_digit()) {
            true => field.to_owned(),
            false => serde_json::from_str(field).unwrap_or_else(|_| text.to_owned()),
        }
    };
    let path = RawPathParams::from_request_parts(request, &()).await;
    path.map(|path| path.iter().map(decoded).collect()).unwrap_or_default()
}

//! A query that decides who may read the events of a stream.

use std::collections::BTreeMap;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::Uri;
use axum::http::request::Parts;
use catga_host::BoxFuture;
use catga_runtime::CallOptions;
use catga_vocabulary::{Context, Failure, Query};
use serde_json::value::RawValue;

use super::{CallError, Endpoint};
use crate::Problem;
use crate::auth::access::{AccessError, AdmittedClient};
use crate::request::message::draft::{Draft, DraftOf};
use crate::response::problem::Rejected;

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
                let path = endpoint.path_of(&mut request).await;
                endpoint.read(&mut draft, &request, path.as_ref(), &[], admitted, Vec::new())?;
                let parameters = decoded_parameters(&draft.to_json(), &mut request).await;
                let answer = endpoint.observer.node.ask(draft.take()).context(context).await;
                let reply = answer.map_err(|failure| match failure {
                    Failure::Domain(error) => CallError::Domain(Rejected::of(&error)),
                    Failure::Fault(fault) => CallError::Fault(fault),
                })?;
                if !(self.admits)(&reply) {
                    let why = format!("`{}` has nothing for this caller at this path", M::NAME);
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
        if field.starts_with(|it: char| it == '-' || it.is_ascii_digit()) {
            field.to_owned()
        } else {
            serde_json::from_str(field).unwrap_or_else(|_| text.to_owned())
        }
    };
    let path = RawPathParams::from_request_parts(request, &()).await;
    path.map(|path| path.iter().map(decoded).collect()).unwrap_or_default()
}

//! A query that decides who may read the events of a stream.

use axum::http::Uri;
use axum::http::request::Parts;
use catga_core::{Context, Query};
use catga_host::BoxFuture;
use catga_runtime::CallOptions;

use super::{CallError, Endpoint};
use crate::Problem;
use crate::auth::access::{AccessError, AdmittedClient};
use crate::request::dispatch::AskQuery;

/// A type-erased query that authorizes the readers of a stream.
pub(crate) trait StreamCheck: Send + Sync {
    /// Succeeds if the query has a reply that admits this caller.
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<(), Problem>>;
}

/// A query, and the rule that tells from its reply whether the reader is admitted.
pub(crate) struct ReplyCheck<M: Query> {
    pub(crate) endpoint: Endpoint<M>,
    pub(crate) admits: fn(&M::Reply) -> bool,
}

impl<M: Query> StreamCheck for ReplyCheck<M> {
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        // The query string is left out: with it a client could have the query check another stream.
        let mut request = request.clone();
        request.uri = Uri::default();
        let endpoint = &self.endpoint;
        Box::pin(async move {
            let checked = async {
                let query =
                    endpoint.message::<AskQuery>(&mut request, &[], admitted, Vec::new()).await?;
                let reply = endpoint.observer.node.ask(query).context(context).await?;
                if !(self.admits)(&reply) {
                    let why = format!("`{}` has nothing for this caller at this path", M::NAME);
                    return Err(AccessError::Denied(why).into());
                }
                Ok::<_, CallError<M::Error>>(())
            };
            checked.await.map_err(|error| endpoint.problem(error, false, trace))
        })
    }
}

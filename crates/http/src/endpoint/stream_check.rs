//! A query that decides who may read the events of a stream.

use axum::http::Uri;
use axum::http::request::Parts;
use catga_core::{Context, Query};
use catga_host::BoxFuture;
use catga_runtime::CallOptions;

use super::{CallError, Endpoint};
use crate::Problem;
use crate::access::AdmittedClient;
use crate::dispatch::AskQuery;

/// A type-erased query that authorizes the readers of a stream.
pub(crate) trait StreamCheck: Send + Sync {
    /// Succeeds if the query has a reply for this caller.
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: &'a Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<(), Problem>>;
}

impl<M: Query> StreamCheck for Endpoint<M> {
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: &'a Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        // The query string is left out: with it a client could have the query check another stream.
        let mut request = request.clone();
        request.uri = Uri::default();
        Box::pin(async move {
            let checked = async {
                let query =
                    self.message::<AskQuery>(&mut request, &[], admitted, Vec::new()).await?;
                self.observer.node.ask(query).context(context.clone()).await?;
                Ok::<_, CallError<M::Error>>(())
            };
            checked.await.map_err(|error| self.problem(error, false, trace))
        })
    }
}

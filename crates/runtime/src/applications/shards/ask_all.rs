//! Asks one query of all shards at once.

use std::time::Duration;

use catga_core::{Failure, Fault, FaultCode, Query};
use futures_util::future::join_all;

use crate::{Asking, CallOptions, ImportHandle};

/// The answers of all shards to one query. Each has the name of its application, and both lists have the order of the
/// shards.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a shard may be down, so check `failures`"]
#[non_exhaustive]
pub struct ShardAnswers<R, E> {
    /// The shards that have replied.
    pub replies: Vec<(String, R)>,
    /// The shards that are down, have not answered in time, or have rejected the query.
    pub failures: Vec<(String, Failure<E>)>,
}

impl ImportHandle {
    /// Asks `query` of all [shards](super::Shards) with this name, and waits up to `within` for them. In a handler, that
    /// should be well below its own deadline. The replies are no snapshot: each shard answers at a time of its own.
    ///
    /// # Errors
    /// `not-found` if the node imports no such shards, or their contract lacks the query.
    pub async fn ask_all<M: Query + Clone>(
        &self,
        query: M,
        within: Duration,
    ) -> Result<ShardAnswers<M::Reply, M::Error>, Fault> {
        let node = self.node.get()?;
        let name = &self.application;
        let has_query = |_: &_| node.applications.sharded.contains(&(M::NAME, name.clone()));
        let Some(applications) = node.program.inventory.shards.get(name).filter(has_query) else {
            let message = format!("this node does not import `{}` from shards `{name}`", M::NAME);
            return Err(Fault::new(FaultCode::NotFound, message).of_call());
        };
        let ask = |number| Asking::of_shard(&node, query.clone(), number).deadline(within);
        let asked = join_all((0..applications.len() as u16).map(ask));
        let mut all = ShardAnswers { replies: Vec::new(), failures: Vec::new() };
        for (answer, application) in asked.await.into_iter().zip(applications) {
            match answer {
                Ok(reply) => all.replies.push((application.clone(), reply)),
                Err(failure) => all.failures.push((application.clone(), failure)),
            }
        }
        Ok(all)
    }
}

//! Sends one query to all shards at once, and collects their answers, such as the totals for a report.

use std::time::Duration;

use catga_vocabulary::{Failure, Fault, FaultCode, Query};
use futures_util::future::join_all;

use crate::{Asking, CallOptions, ImportHandle};

/// The answers of all shards to one query. Each answer comes with the application name of its shard, and both lists
/// are in the order of the shards.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
#[non_exhaustive]
pub struct ShardAnswers<R, E> {
    /// The shards that have replied.
    pub replies: Vec<(String, R)>,
    /// The shards that are down, have not answered in time, or have rejected the query. It is empty, unless the query
    /// was asked [`even_if_incomplete`](ImportHandle::even_if_incomplete).
    pub failures: Vec<(String, Failure<E>)>,
}

impl ImportHandle {
    /// The same import, whose [`ask_all`](Self::ask_all) also succeeds if shards fail. It lists them in
    /// [`failures`](ShardAnswers::failures). Use it where a partial result is better than none.
    #[must_use]
    pub fn even_if_incomplete(&self) -> Self {
        Self { accepts_incomplete: true, ..self.clone() }
    }

    /// Sends `query` to all [shards](super::Shards) of this import, and waits up to `within` for their answers. In a
    /// handler, `within` should be well below the handler's own deadline.
    ///
    /// The replies are not a snapshot, since each shard answers at a different moment.
    ///
    /// # Errors
    /// `not-found` if this import is not a group of shards, or their contract lacks the query. If a shard does not reply,
    /// the code of its fault, or `internal` for a rejection; see [`even_if_incomplete`](Self::even_if_incomplete).
    pub async fn ask_all<M: Query + Clone>(
        &self,
        query: M,
        within: Duration,
    ) -> Result<ShardAnswers<M::Reply, M::Error>, Fault> {
        let node = self.node.get()?;
        let name = &self.application;
        let has_query = node.applications.sharded.contains(&(M::NAME, name.clone()));
        let shards = if has_query { node.program.inventory.shards.get(name) } else { None };
        let Some(applications) = shards else {
            let message = format!("this node does not import `{}` from shards `{name}`", M::NAME);
            return Err(Fault::new(FaultCode::NotFound, message).of_call());
        };

        let ask = |number| Asking::of_shard(&node, query.clone(), number).deadline(within);
        let asked = join_all((0..applications.len() as u16).map(ask));
        let mut all = ShardAnswers { replies: Vec::new(), failures: Vec::new() };
        for (answer, application) in asked.await.into_iter().zip(applications) {
            match answer {
                Ok(reply) => all.replies.push((application.clone(), reply)),
                Err(failure) if self.accepts_incomplete => {
                    all.failures.push((application.clone(), failure))
                }
                Err(failure) => return Err(missing_reply(application, &failure)),
            }
        }
        Ok(all)
    }
}

/// The fault of a query to all shards, to which `shard` has not replied.
#[cold]
fn missing_reply<E>(shard: &str, failure: &Failure<E>) -> Fault {
    let explain = |why: &str| {
        format!(
            "the shard `{shard}` has not replied: {why}. If a partial result will do, ask through \
             `.even_if_incomplete()`"
        )
    };
    let Failure::Fault(cause) = failure else {
        return Fault::internal(explain("it has rejected the query")).of_call();
    };
    let mut fault =
        Fault::new(cause.code(), explain(cause.message())).with_outcome(cause.outcome());
    if let Some(time) = cause.retry_after() {
        fault = fault.with_retry_after(time);
    }
    if let Some(reason) = cause.reason() {
        fault = fault.with_reason(reason);
    }
    fault.of_call()
}

//! Sends the queries that Catga itself has for a callee, such as the one for its exports.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use catga_calls::CallRequest;
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, NO_CONTEXT};

use super::attempts::Attempts;
use super::{CallPlan, Link, PATIENCE, Repeat};
use crate::base::context::NodeContext;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::description::{self, Description};
use crate::calls::permits::CallKind;
use crate::calls::{Calls, request};

impl Link {
    /// Asks what the callee exports.
    pub(crate) fn describe<'a>(
        &'a self,
        calls: &'a Calls,
    ) -> BoxFuture<'a, Result<Description, Fault>> {
        Box::pin(async move {
            let request = request::new(description::NAME, 1, Bytes::new(), &NO_CONTEXT);
            let repeat = if self.is_down() { Repeat::Never } else { Repeat::Query };
            let body = self.reply(calls, request, repeat, PATIENCE * 2).await?;
            let described: Description =
                serde_json::from_slice(&body).map_err(|error| self.unreadable(&error))?;
            self.deadline_ms.store(described.deadline_ms, Ordering::Relaxed);
            Ok(described)
        })
    }

    /// Sends one of Catga's built-in queries, and returns the body of the reply.
    pub(crate) fn reply<'a>(
        &'a self,
        calls: &'a Calls,
        request: CallRequest,
        repeat: Repeat,
        within: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Fault>> {
        Box::pin(async move { self.body_of(self.call(calls, request, repeat, within).await) })
    }

    /// As [`reply`](Self::reply), for a node that is still starting. The caller must ensure that the journal is not a
    /// restored one that awaits `resume`.
    pub(crate) fn reply_at_start<'a>(
        &'a self,
        node: &'a NodeContext,
        mut request: CallRequest,
        repeat: Repeat,
        within: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Fault>> {
        Box::pin(async move {
            self.name_shard(&mut request);
            let plan = CallPlan { kind: CallKind::of(&request), repeat, within };
            let mut attempts = Attempts::default();
            let answer = attempts.make(self, node, request, plan).await;
            self.body_of(self.conclude(answer, attempts, repeat, node))
        })
    }

    fn body_of(&self, answer: CallAnswer) -> Result<Bytes, Fault> {
        match answer.said {
            Said::Reply(body) => Ok(body),
            Said::Fault(fault) => Err(fault),
            other => Err(self.unreadable(&format_args!("it is {other:?}"))),
        }
    }
}

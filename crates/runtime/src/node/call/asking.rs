//! The call that `node.ask(…)` returns: a query with its read level.

use std::pin::Pin;
use std::task::{self, Poll};

use catga_core::{Answer, Context, HandlerScope, Query, ReadLevel};

use crate::CallOptions;
use crate::node::NodeInner;
use crate::node::call::future::CallFuture;

pin_project_lite::pin_project! {
    /// A query that is not sent yet: set [options](CallOptions) and await it for the answer.
    #[must_use = "a query that is not awaited is not asked"]
    pub struct Asking<'a, M: Query> {
        // The read level. If the query has to wait before it runs, the first poll takes the level and leaves `None`.
        level: Option<ReadLevel>,
        #[pin]
        call: CallFuture<'a, M>,
    }
}

impl<'a, M: Query> Asking<'a, M> {
    #[inline]
    pub(crate) fn new(node: &'a NodeInner, message: M) -> Self {
        Self { level: Some(M::LEVEL), call: CallFuture::new(node, message, None) }
    }

    /// A query that the shard with this `number` must answer.
    pub(crate) fn of_shard(node: &'a NodeInner, message: M, number: u16) -> Self {
        let mut asking = Self::new(node, message);
        asking.call.envelope_mut().shard = Some(number);
        asking
    }

    /// Overrides the read level of the query.
    pub fn level(mut self, level: ReadLevel) -> Self {
        self.level = Some(level);
        self
    }
}

impl<M: Query> CallOptions for Asking<'_, M> {
    fn context_mut(&mut self) -> &mut Context {
        &mut self.call.envelope_mut().context
    }

    fn context(mut self, context: Context) -> Self {
        self.call.set_context(context);
        self
    }
}

impl<M: Query> Future for Asking<'_, M> {
    type Output = Answer<M::Reply, M::Error>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        HandlerScope::poll_query(|| this.call.poll_at(cx, this.level))
    }
}

catga_core::debug_struct!([M: Query] Asking<'_, M>, |asking| message: M::NAME, level: asking.level);

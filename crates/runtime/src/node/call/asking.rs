//! The call that `node.ask(…)` returns: a query with its read level.

use std::any::TypeId;
use std::pin::Pin;
use std::task::{self, Poll};

use catga_vocabulary::{Answer, Context, Query, ReadLevel, TxLink};

use crate::CallOptions;
use crate::base::reads::Reads;
use crate::node::NodeInner;
use crate::node::call::future::CallFuture;
use crate::node::call::limited::is_limited;

pin_project_lite::pin_project! {
    /// A query that is not sent yet: set [options](CallOptions) and await it for the answer.
    #[must_use = "a query that is not awaited is not asked"]
    pub struct Asking<'a, M: Query> {
        // Taken at the first poll.
        level: Option<ReadLevel>,
        // False if neither the query nor its caller has named the level.
        is_level_named: bool,
        // Set at the first poll, if the handler can start without a wait.
        reads: Option<Reads>,
        link: &'a TxLink,
        #[pin]
        call: CallFuture<'a, M>,
    }
}

impl<'a, M: Query> Asking<'a, M> {
    #[inline]
    pub(crate) fn new(node: &'a NodeInner, message: M, link: &'a TxLink) -> Self {
        Self {
            level: Some(M::LEVEL),
            is_level_named: M::NAMES_LEVEL,
            reads: None,
            link,
            call: CallFuture::new(node, message, None),
        }
    }

    /// A query that the shard with this `number` must answer.
    pub(crate) fn of_shard(node: &'a NodeInner, message: M, number: u16) -> Self {
        static UNLINKED: TxLink = TxLink::NONE;
        let mut asking = Self::new(node, message, &UNLINKED);
        asking.call.envelope_mut().shard = Some(number);
        asking
    }

    /// Overrides the read level of the query. By default, it sees each acknowledged write.
    pub fn level(mut self, level: ReadLevel) -> Self {
        self.level = Some(level);
        self.is_level_named = true;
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
        if let Some(mut level) = *this.level {
            let node = this.call.node();
            // A local read must be answered without a quorum, also if it consists of several queries.
            if !*this.is_level_named && Reads::current(&node.context) == Reads::Local {
                level = ReadLevel::Local;
            }
            if !this.call.context().is_some_and(is_limited) {
                *this.reads = node.reads_without_wait(TypeId::of::<M>(), level);
            }
            *this.level = this.reads.is_none().then_some(level);
        }
        let _entered = this.link.enter();
        match *this.reads {
            Some(reads) => reads.enter(|| this.call.poll(cx)),
            None => this.call.poll_waiting(cx, this.level),
        }
    }
}

catga_vocabulary::debug_struct!([M: Query] Asking<'_, M>, |asking| message: M::NAME, level: asking.level);

//! The call that `node.send(…)` returns: a command that is sent when it is awaited.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{self, Poll};
use std::time::Duration;

use catga_vocabulary::{Answer, Command, Context, Replied, TxLink};
use futures_util::FutureExt;

use crate::CallOptions;
use crate::node::NodeInner;
use crate::node::call::future::CallFuture;
use crate::node::call::in_tx::{TxMark, is_keyed, unkeyed_command};

pin_project_lite::pin_project! {
    /// A command that is not sent yet: set [options](CallOptions) and await it for the answer.
    ///
    /// It is sent at the first poll. Dropping the future later stops a handler on this node, but the command may
    /// still be recorded. Retry it with the same id or key to get its outcome.
    #[must_use = "a command that is not awaited is not sent"]
    pub struct Sending<'a, M: Command> {
        // True if a handler with a `Tx` makes the call.
        is_in_tx: bool,
        link: &'a TxLink,
        #[pin]
        call: CallFuture<'a, M>,
    }
}

impl<'a, M: Command> Sending<'a, M> {
    #[inline]
    pub(crate) fn new(node: &'a NodeInner, message: M, mark: &'a TxMark) -> Self {
        Self {
            is_in_tx: mark.is_in_tx(),
            link: &mark.link,
            call: CallFuture::new(node, message, None),
        }
    }

    /// Returns the answer together with the id and position of the command.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the outcome unknown.
    pub fn reported(mut self) -> impl Future<Output = Replied<M::Reply, M::Error>> {
        let cell = Arc::new(OnceLock::new());
        self.call.envelope_mut().report = Some(cell.clone());
        // An `async fn` would store the large call three times.
        self.map(move |answer| Replied { answer, report: cell.get().copied() })
    }
}

impl<M: Command> CallOptions for Sending<'_, M> {
    fn context_mut(&mut self) -> &mut Context {
        &mut self.call.envelope_mut().context
    }

    fn deadline(mut self, deadline: Duration) -> Self {
        let envelope = self.call.envelope_mut();
        envelope.context.deadline = Some(deadline);
        envelope.has_own_deadline = true;
        self
    }

    fn context(mut self, context: Context) -> Self {
        self.call.set_context(context);
        self
    }
}

impl<M: Command> Future for Sending<'_, M> {
    type Output = Answer<M::Reply, M::Error>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        // Only the first poll can check, since it takes the options.
        if std::mem::take(this.is_in_tx) && !this.call.context().is_some_and(is_keyed) {
            return Poll::Ready(Err(unkeyed_command(M::NAME).into()));
        }
        let _entered = this.link.enter();
        this.call.poll_command(cx)
    }
}

catga_vocabulary::debug_struct!([M: Command] Sending<'_, M>, |_| message: M::NAME);

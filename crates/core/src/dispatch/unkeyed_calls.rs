//! Notes if a handler with a [`Tx`](crate::Tx) makes a call that takes effect again when the handler is rerun.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{self, Poll};

use super::side_effects::is_command;
use crate::{Context, Request};

thread_local! {
    static HAS_CALLED: Cell<bool> = const { Cell::new(false) };
}

pin_project_lite::pin_project! {
    /// Polls a handler. Its output comes with true if it has published, or sent a command without a key or an id.
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct UnkeyedCalls<F> {
        #[pin]
        future: F,
        has_called: bool,
    }
}

impl<F> UnkeyedCalls<F> {
    /// Watches `future`.
    #[inline]
    pub const fn of(future: F) -> Self {
        Self { future, has_called: false }
    }
}

impl UnkeyedCalls<()> {
    /// Notes that the current handler publishes an event.
    #[inline]
    pub fn note_publication() {
        HAS_CALLED.set(true);
    }

    /// Notes that the current handler begins a call of `M`.
    #[inline]
    pub fn note_call<M: Request>(context: Option<&Context>) {
        if is_command::<M>() && context.is_none_or(|it| it.key.is_none() && it.message_id.is_none())
        {
            HAS_CALLED.set(true);
        }
    }
}

impl<F: Future> Future for UnkeyedCalls<F> {
    type Output = (F::Output, bool);

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let outer = HAS_CALLED.replace(*this.has_called);
        let polled = this.future.poll(cx);
        *this.has_called = HAS_CALLED.replace(outer);
        polled.map(|output| (output, *this.has_called))
    }
}

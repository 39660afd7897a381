use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};

use catga_core::{Answer, Dispatch, Envelope, Kind, Request, Slot};

use crate::base::telemetry::Profiler;

/// Lets a profile time a handler without a `Tx`. At other times the call goes straight to that handler.
pub(super) struct TimedDispatch<D> {
    pub(super) handler: D,
    pub(super) profiler: Arc<Profiler>,
}

impl<M: Request, D: Dispatch<M>> Dispatch<M> for TimedDispatch<D> {
    #[inline]
    fn start<'a>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        if self.profiler.is_on() {
            self.start_timed(message, envelope, slot, cx)
        } else {
            self.handler.start(message, envelope, slot, cx)
        }
    }
}

impl<D> TimedDispatch<D> {
    #[cold]
    #[inline(never)]
    fn start_timed<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>>
    where
        D: Dispatch<M>,
    {
        slot.start(cx, || async move {
            let mut call = Some((message, envelope));
            let mut slot = pin!(Slot::new());
            let answer = poll_fn(|cx| match call.take() {
                Some((message, envelope)) => {
                    self.handler.start(message, envelope, slot.as_mut(), cx)
                }
                None => slot.as_mut().poll(cx).expect("a pending call is in its slot"),
            });
            self.profiler.timed(M::Kind::WORD, M::NAME, answer).await
        })
    }
}

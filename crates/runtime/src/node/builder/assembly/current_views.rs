//! Delays a command without a `Tx` until the projections of its service have each acknowledged write.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{self, Poll};

use catga_vocabulary::{Answer, Dispatch, Envelope, Failure, Request, Slot};

use crate::base::late::Late;
use crate::base::reads::Reads;
use crate::command::Running;
use crate::command::read_models::Views;

/// Starts `handler` once the `views` of its service are current.
pub(super) struct WithCurrentViews<M> {
    pub(super) handler: Box<dyn Dispatch<M>>,
    pub(super) views: Views,
    pub(super) node: Late<dyn Running>,
}

impl<M: Request> Dispatch<M> for WithCurrentViews<M> {
    fn start<'a>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        let node = match self.node.get() {
            Ok(node) if self.views.must_catch_up(&node.commands().node) => {
                node.commands().node.clone()
            }
            _ => return self.handler.start(message, envelope, slot, cx),
        };

        slot.start(cx, || async move {
            if let Err(fault) = Box::pin(self.views.catch_up(&node)).await {
                return Err(Failure::Fault(fault));
            }

            // This `async` block occupies `slot`, so the handler needs its own.
            let mut unstarted_call = Some((message, envelope));
            let mut handler_slot = pin!(Slot::new());
            let answer = poll_fn(|cx| match unstarted_call.take() {
                Some((message, envelope)) => {
                    self.handler.start(message, envelope, handler_slot.as_mut(), cx)
                }
                None => handler_slot.as_mut().poll(cx).expect("a pending call is in its slot"),
            });
            Reads::unwatched().scope(answer).await
        })
    }
}

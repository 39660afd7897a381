//! Makes one attempt of a [`LeaderCall`] at a peer: sends the request, and decides from the response whether the call
//! is answered, has failed, or needs another attempt.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::Leadership;
use catga_vocabulary::{Fault, NodeName, Outcome};
use futures_util::future::Either;

use super::{ForwardContext, Leader, LeaderCall, Resolution};
use crate::PeerError;
use crate::base::context::leadership_changed;
use crate::command::forward::{EncodedAnswer, ForwardResponse};

impl LeaderCall<'_> {
    /// Sends `request` to the leader `to`. Returns the answer, or `None` if the command must be tried again.
    ///
    /// # Errors
    /// The [`Resolution`] that ends the call: this node has applied the effect, or the command has failed.
    pub(crate) async fn send(
        &mut self,
        to: &NodeName,
        request: Bytes,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        let context = self.context;
        self.is_running = false;
        let pending = if self.send_alone {
            Either::Left(context.requests.send_alone(to, request, self.until))
        } else {
            Either::Right(context.requests.send(to, request, self.until))
        };

        match self.wait_for_response(to, pending).await? {
            Ok(bytes) => match self.handle_response(to, bytes) {
                Ok(answer) => return Ok(answer),
                Err(fault) => return Err(self.conclude(fault).await),
            },
            Err(PeerError::NotSent(why)) => {
                self.retry(
                    Outcome::NotExecuted,
                    format!("the request was not sent to {to}: {why}"),
                );
            }
            Err(PeerError::Unknown(why)) => {
                self.retry(Outcome::Unknown, format!("{to} did not answer: {why}"));
            }
            Err(PeerError::TimedOut) => {
                self.retry(Outcome::Unknown, format!("{to} did not answer in time"));
            }
        }
        Ok(None)
    }

    /// Waits for the `pending` response of the node `to`. Gives up at the deadline, or when another leader is elected:
    /// a leader that was cut off may never respond.
    ///
    /// # Errors
    /// [`Resolution::Applied`] if this node applies the effect before the response arrives.
    pub(super) async fn wait_for_response(
        &mut self,
        to: &NodeName,
        mut pending: impl Future<Output = Result<Bytes, PeerError>> + Unpin,
    ) -> Result<Result<Bytes, PeerError>, Resolution> {
        let context = self.context;
        let mut superseded = pin!(superseded(context, self.last_tried.clone()));
        let applied = &mut self.applied;
        let first_ready = poll_fn(|cx| {
            // The response is polled first: it carries the answer, which must otherwise be read from the journal.
            if let Poll::Ready(response) = pin!(&mut pending).poll(cx) {
                return Poll::Ready(Ok(response));
            }
            if let Poll::Ready(offset) = pin!(&mut *applied).poll(cx) {
                return Poll::Ready(Err(Resolution::Applied(offset)));
            }
            superseded.as_mut().poll(cx).map(|()| {
                let why = format!("another leader has replaced {to}");
                Ok(Err(PeerError::Unknown(why)))
            })
        });
        context.deadlines.by(self.until, first_ready).await.unwrap_or(Ok(Err(PeerError::TimedOut)))
    }

    /// Returns the answer in a response, or schedules a retry and returns `None`.
    ///
    /// # Errors
    /// The fault in the response, if the peer allows no retry.
    fn handle_response(
        &mut self,
        from: &NodeName,
        bytes: Bytes,
    ) -> Result<Option<EncodedAnswer>, Fault> {
        match ForwardResponse::decode(bytes) {
            Ok(ForwardResponse::Completed(answer)) => return Ok(Some(answer)),
            Ok(ForwardResponse::Failed { fault, retry: false }) => return Err(fault),
            Ok(ForwardResponse::Failed { fault, retry: true }) => {
                self.retry(fault.outcome(), format!("{from} failed: {}", fault.message()));
            }
            // The request was sent alone, not in a batch, so the peer should have waited for the command to finish. It
            // has not, so back off, or this would be a busy loop.
            Ok(ForwardResponse::Running) if self.send_alone => {
                let error = format!("{from} still runs it and did not wait for its end");
                self.retry(Outcome::Unknown, error);
            }
            Ok(ForwardResponse::Running) => {
                self.in_doubt = true;
                self.send_alone = true;
                self.is_running = true;
                self.last_error = format!("{from} still runs it");
                // No backoff: the next request only waits for the running command, and adds no work at the peer.
                self.retry_at = Duration::ZERO;
            }
            Ok(ForwardResponse::NotLeader { term, leader }) => self.redirected(from, term, leader),
            // After a response that makes no sense, the command may or may not have run.
            Ok(_) => {
                let error = format!("the response of {from} belongs to another request");
                self.retry(Outcome::Unknown, error);
            }
            Err(why) => {
                let error = format!("cannot decode the response of {from}: {why}");
                self.retry(Outcome::Unknown, error);
            }
        }
        Ok(None)
    }

    /// Schedules a retry after `from` has responded that it does not lead in `term`. Keeps the `leader` that the
    /// response names as a hint, unless this call already has a hint of the same or a later term.
    pub(super) fn redirected(&mut self, from: &NodeName, term: u64, leader: Option<NodeName>) {
        self.retry(Outcome::NotExecuted, format!("{from} does not lead in term {term}"));
        let is_newer = self.hint.as_ref().is_none_or(|hint| hint.term < term);
        if is_newer && let Some(node) = leader {
            self.hint = Some(Leader { term, node });
        }
    }
}

/// Resolves once this node knows a newer leader than `called`, which was the leader at the time of the request.
///
/// Another node in the same term also counts as newer, because a candidate can still replace the first elected leader
/// of a term.
async fn superseded(context: ForwardContext<'_>, called: Option<Leader>) {
    loop {
        // Read the counter before the leader, so that a change between the two reads ends the wait below.
        let changes = context.journal.leadership_changes().get();
        let Leadership { term, leader, .. } = context.journal.leadership();
        let is_newer = |node: &NodeName| {
            called.as_ref().is_none_or(|called| {
                term > called.term || (term == called.term && *node != called.node)
            })
        };
        if leader.as_ref().is_some_and(is_newer) {
            return;
        }
        leadership_changed(context.journal, changes).await;
    }
}

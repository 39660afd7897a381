//! Chooses the node for the next attempt of a [`LeaderCall`], or ends the call if no attempt is needed or possible.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use catga_journal::{Leadership, Role};
use catga_vocabulary::{Fault, FaultCode, NodeName, Offset};

use super::{Leader, LeaderCall, Resolution};
use crate::base::context::leadership_changed;

/// The node at which to try a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// This node leads.
    Local,
    /// The named peer leads, as far as this node knows.
    Remote(NodeName),
}

impl LeaderCall<'_> {
    /// Waits until a leader is known, and returns it. If the last attempt failed under the same leader, this also waits
    /// for the end of the backoff.
    ///
    /// # Errors
    /// The [`Resolution`] that ends the call: this node has applied the effect, or the command has failed.
    pub(crate) async fn next_target(&mut self) -> Result<Target, Resolution> {
        loop {
            // End the call if an earlier attempt was recorded, even though its response has not arrived.
            if let Some(offset) = self.applied_offset().await {
                return Err(Resolution::Applied(offset));
            }
            // Give up if the journal has stopped for good, since this node will then learn of no leader and no effect.
            if let Some(fault) = self.context.journal.failure() {
                return Err(self.conclude(fault).await);
            }
            // Fail early while the log rejects commits. But keep waiting if an earlier attempt may have been recorded,
            // since its outcome may still become known.
            if !self.in_doubt
                && let Some(why) = self.context.journal.unavailable()
            {
                return Err(self.conclude(Fault::new(FaultCode::LogUnavailable, why)).await);
            }
            let now = self.context.host.now();
            if now >= self.until {
                return Err(self.conclude(self.deadline_passed()).await);
            }

            // Read the counter before the leader, so that a change between the two reads ends the wait below.
            let changes = self.context.journal.leadership_changes().get();
            let wait_until = match self.latest_leader() {
                None => self.until,
                // A new leader is tried at once: the failures under the previous leader say nothing about this one.
                Some(leader) if self.last_tried.as_ref() != Some(&leader) => {
                    self.failures = 0;
                    return Ok(self.select(leader));
                }
                Some(leader) if self.retry_at <= now => return Ok(self.select(leader)),
                Some(_) => self.retry_at.min(self.until),
            };
            self.wait_for_change(changes, wait_until).await?;
        }
    }

    /// The leader according to the local journal, or according to `hint`, which a peer has named in a `NotLeader`
    /// response. The hint wins if it is from a later term, or if it is from the same term and the journal knows no
    /// leader.
    fn latest_leader(&self) -> Option<Leader> {
        let Leadership { term, role, leader } = self.context.journal.leadership();
        let this_node = self.context.node;
        if role == Role::Leader {
            return Some(Leader { term, node: this_node.clone() });
        }

        let known = leader.map(|node| Leader { term, node });
        let latest = match self.hint.clone() {
            Some(hint) if hint.term > term || (hint.term == term && known.is_none()) => Some(hint),
            _ => known,
        };
        // This node counts as the leader only once its journal reports that role, whatever a peer says.
        latest.filter(|leader| leader.node != *this_node)
    }

    /// Makes `leader` the target of the next attempt.
    fn select(&mut self, leader: Leader) -> Target {
        let target = if leader.node == *self.context.node {
            Target::Local
        } else {
            Target::Remote(leader.node.clone())
        };
        self.last_tried = Some(leader);
        target
    }

    /// Waits until the counter of leadership changes passes `changes`, or until the time `until`.
    ///
    /// # Errors
    /// [`Resolution::Applied`] if this node applies the effect meanwhile.
    async fn wait_for_change(
        &mut self,
        changes: Offset,
        until: Duration,
    ) -> Result<(), Resolution> {
        let context = self.context;
        let applied = &mut self.applied;
        let mut changed = pin!(leadership_changed(context.journal, changes));
        let applied_or_changed = poll_fn(|cx| {
            if let Poll::Ready(offset) = pin!(&mut *applied).poll(cx) {
                return Poll::Ready(Err(Resolution::Applied(offset)));
            }
            changed.as_mut().poll(cx).map(Ok)
        });
        context.deadlines.by(until, applied_or_changed).await.unwrap_or(Ok(()))
    }

    #[cold]
    fn deadline_passed(&self) -> Fault {
        if self.in_doubt {
            let message = format!(
                "the deadline passed while it was unknown whether the command was executed ({}); \
                 retry it with the same id or key (`Idempotency-Key` over HTTP)",
                self.last_error
            );
            return Fault::new(FaultCode::DeadlineInDoubt, message);
        }
        let message = format!(
            "the deadline passed before a leader accepted the command ({}); it was not executed",
            self.last_error
        );
        Fault::new(FaultCode::DeadlineBeforeStart, message)
    }
}

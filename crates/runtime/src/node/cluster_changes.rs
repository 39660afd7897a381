use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt};

use crate::base::context::leadership_changed;
use crate::base::race::unless;
use crate::{ClusterStatus, Node};

/// The status of the cluster now, and after each change of its leadership; from
/// [`ClusterView::changes`](crate::ClusterView::changes). It keeps the node running.
#[must_use = "a stream does nothing unless it is read"]
pub struct ClusterChanges(Pin<Box<dyn Stream<Item = ClusterStatus> + Send>>);

impl ClusterChanges {
    pub(crate) fn new(node: Node) -> Self {
        let next = async |(node, last): (Node, Option<ClusterStatus>)| {
            let status = next_status(&node, last.as_ref()).await?;
            Some((status.clone(), (node, Some(status))))
        };
        Self(Box::pin(unfold((node, None), next).fuse()))
    }

    /// The next status. A slow reader gets only the latest. It is none once the node drains or has failed.
    ///
    /// # Cancel safety
    /// Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<ClusterStatus> {
        self.0.next().await
    }
}

async fn next_status(node: &Node, last: Option<&ClusterStatus>) -> Option<ClusterStatus> {
    let journal = &*node.0.context.journal;
    let changed = async {
        loop {
            let changes = journal.leadership_changes().get();
            let now = node.cluster().status();
            let is_same = |last: &ClusterStatus| {
                (last.term, &last.leader, last.state) == (now.term, &now.leader, now.state)
            };
            if !last.is_some_and(is_same) {
                return now;
            }
            leadership_changed(journal, changes).await;
        }
    };
    unless(unless(node.0.jobs.scheduler.draining(), node.failed()), changed).await
}

impl Stream for ClusterChanges {
    type Item = ClusterStatus;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ClusterStatus>> {
        self.0.poll_next_unpin(cx)
    }
}

catga_core::format_by!(Debug for ClusterChanges, |_, f| f.write_str("ClusterChanges"));

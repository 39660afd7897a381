//! Detects members that have lost durable entries: their disk was restored from a copy, or did not sync.
//!
//! Raft assumes that this never happens. While the leader has the entries, it replicates them again. If a majority
//! has lost committed entries, the nodes that know them as committed must stop.
//!
//! A node also makes this check before it takes a leader's snapshot. It cannot if that leader has purged over 32 later
//! terms, or has itself got those entries in a snapshot.

use catga_vocabulary::{Fault, FaultCode};
use openraft::async_runtime::WatchReceiver;

use crate::wire::AppendOutcome;
use crate::{LogId, Raft, Vote};

/// The last entry that one follower has acknowledged to one leader.
#[derive(Debug, Default)]
pub(crate) struct FollowerAck(Option<(Vote, LogId)>);

impl FollowerAck {
    /// Records the `answer` to an append of the entries after `prev`, up to `last`. True if it
    /// shows that the follower lacks an entry that it has acknowledged.
    pub(crate) fn is_contradicted_by(
        &mut self,
        answer: &AppendOutcome,
        leader: Vote,
        (prev, last): (Option<LogId>, Option<LogId>),
    ) -> bool {
        match answer {
            AppendOutcome::Stored { .. } => self.0 = last.map(|last| (leader, last)),
            AppendOutcome::Conflict { .. } => {
                return self.0.take().is_some_and(|(to, has)| to == leader && prev <= Some(has));
            }
            _ => {}
        }
        false
    }
}

/// Checks that the leader's log agrees with the entries that this node has applied, or has `stored` as committed.
/// Otherwise openraft would replace them, and with them perhaps the last copy of a command.
///
/// # Errors
/// When `ids`, which are in the log of `leader`, prove that it has other entries.
pub(crate) fn check_leader(
    raft: &Raft,
    stored: Option<LogId>,
    leader: &Vote,
    mut ids: impl Iterator<Item = LogId>,
) -> Result<(), Fault> {
    let applied = raft.data_metrics().borrow_watched().last_applied;
    let Some(committed) = applied.max(stored) else { return Ok(()) };
    let Some(other) = ids.find(|id| contradicts(id, &committed)) else { return Ok(()) };
    // A deposed leader may lack committed entries. openraft rejects its request.
    if leader.leader_id < raft.server_metrics().borrow_watched().vote.leader_id {
        return Ok(());
    }
    let message = format!(
        "the cluster has lost committed entries: this node has committed entry {} of term {}, and the leader has entry \
         {} of term {}. The data of other members was restored from a copy, or their disks do not sync. Keep this data \
         directory, since it may have the only copy of acknowledged commands. Stop all members first. Then save those commands with \
         `backup --stopped DIR --into NEW`, and restore that backup, or send them again and replace the node",
        committed.index, committed.leader_id.term, other.index, other.leader_id.term
    );
    Err(Fault::new(FaultCode::Unreadable, message))
}

/// True if no log can have both entries: an index has one entry, and terms never decrease.
fn contradicts(id: &LogId, committed: &LogId) -> bool {
    let is_newer_before = id.index <= committed.index && id > committed;
    let is_older_behind = id.index >= committed.index && id < committed;
    is_newer_before || is_older_behind
}

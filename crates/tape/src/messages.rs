//! The messages to the driver and to the apply thread.

use std::time::Duration;

use catga_journal::{Delivered, Leadership, LogIndex, LogSnapshot, PendingSnapshot};
use catga_vocabulary::Fault;
use tokio::sync::oneshot;

use crate::chain::ClaimReason;
use crate::format::bookmark::Bookmark;
use crate::pipeline::{AppendReply, PendingAppend, PendingRead};

/// A message to the driver.
#[derive(Debug)]
pub(crate) enum DriverMessage {
    Append(PendingAppend),
    Read(PendingRead),
    /// Writes a record as a sign of life, unless one is on its way.
    Barrier,
    Claim(Claim),
    /// Pauses building records until this time or the next claim, so that another node can write. Replies with the
    /// last place once all of this node's records have counted.
    PauseWrites(Duration, oneshot::Sender<u64>),
    /// Compares the tape with the window again, for this reason.
    Recheck(&'static str),
    /// The apply thread has room again.
    Wake,
    Fail(Fault),
    Stop,
}

/// The decision to claim the leadership.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) reason: ClaimReason,
    /// The term to end. A later one cancels the claim.
    pub(crate) term: u64,
    /// The last counted record. A newer one shows that the leader is alive, and cancels the claim.
    pub(crate) last_counted: Option<u64>,
    /// The place up to which the node reads first.
    pub(crate) end: u64,
    /// Dropped when the attempt is over.
    pub(crate) _done: oneshot::Sender<()>,
}

/// A message to the apply thread.
#[derive(Debug)]
pub(crate) enum ApplyMessage {
    Apply(Box<ApplyBatch>),
    /// Published here, so that a leader has applied the entries of all earlier terms.
    Leadership(Leadership),
    Ready,
    /// The reply has the bookmark for a peer that installs the snapshot.
    Snapshot(oneshot::Sender<Result<(PendingSnapshot, Bookmark), Fault>>),
    Install(Box<(LogSnapshot, Bookmark)>, oneshot::Sender<()>),
    Stop(Option<Fault>),
}

/// The records that the driver has read in one turn.
#[derive(Debug, Default)]
pub(crate) struct ApplyBatch {
    pub(crate) entries: Vec<Delivered>,
    pub(crate) replies: Vec<(AppendReply, LogIndex)>,
    /// The last place that was read.
    pub(crate) place: u64,
    /// The bookmark at the last entry.
    pub(crate) at_entry: Option<Bookmark>,
    /// The bookmark at `place`.
    pub(crate) latest: Option<Bookmark>,
    /// The bytes that this batch adds to the backlog.
    pub(crate) bytes: usize,
    pub(crate) is_due: bool,
    pub(crate) has_counted: bool,
}

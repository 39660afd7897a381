//! Backs up the data directory of a stopped node, and leaves that directory unchanged.
//!
//! A replica opens the last checkpoint, applies the rest of the log, and writes one more checkpoint for the backup. It
//! does so on [`ScratchFiles`], so the directory may be read-only, and no other disk is needed. The memory holds the
//! last segment of the history, and what the log adds to it.
//!
//! The backup ends at the last entry of the log, so that two survivors are compared as in an election.

use std::future::ready;
use std::path::Path;
use std::sync::Arc;

use catga_host::{BoxFuture, Files, Host};
use catga_vocabulary::{Fault, FaultCode, NodeName, Offset, Position};

use super::{DiskOptions, Replica, ReplicaApplier, ReplicaOptions};
use crate::storage::scratch_files::ScratchFiles;
use crate::storage::view_files::attach_views;
use crate::{
    Ancestry, Applier, Backup, BackupError, Backups, Delivered, ErasedPeople, Journal, LogIndex,
    LogLimits, MemoryLog, RestorePoint,
};

/// What the backup of a stopped node has found and done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoppedBackup {
    /// The backup to restore: the added backup, or else the stored backup that is ahead of the node.
    pub backup: Backup,
    /// False if no backup was added, since it would have hidden a backup that is ahead of the node.
    pub is_added: bool,
    /// The number of the newest backup of this journal, if that was ahead of the node.
    pub ahead: Option<u64>,
    /// The newest backup before this call, of any journal.
    pub newest_before: Option<Backup>,
    /// The number of the newest backup of this journal, if the node has other effects at its offsets. One of the two
    /// has then continued an older copy of the data, and each has commands that the other lacks.
    pub diverging: Option<u64>,
    /// The name of the node.
    pub node: NodeName,
    /// The last entry that the node has. Of two nodes of one journal, the one with the greater entry is ahead.
    pub last_entry: LogIndex,
    /// The position of the node after that entry.
    pub position: Position,
    /// True if the node's log is on servers, so that its directory has only a checkpoint.
    pub is_on_servers: bool,
}

/// The data directory of a stopped node, which the caller has locked.
#[doc(hidden)]
#[derive(Debug)]
pub struct StoppedNode<'a> {
    /// The data directory.
    pub dir: &'a Path,
    /// The name of the node.
    pub name: NodeName,
    /// The incarnation of its journal.
    pub incarnation: u64,
    /// The files of its replica.
    pub disk: DiskOptions,
    /// Where its log is.
    pub log: StoppedLog<'a>,
}

/// The log of a stopped node.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum StoppedLog<'a> {
    /// It is in the data directory.
    Own(&'a dyn LogFiles),
    /// It is on servers.
    OnServers {
        /// The node has stopped because the servers lost entries. Later backups then continue another history than
        /// that of the node, and do not replace its backup.
        has_lost_entries: bool,
    },
}

/// Reads the log in the data directory of a stopped node.
#[doc(hidden)]
pub trait LogFiles: std::fmt::Debug + Sync {
    /// All of the log after the entry `checkpoint`. Changes of `files` do not reach the directory.
    ///
    /// # Errors
    /// When the log is corrupt, or begins after entries that the checkpoint lacks.
    fn read_after(
        &self,
        host: &Arc<dyn Host>,
        files: &Arc<dyn Files>,
        checkpoint: Option<LogIndex>,
    ) -> Result<LogTail, Fault>;
}

/// The part of a log after a checkpoint.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct LogTail {
    /// The entries for the applier.
    pub entries: Vec<Delivered>,
    /// The last entry, which may be an internal one, such as the first entry of a leader.
    pub last: Option<LogIndex>,
}

impl<'a> StoppedNode<'a> {
    /// Adds all that the node has to `into`, with its views and erasures, unless a backup there is ahead of it. Blocks.
    ///
    /// # Errors
    /// When the journal is empty or corrupt, or the backup cannot be written.
    ///
    /// # Cancel safety
    /// Dropping the future may leave files that the next backup reuses.
    pub fn back_up(
        self,
        host: &'a Arc<dyn Host>,
        into: Backups,
    ) -> BoxFuture<'a, Result<StoppedBackup, Fault>> {
        Box::pin(async move {
            let scratch: Arc<dyn Files> = Arc::new(ScratchFiles::over(self.disk.files.clone()));
            let mut disk = self.disk.clone();
            disk.files = Arc::clone(&scratch);
            disk.is_scratch = true;
            let options = ReplicaOptions::new(self.name.clone());
            let options = options.with_incarnation(self.incarnation).with_disk(disk);
            let name = self.name.clone();
            let open_log = move |applier: ReplicaApplier| {
                ready(Ok(MemoryLog::open(name, applier, LogLimits::default())))
            };
            let replica = Replica::open(Arc::clone(host), options, open_log).await?;
            let made = async {
                let last_entry = self.apply_log(host, &scratch, &replica).await?;
                let last_entry = last_entry.ok_or_else(|| failed(BackupError::Nothing))?;
                let made = Box::pin(self.add(&host.files(), &replica, last_entry, into)).await;
                made.map_err(failed)
            };
            let made: Result<StoppedBackup, Fault> = made.await;
            replica.shutdown().await;
            made
        })
    }

    /// Brings the checkpoint of `replica` to the end of the log. Returns its last entry; none for an empty journal.
    ///
    /// A follower learns only from the leader's next message that an entry is committed, so its last entries may be
    /// acknowledged ones. The others belong to commands whose callers know no outcome, and these may count.
    async fn apply_log(
        &self,
        host: &Arc<dyn Host>,
        scratch: &Arc<dyn Files>,
        replica: &Replica<MemoryLog>,
    ) -> Result<Option<LogIndex>, Fault> {
        let mut applier = ReplicaApplier::new(Arc::clone(&replica.shared));
        let checkpoint = applier.applied();
        let StoppedLog::Own(log) = self.log else { return Ok(checkpoint) };
        let LogTail { entries, last } = log.read_after(host, scratch, checkpoint)?;
        applier.apply(&entries)?;
        drop(entries);
        if applier.applied().is_none() || last <= checkpoint {
            return Ok(checkpoint);
        }
        // The backup ends at the last entry of any kind. By that entry, Raft decides which of two logs is ahead.
        replica.shared.write()?.index = last;
        let snapshot = applier.snapshot()?;
        snapshot.build().await?;
        Ok(last)
    }

    async fn add(
        &self,
        files: &Arc<dyn Files>,
        replica: &Replica<MemoryLog>,
        last_entry: LogIndex,
        mut into: Backups,
    ) -> Result<StoppedBackup, BackupError> {
        let offset = replica.applied().get();
        let mut position = Position { incarnation: self.incarnation, partition: 0, offset };
        let pending = RestorePoint::read(&**files, self.dir)?;
        let ancestry = Ancestry::read(replica).await.ok();
        let family = ancestry.map(|ancestry| ancestry.with_pending(pending).family());
        // After a disaster, each older backup may be needed.
        into = into.of_family(family).keeping_all_by_default();
        if let Some(point) = pending {
            // A restored node that has never started still has the journal of its backup.
            if (point.to, point.upto) == (self.incarnation, offset.0) {
                position.incarnation = point.from;
            }
            into = into.with_restore_point(point);
        }
        // Not by offsets: a deposed leader may have more effects than its successor, and lack acknowledged ones.
        let ahead = into.ahead_of(files, position.incarnation, last_entry)?;
        let newest_before = into.newest(files)?;
        let own_before = match &newest_before {
            Some(_) => into.newest_of(files, position.incarnation)?,
            None => None,
        };
        let diverging = own_before.filter(|backup| ahead.is_none() && diverges(replica, backup));
        let ahead_number = ahead.as_ref().map(|backup| backup.number);
        let has_own_history = matches!(self.log, StoppedLog::OnServers { has_lost_entries: true });
        let (backup, is_added) = match ahead {
            Some(backup) if !has_own_history => (backup, false),
            _ => {
                let into = self.with_erasures(files, replica, into).await?;
                let into = self.with_views(&**files, replica, into)?;
                (replica.backup(into, offset).await?, true)
            }
        };
        Ok(StoppedBackup {
            backup,
            is_added,
            ahead: ahead_number,
            newest_before,
            diverging: diverging.map(|backup| backup.number),
            node: self.name.clone(),
            last_entry,
            position,
            is_on_servers: matches!(self.log, StoppedLog::OnServers { .. }),
        })
    }

    async fn with_erasures(
        &self,
        files: &Arc<dyn Files>,
        replica: &Replica<MemoryLog>,
        into: Backups,
    ) -> Result<Backups, BackupError> {
        let mut erased = into.erased_updated(files, replica).await?;
        // A restored node records these erasures only at its first start.
        let pending = ErasedPeople::read(&**files, self.dir)?;
        erased.add_all(&pending);
        if erased.ids().next().is_none() {
            return Ok(into);
        }
        Ok(into.with_erased(erased))
    }

    fn with_views(
        &self,
        files: &dyn Files,
        replica: &Replica<MemoryLog>,
        into: Backups,
    ) -> Result<Backups, BackupError> {
        // Until an event is forgotten, a restored node can rebuild each view.
        if replica.forgotten_upto() == Offset::ZERO {
            return Ok(into);
        }
        Ok(attach_views(into, files, self.dir, self.incarnation)?)
    }
}

/// True if `replica` lacks the last effect of `backup`. A history that cannot be read prevents no backup.
fn diverges(replica: &Replica<MemoryLog>, backup: &Backup) -> bool {
    let end = backup.position.offset;
    if replica.applied().get() < end {
        return true;
    }
    backup.stamp.is_some() && replica.stamp(end).is_ok_and(|stamp| stamp != backup.stamp)
}

fn failed(error: BackupError) -> Fault {
    Fault::new(FaultCode::BackupFailed, error.to_string())
}

//! Owns the checkpoints that a store keeps beside its tape. Each is a backup with a bookmark.
//!
//! The leader's [`keeper`] reads a new one back, and then removes the records and the checkpoints that it replaces. A
//! starting node [loads](load) one. `docs/internals/tape.md` has the rules.

pub(crate) mod keeper;
pub(crate) mod load;

use std::io::ErrorKind;
use std::sync::Arc;

use catga_host::{Files, timeout};
use catga_journal::segment::SegmentError;
use catga_journal::{Backup, BackupError, Backups, Objects};
use catga_vocabulary::Fault;
use futures_util::StreamExt;

use crate::format::bookmark::Bookmark;
use crate::format::record::Record;
use crate::shared::TapeShared;
use crate::tasks::on_thread;
use crate::{CheckpointTable, Ends, StoreError};

/// How many void records may follow a bookmark before the record that continues it.
const VOID_RECORDS_MAX: u64 = 1024;

/// The checkpoints of the current incarnation.
#[derive(Clone, Debug)]
struct Checkpoints {
    table: Arc<dyn CheckpointTable>,
    /// The same table.
    backups: Backups,
    files: Arc<dyn Files>,
}

/// A checkpoint whose manifest is in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Checkpoint {
    backup: Backup,
    bookmark: Bookmark,
}

impl Checkpoints {
    /// None if the store keeps no checkpoints.
    fn of(shared: &TapeShared) -> Option<Self> {
        let incarnation = shared.genesis().incarnation;
        let table = shared.store.checkpoint_table(incarnation)?;
        let objects = Arc::clone(&table) as Arc<dyn Objects>;
        let backups = Backups::new(format!("checkpoint_{incarnation:x}")).in_objects(objects);
        Some(Self { table, backups, files: shared.host.files() })
    }

    /// The checkpoints, newest first. Blocks.
    fn list(&self) -> Result<Vec<Checkpoint>, StoreError> {
        let mut checkpoints = Vec::new();
        for (backup, bookmark) in self.backups.with_bookmarks(&self.files).map_err(store_error)? {
            if let Some(bookmark) = bookmark.and_then(Bookmark::decode) {
                checkpoints.push(Checkpoint { backup, bookmark });
            }
        }
        Ok(checkpoints)
    }
}

impl Checkpoint {
    /// The last place that it covers.
    fn place(&self) -> u64 {
        self.bookmark.cursor.at.place
    }

    /// True if a tape with these `ends` has all places after the checkpoint.
    fn is_within(&self, ends: Ends) -> bool {
        ends.first <= self.place() + 1 && self.place() <= ends.last
    }

    /// True if the tape has all places after the checkpoint, and the same history before them. After a failover, a
    /// leader may have stored a checkpoint with entries that the tape has lost.
    async fn is_continued(&self, shared: &TapeShared) -> Result<bool, StoreError> {
        let ends = shared.tape().ends().await?;
        if !self.is_within(ends) {
            return Ok(false);
        }
        let last_counted = self.bookmark.cursor.last_counted;
        let from = self.place().max(ends.first);
        let within = 4 * shared.options.timing.answer_timeout;
        let mut records = shared.tape().read(from - 1);
        for place in from..=ends.last.min(from + VOID_RECORDS_MAX) {
            let Ok(Some(next)) = timeout(&*shared.host, within, records.next()).await else {
                let why = format!("{} does not return place {place}", shared.store);
                return Err(StoreError::Unavailable(why));
            };
            // The place is missing if the leader has just cut the tape for a newer checkpoint.
            let (_, bytes) = next.map_err(|error| StoreError::Unavailable(error.to_string()))?;
            let Ok(Record { hash, header, .. }) = Record::decode(bytes) else { return Ok(false) };
            if hash == last_counted || header.is_some_and(|header| header.after == last_counted) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// True if the store has a checkpoint of the records below the place `first`.
pub(crate) async fn covers_cut(shared: &TapeShared, first: u64) -> Result<bool, Fault> {
    let Some(checkpoints) = Checkpoints::of(shared) else { return Ok(false) };
    let search = async move {
        let all = checkpoints.list()?;
        Ok::<_, Fault>(all.iter().any(|checkpoint| first <= checkpoint.place() + 1))
    };
    on_thread(&*shared.host, "stored-checkpoint", search).await
}

/// Keeps an outage of the server apart from the errors that a repetition does not end.
fn store_error(error: BackupError) -> StoreError {
    let why = format!("cannot use the checkpoint in the database: {error}");
    match error {
        BackupError::File(SegmentError::Io { source, .. })
            if source.kind() == ErrorKind::NotConnected =>
        {
            StoreError::Unavailable(why)
        }
        _ => StoreError::Unusable(why),
    }
}

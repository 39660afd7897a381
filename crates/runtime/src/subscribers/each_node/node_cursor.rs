use std::mem;
use std::sync::Arc;

use catga_core::{Offset, RecordedEvent};
use catga_journal::Journal;
use catga_journal::segment::SegmentError;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};

use super::cursor_store::{CursorFile, CursorKey, CursorStore};
use crate::base::named_files::{ReadError, WriteError, may_pass};
use crate::base::stamp::{has_history, stamp};
use crate::subscribers::cursors::cursor::{Cursor, ProcessedRange};
use crate::subscribers::renames::former_names::FormerNames;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::read::subscription::node_cursor";

/// The maximum number of effects without a matching event before the cursor is written. The next start rereads them.
const SKIPPED_MAX: u64 = 65_536;

/// The cursor of a subscriber with `each = "node"`, in memory and in its file.
#[derive(Debug)]
pub(crate) struct NodeCursor {
    store: CursorStore,
    journal: Arc<dyn Journal>,
    pub(crate) key: CursorKey,
    /// True if the start has found no usable file.
    is_new: bool,
    current: Mutex<CursorState>,
    file: AsyncMutex<FileState>,
    /// Wakes the task that writes the cursors.
    moved: Arc<Notify>,
}

#[derive(Debug)]
struct CursorState {
    /// None while the file is unreadable. It is not replaced before the subscriber is resumed.
    cursor: Option<Cursor>,
    /// The cursor's offset when the writer was last notified.
    notified: Offset,
    /// Why the file cannot be read or written.
    error: Option<String>,
    /// True if a handover has set the cursor, until the subscriber continues there.
    is_inherited: bool,
    former_names: FormerNames,
}

#[derive(Debug, Default)]
struct FileState {
    /// None until the file is created.
    file: Option<CursorFile>,
    written: Option<Cursor>,
    synced: Option<Cursor>,
}

impl NodeCursor {
    /// Reads the cursor, or creates its file with `beginning`. Blocks.
    ///
    /// # Errors
    /// When a file may be intact and cannot be read.
    pub(crate) async fn open(
        store: CursorStore,
        journal: Arc<dyn Journal>,
        key: CursorKey,
        beginning: Cursor,
        moved: Arc<Notify>,
    ) -> Result<Self, SegmentError> {
        let subscriber = key.subscriber;
        let offset = beginning.upto;
        let mut error = None;
        let mut state = FileState::default();
        let mut is_new = true;
        let cursor = match store.open(key).await {
            Ok(Some((file, cursor))) if !has_history(&*journal, cursor.upto, file.stamp).await => {
                let why = "the journal has lost effects that were delivered, so the cursor would skip others";
                error = Some(format!("{}: {why}", store.path(key).display()));
                None
            }
            Ok(Some((file, cursor))) => {
                tracing::info!(target: LOG_TARGET, subscriber, offset = %cursor.upto, "the subscriber continues after its cursor");
                is_new = false;
                // Otherwise the file is created again: its name may not be durable, and no sync makes up for a failed one.
                if store.began(key)?.is_some() {
                    state =
                        FileState { file: Some(file), written: Some(cursor), synced: Some(cursor) };
                }
                Some(cursor)
            }
            Ok(None) if store.began(key)?.is_some() => {
                error = Some(format!(
                    "{} is missing; if it was handed over, hand the successor back",
                    store.path(key).display()
                ));
                None
            }
            Ok(None) => {
                tracing::info!(target: LOG_TARGET, subscriber, %offset, "the subscriber is new on this node");
                Some(beginning)
            }
            Err(error @ ReadError::OtherIncarnation(_)) => {
                tracing::warn!(target: LOG_TARGET, subscriber, %offset, %error, "the subscriber starts again: its cursor is not used");
                Some(beginning)
            }
            // A node starts on a full disk.
            Err(ReadError::File(why)) if may_pass(&why) && !why.is_full() => return Err(why),
            Err(why) => {
                error = Some(format!("{}: {why}", store.path(key).display()));
                None
            }
        };
        let current = CursorState {
            cursor,
            notified: cursor.unwrap_or_default().upto,
            error,
            is_inherited: false,
            former_names: store.former_names(subscriber, key.incarnation)?,
        };
        let began = cursor.filter(|_| is_new).unwrap_or_default().upto;
        let current = Mutex::new(current);
        let file = AsyncMutex::new(state);
        let this = Self { store, journal, key, is_new, current, file, moved };
        if this.save(true).await
            && let Err(error) = this.store.remember(key, began).await
        {
            tracing::warn!(target: LOG_TARGET, subscriber, %error, "cannot note that the subscriber has a cursor; the next start tries again");
        }
        Ok(this)
    }

    /// # Errors
    /// Why the cursor cannot be read.
    pub(crate) fn get(&self) -> Result<Cursor, String> {
        let current = self.current.lock();
        current.cursor.ok_or_else(|| current.error.clone().unwrap_or_default())
    }

    /// The cursor with which the next start begins; none if it is not on disk.
    ///
    /// It is written again if it is before the offset up to which events are `to_forget`. Otherwise the next start could
    /// not tell whether the subscriber has missed them.
    pub(crate) async fn synced(&self, to_forget: Offset) -> Option<Cursor> {
        let synced = self.file.lock().await.synced;
        if synced.is_some_and(|it| it.upto < to_forget) {
            self.moved.notify_one();
        }
        synced
    }

    /// Moves the cursor past a processed event, and never back. False if a handover has set it meanwhile.
    pub(crate) fn advance(&self, cursor: Cursor) -> bool {
        let mut current = self.current.lock();
        if current.is_inherited {
            return false;
        }
        (current.cursor, current.notified) = (current.cursor.max(Some(cursor)), cursor.upto);
        drop(current);
        self.moved.notify_one();
        true
    }

    /// Sets the cursor to that of `predecessor`, whose name stays in the keys of the events that only it may have
    /// attempted. Blocks.
    pub(crate) async fn inherit(
        &self,
        predecessor: &str,
        cursor: Cursor,
    ) -> Result<(), WriteError> {
        let until = match self.get() {
            Ok(_) => self.store.began(self.key)?.unwrap_or_default(),
            // It has paused since a rollback.
            Err(_) => self.journal.applied().get(),
        };
        let mut names = self.current.lock().former_names.clone();
        names.append(self.store.former_names(predecessor, self.key.incarnation)?);
        names.add(predecessor, ProcessedRange { after: cursor.upto, end: Cursor::at(until) });
        self.store.write_former_names(self.key, &names).await?;
        let mut current = self.current.lock();
        (current.cursor, current.notified) = (Some(cursor), cursor.upto);
        (current.is_inherited, current.former_names) = (true, names);
        Ok(())
    }

    /// None unless a handover has brought `event`.
    pub(super) fn former_name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        self.current.lock().former_names.name_of(event)
    }

    /// The cursor that a handover has set since the last call.
    pub(super) fn take_inherited(&self) -> Option<Cursor> {
        let mut current = self.current.lock();
        mem::take(&mut current.is_inherited).then_some(current.cursor).flatten()
    }

    /// Moves the cursor past effects without a matching event. Such moves are written less often.
    pub(super) fn skip_to(&self, upto: Offset) {
        let mut current = self.current.lock();
        if current.is_inherited {
            return;
        }
        current.cursor = current.cursor.max(Some(Cursor::at(upto)));
        if upto.0.saturating_sub(current.notified.0) >= SKIPPED_MAX {
            current.notified = upto;
            drop(current);
            self.moved.notify_one();
        }
    }

    /// Why the subscriber has no file yet, so that the next start would take it for new again.
    pub(super) async fn creation_error(&self) -> Option<String> {
        let has_file = self.file.lock().await.file.is_some();
        let current = self.current.lock();
        current.error.clone().filter(|_| current.cursor.is_some() && self.is_new && !has_file)
    }

    /// Why the file cannot be written, while the subscriber continues.
    pub(crate) fn warning(&self) -> Option<Finding> {
        let current = self.current.lock();
        let (Some(_), Some(error)) = (current.cursor, &current.error) else { return None };
        let message = format!(
            "cannot write the cursor of subscriber `{}`, so that after the next start it may get \
             events again or miss some: {error}",
            self.key.subscriber
        );
        Some(FindingCode::CursorUnwritten.finding(message).with("subscriber", self.key.subscriber))
    }

    /// Writes the cursor if it has moved, and syncs it if `syncs`. Returns true if it is durable. Blocks.
    pub(crate) async fn save(&self, syncs: bool) -> bool {
        let Some(cursor) = self.current.lock().cursor else { return true };
        let mut state = self.file.lock().await;
        if state.synced == Some(cursor) {
            return true;
        }
        // Creating the file is retried only with each sync.
        if state.file.is_none() && !syncs {
            return false;
        }
        // Sync the journal even before an unsynced write of the cursor, which may reach the disk at any time.
        let saved = match self.journal.sync_applied().await {
            Ok(()) => {
                let stamped = (cursor, stamp(&*self.journal, cursor.upto).await);
                state.save(&self.store, self.key, stamped, syncs).await
            }
            Err(fault) => Err(fault.to_string()),
        };
        let error = saved.as_ref().err().cloned();
        let former = mem::replace(&mut self.current.lock().error, error.clone());
        let subscriber = self.key.subscriber;
        match (error, former) {
            (Some(error), None) => tracing::warn!(target: LOG_TARGET,
                subscriber,
                error,
                "cannot write the cursor; deliveries continue, and the write is retried each second"
            ),
            (None, Some(_)) => {
                tracing::info!(target: LOG_TARGET, subscriber, "the cursor is written again")
            }
            _ => {}
        }
        saved.unwrap_or(false)
    }
}

impl FileState {
    async fn save(
        &mut self,
        store: &CursorStore,
        key: CursorKey,
        (cursor, stamp): (Cursor, Option<u64>),
        syncs: bool,
    ) -> Result<bool, String> {
        let Some(file) = &mut self.file else {
            let file = store.create(key, cursor, stamp).await.map_err(|error| error.to_string())?;
            *self = Self { file: Some(file), written: Some(cursor), synced: Some(cursor) };
            return Ok(true);
        };
        if self.written != Some(cursor) {
            file.write(cursor, stamp).map_err(|error| error.to_string())?;
            self.written = Some(cursor);
        }
        if syncs {
            // After a failed sync the cursor must be written again.
            let written = self.written.take();
            file.sync().await.map_err(|error| error.to_string())?;
            (self.written, self.synced) = (written, written);
        }
        Ok(syncs)
    }
}

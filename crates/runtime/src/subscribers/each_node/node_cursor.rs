//! The cursor of one subscriber with `each = "node"`: its position in memory, and the state of its file.
//!
//! Deliveries move the cursor in memory, and a [background thread](super::node_cursors) saves it. If the file cannot be
//! written, deliveries continue, and the health has a finding. An operator can also replace the cursor with that of
//! another subscriber, as after a rename.
//!
//! When the node starts, the file decides where the subscriber begins. A second file, the *marker*, shows whether the
//! subscriber has had a cursor on this node before.
//!
//! | the start finds                                    | the subscriber                            |
//! |----------------------------------------------------|-------------------------------------------|
//! | a usable cursor                                    | continues after it                        |
//! | neither a cursor nor a marker                      | is new, and begins as its `from` says     |
//! | a cursor from before a restore of the journal      | begins anew, as its `from` says           |
//! | a marker, but no cursor                            | pauses                                    |
//! | a damaged cursor                                   | pauses                                    |
//! | that the journal has lost effects up to the cursor | pauses                                    |
//! | an I/O error that may be temporary                 | does not run: the start of the node fails |

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_journal::Journal;
use catga_journal::segment::SegmentError;
use catga_vocabulary::{Offset, RecordedEvent};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};

use super::cursor_store::{CursorFile, CursorKey, CursorStore};
use crate::base::named_files::{ReadError, WriteError, may_be_temporary};
use crate::base::stamp::{has_history, stamp};
use crate::subscribers::cursors::cursor::{Cursor, ProcessedRange};
use crate::subscribers::renames::former_names::FormerNames;
use crate::{Finding, FindingCode};

/// A write of the cursor is requested once it has passed this many effects that have no event for the subscriber. That
/// limits how many effects a restart has to read again.
const SKIPPED_MAX: u64 = 65_536;

/// The cursor of a subscriber with `each = "node"`, in memory and in its file.
#[derive(Debug)]
pub(crate) struct NodeCursor {
    store: CursorStore,
    journal: Arc<dyn Journal>,
    pub(crate) key: CursorKey,
    /// True if the node found no usable cursor in the file when it started.
    is_new: bool,
    /// True once the loop that delivers events has begun.
    is_in_use: AtomicBool,
    /// The cursor in memory. This lock is never held during I/O, so a delivery does not wait for the disk.
    current: Mutex<CursorState>,
    /// The cursor on disk. The lock is asynchronous, because it is held during a write and a sync.
    file: AsyncMutex<FileState>,
    /// Wakes the task that writes the cursors.
    moved: Arc<Notify>,
}

/// How far [`NodeCursor::save`] goes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum SaveMode {
    /// The cursor survives a crash of the process.
    WriteOnly,
    /// The cursor also survives a power loss.
    WriteAndSync,
}

/// The cursor in memory.
#[derive(Debug)]
struct CursorState {
    /// `None` while the stored cursor is unusable. The file is then left as it is, until an operator resumes the
    /// subscriber, or gives it the cursor of another one (a *handover*, as after a rename).
    cursor: Option<Cursor>,
    /// The cursor's offset when the task that writes the cursors was last woken.
    notified: Offset,
    /// Why the file cannot be read or written.
    error: Option<String>,
    /// True from a handover until the loop that delivers events has [taken](NodeCursor::take_inherited) the new cursor.
    /// Meanwhile that loop is still at its old position, and must not move the cursor.
    is_inherited: bool,
    /// After a handover: the ranges of events whose idempotency keys still derive from the former subscriber's name.
    former_names: FormerNames,
}

/// The cursor on disk.
#[derive(Debug, Default)]
struct FileState {
    /// `None` until the file is created.
    file: Option<CursorFile>,
    /// The cursor that was written last. `None` after a failed sync, which may have lost that write.
    written: Option<Cursor>,
    /// The latest cursor that is known to be durable.
    synced: Option<Cursor>,
}

impl NodeCursor {
    /// Reads the cursor from its file. For a new subscriber, creates the file with the cursor `beginning`. Blocks the
    /// thread.
    ///
    /// # Errors
    /// When a file cannot be read, although it may be intact.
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
        let mut file_state = FileState::default();
        let mut is_new = true;
        let cursor = match store.open(key).await {
            Ok(Some((file, cursor))) if !has_history(&*journal, cursor.upto, file.stamp).await => {
                let why = "the journal has lost effects that were delivered, so the cursor would skip others";
                error = Some(format!("{}: {why}", store.path(key).display()));
                None
            }
            Ok(Some((file, cursor))) => {
                tracing::info!(subscriber, offset = %cursor.upto, "the subscriber continues after its cursor");
                is_new = false;
                // Keep using the file only if the marker exists, which proves that the file was created durably.
                // Otherwise the sync of its directory entry may have failed, and repeating a failed sync proves
                // nothing. `file_state` then stays empty, so that `save` creates the file again.
                if store.began(key)?.is_some() {
                    file_state = FileState::durable(file, cursor);
                }
                Some(cursor)
            }
            // The marker shows that the subscriber has had a cursor.
            Ok(None) if store.began(key)?.is_some() => {
                error = Some(format!(
                    "{} is missing; if it was handed over, hand the successor back",
                    store.path(key).display()
                ));
                None
            }
            Ok(None) => {
                tracing::info!(subscriber, %offset, "the subscriber is new on this node");
                Some(beginning)
            }
            Err(error @ ReadError::OtherIncarnation(_)) => {
                tracing::warn!(subscriber, %offset, %error, "the subscriber starts again: its cursor is not used");
                Some(beginning)
            }
            // The error may be temporary, so the start fails and can be repeated. A full disk is the exception: a node
            // must be able to start on one, so only the subscriber pauses.
            Err(ReadError::File(why)) if may_be_temporary(&why) && !why.is_full() => {
                return Err(why);
            }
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
        let current = Mutex::new(current);
        let file = AsyncMutex::new(file_state);
        let is_in_use = AtomicBool::new(false);
        let this = Self { store, journal, key, is_new, is_in_use, current, file, moved };

        // The marker is written after the cursor. In the other order, a crash in between would look like a lost cursor.
        // The marker stores where the subscriber began. If the cursor already existed, that offset is unknown, and zero
        // is stored.
        let began = if is_new { cursor.unwrap_or_default().upto } else { Offset::ZERO };
        if this.save(SaveMode::WriteAndSync).await
            && let Err(error) = this.store.remember(key, began).await
        {
            tracing::warn!(subscriber, %error, "cannot note that the subscriber has a cursor; the next start tries again");
        }
        Ok(this)
    }

    /// The cursor in memory.
    ///
    /// # Errors
    /// When the stored cursor is unusable. The text says why.
    pub(crate) fn get(&self) -> Result<Cursor, String> {
        let current = self.current.lock();
        current.cursor.ok_or_else(|| current.error.clone().unwrap_or_default())
    }

    /// The latest durable cursor: a restart begins there or later. `None` if no cursor is on disk.
    ///
    /// Retention is about to forget events up to the offset `to_forget`. If the durable cursor is before that offset,
    /// this also asks for the current cursor to be written. Otherwise the next start could not tell whether the
    /// subscriber has missed the forgotten events.
    pub(crate) async fn synced(&self, to_forget: Offset) -> Option<Cursor> {
        let synced = self.file.lock().await.synced;
        if synced.is_some_and(|cursor| cursor.upto < to_forget) {
            self.moved.notify_one();
        }
        synced
    }

    /// Moves the cursor forward to `cursor`, after an event was processed. It never moves back.
    ///
    /// Returns false and moves nothing if a handover has set the cursor meanwhile. The caller must then continue at
    /// [that cursor](Self::take_inherited).
    pub(crate) fn advance(&self, cursor: Cursor) -> bool {
        let mut current = self.current.lock();
        if current.is_inherited {
            return false;
        }
        current.cursor = current.cursor.max(Some(cursor));
        current.notified = cursor.upto;
        drop(current);
        self.moved.notify_one();
        true
    }

    /// Replaces this cursor with the `cursor` of the subscriber `predecessor`, in a handover. Blocks the thread.
    ///
    /// Suppose `mail` stopped at offset 90, and its successor `confirmations` began at 100. Only `mail` may have
    /// attempted the events in between, so their idempotency keys keep deriving from the name `mail`.
    pub(crate) async fn inherit(
        &self,
        predecessor: &str,
        cursor: Cursor,
    ) -> Result<(), WriteError> {
        let predecessor_ran_until = match self.get() {
            Ok(_) if self.is_in_use.load(Ordering::Relaxed) || !self.is_new => {
                self.store.began(self.key)?.unwrap_or_default()
            }
            // This subscriber has not run yet, or has been paused without a cursor, as after a rollback. So only the
            // predecessor may have attempted the events up to now.
            _ => self.journal.applied().get(),
        };

        // Store the former names before setting the cursor. Otherwise a crash could leave the new cursor without them,
        // and events would be delivered with the wrong idempotency keys.
        let mut names = self.current.lock().former_names.clone();
        names.append(self.store.former_names(predecessor, self.key.incarnation)?);
        let end = Cursor::at(predecessor_ran_until);
        names.add(predecessor, ProcessedRange { after: cursor.upto, end });
        self.store.write_former_names(self.key, &names).await?;

        let mut current = self.current.lock();
        current.cursor = Some(cursor);
        current.notified = cursor.upto;
        current.is_inherited = true;
        current.former_names = names;
        Ok(())
    }

    /// The name from which the idempotency key of `event` derives, if the event came to this subscriber in a handover.
    pub(super) fn former_name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        self.current.lock().former_names.name_of(event)
    }

    /// The cursor that a handover has set since the last call, if any. After this call, the cursor can be moved again.
    pub(super) fn take_inherited(&self) -> Option<Cursor> {
        self.is_in_use.store(true, Ordering::Relaxed);
        let mut current = self.current.lock();
        let was_inherited = mem::take(&mut current.is_inherited);
        if was_inherited { current.cursor } else { None }
    }

    /// Moves the cursor to `upto`, past effects that have no event for the subscriber. If a crash loses such a move, no
    /// delivery is repeated. So this asks for a write only after [`SKIPPED_MAX`] effects.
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

    /// Why the file of a new subscriber could not be created, if that is the case. Without the file, the next start
    /// would treat the subscriber as new again.
    pub(super) async fn creation_error(&self) -> Option<String> {
        let has_file = self.file.lock().await.file.is_some();
        let current = self.current.lock();
        // Without a cursor in memory, the error is about reading the file, not about creating it.
        let lacks_first_file = current.cursor.is_some() && self.is_new && !has_file;
        if lacks_first_file { current.error.clone() } else { None }
    }

    /// The finding `cursor-unwritten`, if the subscriber keeps running although its file cannot be written.
    pub(crate) fn warning(&self) -> Option<Finding> {
        let current = self.current.lock();
        // A subscriber without a usable cursor is paused, which has a finding of its own.
        current.cursor?;
        let error = current.error.as_ref()?;
        let message = format!(
            "cannot write the cursor of subscriber `{}`, so that after the next start it may get \
             events again: {error}",
            self.key.subscriber
        );
        Some(FindingCode::CursorUnwritten.finding(message).with("subscriber", self.key.subscriber))
    }

    /// Writes the cursor if it has moved, and syncs it if `mode` says so. Returns true if nothing is left to make
    /// durable. Blocks the thread.
    pub(crate) async fn save(&self, mode: SaveMode) -> bool {
        let Some(cursor) = self.current.lock().cursor else { return true };
        let mut state = self.file.lock().await;
        if state.synced == Some(cursor) {
            return true;
        }
        // Creating the file includes a sync, so it is tried only when a sync is due.
        if state.file.is_none() && mode == SaveMode::WriteOnly {
            return false;
        }

        // The cursor on disk must never be ahead of what the journal has durably applied. So the journal is synced even
        // before an unsynced write of the cursor, since that write may reach the disk at any time.
        let saved = match self.journal.sync_applied().await {
            Ok(()) => {
                let stamp = stamp(&*self.journal, cursor.upto).await;
                state.save(&self.store, self.key, cursor, stamp, mode).await
            }
            Err(fault) => Err(fault.to_string()),
        };

        // Only the first failure and the recovery are logged, not each retry.
        let error = saved.as_ref().err().cloned();
        let previous_error = mem::replace(&mut self.current.lock().error, error.clone());
        let subscriber = self.key.subscriber;
        match (error, previous_error) {
            (Some(error), None) => tracing::warn!(
                subscriber,
                error,
                "cannot write the cursor; deliveries continue, and the write is retried each second"
            ),
            (None, Some(_)) => {
                tracing::info!(subscriber, "the cursor is written again")
            }
            _ => {}
        }
        saved.unwrap_or(false)
    }
}

impl FileState {
    /// The state of a `file` in which `cursor` is durable.
    fn durable(file: CursorFile, cursor: Cursor) -> Self {
        Self { file: Some(file), written: Some(cursor), synced: Some(cursor) }
    }

    /// Writes `cursor` to the file, or creates the file with it. Returns true if the cursor is durable.
    async fn save(
        &mut self,
        store: &CursorStore,
        key: CursorKey,
        cursor: Cursor,
        stamp: Option<u64>,
        mode: SaveMode,
    ) -> Result<bool, String> {
        let Some(file) = &mut self.file else {
            let file = store.create(key, cursor, stamp).await.map_err(|error| error.to_string())?;
            *self = Self::durable(file, cursor);
            return Ok(true);
        };
        if self.written != Some(cursor) {
            file.write(cursor, stamp).map_err(|error| error.to_string())?;
            self.written = Some(cursor);
        }
        if mode == SaveMode::WriteOnly {
            return Ok(false);
        }

        // A failed sync may lose the write. So clear `written` until the sync has succeeded: after a failure, the next
        // save writes the cursor again.
        let written = self.written.take();
        file.sync().await.map_err(|error| error.to_string())?;
        self.written = written;
        self.synced = written;
        Ok(true)
    }
}

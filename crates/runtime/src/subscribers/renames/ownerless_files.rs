//! Lists, hands over and removes the cursor files of subscribers with `each = "node"` that the program no longer has.
//!
//! When a release renames the subscriber `mail` to `confirmations`, the file `mail.cursor` stays on the disk of each
//! node. A handover copies its cursor to `confirmations` and deletes the file, and `subscribers remove mail` only
//! deletes the file. Both affect only one node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use catga_journal::segment::SegmentError;
use catga_vocabulary::{Fault, FaultCode};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::base::context::NodeContext;
use crate::base::named_files::ReadError;
use crate::subscribers::each_node::node_cursor::SaveMode;
use crate::subscribers::{CursorStore, Subscription};

/// The cursor files on this node's disk that belong to no subscriber of the program.
#[derive(Debug)]
pub(crate) struct OwnerlessFiles {
    store: CursorStore,
    /// The files by the name of their subscriber. The directory is listed only once, when the node starts.
    paths: Mutex<BTreeMap<String, PathBuf>>,
}

impl OwnerlessFiles {
    /// Finds the files of all subscribers other than `names`. Blocks the thread.
    pub(crate) fn find(store: &CursorStore, names: &[&str]) -> Result<Self, SegmentError> {
        Ok(Self { store: store.clone(), paths: Mutex::new(store.others(names)?) })
    }

    /// The names of the subscribers to which the files belong.
    pub(crate) fn names(&self) -> Vec<String> {
        self.paths.lock().keys().cloned().collect()
    }

    /// True if one of the files belongs to the subscriber `name`.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.paths.lock().contains_key(name)
    }

    /// True if the subscriber `name` has a file, and no restore has replaced the journal for which it was written.
    /// Blocks the thread.
    pub(super) fn is_of(&self, name: &str, incarnation: u64) -> bool {
        let Some(path) = self.paths.lock().get(name).cloned() else { return false };
        !matches!(self.store.read(&path, name, incarnation), Err(ReadError::OtherIncarnation(_)))
    }

    /// Deletes the cursor file of the subscriber `name`. With a `successor`, this is a handover: the successor first
    /// stores that cursor as its own.
    pub(crate) async fn remove(
        self: &Arc<Self>,
        node: &NodeContext,
        name: &str,
        successor: Option<Arc<Subscription>>,
    ) -> Result<(), Fault> {
        let files = self.clone();
        let name = name.to_owned();
        let incarnation = node.journal.incarnation();
        let (sender, receiver) = oneshot::channel();
        let remove = async move {
            let removed = files.remove_blocking(&name, incarnation, successor.as_deref()).await;
            let _ = sender.send(removed);
        };

        // File operations block, so they get a thread of their own.
        node.host.spawn_thread("cursors", Box::pin(remove)).await;
        let removed = receiver.await.unwrap_or_else(|_| Err("the node stops".to_owned()));
        removed.map_err(|why| Fault::new(FaultCode::WrongState, why))
    }

    /// Does the work of [`remove`](Self::remove). Blocks the thread.
    async fn remove_blocking(
        &self,
        name: &str,
        incarnation: u64,
        successor: Option<&Subscription>,
    ) -> Result<(), String> {
        // Another request may have removed the file meanwhile.
        let Some(path) = self.paths.lock().get(name).cloned() else { return Ok(()) };

        if let Some(successor) = successor
            && let Some(successor_cursor) = successor.own_node_cursor()
        {
            let read = self.store.read(&path, name, incarnation);
            let cursor = read.map_err(|why| format!("cannot use {}: {why}", path.display()))?;
            let cursor = cursor.ok_or_else(|| format!("{} is missing", path.display()))?;
            successor_cursor.inherit(name, cursor).await.map_err(|why| why.to_string())?;
            // The successor may be paused or waiting for events, and must notice its new cursor.
            successor.resumed.notify_one();

            // The file is deleted only once its cursor is durable under the successor's name.
            if !successor_cursor.save(SaveMode::WriteAndSync).await {
                return Err(format!(
                    "cannot write the cursor of `{}`; see the health",
                    successor.name
                ));
            }
        }

        let is_handed_over = successor.is_some();
        let removed = self.store.remove(&path, name, is_handed_over);
        removed.map_err(|why| format!("cannot delete {}: {why}", path.display()))?;
        self.paths.lock().remove(name);
        Ok(())
    }
}

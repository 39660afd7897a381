//! The cursors on this node's disk whose subscriber with `each = "node"` the program no longer has.

use std::path::PathBuf;
use std::sync::Arc;

use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode};
use catga_journal::segment::SegmentError;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::command::Commands;
use crate::subscribers::{CursorStore, Subscription};

/// The files of those cursors, as found at the start.
#[derive(Debug)]
pub(crate) struct OwnerlessFiles {
    store: CursorStore,
    paths: Mutex<VecMap<String, PathBuf>>,
}

impl OwnerlessFiles {
    /// Finds the files of subscribers other than `names`. Blocks.
    pub(crate) fn find(store: &CursorStore, names: &[&str]) -> Result<Self, SegmentError> {
        Ok(Self { store: store.clone(), paths: Mutex::new(store.others(names)?) })
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.paths.lock().keys().cloned().collect()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.paths.lock().contains_key(name)
    }

    /// Deletes the cursor of `name`, after its `successor` has stored it as its own.
    pub(crate) async fn remove(
        self: &Arc<Self>,
        commands: &Commands,
        name: &str,
        successor: Option<Arc<Subscription>>,
    ) -> Result<(), Fault> {
        let files = self.clone();
        let name = name.to_owned();
        let incarnation = commands.node.journal.incarnation();
        let (sender, removed) = oneshot::channel();
        let remove = async move {
            let removed = files.remove_blocking(&name, incarnation, successor.as_deref()).await;
            let _ = sender.send(removed);
        };
        commands.node.host.spawn_thread("cursors", Box::pin(remove)).await;
        let removed = removed.await.unwrap_or_else(|_| Err("the node stops".to_owned()));
        removed.map_err(|why| Fault::new(FaultCode::WrongState, why))
    }

    async fn remove_blocking(
        &self,
        name: &str,
        incarnation: u64,
        successor: Option<&Subscription>,
    ) -> Result<(), String> {
        let Some(path) = self.paths.lock().get(name).cloned() else { return Ok(()) };
        if let Some(successor) = successor
            && let Some(stored) = successor.node_cursor_of(None)
        {
            let read = self.store.read(&path, name, incarnation);
            let cursor = read.map_err(|why| format!("cannot use {}: {why}", path.display()))?;
            let cursor = cursor.ok_or_else(|| format!("{} is missing", path.display()))?;
            stored.inherit(name, cursor).await.map_err(|why| why.to_string())?;
            successor.resumed.notify_one();
            if !stored.save(true).await {
                return Err(format!(
                    "cannot write the cursor of `{}`; see the health",
                    successor.name
                ));
            }
        }
        self.store
            .remove(&path, name, successor.is_some())
            .map_err(|why| format!("cannot delete {}: {why}", path.display()))?;
        self.paths.lock().remove(name);
        Ok(())
    }
}

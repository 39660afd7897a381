use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_host::{BoxFuture, File, Files, Lock, Open};
use parking_lot::Mutex;

/// File access that holds the lock of a data directory. The lock is released with the last clone, so
/// that no other process starts while a task of a dropped node still writes.
#[derive(Debug)]
pub struct LockedFiles {
    files: Arc<dyn Files>,
    /// None after a clean shutdown.
    lock: Mutex<Option<Lock>>,
}

impl LockedFiles {
    /// Access to `files` under `lock`.
    pub fn new(files: Arc<dyn Files>, lock: Lock) -> Self {
        Self { files, lock: Mutex::new(Some(lock)) }
    }

    /// Releases the lock, even if the files are still in use.
    pub fn release(&self) {
        drop(self.lock.lock().take());
    }
}

impl Files for LockedFiles {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn File>> {
        self.files.open(path, open)
    }

    fn create_dir(&self, path: &Path) -> BoxFuture<'_, io::Result<()>> {
        self.files.create_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.files.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.files.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> BoxFuture<'_, io::Result<()>> {
        self.files.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Lock> {
        self.files.lock(path)
    }

    fn space(&self, dir: &Path) -> io::Result<u64> {
        self.files.space(dir)
    }
}

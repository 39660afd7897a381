use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_host::{BoxFuture, File};
use parking_lot::MutexGuard;

use super::change::{ContentChange, DiskChange, FileId};
use super::content::Content;
use super::fault::Call;
use super::inner::{DiskInner, io_error};
use super::sim_disk::SimDisk;
use super::syncing::SyncTarget;

/// An open file of a [`SimDisk`]. It becomes invalid when its process ends.
#[derive(Debug)]
pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) file: FileId,
    /// The name under which it was opened; it may have been renamed.
    pub(super) path: Arc<Path>,
    pub(super) generation: u64,
    pub(super) writable: bool,
}

impl SimFile {
    fn inner(&self) -> io::Result<MutexGuard<'_, DiskInner>> {
        let inner = self.disk.inner.lock();
        inner.check_generation(self.generation, &self.path)?;
        Ok(inner)
    }

    fn inner_for_write(&self) -> io::Result<MutexGuard<'_, DiskInner>> {
        let inner = self.inner()?;
        if !self.writable {
            return Err(io_error(io::ErrorKind::PermissionDenied, &self.path));
        }
        inner.check_writable()?;
        Ok(inner)
    }

    fn content<'a>(&self, inner: &'a DiskInner) -> io::Result<&'a Content> {
        let content = inner.state.live.files.get(&self.file);
        content.ok_or_else(|| io_error(io::ErrorKind::NotFound, &self.path))
    }
}

impl File for SimFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content(&*self.inner()?)?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut inner = self.inner()?;
        inner.check_fault(Call::Read, &self.path)?;
        if self.content(&inner)?.read(buffer, offset) {
            Ok(())
        } else {
            Err(io_error(io::ErrorKind::UnexpectedEof, &self.path))
        }
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.inner_for_write()?.write(self.file, &self.path, data, offset)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut inner = self.inner_for_write()?;
        inner.check_fault(Call::Resize, &self.path)?;
        let free = inner.free_bytes();
        let content = self.content(&inner)?;
        let missing = content.missing_bytes(len);
        if missing > free {
            return Err(inner.full(&self.path));
        }
        if missing > 0 || content.len() < len {
            inner.perform(DiskChange::Content(self.file, ContentChange::Allocate(len)));
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut inner = self.inner_for_write()?;
        inner.check_fault(Call::Resize, &self.path)?;
        if self.content(&inner)?.len() != len {
            inner.perform(DiskChange::Content(self.file, ContentChange::SetLen(len)));
        }
        Ok(())
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let sync = {
                let mut inner = self.inner()?;
                let error = inner.check_fault(Call::Sync, &self.path).err();
                inner.begin_sync(&self.disk, SyncTarget::File(self.file), error)
            };
            sync.finish(&self.path).await
        })
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut inner = self.disk.inner.lock();
        if inner.generation != self.generation {
            return;
        }
        if let Some(open) = inner.open.get_mut(&self.file) {
            *open -= 1;
            if *open == 0 {
                inner.open.remove(&self.file);
                inner.state.free_unreachable(self.file);
            }
        }
    }
}

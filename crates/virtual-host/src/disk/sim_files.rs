use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{BoxFuture, File, Files, Lock, Open};

use super::change::{DirEntry, DiskChange, NameChange};
use super::fault::Call;
use super::inner::io_error;
use super::paths::{absolute, dir_of};
use super::sim_disk::SimDisk;
use super::sim_file::SimFile;
use super::syncing::SyncTarget;

impl Files for SimDisk {
    fn unmounted_volume(&self, dir: &Path) -> Option<PathBuf> {
        let at = self.inner.lock().unmounted.clone()?;
        absolute(dir).starts_with(&at).then(|| at.to_path_buf())
    }

    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn File>> {
        let path = absolute(path);
        let mut inner = self.inner.lock();
        inner.check_fault(Call::Open, &path)?;
        let writable = match open {
            Open::Read => false,
            Open::Write | Open::Create => true,
            other => {
                let what = format!("the simulated disk does not support {other:?}");
                return Err(io::Error::new(io::ErrorKind::Unsupported, what));
            }
        };
        let file = match open {
            Open::Create => inner.create(&path)?,
            _ => inner.file(&path)?,
        };
        if writable {
            inner.check_writable()?;
        }
        *inner.open.entry(file).or_default() += 1;
        let generation = inner.generation;
        drop(inner);
        Ok(Arc::new(SimFile { disk: self.clone(), file, path, generation, writable }))
    }

    fn create_dir(&self, path: &Path) -> BoxFuture<'_, io::Result<()>> {
        let path = absolute(path);
        Box::pin(async move {
            let sync = {
                let mut inner = self.inner.lock();
                inner.check_fault(Call::CreateDir, &path)?;
                let mut missing = Vec::new();
                for dir in path.ancestors() {
                    match inner.state.live.entry(dir) {
                        Some(DirEntry::Dir) => break,
                        Some(DirEntry::File(_)) if dir == &*path => {
                            return Err(io_error(io::ErrorKind::AlreadyExists, dir));
                        }
                        Some(DirEntry::File(_)) => {
                            return Err(io_error(io::ErrorKind::NotADirectory, dir));
                        }
                        None => missing.push(dir),
                    }
                }
                if !missing.is_empty() {
                    inner.check_writable()?;
                }
                for dir in missing.into_iter().rev() {
                    inner.perform(DiskChange::Name(NameChange::MakeDir { path: dir.into() }));
                }
                inner.begin_sync(self, SyncTarget::NewDir(Arc::clone(&path)), None)
            };
            sync.finish(&path).await
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let dir = absolute(dir);
        let mut inner = self.inner.lock();
        inner.check_fault(Call::List, &dir)?;
        inner.check_dir(&dir)?;
        let paths = inner.state.live.names.keys();
        let within = paths.filter(|path| path.parent() == Some(&*dir));
        let names = within.filter_map(|path| path.file_name());
        let mut names: Vec<_> = names.map(|name| name.to_string_lossy().into_owned()).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = absolute(from);
        let to = absolute(to);
        let mut inner = self.inner.lock();
        inner.check_fault(Call::Rename, &from)?;
        inner.check_writable()?;
        let file = inner.file(&from)?;
        inner.check_dir(dir_of(&to))?;
        if inner.state.live.entry(&to) == Some(DirEntry::Dir) {
            return Err(io_error(io::ErrorKind::IsADirectory, &to));
        }
        if from != to {
            inner.perform(DiskChange::Name(NameChange::Rename { from, to, file }));
            inner.sweep();
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let path = absolute(path);
        let mut inner = self.inner.lock();
        inner.check_fault(Call::Remove, &path)?;
        inner.check_writable()?;
        inner.file(&path)?;
        inner.perform(DiskChange::Name(NameChange::Remove { path }));
        inner.sweep();
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> BoxFuture<'_, io::Result<()>> {
        let dir = absolute(dir);
        Box::pin(async move {
            let sync = {
                let mut inner = self.inner.lock();
                inner.check_dir(&dir)?;
                let error = inner.check_fault(Call::SyncDir, &dir).err();
                inner.begin_sync(self, SyncTarget::Dir(Arc::clone(&dir)), error)
            };
            sync.finish(&dir).await
        })
    }

    fn lock(&self, path: &Path) -> io::Result<Lock> {
        let path = absolute(path);
        let mut inner = self.inner.lock();
        inner.check_fault(Call::Open, &path)?;
        match inner.state.live.entry(&path) {
            None => _ = inner.create(&path)?,
            Some(DirEntry::File(_)) => inner.check_writable()?,
            Some(DirEntry::Dir) => return Err(io_error(io::ErrorKind::IsADirectory, &path)),
        }
        if !inner.locks.insert(Arc::clone(&path)) {
            return Err(io_error(io::ErrorKind::WouldBlock, &path));
        }
        Ok(Lock::new(SimLock { disk: self.clone(), path, generation: inner.generation }))
    }

    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        self.inner.lock().real_dirs.iter().any(|dir| path.starts_with(dir)).then(|| path.to_owned())
    }

    fn space(&self, dir: &Path) -> io::Result<u64> {
        let inner = self.inner.lock();
        inner.check_dir(&absolute(dir))?;
        Ok(inner.free_bytes())
    }
}

/// A lock on a path, unless a crash has released it.
struct SimLock {
    disk: SimDisk,
    path: Arc<Path>,
    generation: u64,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut inner = self.disk.inner.lock();
        if inner.generation == self.generation {
            inner.locks.remove(&self.path);
        }
    }
}

//! Lets a replica work on a directory that must not change: reads go to the directory, and changes stay in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{BoxFuture, File, Files, Lock, Open};
use parking_lot::Mutex;

use super::segment::list_if_found;

/// A copy-on-write view of other files. The first write to a file copies all of it into memory.
///
/// Every directory exists here, and a missing one is empty.
pub(crate) struct ScratchFiles {
    originals: Arc<dyn Files>,
    /// The paths that were used so far. None stands for a removed file.
    known: Mutex<BTreeMap<PathBuf, Option<Arc<Contents>>>>,
}

catga_host::debug_fields!(ScratchFiles { originals, .. });

/// Shared by all handles of a file, since the reader of a segment must see what a later writer appends.
struct Contents {
    /// The path of the original; none for a new file. It is not kept open, since a history has thousands of files.
    origin: Option<PathBuf>,
    /// None until the first change.
    changed: Mutex<Option<Vec<u8>>>,
}

struct ScratchFile {
    contents: Arc<Contents>,
    original: Option<Arc<dyn File>>,
}

catga_host::debug_fields!(ScratchFile { original, .. });

impl ScratchFiles {
    pub(crate) fn over(originals: Arc<dyn Files>) -> Self {
        Self { originals, known: Mutex::default() }
    }

    fn find(&self, path: &Path) -> io::Result<Arc<Contents>> {
        let mut known = self.known.lock();
        if let Some(found) = known.get(path) {
            return found.clone().ok_or_else(|| ErrorKind::NotFound.into());
        }
        // Fails if there is no such file.
        self.originals.open(path, Open::Read)?;
        let origin = Some(path.to_owned());
        let contents = Arc::new(Contents { origin, changed: Mutex::default() });
        known.insert(path.to_owned(), Some(Arc::clone(&contents)));
        Ok(contents)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<Contents>> {
        match self.find(path) {
            Ok(_) => return Err(ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        let contents = Arc::new(Contents { origin: None, changed: Mutex::default() });
        self.known.lock().insert(path.to_owned(), Some(Arc::clone(&contents)));
        Ok(contents)
    }
}

impl Files for ScratchFiles {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn File>> {
        let contents = if open == Open::Create { self.create(path)? } else { self.find(path)? };
        let original = match &contents.origin {
            Some(origin) => Some(self.originals.open(origin, Open::Read)?),
            None => None,
        };
        Ok(Arc::new(ScratchFile { contents, original }))
    }

    fn create_dir(&self, _path: &Path) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(ready(Ok(())))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = BTreeSet::from_iter(list_if_found(&*self.originals, dir)?);
        let known = self.known.lock();
        for (path, contents) in known.iter().filter(|(path, _)| path.parent() == Some(dir)) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if contents.is_some() {
                names.insert(name);
            } else {
                names.remove(&name);
            }
        }
        Ok(names.into_iter().collect::<Vec<_>>())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let contents = self.find(from)?;
        let mut known = self.known.lock();
        known.insert(from.to_owned(), None);
        known.insert(to.to_owned(), Some(contents));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.find(path)?;
        self.known.lock().insert(path.to_owned(), None);
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(ready(Ok(())))
    }

    fn lock(&self, _path: &Path) -> io::Result<Lock> {
        // A lock in memory would exclude no other process.
        Err(ErrorKind::Unsupported.into())
    }

    /// Zero, so that the index merges no tables into memory. Writes do not ask for the space.
    fn space(&self, _dir: &Path) -> io::Result<u64> {
        Ok(0)
    }
}

impl ScratchFile {
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let mut changed = self.contents.changed.lock();
        let bytes = match changed.take() {
            Some(bytes) => bytes,
            None => self.read_original()?,
        };
        change(changed.insert(bytes));
        Ok(())
    }

    fn read_original(&self) -> io::Result<Vec<u8>> {
        let Some(original) = &self.original else { return Ok(Vec::new()) };
        let mut bytes = vec![0; original.len()? as usize];
        original.read_at(&mut bytes, 0)?;
        Ok(bytes)
    }
}

impl File for ScratchFile {
    fn len(&self) -> io::Result<u64> {
        let changed = self.contents.changed.lock();
        match (changed.as_deref(), &self.original) {
            (None, Some(original)) => original.len(),
            (bytes, _) => Ok(bytes.unwrap_or_default().len() as u64),
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let changed = self.contents.changed.lock();
        let bytes = match (changed.as_deref(), &self.original) {
            (None, Some(original)) => return original.read_at(buffer, offset),
            (bytes, _) => bytes.unwrap_or_default(),
        };
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let wanted = rest.get(..buffer.len()).ok_or(ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(wanted);
        Ok(())
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let start = offset as usize;
        let end = start + data.len();
        self.change(|bytes| {
            bytes.resize(end.max(bytes.len()), 0);
            bytes[start..end].copy_from_slice(data);
        })
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.set_len(len.max(self.len()?))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|bytes| bytes.resize(len as usize, 0))
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(ready(Ok(())))
    }
}

#[cfg(test)]
mod tests {
    use catga_host::Disk;

    use super::*;

    #[test]
    fn changes_reach_all_handles_and_not_the_directory() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = |name: &str| dir.path().join(name);
        std::fs::write(path("tail"), "one")?;
        std::fs::write(path("old"), "old")?;
        let files = ScratchFiles::over(Arc::new(Disk));

        let reader = files.open(&path("tail"), Open::Read)?;
        files.open(&path("tail"), Open::Write)?.write_at(b"two", 3)?;
        let mut read = [0; 6];
        reader.read_at(&mut read, 0)?;
        assert_eq!(&read, b"onetwo");
        assert_eq!(reader.read_at(&mut read, 1).unwrap_err().kind(), ErrorKind::UnexpectedEof);

        let taken = files.open(&path("old"), Open::Create).unwrap_err();
        assert_eq!(taken.kind(), ErrorKind::AlreadyExists);
        files.rename(&path("old"), &path("moved"))?;
        assert_eq!(files.open(&path("moved"), Open::Read)?.len()?, 3);
        assert!(files.open(&path("old"), Open::Create)?.is_empty()?);
        files.remove(&path("tail"))?;
        assert_eq!(files.list(dir.path())?, ["moved", "old"]);

        assert_eq!(Disk.list(dir.path())?, ["old", "tail"]);
        assert_eq!(std::fs::read(path("tail"))?, b"one");
        Ok(())
    }
}

//! Objects as files, and files as objects.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{BoxFuture, File, Files, Open};
use parking_lot::Mutex;

use crate::storage::segment::{
    AtPath, SegmentError, list_if_found, remove_if_found, unfinished, write_synced,
};
use crate::{ObjectError, Objects};

/// The files of a directory as [`Objects`].
///
/// [`Files`] cannot rename on a condition. So users of separate values must hold a [lock](Files::lock) to write the same
/// name. A crash may leave a file that ends in `.new`.
#[derive(Debug)]
pub struct DirectoryObjects {
    files: Arc<dyn Files>,
    dir: PathBuf,
    /// Held from the test for a name until the file has it.
    writing: tokio::sync::Mutex<()>,
}

impl DirectoryObjects {
    /// The files in `dir`, which the first write creates.
    pub fn new(files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        Self { files, dir: dir.into(), writing: tokio::sync::Mutex::default() }
    }

    fn open(&self, name: &str) -> Result<Arc<dyn File>, ObjectError> {
        self.files.open(&self.dir.join(name), Open::Read).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ObjectError::NotFound,
            _ => error.into(),
        })
    }

    async fn write(&self, name: &str, bytes: Bytes, replaces: bool) -> Result<(), ObjectError> {
        let _writing = self.writing.lock().await;
        let is_new = match self.open(name) {
            Ok(_) if replaces => false,
            Ok(_) => return Err(ObjectError::Exists),
            Err(ObjectError::NotFound) => true,
            Err(error) => return Err(error),
        };
        let files = &*self.files;
        let path = self.dir.join(name);
        let dir = path.parent().unwrap_or(&self.dir);
        let new = unfinished(files, &path)?;
        let file = match files.open(&new, Open::Create) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                files.create_dir(dir).await?;
                files.open(&new, Open::Create)?
            }
            opened => opened?,
        };
        write_synced(&*file, &bytes, true).await.inspect_err(|_| _ = files.remove(&new))?;
        files.rename(&new, &path)?;
        let synced = files.sync_dir(dir).await;
        if synced.is_err() && is_new {
            // The name may not be durable, even if a later sync succeeds.
            let _ = files.remove(&path);
        }
        Ok(synced?)
    }
}

impl Objects for DirectoryObjects {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, bytes, true))
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, bytes, false))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
        let file = self.open(name)?;
        let range = range.map_or_else(|| file.len().map(|length| 0..length), Ok)?;
        let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
        file.read_at(&mut bytes, range.start)?;
        Ok(bytes.into())
    }

    fn length(&self, name: &str) -> Result<u64, ObjectError> {
        Ok(self.open(name)?.len()?)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, ObjectError> {
        let dir = if dir.is_empty() { self.dir.clone() } else { self.dir.join(dir) };
        Ok(list_if_found(&*self.files, &dir)?)
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(async move {
            let path = self.dir.join(name);
            remove_if_found(&*self.files, &path)?;
            match self.files.sync_dir(path.parent().unwrap_or(&self.dir)).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                synced => Ok(synced?),
            }
        })
    }
}

impl<T> AtPath<T> for Result<T, ObjectError> {
    fn at(self, path: &Path) -> Result<T, SegmentError> {
        self.map_err(|error| SegmentError::io(path, error.into()))
    }
}

/// A part of a file, and where it starts.
type Window = (u64, Bytes);

/// A read-only file of `length` bytes. `load` returns a part that includes the given offset. The last part is kept.
pub(crate) fn window_file(
    length: u64,
    load: impl Fn(u64) -> io::Result<Window> + Send + Sync + 'static,
) -> Arc<dyn File> {
    Arc::new(WindowFile { length, load: Box::new(load), window: Mutex::default() })
}

/// A read-only file with `bytes`.
pub(crate) fn memory_file(bytes: Bytes) -> Arc<dyn File> {
    window_file(bytes.len() as u64, move |_| Ok((0, bytes.clone())))
}

struct WindowFile {
    length: u64,
    load: Box<dyn Fn(u64) -> io::Result<Window> + Send + Sync>,
    window: Mutex<Window>,
}

catga_host::debug_fields!(WindowFile { length, .. });

/// The bytes of `window` from the offset `at` on; none if it lacks that offset.
fn rest_of((start, bytes): &Window, at: u64) -> Option<&[u8]> {
    bytes.get(at.checked_sub(*start)? as usize..).filter(|rest| !rest.is_empty())
}

impl File for WindowFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut window = self.window.lock();
        let mut filled = 0;
        while filled < buffer.len() {
            let at = offset + filled as u64;
            if at < self.length && rest_of(&window, at).is_none() {
                *window = (self.load)(at)?;
            }
            let rest = rest_of(&window, at).ok_or(io::ErrorKind::UnexpectedEof)?;
            let count = rest.len().min(buffer.len() - filled);
            buffer[filled..filled + count].copy_from_slice(&rest[..count]);
            filled += count;
        }
        Ok(())
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

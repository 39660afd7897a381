//! The point of the last entry that a node has applied, also beyond its last checkpoint.
//!
//! Views, cursors and tables are saved on their own schedules, and may contain such entries. If the store
//! has lost these, a node that started anyway would keep them and skip their replacements.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Buf;
use catga_host::{BoxFuture, File, Files, Lock, Open};
use catga_journal::segment::{FileKind, SegmentError, SlotFile};
use catga_vocabulary::Fault;
use parking_lot::Mutex;

use super::{DataDir, file_fault};
use crate::faults;
use crate::format::record::Point;

pub(super) const APPLIED: &str = "applied";

#[derive(Debug, Default)]
pub(super) struct AppliedPoint {
    latest: Mutex<Point>,
    /// The file, and the point that is durable in it. Locked during a sync.
    file: tokio::sync::Mutex<Option<(SlotFile, Point)>>,
}

fn encode(point: Point) -> [u8; 16] {
    (u128::from(point.hash) << 64 | u128::from(point.place)).to_le_bytes()
}

impl AppliedPoint {
    async fn sync(&self) -> Result<(), SegmentError> {
        let mut file = self.file.lock().await;
        let latest = *self.latest.lock();
        if let Some((file, durable)) = file.as_mut().filter(|(_, durable)| *durable != latest) {
            file.write(&encode(latest))?;
            file.sync().await?;
            *durable = latest;
        }
        Ok(())
    }
}

impl DataDir {
    /// Returns the point that earlier processes have reached.
    pub(crate) async fn open_applied_point(&self) -> Result<Point, Fault> {
        let files = &*self.files;
        let path = self.dir.join(APPLIED);
        let kind = FileKind::Bookmark;
        let (file, point) = match SlotFile::open(files, &path, kind).await.map_err(file_fault)? {
            Some((file, mut bytes)) if bytes.len() == 16 => {
                (file, Point { place: bytes.get_u64_le(), hash: bytes.get_u64_le() })
            }
            Some(_) => {
                return Err(faults::unreadable(format!(
                    "{} has an unknown format",
                    path.display()
                )));
            }
            None => {
                let file = SlotFile::create(files, &path, kind, &encode(Point::default())).await;
                (file.map_err(file_fault)?, Point::default())
            }
        };
        *self.applied.latest.lock() = point;
        *self.applied.file.lock().await = Some((file, point));
        Ok(point)
    }

    /// Syncs the last noted point to disk.
    pub(crate) async fn sync_applied(&self) -> Result<(), Fault> {
        self.applied.sync().await.map_err(file_fault)
    }

    /// Notes that the entries up to `point` are about to be applied. Never waits for a sync.
    pub(crate) fn note_applied(&self, point: Point) -> Result<(), Fault> {
        let mut latest = self.applied.latest.lock();
        if point.place <= latest.place {
            return Ok(());
        }
        *latest = point;
        drop(latest);
        let Ok(mut file) = self.applied.file.try_lock() else { return Ok(()) };
        file.iter_mut().try_for_each(|(file, _)| file.write(&encode(point))).map_err(file_fault)
    }
}

/// Wraps `Files` or a `File`, so that each file sync makes the applied point durable first.
#[derive(Debug)]
pub(super) struct AfterAppliedPoint<T: ?Sized>(pub(super) Arc<AppliedPoint>, pub(super) Arc<T>);

impl Files for AfterAppliedPoint<dyn Files> {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(AfterAppliedPoint(Arc::clone(&self.0), self.1.open(path, open)?)))
    }

    fn create_dir(&self, path: &Path) -> BoxFuture<'_, io::Result<()>> {
        self.1.create_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.1.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.1.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.1.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> BoxFuture<'_, io::Result<()>> {
        self.1.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Lock> {
        self.1.lock(path)
    }

    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        self.1.real_path(path)
    }

    fn space(&self, dir: &Path) -> io::Result<u64> {
        self.1.space(dir)
    }
}

impl File for AfterAppliedPoint<dyn File> {
    fn len(&self) -> io::Result<u64> {
        self.1.len()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.1.read_at(buffer, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.1.write_at(data, offset)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.1.allocate(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.1.set_len(len)
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async {
            self.0.sync().await.map_err(|error| match error {
                SegmentError::Io { source, .. } => source,
                other => io::Error::other(other),
            })?;
            self.1.sync().await
        })
    }
}

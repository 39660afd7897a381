use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::change::{DirEntry, DiskChange};
use super::counts::Counts;
use super::crash::Lost;
use super::fault::Fault;
use super::inner::{DiskInner, io_error};
use super::paths::absolute;
use super::recording::Recording;
use super::state::DiskState;
use crate::Trace;

/// The disk of a simulated machine. It outlives the processes of the machine, loses unsynced changes in a
/// [crash](Self::crash), and can be full, slow or broken.
///
/// It guarantees only the contract of [`Files`](catga_host::Files); the seed decides all unspecified behaviour. Clones
/// are the same disk. Relative paths begin at `/`, the only directory of a new disk; by convention, data is in
/// `/data`.
///
/// Syncs take time on the clock of tokio, which should be paused. Its timers have a resolution of one
/// millisecond.
///
/// ```
/// use std::path::Path;
///
/// use catga_host::{Files, Open};
/// use catga_virtual_host::disk::{Lost, SimDisk};
///
/// catga_virtual_host::block_on(async {
///     let disk = SimDisk::new(7);
///     let file = disk.open(Path::new("/wal"), Open::Create)?;
///     file.write_at(b"safe", 0)?;
///     file.sync().await?;
///     disk.sync_dir(Path::new("/")).await?;
///     file.write_at(b"lost", 4)?;
///     assert_eq!(disk.contents("/wal")?, b"safelost");
///     disk.crash_losing(Lost::All);
///     assert_eq!(disk.contents("/wal")?, b"safe");
///     assert!(file.len().is_err(), "it was opened before the crash");
///     std::io::Result::Ok(())
/// })
/// # .expect("a disk in order");
/// ```
#[derive(Clone)]
pub struct SimDisk {
    /// Locked for one call, which never waits.
    pub(super) inner: Arc<Mutex<DiskInner>>,
}

impl SimDisk {
    /// An empty disk of 1 TiB, whose syncs take up to 3 ms. `seed` determines all random decisions.
    pub fn new(seed: u64) -> Self {
        let disk = Self::with_state(DiskState::default(), seed);
        disk.set_sync_time(Duration::from_micros(200)..=Duration::from_millis(3));
        disk
    }

    /// A disk whose syncs take no time.
    pub(super) fn with_state(state: DiskState, seed: u64) -> Self {
        Self { inner: Arc::new(Mutex::new(DiskInner::new(state, seed))) }
    }

    /// Loses power: synced changes survive, and a random part of all others, even parts of writes. Open
    /// files become invalid, and locks are released.
    ///
    /// The tasks that use the disk should end at the same time:
    /// [`VirtualHost::power_cut`](crate::VirtualHost::power_cut) does both.
    pub fn crash(&self) {
        self.crash_losing(Lost::Some);
    }

    /// Crashes and loses `lost`. With [`Lost::None`] only the process ends: the machine keeps unsynced
    /// changes, and may lose them later.
    pub fn crash_losing(&self, lost: Lost) {
        self.inner.lock().stop(lost);
    }

    /// Replaces the disk with an empty one. Open files become invalid; the process that used them should
    /// have ended.
    pub fn wipe(&self) {
        self.inner.lock().wipe();
    }

    /// Sets the size of the disk, which may be less than the used space.
    pub fn set_capacity(&self, bytes: u64) {
        self.inner.lock().capacity_bytes = bytes;
    }

    /// Sets whether each write needs a free block, as on btrfs: on a full disk, even writes within reserved
    /// or written space then fail.
    pub fn set_copy_on_write(&self, copies: bool) {
        self.inner.lock().copies_on_write = copies;
    }

    /// Sets whether changes are rejected. Syncs still succeed.
    pub fn set_read_only(&self, read_only: bool) {
        self.inner.lock().read_only = read_only;
    }

    /// Makes each path in `dirs` its own [real path](catga_host::Files::real_path), for a simulated database that opens
    /// its files on this disk. A real database would open them on the real one.
    #[doc(hidden)]
    pub fn set_real_dirs(&self, dirs: &'static [&'static str]) {
        self.inner.lock().real_dirs = dirs;
    }

    /// Sets the duration of syncs. At zero, a sync needs no runtime.
    pub fn set_sync_time(&self, range: RangeInclusive<Duration>) {
        self.inner.lock().sync_time = range;
    }

    /// Adds a fault. Each fault counts calls separately.
    pub fn fail(&self, fault: Fault) {
        self.inner.lock().faults.0.push(fault);
    }

    /// Removes all faults. Changes covered by a failed sync still do not become durable.
    pub fn heal(&self) {
        self.inner.lock().faults.0.clear();
    }

    /// Names the mount point of a volume that the machine expects and has not mounted, or none. No file changes.
    pub fn set_unmounted(&self, at: Option<&Path>) {
        self.inner.lock().unmounted = at.map(absolute);
    }

    /// Flips one bit of the byte at `byte`, in the readable and in the durable content, as a failing medium
    /// does. A second call restores it.
    ///
    /// # Errors
    /// `NotFound` if there is no such file; `UnexpectedEof` if it is too short.
    pub fn flip_bit(&self, path: impl AsRef<Path>, byte: u64) -> io::Result<()> {
        let path = absolute(path.as_ref());
        let mut inner = self.inner.lock();
        let file = inner.file(&path)?;
        let content = inner.state.live.files.get(&file);
        if content.is_none_or(|content| content.len() <= byte) {
            return Err(io_error(io::ErrorKind::UnexpectedEof, &path));
        }
        inner.counts.flips += 1;
        inner.perform(DiskChange::Flipped { file, at: byte, mask: 1 << (byte % 8) });
        Ok(())
    }

    /// The paths of all files, sorted.
    pub fn paths(&self) -> Vec<PathBuf> {
        let inner = self.inner.lock();
        let names = inner.state.live.names.iter();
        let files = names.filter(|(_, entry)| matches!(entry, DirEntry::File(_)));
        files.map(|(path, _)| path.to_path_buf()).collect()
    }

    /// The content of a file. Faults do not affect it.
    ///
    /// # Errors
    /// `NotFound` if there is no such file, `IsADirectory` for a directory.
    pub fn contents(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        let path = absolute(path.as_ref());
        let inner = self.inner.lock();
        let file = inner.file(&path)?;
        let content = inner.state.live.files.get(&file);
        let len = content.map_or(0, super::content::Content::len);
        let too_long = |_| io_error(io::ErrorKind::OutOfMemory, &path);
        let mut bytes = vec![0; usize::try_from(len).map_err(too_long)?];
        let whole = content.is_some_and(|content| content.read(&mut bytes, 0));
        debug_assert!(whole, "a file can be read up to its length");
        Ok(bytes)
    }

    /// The used space in bytes: whole blocks, written or reserved.
    pub fn used_bytes(&self) -> u64 {
        self.inner.lock().state.live.used_bytes()
    }

    /// The number of open file handles.
    pub fn open_files(&self) -> usize {
        self.inner.lock().open.values().sum()
    }

    /// A hash of all names and contents. It is only comparable within one build.
    pub fn digest(&self) -> u64 {
        self.inner.lock().state.digest()
    }

    /// True if no change is pending: each was synced, or covered by a failed sync.
    pub fn is_durable(&self) -> bool {
        self.inner.lock().state.is_durable()
    }

    /// The event counts of the disk.
    pub fn counts(&self) -> Counts {
        self.inner.lock().counts
    }

    /// The trace of the disk.
    pub fn trace(&self) -> Trace {
        self.inner.lock().trace.clone()
    }

    /// Sets the trace, for example to one that several machines share.
    pub fn set_trace(&self, trace: Trace) {
        self.inner.lock().trace = trace;
    }

    /// Starts to record changes for [`CrashStates`](super::CrashStates). It replaces an earlier recording.
    pub fn record(&self) {
        let mut inner = self.inner.lock();
        inner.recording = Some(Recording { base: inner.state.clone(), changes: Vec::new() });
    }

    /// The number of recorded changes; zero without a recording. A write that is acknowledged now must survive in all
    /// crash states from this number on.
    pub fn recorded(&self) -> usize {
        self.inner.lock().recording.as_ref().map_or(0, Recording::len)
    }

    /// A copy of the recording so far; None unless [`record`](Self::record) was called. Recording continues.
    pub fn recording(&self) -> Option<Recording> {
        self.inner.lock().recording.clone()
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk")
            .field("files", &self.paths().len())
            .field("used_bytes", &self.used_bytes())
            .field("counts", &self.counts())
            .finish_non_exhaustive()
    }
}

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;

use super::change::{ContentChange, DirEntry, DiskChange, FileId, NameChange};
use super::counts::Counts;
use super::crash::{Lost, sectors};
use super::fault::{Call, Faults};
use super::paths::dir_of;
use super::recording::Recording;
use super::state::{DiskState, Image};
use super::syncing::PendingSync;
use crate::Trace;

/// The state of a [`SimDisk`](super::SimDisk), behind its lock.
pub(super) struct DiskInner {
    pub(super) state: DiskState,
    pub(super) random: Rng,
    /// Incremented when a process ends, which invalidates its handles.
    pub(super) generation: u64,
    /// The number of open handles of each file.
    pub(super) open: BTreeMap<FileId, usize>,
    pub(super) locks: BTreeSet<Arc<Path>>,
    pub(super) capacity_bytes: u64,
    pub(super) copies_on_write: bool,
    pub(super) read_only: bool,
    /// The mount point of a volume that is not mounted.
    pub(super) unmounted: Option<Arc<Path>>,
    /// The directories in which files have a real path.
    pub(super) real_dirs: &'static [&'static str],
    pub(super) sync_time: RangeInclusive<Duration>,
    pub(super) syncs_begun: u64,
    /// The running syncs by id.
    pub(super) syncs: BTreeMap<u64, PendingSync>,
    pub(super) faults: Faults,
    pub(super) recording: Option<Recording>,
    pub(super) counts: Counts,
    pub(super) trace: Trace,
}

impl DiskInner {
    pub(super) fn new(state: DiskState, seed: u64) -> Self {
        Self {
            state,
            random: Rng::with_seed(seed),
            generation: 0,
            open: BTreeMap::new(),
            locks: BTreeSet::new(),
            capacity_bytes: 1 << 40,
            copies_on_write: false,
            read_only: false,
            unmounted: None,
            real_dirs: &[],
            sync_time: Duration::ZERO..=Duration::ZERO,
            syncs_begun: 0,
            syncs: BTreeMap::new(),
            faults: Faults::default(),
            recording: None,
            counts: Counts::default(),
            trace: Trace::new(),
        }
    }

    /// Applies a change. All changes go through here, so that they are traced and recorded.
    pub(super) fn perform(&mut self, change: DiskChange) {
        self.trace.note(&change);
        self.state.apply(&change);
        if let Some(recording) = &mut self.recording {
            recording.changes.push(change);
        }
    }

    pub(super) fn check_fault(&mut self, call: Call, path: &Path) -> io::Result<()> {
        match self.faults.check(call, path) {
            None => Ok(()),
            Some(error) => {
                self.counts.faults += 1;
                self.counts.failed_reads += u64::from(call == Call::Read);
                self.counts.failed_writes += u64::from(call == Call::Write);
                self.trace.note(&error);
                Err(error)
            }
        }
    }

    pub(super) fn check_writable(&self) -> io::Result<()> {
        if self.read_only {
            return Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "the disk is read-only"));
        }
        Ok(())
    }

    pub(super) fn check_generation(&self, generation: u64, path: &Path) -> io::Result<()> {
        if generation == self.generation {
            return Ok(());
        }
        let path = path.display();
        Err(io::Error::other(format!("{path} was opened before the machine or process stopped")))
    }

    pub(super) fn file(&self, path: &Path) -> io::Result<FileId> {
        match self.state.live.entry(path) {
            Some(DirEntry::File(file)) => Ok(file),
            Some(DirEntry::Dir) => Err(io_error(io::ErrorKind::IsADirectory, path)),
            None => Err(io_error(io::ErrorKind::NotFound, path)),
        }
    }

    pub(super) fn check_dir(&self, path: &Path) -> io::Result<()> {
        match self.state.live.entry(path) {
            Some(DirEntry::Dir) => Ok(()),
            Some(DirEntry::File(_)) => Err(io_error(io::ErrorKind::NotADirectory, path)),
            None => Err(io_error(io::ErrorKind::NotFound, path)),
        }
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.capacity_bytes.saturating_sub(self.state.live.used_bytes())
    }

    pub(super) fn full(&mut self, path: &Path) -> io::Error {
        self.counts.full += 1;
        self.trace.note(format_args!("full {}", path.display()));
        io_error(io::ErrorKind::StorageFull, path)
    }

    pub(super) fn create(&mut self, path: &Arc<Path>) -> io::Result<FileId> {
        self.check_writable()?;
        self.check_dir(dir_of(path))?;
        if self.state.live.entry(path).is_some() {
            return Err(io_error(io::ErrorKind::AlreadyExists, path));
        }
        // A name needs space too, although none is counted for it.
        if self.free_bytes() < super::content::BLOCK {
            return Err(self.full(path));
        }
        let file = self.state.next_file;
        self.perform(DiskChange::Name(NameChange::Create { path: Arc::clone(path), file }));
        Ok(file)
    }

    /// Writes as much as fits. With an injected fault, it writes a random prefix.
    pub(super) fn write(
        &mut self,
        file: FileId,
        path: &Path,
        data: &[u8],
        at: u64,
    ) -> io::Result<()> {
        self.check_writable()?;
        if at.checked_add(data.len() as u64).is_none() {
            return Err(io_error(io::ErrorKind::FileTooLarge, path));
        }
        let fault = self.check_fault(Call::Write, path);
        let free = self.free_bytes();
        let content = self.state.live.files.get(&file);
        let copies = self.copies_on_write;
        let fits = content.map_or(0, |content| content.fitting(at, data.len(), free, copies));
        let mut written = &data[..fits];
        if fault.is_err() {
            let parts = sectors(at, written.len());
            let part = self.random.usize(..=parts.len());
            written = &written[..parts.get(part).map_or(0, |part| part.start)];
        }
        if !written.is_empty() {
            self.counts.writes += 1;
            let change = ContentChange::Write { at, data: written.into() };
            self.perform(DiskChange::Content(file, change));
        }
        fault?;
        if fits < data.len() { Err(self.full(path)) } else { Ok(()) }
    }

    /// Ends the process with its handles and locks, and loses `lost`.
    pub(super) fn stop(&mut self, lost: Lost) {
        self.finish_syncs();
        self.generation += 1;
        self.open.clear();
        self.locks.clear();
        if lost == Lost::None {
            self.counts.restarts += 1;
            self.trace.note("process ended");
            self.sweep();
        } else {
            self.counts.crashes += 1;
            let found = self.state.after_crash(lost, &mut self.random, &mut self.counts);
            self.perform(DiskChange::Crashed(Box::new(found)));
        }
    }

    /// Replaces the disk with an empty one.
    pub(super) fn wipe(&mut self) {
        self.finish_syncs();
        self.generation += 1;
        self.open.clear();
        self.locks.clear();
        self.trace.note("wiped");
        let DiskState { seq, next_file, .. } = self.state;
        let empty = DiskState::durable(seq, next_file, Image::default());
        self.perform(DiskChange::Crashed(Box::new(empty)));
    }

    /// Frees the files that have neither a name nor an open handle.
    pub(super) fn sweep(&mut self) {
        let files: Vec<_> = self.state.durable.files.keys().copied().collect();
        for file in files.into_iter().filter(|file| !self.open.contains_key(file)) {
            self.state.free_unreachable(file);
        }
    }
}

/// An error as the operating system returns it, with the path.
pub(super) fn io_error(kind: io::ErrorKind, path: &Path) -> io::Error {
    io::Error::new(kind, format!("{kind}: {}", path.display()))
}

//! Finds the item that ends the process at each start, without a write for each attempt.
//!
//! The file `attempts` in the data directory exists while a node runs. If a start finds it, the former process has
//! crashed or was killed. Each piece of work then writes its first attempts into the file before they begin, and
//! erases them when they end. So the next start finds the attempts that were running, and counts a crash for each.
//! Suspects of several crashes run one at a time, which clears the innocent ones.
//!
//! The file is never synced, since a crash of the process keeps its writes. Errors are ignored: a full disk must not
//! stop work, and a lost note only delays the verdict.

#[cfg(test)]
mod fuzz;
mod note;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use catga_core::sorted::VecMap;
use catga_host::{File, Files, Open};
use parking_lot::Mutex;

use self::note::Note;
use super::Interrupted;

const FILE: &str = "attempts";

/// The attempts of each piece of work that are written down after a crash. Unfinished items come first after a start.
pub(super) const PROBATION_ATTEMPTS: u32 = 16_384;

/// An item that was running at this many crashes runs without other such items.
const CRASHES_ALONE: u16 = 2;

/// An item that was running at this many crashes is not attempted. Restarts for other reasons rarely hit one item so
/// often.
const CRASHES_MAX: u16 = 4;

/// The number of starts without an attempt after which a suspect is forgotten: another node has done the item.
const STARTS_MAX: u16 = 16;

/// The most notes that a start reads: twice the attempts that the default limits allow at once.
const NOTES_MAX: u64 = 8192;

/// The attempts that were running when former processes of this node ended.
#[derive(Debug)]
pub(super) struct Suspects {
    files: Arc<dyn Files>,
    path: Option<PathBuf>,
    /// None unless the former process has crashed.
    notes: Option<Mutex<Notes>>,
    alone: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Notes {
    file: Arc<dyn File>,
    /// The slot and the crashes of each suspect that this process has not attempted.
    inherited: VecMap<u64, (usize, u16)>,
    free: Vec<usize>,
    slots: usize,
}

/// An attempt that must be written down before it begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Suspicion {
    item: u64,
    crashes: u16,
}

/// An attempt that is written down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Noted {
    slot: usize,
    note: Note,
}

impl Suspects {
    pub(super) fn open(files: Arc<dyn Files>, data_dir: Option<&Path>) -> Self {
        let path = data_dir.map(|dir| dir.join(FILE));
        let notes = path.as_ref().and_then(|path| match files.open(path, Open::Write) {
            Ok(file) => Notes::inherit(file).ok(),
            Err(_) => {
                let _ = files.open(path, Open::Create);
                None
            }
        });
        Self { files, path, notes: notes.map(Mutex::new), alone: tokio::sync::Mutex::new(()) }
    }

    pub(super) fn follows_crash(&self) -> bool {
        self.notes.is_some()
    }

    /// None if the attempt at `item` need not be written down.
    pub(super) fn suspicion(&self, probation: &AtomicU32, item: u64) -> Option<Suspicion> {
        let notes = self.notes.as_ref()?;
        let relaxed = Ordering::Relaxed;
        let crashes = notes.lock().inherited.get(&item).map_or(0, |(_, crashes)| *crashes);
        let is_early = probation.fetch_update(relaxed, relaxed, |it| it.checked_sub(1)).is_ok();
        (is_early || crashes > 0).then_some(Suspicion { item, crashes })
    }

    /// Waits until the attempt may begin. The next suspect waits until the result is dropped.
    pub(super) async fn turn(&self, suspicion: Option<Suspicion>) -> Option<impl Send + '_> {
        match suspicion.map(|it| it.crashes) {
            Some(CRASHES_ALONE..CRASHES_MAX) => Some(self.alone.lock().await),
            _ => None,
        }
    }

    /// Writes down that an attempt begins.
    pub(super) fn note(&self, suspicion: Suspicion) -> Result<Noted, Interrupted> {
        let Suspicion { item, crashes } = suspicion;
        let mut notes = self.notes.as_ref().expect("a suspicion comes from notes").lock();
        let inherited = notes.inherited.remove(&item).map(|(slot, _)| slot);
        if crashes >= CRASHES_MAX {
            // The note stays in the file, since another item may end the process before this verdict is recorded.
            return Err(Interrupted::Crashed(crashes));
        }
        let slot = inherited.or_else(|| notes.free.pop()).unwrap_or(notes.slots);
        notes.slots = notes.slots.max(slot + 1);
        let note = Note { item, crashes: crashes + 1, starts: 0 };
        notes.write(slot, Some(note));
        Ok(Noted { slot, note })
    }

    /// Erases the note of an attempt that runs no code of the program for now, or writes it again.
    pub(super) fn set_harmless(&self, Noted { slot, note }: Noted, is_harmless: bool) {
        let notes = self.notes.as_ref().expect("a slot comes from notes").lock();
        notes.write(slot, (!is_harmless).then_some(note));
    }

    /// Erases the note of an attempt that has ended.
    pub(super) fn clear(&self, Noted { slot, .. }: Noted) {
        let mut notes = self.notes.as_ref().expect("a slot comes from notes").lock();
        notes.write(slot, None);
        notes.free.push(slot);
    }

    pub(super) fn close(&self) {
        if let Some(path) = &self.path {
            let _ = self.files.remove(path);
        }
    }
}

impl Notes {
    /// Reads the notes of former processes, and writes those that still count to the start of the file.
    fn inherit(file: Arc<dyn File>) -> io::Result<Self> {
        let mut bytes = vec![0; file.len()?.min(NOTES_MAX * Note::LEN as u64) as usize];
        file.read_at(&mut bytes, 0)?;
        let mut notes = Self { file, inherited: VecMap::new(), free: Vec::new(), slots: 0 };
        let mut kept = Vec::new();
        for note in Note::decode_all(&bytes).filter(|note| note.starts < STARTS_MAX) {
            if !notes.inherited.contains_key(&note.item) {
                notes.inherited.insert(note.item, (notes.slots, note.crashes));
                notes.slots += 1;
                kept.extend(Note { starts: note.starts + 1, ..note }.encode());
            }
        }
        notes.file.write_at(&kept, 0)?;
        notes.file.set_len(kept.len() as u64)?;
        Ok(notes)
    }

    fn write(&self, slot: usize, note: Option<Note>) {
        let bytes = note.map_or([0; Note::LEN], Note::encode);
        let _ = self.file.write_at(&bytes, (slot * Note::LEN) as u64);
    }
}

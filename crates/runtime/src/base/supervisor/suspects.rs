//! Finds an item that crashes the process after every start, such as an event whose handler overflows the stack.
//!
//! The file `attempts` in the data directory exists while a node runs, and an orderly shutdown removes it. If a start
//! finds the file, the previous process has crashed or was killed. Only then does the node track attempts in the file.
//! Each piece of work, such as a subscriber, is then on *probation* for its first [`PROBATION_ATTEMPTS`] attempts: it
//! writes a [`note`] before each attempt, and erases the note when the attempt ends. After a further crash, the notes
//! in the file name the items that were running. These are the *suspects*.
//!
//! | crash count in the item's note | the item's next attempt | the count if the process crashes again |
//! |---|---|---|
//! | no note | runs normally; gets a note if the work is on probation | 1, if it got a note |
//! | 1 | runs normally | 2 |
//! | 2 or 3 | takes turns with other such suspects, so that an innocent item can finish | one more |
//! | 4 | is refused with [`Interrupted::Crashed`] | still 4 |
//!
//! An attempt that ends in any way erases its note, so its item is no longer a suspect.
//!
//! The file is never synced, since the operating system keeps the writes of a process that crashes. Errors of the file
//! are ignored: a full disk must not stop work, and a lost note only delays the detection.

#[cfg(test)]
mod fuzz;
mod note;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use catga_host::{File, Files, Open};
use parking_lot::Mutex;

use self::note::Note;
use super::Interrupted;

const FILE: &str = "attempts";

/// How many attempts of each piece of work get a note after a crash. The first attempts are enough, since work resumes
/// with the items that were unfinished.
pub(super) const PROBATION_ATTEMPTS: u32 = 16_384;

/// An item that was running during this many crashes does not run together with other such items.
const CRASHES_ALONE: u16 = 2;

/// An item that was running during this many crashes is not attempted. Restarts for other reasons rarely hit the same
/// item so often.
const CRASHES_MAX: u16 = 4;

/// A suspect is forgotten after this many starts without an attempt at it. By then, another node has presumably
/// processed the item.
const STARTS_MAX: u16 = 16;

/// A starting node reads at most this many notes. This is twice the number of attempts that the default limits allow at
/// once.
const NOTES_MAX: u64 = 8192;

/// The items whose attempts were running when earlier processes of this node crashed.
#[derive(Debug)]
pub(super) struct Suspects {
    files: Arc<dyn Files>,
    /// The path of the file; `None` on a node without a data directory.
    path: Option<PathBuf>,
    /// `None` unless the previous process has crashed.
    notes: Option<Mutex<Notes>>,
    /// Suspects with at least [`CRASHES_ALONE`] crashes take turns by holding this lock.
    alone: tokio::sync::Mutex<()>,
}

/// The open file of notes. It is an array of slots, each of which has one note or is free.
#[derive(Debug)]
struct Notes {
    file: Arc<dyn File>,
    /// The suspects of earlier processes that this process has not attempted yet, by the hash of the item.
    inherited: BTreeMap<u64, InheritedNote>,
    /// The slots whose notes were erased, and which can be used again.
    free: Vec<usize>,
    /// The number of slots in the file.
    slots: usize,
}

/// A note that an earlier process has left in the file.
#[derive(Debug)]
struct InheritedNote {
    slot: usize,
    crashes: u16,
}

/// An attempt that needs a note before it begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Suspicion {
    /// The hash of the work and the item.
    item: u64,
    /// The crashes during earlier attempts at the item; zero if the item is not a suspect, and needs a note only
    /// because its work is on probation.
    crashes: u16,
}

/// The note of a running attempt, and its slot in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Noted {
    slot: usize,
    note: Note,
}

impl Suspects {
    /// Reads the notes that a crash has left in `data_dir`, or creates the file if there was no crash.
    pub(super) fn open(files: Arc<dyn Files>, data_dir: Option<&Path>) -> Self {
        let path = data_dir.map(|dir| dir.join(FILE));
        let notes = path.as_ref().and_then(|path| match files.open(path, Open::Write) {
            Ok(file) => Notes::inherit(file).ok(),
            Err(_) => {
                // There was no crash. Create the empty file: if this process crashes, the file stays behind and tells
                // the next start.
                let _ = files.open(path, Open::Create);
                None
            }
        });
        Self { files, path, notes: notes.map(Mutex::new), alone: tokio::sync::Mutex::new(()) }
    }

    /// True if the previous process of this node has crashed or was killed.
    pub(super) fn follows_crash(&self) -> bool {
        self.notes.is_some()
    }

    /// Decides whether the attempt at `item` needs a note: it does if the item is a suspect, or its work is on
    /// probation. Decrements `probation`, the number of probation attempts that the work has left.
    pub(super) fn suspicion(&self, probation: &AtomicU32, item: u64) -> Option<Suspicion> {
        let notes = self.notes.as_ref()?;
        let crashes = notes.lock().inherited.get(&item).map_or(0, |note| note.crashes);
        let is_on_probation =
            probation.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok();
        (is_on_probation || crashes > 0).then_some(Suspicion { item, crashes })
    }

    /// Waits for the turn of a suspect that must run alone. The next such suspect waits until the result is dropped.
    /// For any other attempt, this returns `None` at once.
    pub(super) async fn turn(&self, suspicion: Option<Suspicion>) -> Option<impl Send + '_> {
        match suspicion.map(|suspicion| suspicion.crashes) {
            Some(CRASHES_ALONE..CRASHES_MAX) => Some(self.alone.lock().await),
            _ => None,
        }
    }

    /// Writes the note of an attempt that is about to begin.
    ///
    /// # Errors
    /// When the item has crashed the process too often. The item is refused only once in this process, so that an
    /// operator can retry it.
    pub(super) fn note(&self, suspicion: Suspicion) -> Result<Noted, Interrupted> {
        let Suspicion { item, crashes } = suspicion;
        let mut notes = self.notes.as_ref().expect("a suspicion comes from notes").lock();
        let inherited = notes.inherited.remove(&item).map(|note| note.slot);
        if crashes >= CRASHES_MAX {
            // Leave the note in the file. Another item may crash the process before the caller has recorded this
            // refusal (as a dead letter, say), and the next process must then refuse this item again.
            return Err(Interrupted::Crashed(crashes));
        }

        let slot = inherited.or_else(|| notes.free.pop()).unwrap_or(notes.slots);
        notes.slots = notes.slots.max(slot + 1);
        // The crash is counted in advance. If none happens, the note is erased.
        let note = Note { item, crashes: crashes + 1, starts: 0 };
        notes.write(slot, Some(note));
        Ok(Noted { slot, note })
    }

    /// Erases an attempt's note if `is_harmless`, meaning that the attempt currently runs none of the program's code.
    /// Otherwise writes the note again. The attempt keeps its slot meanwhile.
    pub(super) fn set_harmless(&self, noted: Noted, is_harmless: bool) {
        let notes = self.notes.as_ref().expect("a slot comes from notes").lock();
        let note = if is_harmless { None } else { Some(noted.note) };
        notes.write(noted.slot, note);
    }

    /// Erases the note of an attempt that has ended.
    pub(super) fn clear(&self, noted: Noted) {
        let mut notes = self.notes.as_ref().expect("a slot comes from notes").lock();
        notes.write(noted.slot, None);
        notes.free.push(noted.slot);
    }

    /// Removes the file. Its absence tells the next start that this process has not crashed.
    pub(super) fn close(&self) {
        if let Some(path) = &self.path {
            let _ = self.files.remove(path);
        }
    }
}

impl Notes {
    /// Reads the notes of earlier processes. Drops the notes that have reached [`STARTS_MAX`]. Increments `starts` in
    /// the others, and moves them to the beginning of the file.
    fn inherit(file: Arc<dyn File>) -> io::Result<Self> {
        let len = file.len()?.min(NOTES_MAX * Note::LEN as u64);
        let mut bytes = vec![0; len as usize];
        file.read_at(&mut bytes, 0)?;

        let mut notes = Self { file, inherited: BTreeMap::new(), free: Vec::new(), slots: 0 };
        let mut kept = Vec::new();
        for note in Note::decode_all(&bytes).filter(|note| note.starts < STARTS_MAX) {
            if !notes.inherited.contains_key(&note.item) {
                notes
                    .inherited
                    .insert(note.item, InheritedNote { slot: notes.slots, crashes: note.crashes });
                notes.slots += 1;
                kept.extend(Note { starts: note.starts + 1, ..note }.encode());
            }
        }

        notes.file.write_at(&kept, 0)?;
        notes.file.set_len(kept.len() as u64)?;
        Ok(notes)
    }

    /// Writes `note` into `slot`, or erases the slot if `note` is `None`.
    fn write(&self, slot: usize, note: Option<Note>) {
        let bytes = note.map_or([0; Note::LEN], Note::encode);
        let _ = self.file.write_at(&bytes, (slot * Note::LEN) as u64);
    }
}

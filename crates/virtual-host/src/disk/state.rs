use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;

use super::change::{ContentChange, DirEntry, DiskChange, FileId, NameChange};
use super::content::Content;

/// Everything on a disk: the readable state, the durable state, and the changes between them.
///
/// It depends only on the changes, so that a recording can be replayed.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskState {
    /// The number of changes.
    pub(super) seq: u64,
    pub(super) next_file: FileId,
    pub(super) live: Image,
    pub(super) durable: Image,
    /// The changes of each file that are not durable, oldest first, with their `seq`.
    pub(super) contents: BTreeMap<FileId, Vec<(u64, ContentChange)>>,
    /// The changes of names that are not durable, oldest first.
    pub(super) names: Vec<(u64, NameChange)>,
}

/// Names and the files that they refer to.
#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    pub(super) names: BTreeMap<Arc<Path>, DirEntry>,
    pub(super) files: BTreeMap<FileId, Content>,
}

impl Image {
    pub(super) fn entry(&self, path: &Path) -> Option<DirEntry> {
        if path == Path::new("/") { Some(DirEntry::Dir) } else { self.names.get(path).copied() }
    }

    /// True if the file has a name.
    pub(super) fn names_file(&self, file: FileId) -> bool {
        self.names.values().any(|entry| *entry == DirEntry::File(file))
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.files.values().map(Content::used_bytes).sum()
    }
}

impl DiskState {
    /// A state without pending changes.
    pub(super) fn durable(seq: u64, next_file: FileId, durable: Image) -> Self {
        let live = durable.clone();
        Self { seq, next_file, live, durable, contents: BTreeMap::new(), names: Vec::new() }
    }

    pub(super) fn apply(&mut self, change: &DiskChange) {
        self.seq += 1;
        match change {
            DiskChange::Content(file, change) => {
                change.apply(self.live.files.entry(*file).or_default());
                self.contents.entry(*file).or_default().push((self.seq, change.clone()));
            }
            DiskChange::Name(change) => self.apply_name(change),
            DiskChange::Synced { file, upto, succeeded } => {
                self.settle_content(*file, *upto, *succeeded);
            }
            DiskChange::DirSynced { dir, upto, succeeded } => {
                let within = |path: &Arc<Path>| path.parent() == Some(&**dir);
                let is_covered =
                    |seq, change: &NameChange| seq <= *upto && change.paths().any(within);
                self.settle_names(*succeeded, is_covered);
            }
            DiskChange::DirMade(dir) => self.settle_names(true, |_, change| match change {
                NameChange::MakeDir { path } => dir.starts_with(path),
                _ => false,
            }),
            DiskChange::Flipped { file, at, mask } => {
                for image in [&mut self.live, &mut self.durable] {
                    if let Some(content) = image.files.get_mut(file) {
                        content.flip(*at, *mask);
                    }
                }
            }
            DiskChange::Crashed(found) => {
                let seq = self.seq;
                *self = Self { seq, ..DiskState::clone(found) };
            }
        }
    }

    fn apply_name(&mut self, change: &NameChange) {
        if let NameChange::Create { file, .. } = change {
            self.next_file = self.next_file.max(file + 1);
            self.live.files.insert(*file, Content::default());
            self.durable.files.insert(*file, Content::default());
        }
        change.apply(&mut self.live.names);
        self.names.push((self.seq, change.clone()));
    }

    /// Makes the changes of a file up to `upto` durable, or discards them after a failed sync.
    fn settle_content(&mut self, file: FileId, upto: u64, succeeded: bool) {
        let Some(pending) = self.contents.get_mut(&file) else { return };
        let later = pending.iter().position(|(seq, _)| *seq > upto).unwrap_or(pending.len());
        for (_, change) in pending.drain(..later) {
            if succeeded && let Some(content) = self.durable.files.get_mut(&file) {
                change.apply(content);
            }
        }
        if pending.is_empty() {
            self.contents.remove(&file);
        }
    }

    /// Makes the `covered` changes of names durable, or discards them after a failed sync. It includes
    /// earlier changes of the same names, which must not be applied later.
    fn settle_names(&mut self, succeeded: bool, covered: impl Fn(u64, &NameChange) -> bool) {
        let mut touched = BTreeSet::new();
        let mut settled = Vec::new();
        let mut kept = Vec::new();
        for (seq, change) in self.names.drain(..).rev() {
            if covered(seq, &change) || change.paths().any(|path| touched.contains(path)) {
                touched.extend(change.paths().cloned());
                settled.push(change);
            } else {
                kept.push((seq, change));
            }
        }
        kept.reverse();
        self.names = kept;
        if succeeded {
            settled.iter().rev().for_each(|change| change.apply(&mut self.durable.names));
        }
    }

    /// Frees a file without open handles if no name refers to it.
    pub(super) fn free_unreachable(&mut self, file: FileId) {
        if self.live.names_file(file) {
            return;
        }
        self.live.files.remove(&file);
        let pending = self.names.iter().any(|(_, change)| change.file() == Some(file));
        if !pending && !self.durable.names_file(file) {
            self.durable.files.remove(&file);
            self.contents.remove(&file);
        }
    }

    /// True if a power loss changes nothing.
    pub(super) fn is_durable(&self) -> bool {
        self.contents.is_empty() && self.names.is_empty()
    }

    /// A hash of all names and contents.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (path, entry) in &self.live.names {
            path.hash(&mut hasher);
            match entry {
                DirEntry::Dir => hasher.write_u8(0),
                DirEntry::File(file) => {
                    hasher.write_u8(1);
                    if let Some(content) = self.live.files.get(file) {
                        content.hash(&mut hasher);
                    }
                }
            }
        }
        hasher.finish()
    }
}

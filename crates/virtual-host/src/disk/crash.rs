use fastrand::Rng;

use super::change::{ContentChange, DirEntry, NameChange};
use super::content::Content;
use super::counts::Counts;
use super::state::{DiskState, Image};

/// A disk writes a sector atomically: a torn write consists of whole sectors.
const SECTOR: u64 = 512;

/// Which unsynced changes a crash loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lost {
    /// All of them.
    All,
    /// A random part of them.
    Some,
    /// None of them.
    None,
}

/// What happens to a change in a crash.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Kept,
    Torn,
    Lost,
}

/// Selects which content changes of one file, or which name changes, survive a crash.
///
/// Both patterns are equally likely.
enum LossPattern {
    /// Earlier changes are kept, the change at this index is torn, and later changes are lost.
    Cut(usize),
    /// Each change is kept with this probability, in eighths.
    Each(u8),
}

impl LossPattern {
    fn random(changes: usize, random: &mut Rng) -> Self {
        if random.bool() {
            Self::Cut(random.usize(..=changes))
        } else {
            Self::Each(*random.choice(&[1, 4, 7]).unwrap_or(&4))
        }
    }

    fn fate(&self, lost: Lost, number: usize, random: &mut Rng) -> Fate {
        match self {
            _ if lost == Lost::All => Fate::Lost,
            _ if lost == Lost::None => Fate::Kept,
            Self::Cut(at) if number < *at => Fate::Kept,
            Self::Cut(at) if number == *at => Fate::Torn,
            Self::Cut(_) => Fate::Lost,
            Self::Each(_) if random.u8(..4) == 0 => Fate::Torn,
            Self::Each(eighths) if random.u8(..8) < *eighths => Fate::Kept,
            Self::Each(_) => Fate::Lost,
        }
    }
}

impl DiskState {
    /// The state after a crash that loses `lost`. Adds the losses to `counts`.
    pub(super) fn after_crash(&self, lost: Lost, random: &mut Rng, counts: &mut Counts) -> Self {
        let mut found = self.durable.clone();
        self.recover_names(&mut found, lost, random, counts);
        for (file, changes) in &self.contents {
            let Some(content) = found.files.get_mut(file) else { continue };
            let pattern = LossPattern::random(changes.len(), random);
            for (number, (_, change)) in changes.iter().enumerate() {
                let fate = pattern.fate(lost, number, random);
                match (change, fate) {
                    (ContentChange::Write { at, data }, _) => {
                        let fate = recover_write(content, *at, data, lost, fate, random);
                        match fate {
                            Fate::Kept => counts.kept_writes += 1,
                            Fate::Torn => counts.torn_writes += 1,
                            Fate::Lost => counts.lost_writes += 1,
                        }
                    }
                    (_, Fate::Lost) => counts.lost_lengths += 1,
                    (_, Fate::Torn) if random.bool() => counts.lost_lengths += 1,
                    (_, _) => change.apply(content),
                }
            }
        }
        found
            .files
            .retain(|file, _| found.names.values().any(|entry| *entry == DirEntry::File(*file)));
        Self::durable(self.seq, self.next_file, found)
    }

    fn recover_names(&self, found: &mut Image, lost: Lost, random: &mut Rng, counts: &mut Counts) {
        let pattern = LossPattern::random(self.names.len(), random);
        for (number, (_, change)) in self.names.iter().enumerate() {
            let kept = match pattern.fate(lost, number, random) {
                Fate::Kept => true,
                // A change of a name is atomic.
                Fate::Torn => random.bool(),
                Fate::Lost => false,
            };
            if kept {
                change.apply(&mut found.names);
            } else {
                counts.lost_names += 1;
            }
        }
        // A lost directory loses its contents. Parents come first in the order of paths.
        let lost_dirs = self.names.iter().any(|(_, c)| matches!(c, NameChange::MakeDir { .. }));
        if lost_dirs {
            let paths: Vec<_> = found.names.keys().cloned().collect();
            for path in paths {
                if path.parent().is_some_and(|dir| found.entry(dir).is_none()) {
                    found.names.remove(&path);
                }
            }
        }
    }
}

/// Writes the surviving part of a write. Returns its actual fate: a write within one sector cannot be torn.
fn recover_write(
    content: &mut Content,
    at: u64,
    data: &[u8],
    lost: Lost,
    fate: Fate,
    random: &mut Rng,
) -> Fate {
    if fate == Fate::Kept {
        content.write(data, at);
        return fate;
    }
    let end = at + data.len() as u64;
    let sectors = sectors(at, data.len());
    let mut kept = 0;
    if fate == Fate::Torn {
        let cut = random.usize(..=sectors.len());
        let pattern = random.u8(..3);
        for (number, sector) in sectors.iter().enumerate() {
            let survives = match pattern {
                0 => number < cut,
                1 => number >= cut,
                _ => random.bool(),
            };
            if survives {
                kept += 1;
                content.write(&data[sector.clone()], at + sector.start as u64);
            }
        }
    }
    // The new length may survive without the data, which then reads as zero.
    if lost == Lost::Some && random.u8(..4) == 0 {
        content.lengthen(end);
    }
    match kept {
        0 => Fate::Lost,
        kept if kept == sectors.len() => Fate::Kept,
        _ => Fate::Torn,
    }
}

/// Splits `len` bytes at `at` by sectors.
pub(super) fn sectors(at: u64, len: usize) -> Vec<std::ops::Range<usize>> {
    let mut parts = Vec::new();
    let mut from = 0;
    while from < len {
        let rest = SECTOR - (at + from as u64) % SECTOR;
        let to = len.min(from.saturating_add(usize::try_from(rest).unwrap_or(usize::MAX)));
        parts.push(from..to);
        from = to;
    }
    parts
}

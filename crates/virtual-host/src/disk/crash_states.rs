use std::vec;

use fastrand::Rng;

use super::change::DiskChange;
use super::counts::Counts;
use super::crash::Lost;
use super::recording::Recording;
use super::sim_disk::SimDisk;
use super::state::DiskState;

/// The possible states of a disk after a power loss at any moment of a [`Recording`]: before the first
/// change, and after each.
///
/// Each moment has one state that lost all unsynced changes, one that kept them, and the requested number of random
/// states. If everything was durable, there is only one state.
///
/// The images share their contents with the recording, so that thousands of them need little memory, even
/// for large files.
///
/// ```
/// use std::path::Path;
///
/// use catga_host::{Files, Open};
/// use catga_virtual_host::disk::{CrashStates, SimDisk};
///
/// catga_virtual_host::block_on(async {
///     let disk = SimDisk::new(7);
///     disk.record();
///     let file = disk.open(Path::new("/wal"), Open::Create)?;
///     file.write_at(b"safe", 0)?;
///     file.sync().await?;
///     disk.sync_dir(Path::new("/")).await?;
///     let promised = disk.recorded();
///     file.write_at(b"not yet", 4)?;
///
///     let recording = disk.recording().expect("it records");
///     for state in CrashStates::new(recording, 7).random(6) {
///         if state.after >= promised {
///             assert_eq!(&state.disk.contents("/wal")?[..4], b"safe");
///         }
///     }
///     std::io::Result::Ok(())
/// })
/// # .expect("a disk in order");
/// ```
#[derive(Debug)]
pub struct CrashStates {
    state: DiskState,
    changes: vec::IntoIter<DiskChange>,
    /// How many changes were replayed.
    after: usize,
    /// The index of the next state at this moment.
    next: usize,
    randoms: usize,
    random: Rng,
    counts: Counts,
}

/// A disk after a power loss.
#[derive(Debug)]
#[non_exhaustive]
pub struct CrashState {
    /// How many of the recorded changes preceded the power loss. An acknowledged write must survive if
    /// [recorded](SimDisk::recorded) was at most this number at its acknowledgement.
    pub after: usize,
    /// Which unsynced changes were lost.
    pub lost: Lost,
    /// The disk after the power loss. Its syncs take no time.
    pub disk: SimDisk,
}

impl CrashStates {
    /// The states of a recording; `seed` determines the random ones.
    pub fn new(recording: Recording, seed: u64) -> Self {
        Self {
            state: recording.base,
            changes: recording.changes.into_iter(),
            after: 0,
            next: 0,
            randoms: 0,
            random: Rng::with_seed(seed),
            counts: Counts::default(),
        }
    }

    /// Adds this number of random states at each moment.
    #[must_use]
    pub fn random(self, states: usize) -> Self {
        Self { randoms: states, ..self }
    }

    /// The losses in the states so far; all other counts are zero.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    fn crash(&mut self, lost: Lost) -> CrashState {
        let found = self.state.after_crash(lost, &mut self.random, &mut self.counts);
        self.counts.crashes += 1;
        let disk = SimDisk::with_state(found, self.random.u64(..));
        CrashState { after: self.after, lost, disk }
    }
}

impl Iterator for CrashStates {
    type Item = CrashState;

    fn next(&mut self) -> Option<CrashState> {
        let states = if self.state.is_durable() { 1 } else { 2 + self.randoms };
        if self.next == states {
            self.state.apply(&self.changes.next()?);
            self.after += 1;
            self.next = 0;
        }
        self.next += 1;
        Some(self.crash(match self.next {
            1 => Lost::All,
            2 => Lost::None,
            _ => Lost::Some,
        }))
    }
}

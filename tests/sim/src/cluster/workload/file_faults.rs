//! Makes one call fail on some files of a machine, once or for seconds, while the rest of its disk works. The files stay
//! intact, so nothing may be lost. A node that goes on is not restarted, so it must repeat what has failed.
//!
//! It also flips bits in the files of indexes, which a node must build again by itself.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use catga_host::Host;
use catga_testkit::disk::{Call, Fault};
use fastrand::Rng;

use super::WorkloadRun;
use crate::cluster::machine::{DATA, Machine};
use crate::workload::coverage::Case;

/// The calls to draw from. Those whose error is easily taken for a missing file are drawn more often.
const CALLS: [Call; 16] = {
    use Call::{CreateDir, List, Open, Read, Remove, Rename, Resize, Sync, SyncDir, Write};
    [
        Open, Open, Open, Open, Read, Read, Read, List, Remove, Remove, Write, Resize, Rename,
        CreateDir, Sync, SyncDir,
    ]
};

/// `EIO`, `EACCES` and `EMFILE`.
const ERRORS: [i32; 3] = [5, 13, 24];

/// The directory of the indexes, within the data directory.
const INDEX_DIR: &str = "views/indexes";

/// Long enough for a node to stop after a failed call.
const REACTION_TIME: Duration = Duration::from_millis(250);

pub(super) struct FileFaults<'a> {
    run: WorkloadRun<'a>,
    rng: Rng,
    /// The machines with a fault, each with the end of the fault, and its count of failed calls before.
    active: BTreeMap<usize, (Duration, u64)>,
}

impl<'a> FileFaults<'a> {
    pub(super) fn new(run: WorkloadRun<'a>, rng: Rng) -> Self {
        Self { run, rng, active: BTreeMap::new() }
    }

    pub(super) fn begin(&mut self, machine: &Machine) {
        let (disk, rng) = (machine.host.disk(), &mut self.rng);
        let mut paths = disk.paths();
        if let Some(restored) = self.run.deployment.restored_dir() {
            // The files that the node is about to create.
            for path in &mut paths {
                if let Ok(file) = path.strip_prefix(DATA) {
                    *path = Path::new(restored).join(file);
                }
            }
        }
        let Some(files) = Files::draw(&paths, rng) else { return };
        let (call, error) = (CALLS[rng.usize(..CALLS.len())], ERRORS[rng.usize(..ERRORS.len())]);
        let fault = Fault::of(call).os_error(error);
        let fault = if rng.bool() { fault.every() } else { fault.nth(rng.u64(1..5)) };
        let name = machine.name();
        machine.host.trace().note(format_args!("{name}: {fault:?} with {error} on {files:?}"));
        disk.fail(fault.on(move |path| files.contains(path)));
        let until = self.run.simulation.host.now() + Duration::from_millis(rng.u64(100..2_500));
        self.active.entry(machine.number).or_insert((until, disk.counts().faults));
    }

    /// Flips a bit in a manifest or a table of the indexes, if the machine has one.
    pub(super) fn damage_indexes(&mut self, machine: &Machine) {
        let disk = machine.host.disk();
        let dir = Path::new(self.run.deployment.restored_dir().unwrap_or(DATA)).join(INDEX_DIR);
        let mut paths = disk.paths();
        paths.retain(|path| path.starts_with(&dir));
        let Some(path) = self.rng.choice(paths) else { return };
        let length = disk.contents(&path).map_or(0, |contents| contents.len() as u64);
        if length > 0 && disk.flip_bit(&path, self.rng.u64(..length)).is_ok() {
            machine.host.trace().note(format_args!("{}: damage in {path:?}", machine.name()));
            self.run.world().count(Case::DamagedIndexes, 1);
        }
    }

    /// Ends the faults that last until `time` at most.
    pub(super) fn end_until(&mut self, time: Duration) {
        self.active.retain(|number, (until, failed_before)| {
            if *until > time {
                return true;
            }
            let machine = &self.run.simulation.machines[*number];
            machine.host.disk().heal();
            if machine.host.disk().counts().faults > *failed_before {
                let goes_on = machine.disk_has_failed() && machine.why_ended().is_none();
                self.run.world().count(Case::FileFault, 1);
                self.run.world().count(Case::OutlivedFileFault, usize::from(goes_on));
            }
            false
        });
    }

    /// Ends all failures of calls, and gives the nodes time to stop.
    pub(super) async fn end(&mut self) {
        self.end_until(Duration::MAX);
        self.run.simulation.machines.iter().for_each(|machine| machine.host.disk().heal());
        self.run.simulation.host.sleep(REACTION_TIME).await;
    }

    /// Starts the nodes, about half of them with a fault: a start reads files that nothing else reads. Returns true if
    /// a call has failed.
    pub(super) async fn disturb_starts(mut self) -> bool {
        for machine in self.run.simulation.machines_in_use() {
            if self.rng.bool() {
                self.begin(machine);
            }
            machine.start(&self.run.simulation.tuning);
        }
        self.run.simulation.host.sleep(Duration::from_secs(1)).await;
        self.end().await;
        self.run.simulation.machines_in_use().iter().any(Machine::disk_has_failed)
    }
}

/// The files on which a call fails.
#[derive(Debug)]
enum Files {
    /// This file, or this directory with all that it contains.
    Under(PathBuf),
    /// Those with the extension of this one.
    Like(PathBuf),
}

impl Files {
    /// Draws the kind of file first, because most files are segments.
    fn draw(paths: &[PathBuf], rng: &mut Rng) -> Option<Self> {
        let mut kinds = BTreeMap::<_, Vec<_>>::new();
        for path in paths {
            kinds.entry((path.parent(), path.extension())).or_default().push(path.as_path());
        }
        let kind = rng.choice(kinds.into_values())?;
        let path = rng.choice(kind)?;
        Some(match rng.u8(0..8) {
            0 => Self::Under("/".into()),
            1..=3 => Self::Under(path.parent()?.to_owned()),
            4..=5 => Self::Like(path.to_owned()),
            _ => Self::Under(path.to_owned()),
        })
    }

    fn contains(&self, path: &Path) -> bool {
        match self {
            Self::Under(parent) => path.starts_with(parent),
            Self::Like(other) => path.extension() == other.extension(),
        }
    }
}

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_check::{Backup, Recorder};
use fastrand::Rng;
use parking_lot::Mutex;
use serde_json::json;

use crate::backups;
use crate::cluster::Cluster;
use crate::nemesis::{FaultOutcome, LANES, Lane, Nemesis};

/// The injected and impossible faults, and the backups of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultLog {
    pub(crate) installed: BTreeMap<Nemesis, u64>,
    pub(crate) skipped: BTreeMap<Nemesis, String>,
    /// End of the last fault, by the clock of the history.
    pub(crate) ended: Option<u64>,
    pub(crate) backups: Vec<Backup>,
}

/// Injects faults for the duration `lasts`, and records them in the directory `run`. Faults of one
/// lane are sequential; lanes and backups run in parallel.
///
/// # Errors
/// If the harness cannot inject a fault.
pub(crate) async fn run(
    cluster: &Cluster,
    lasts: Duration,
    recorder: &Recorder,
    run: &Path,
    rng: &mut Rng,
) -> Result<FaultLog> {
    let path = run.join("nemesis.jsonl");
    let file = OpenOptions::new().append(true).create_new(true).open(&path);
    let file = file.with_context(|| format!("make {}", path.display()))?;
    let schedule = Schedule {
        cluster,
        recorder,
        until: Instant::now() + lasts,
        file: Mutex::new(file),
        fault_log: Mutex::default(),
    };
    let [one, two, three, four] = LANES.map(|lane| schedule.run(lane, rng.fork()));
    let backups = backups::request_until(cluster, schedule.until, recorder, run, rng.fork());
    let ((), (), (), (), backups) = tokio::try_join!(one, two, three, four, backups)?;
    let fault_log = schedule.fault_log.into_inner();
    Ok(FaultLog { backups, ..fault_log })
}

struct Schedule<'a> {
    cluster: &'a Cluster,
    recorder: &'a Recorder,
    until: Instant,
    file: Mutex<File>,
    fault_log: Mutex<FaultLog>,
}

impl Schedule<'_> {
    /// Injects all faults of a lane in random order, with pauses, and repeats.
    async fn run(&self, lane: Lane, mut rng: Rng) -> Result<()> {
        let mut deck = lane.to_vec();
        while !deck.is_empty() {
            rng.shuffle(&mut deck);
            for nemesis in deck.clone() {
                tokio::time::sleep(Duration::from_millis(rng.u64(300..4_000))).await;
                if Instant::now() >= self.until {
                    return Ok(());
                }
                let begun = self.recorder.now();
                let outcome = nemesis.inject(self.cluster, &mut rng).await;
                let outcome = outcome.with_context(|| format!("do {}", nemesis.name()))?;
                self.note(nemesis, begun, &outcome)?;
                if matches!(outcome, FaultOutcome::Skipped(_)) {
                    // Impossible faults stay impossible.
                    deck.retain(|other| *other != nemesis);
                }
            }
        }
        Ok(())
    }

    fn note(&self, nemesis: Nemesis, begun: u64, outcome: &FaultOutcome) -> Result<()> {
        let (kind, state, what) = match outcome {
            FaultOutcome::Installed(what) => (nemesis, "installed", what),
            FaultOutcome::OtherKind(other, what) => (*other, "installed", what),
            FaultOutcome::Skipped(why) => (nemesis, "skipped", why),
        };
        let ended = self.recorder.now();
        let mut fault_log = self.fault_log.lock();
        match outcome {
            FaultOutcome::Skipped(why) => drop(fault_log.skipped.insert(kind, why.clone())),
            _ => {
                *fault_log.installed.entry(kind).or_default() += 1;
                fault_log.ended = Some(ended);
            }
        }
        let line = json!({
            "nemesis": kind.name(), "state": state, "what": what, "from": begun, "to": ended,
        });
        let mut file = self.file.lock();
        writeln!(file, "{line}").context("record a fault")
    }
}

impl FaultLog {
    /// Returns the possible faults that never happened.
    pub(crate) fn missing(&self) -> Vec<&'static str> {
        let all = LANES.iter().flat_map(|lane| lane.iter());
        let is_missing =
            |it: &&Nemesis| !self.installed.contains_key(it) && !self.skipped.contains_key(it);
        let mut missing: Vec<_> = all.filter(is_missing).map(|nemesis| nemesis.name()).collect();
        missing.extend((self.made() == 0).then_some("backup"));
        missing
    }

    /// Returns the number of completed backups.
    pub(crate) fn made(&self) -> u64 {
        self.backups.iter().filter(|backup| backup.number.is_some()).count() as u64
    }
}

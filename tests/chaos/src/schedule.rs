use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_check::Backup;
use fastrand::Rng;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use serde_json::json;

use crate::cluster::Cluster;
use crate::nemesis::{FaultOutcome, Lane, Nemesis};
use crate::plan::Plan;

/// The injected and impossible faults, and the backups of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultLog {
    pub(crate) planned: Vec<Nemesis>,
    pub(crate) installed: BTreeMap<Nemesis, u64>,
    pub(crate) skipped: BTreeMap<Nemesis, String>,
    /// End of the last fault, by the clock of the history.
    pub(crate) ended: Option<u64>,
    pub(crate) backups: Vec<Backup>,
    /// Changes of the leader between two builds.
    pub(crate) leaders_of_other_build: u64,
}

/// Injects faults for the duration of the plan, and records them in its directory, with the times of the clock `now`.
/// Faults of one lane are sequential; lanes run in parallel, each with its own random numbers.
///
/// # Errors
/// If the harness cannot inject a fault.
pub(crate) async fn run(
    cluster: &Cluster,
    plan: &Plan,
    lanes: Vec<(Lane, Rng)>,
    now: impl Fn() -> u64,
) -> Result<FaultLog> {
    let path = plan.dir.join("nemesis.jsonl");
    let file = OpenOptions::new().append(true).create_new(true).open(&path);
    let file = file.with_context(|| format!("make {}", path.display()))?;
    let planned = lanes.iter().flat_map(|(lane, _)| *lane).copied().collect();
    let schedule = Schedule {
        cluster,
        now,
        until: Instant::now() + plan.faults,
        file: Mutex::new(file),
        fault_log: Mutex::new(FaultLog { planned, ..FaultLog::default() }),
    };
    try_join_all(lanes.into_iter().map(|(lane, rng)| schedule.run(lane, rng))).await?;
    Ok(schedule.fault_log.into_inner())
}

/// How often a round repeats faults that have missed their target. The other lanes often leave no leader.
const REPEATS_MAX: usize = 8;

struct Schedule<'a, C> {
    cluster: &'a Cluster,
    now: C,
    until: Instant,
    file: Mutex<File>,
    fault_log: Mutex<FaultLog>,
}

impl<C: Fn() -> u64> Schedule<'_, C> {
    /// Injects all faults of a lane in random order, with pauses, and repeats.
    async fn run(&self, lane: Lane, mut rng: Rng) -> Result<()> {
        let mut deck = lane.to_vec();
        while !deck.is_empty() {
            rng.shuffle(&mut deck);
            let (mut round, mut repeats) = (deck.clone(), 0..REPEATS_MAX);
            round.reverse();
            while let Some(nemesis) = round.pop() {
                tokio::time::sleep(Duration::from_millis(rng.u64(300..4_000))).await;
                if Instant::now() >= self.until {
                    return Ok(());
                }
                let begun = (self.now)();
                let outcome = nemesis.inject(self.cluster, &mut rng).await;
                let outcome = outcome.with_context(|| format!("do {}", nemesis.name()))?;
                self.note(nemesis, begun, &outcome)?;
                if matches!(outcome, FaultOutcome::OtherKind(..)) && repeats.next().is_some() {
                    round.push(nemesis);
                }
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
        let ended = (self.now)();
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
        let is_missing =
            |it: &&Nemesis| !self.installed.contains_key(it) && !self.skipped.contains_key(it);
        self.planned.iter().filter(is_missing).map(|nemesis| nemesis.name()).collect()
    }

    /// Returns the number of completed backups.
    pub(crate) fn made(&self) -> u64 {
        self.backups.iter().filter(|backup| backup.number.is_some()).count() as u64
    }
}

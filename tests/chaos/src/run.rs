use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use catga_check::{HISTORY, History, Recorder, RunData};
use fastrand::Rng;

use crate::backups;
use crate::clients;
use crate::cluster::{Cluster, backup_dir};
use crate::counts::Counts;
use crate::disk;
use crate::false_acknowledgement;
use crate::nemesis::LANES;
use crate::plan::Plan;
use crate::recovery;
use crate::report::Report;
use crate::restores;
use crate::schedule::{self, FaultLog};
use crate::upgrade;

/// Runs a plan and checks the result. The histories stay in its directory; networks, mounts and
/// processes are always removed.
///
/// # Errors
/// If the harness fails; the run then has no verdict.
///
/// # Cancel safety
/// Dropping the future stops the run without a verdict.
pub async fn run(plan: &Plan) -> Result<Report> {
    fs::create_dir_all(&plan.dir).with_context(|| format!("make {}", plan.dir.display()))?;
    disk::claim(&plan.dir).context("claim the directory")?;
    let mut rng = Rng::with_seed(plan.seed);
    let history = plan.dir.join(HISTORY);
    let recorder = Arc::new(Recorder::create(&history).context("begin a history")?);
    let cluster = Cluster::start(plan).await?;
    let (fault_log, served) = Box::pin(run_faults(plan, &cluster, &recorder, &mut rng)).await?;
    let mut failures = cluster.failures();
    let served = served.map_err(|why| failures.push(why)).ok();
    let terms = cluster.leader().await.map_or(0, |(_, term)| term);
    let machine = cluster.describe();
    let addresses = cluster.addresses().to_vec();
    let (_wires, mut nodes) = cluster.into_parts();
    let seen = History::read(&fs::read_to_string(&history)?)?;
    if served.is_some() {
        failures.extend(recovery::read_back(&addresses, &recorder, &seen).await?);
    }
    failures.extend(recovery::shut_down(&mut nodes.processes, &plan.program, &plan.dir).await?);
    let (restored, wrong) = restores::restore(plan, &fault_log.backups, &seen).await?;
    failures.extend(wrong);
    if plan.lie {
        false_acknowledgement::insert(&history)?;
    }
    let run = RunData::read(std::slice::from_ref(&plan.dir))?;
    let verdicts = run.check();
    let recovery = fault_log.ended.map(|at| recovery::time_to_recover(&run.history, at));
    failures.extend(recovery.and_then(recovery::check_time));
    let mut counts = Counts::of(&run, &verdicts, &fault_log);
    counts.set_duration(plan.faults.as_secs(), plan.nodes);
    counts.terms = terms;
    counts.restores = restored;
    counts.violations += failures.len() as u64;
    counts.longest_silence_ms = in_ms(longest_silence(&run.history, plan.faults));
    counts.longest_recovery_ms = in_ms(recovery.flatten().unwrap_or_default());
    let report = Report { verdicts, failures, counts, served, machine, fault_log };
    if report.is_success() {
        // Keep the data of failed runs only; the journals are stored separately.
        nodes.discard();
        for dir in [backup_dir(&plan.dir), restores::dir(&plan.dir)] {
            // Missing if no backup was made.
            let _ = fs::remove_dir_all(dir);
        }
    }
    Ok(report)
}

/// Runs clients under faults, then ends all faults. Returns the fault log, and either the time until all nodes served
/// or the reason why a node does not.
async fn run_faults(
    plan: &Plan,
    cluster: &Cluster,
    recorder: &Arc<Recorder>,
    rng: &mut Rng,
) -> Result<(FaultLog, Result<Duration, String>)> {
    let mut clients = clients::start(cluster.addresses(), plan.clients, recorder, rng);
    let (lanes, until) = (LANES.map(|lane| (lane, rng.fork())), Instant::now() + plan.faults);
    let faults = async {
        let (fault_log, backups, leaders_of_other_build) = tokio::try_join!(
            schedule::run(cluster, plan, lanes.into(), || recorder.now()),
            backups::request_until(cluster, until, recorder, &plan.dir, rng.fork()),
            upgrade::run(cluster, plan, rng.fork()),
        )?;
        anyhow::Ok(FaultLog { backups, leaders_of_other_build, ..fault_log })
    };
    let struck = tokio::select! {
        struck = faults => struck?,
        watched = cluster.supervise() => {
            watched?;
            bail!("the supervisor of the nodes ended");
        }
        broken = clients.failure() => return Err(broken),
    };
    cluster.heal().await?;
    // The clients continue during the recovery.
    let served = recovery::wait_until_serving(cluster, recorder).await?;
    clients.finish().await?;
    Ok((struck, served))
}

/// Returns the longest time without an acknowledgement during the faults.
fn longest_silence(history: &History, faults: Duration) -> Duration {
    let end = u64::try_from(faults.as_nanos()).unwrap_or(u64::MAX);
    let acknowledged = history.operations().filter(|it| it.is_command() && it.is_answered());
    let mut times: Vec<_> = acknowledged.map(|it| it.returned).filter(|at| *at < end).collect();
    times.sort_unstable();
    let longest = times.windows(2).map(|pair| pair[1] - pair[0]).max();
    Duration::from_nanos(longest.unwrap_or_default())
}

fn in_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

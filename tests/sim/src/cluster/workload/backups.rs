//! Makes backups during the faults, and restores one of them at the end of the run.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::admin::Backup;
use catga::history::Offset;
use catga::prelude::*;
use catga::tools::{Which, restore_on, restore_to_on};
use catga_host::Host;
use fastrand::Rng;

use super::WorkloadRun;
use super::bucket::BUCKET;
use super::deployment::RESTORED;
use super::disturbance::SKEW_MAX_MS;
use super::inspection::Phase;
use crate::client::Endpoint;
use crate::cluster::endpoint::MachineEndpoint;
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::{Invariant, Log, Violation};

/// The directory of the backups on the disk of each machine.
const BACKUPS: &str = "/backups";

/// The time that a node gets to list its erasures there.
const LISTING_WAIT: Duration = Duration::from_secs(3);

pub(super) struct MadeBackup {
    machine: usize,
    /// How often the disk of the machine had been replaced.
    disk: u64,
    backup: Backup,
}

/// Returns `None` if the node makes no backup.
pub(super) async fn make(run: WorkloadRun<'_>, node: &MachineEndpoint<'_>) -> Option<MadeBackup> {
    let (machine, disk) = (node.machine.number, node.machine.replacements());
    let counted: Offset = run.world().history.lock().last_offset();
    let backup = node.call(async |node: Node| node.backup(BACKUPS).await).await?.ok()?;
    if backup.position.offset < counted {
        let what = format!("{backup:?} lacks effects up to {counted}, from before its request");
        run.simulation.oracle.report_violation(Invariant::Durability.broken(what));
    }
    Some(MadeBackup { machine, disk, backup })
}

/// Replaces the journal by one of the `made` or scheduled backups, and starts no node. Returns the next phase.
pub(super) async fn restore_one(
    run: WorkloadRun<'_>,
    made: &[MadeBackup],
    rng: &mut Rng,
) -> Result<Phase, Violation> {
    let (simulation, deployment, world) = (run.simulation, run.deployment, run.world());
    let machines = simulation.machines_in_use();
    let kept = made.iter().filter(|made| made.disk == machines[made.machine].replacements());
    let chosen = rng.choice(kept.collect::<Vec<_>>());
    let machine = &machines[chosen.map_or(0, |made| made.machine)];
    let failed = |what| Invariant::Durability.broken(format!("{} {what}", machine.name()));
    let node = machine.endpoint(&simulation.host).ok_or_else(|| failed("is down".to_owned()))?;
    // A last backup tells the earlier ones who has been erased since, or else the list of the node does.
    let last = match chosen {
        Some(_) if rng.bool() => {
            node.call(async |node: Node| node.list_erasures_in(BACKUPS)).await;
            simulation.host.sleep(LISTING_WAIT).await;
            None
        }
        _ => Some(make(run, &node).await.ok_or_else(|| failed("makes no backup".to_owned()))?),
    };
    drop(node);
    if let Some(MadeBackup { backup, .. }) = &last
        && !backup.lacking.is_empty()
        && deployment.view_excuses.lock().is_empty()
    {
        return Err(Invariant::Views.broken(format!("{backup:?} lacks views without a cause")));
    }
    let unusable = |why| failed(format!("cannot use the bucket: {why}"));
    let (dir, backup) = match &deployment.bucket {
        Some(bucket) => (BUCKET, bucket.choose(rng).await.map_err(unusable)?),
        None => (BACKUPS, chosen.or(last.as_ref()).expect("a backup was made").backup.clone()),
    };
    run.power_off().await;
    // On a simulated machine, the tool for servers reads only a directory.
    if let (Some(bucket), Log::Server) = (&deployment.bucket, deployment.log) {
        bucket.download(machine.host.files()).await.map_err(unusable)?;
    }
    if world.has(Feature::Leases) {
        // Tokens rise across a restore only if no clock is behind the time of the last grant.
        simulation.host.sleep(Duration::from_millis(2 * SKEW_MAX_MS)).await;
    }
    let (host, name): (Arc<dyn Host>, _) = (machine.host.clone(), machine.name());
    let which = Which::Number(backup.number);
    let restored = match (deployment.log, &deployment.bucket) {
        (Log::Server, _) => {
            let servers =
                deployment.servers(&host, &name).replace_journal(backup.position.incarnation);
            let restored = restore_to_on(&host, servers, dir, which, RESTORED, name);
            Box::pin(restored).await.map(drop).map_err(|fault| fault.to_string())
        }
        (_, Some(bucket)) => {
            Box::pin(bucket.restore(&host, which, name)).await.map_err(|error| error.to_string())
        }
        (_, None) => {
            let restored = restore_on(&host, dir, which, RESTORED, name);
            Box::pin(restored).await.map(drop).map_err(|error| error.to_string())
        }
    };
    restored.map_err(|why| failed(format!("cannot restore {backup:?}: {why}")))?;
    deployment.is_restored.store(true, Ordering::Relaxed);
    deployment.view_excuses.lock().note_restore(&backup);
    simulation.monitor.begin_again();
    world.holdings.note_restore();
    world.history.lock().rewind(backup.position.offset);
    // Steps run again, and may have other results.
    world.bank.payments().clear();
    world.caches.lock().clear();
    world.exports.lock().rewind(backup.position.offset);
    world.count(Case::RestoredBackup, 1);
    let kept = backup.position.offset;
    if deployment.bucket.is_some() {
        let later = world.erasures.lock().values().filter(|sent_at| **sent_at >= kept).count();
        world.count(Case::ErasedByBucket, later);
        world.count(Case::RestoredFromBucket, 1);
    }
    Ok(Phase::Restored { at_ms: world.bank.now_ms(), kept, machine: machine.number })
}

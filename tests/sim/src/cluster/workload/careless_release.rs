//! Deploys the [careless](crate::workload::refunds::careless) release on one machine, which must refuse to start.

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;

use super::WorkloadRun;
use super::inspection::ask;
use crate::cluster::machine::Machine;
use crate::invariants::eventually;
use crate::workload::coverage::Case;
use crate::workload::history::Happened;
use crate::workload::refunds::careless::REMEDY;
use crate::workload::releases::SumsOfProjection;
use crate::{Invariant, Violation};

/// Starts it twice, since a start that had recorded its release would make the next one a rollback. The second release
/// then runs again.
pub(super) async fn deploy(run: WorkloadRun<'_>, machine: &Machine) -> Result<(), Violation> {
    let is_partial = |what: &Happened| matches!(what, Happened::Granted { cents: Some(_), .. });
    if !run.world().history.lock().events().any(is_partial) {
        return Ok(());
    }
    // After this read, the node has applied that event.
    let read = async |node: Node| Ok(node.ask(SumsOfProjection).await.is_ok());
    if ask(run, machine, read).await != Ok(true) {
        return Ok(());
    }
    for _ in 0..2 {
        machine.drain().await;
        run.world().is_release_careless.store(true, Ordering::Relaxed);
        machine.start(&run.simulation.tuning);
        run.world().is_release_careless.store(false, Ordering::Relaxed);
        check_refusal(run, machine).await?;
    }
    machine.drain().await;
    run.start_all().await
}

async fn check_refusal(run: WorkloadRun<'_>, machine: &Machine) -> Result<(), Violation> {
    let (host, oracle) = (&run.simulation.host, &run.simulation.oracle);
    let ends = async {
        while !machine.serves() && machine.why_ended().is_none() {
            host.sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    eventually(&**host, oracle, ends, || machine.describe()).await?;
    match machine.why_ended() {
        Some(why) if why.contains(REMEDY) => {
            run.world().count(Case::RefusedRelease, 1);
            Ok(())
        }
        // The start of any release may fail so.
        Some(why) if machine.disk_has_failed() || why.contains("was cut beyond the state") => {
            Ok(())
        }
        why => {
            let what =
                format!("the careless release is not refused on {}: {why:?}", machine.name());
            Err(Invariant::WholeValues.broken(what))
        }
    }
}

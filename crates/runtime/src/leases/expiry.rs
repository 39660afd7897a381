//! Ends the leases of a holder whose record this node has seen unchanged for the holder's lease time. It uses only the
//! monotonic clock of this node.

use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode, Offset};
use catga_host::timeout;
use catga_journal::failpoints::Failpoint;

use super::holder::{self, HolderRecord};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;
use crate::command::leases::{self, LeaseRecord};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::restore::RESUMED;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::jobs::leases::expiry";

/// The pause between two scans, since a holder may write thousands of times a second.
const SCAN_PAUSE: Duration = Duration::from_millis(100);

/// A longer lease time is reported, since nothing ends the leases of a dead holder earlier.
const USUAL_TIME_MAX: Duration = Duration::from_mins(10);

/// The offset of each holder's record, and when it expires.
type Holders = VecMap<u64, (Offset, Duration)>;

/// Never ends. This node had applied `started_at` before it could hold a lease.
pub(super) async fn run(scheduler: &Scheduler, started_at: Offset) {
    let node = &scheduler.node;
    if node.journal.time_ms().is_none() {
        return;
    }
    let [renewals, resumed] = [holder::PREFIX, RESUMED].map(|key| node.journal.watch_records(key));
    let mut holders = Holders::new();
    let mut work = None;
    loop {
        if let Err(fault) = Box::pin(round(scheduler, started_at, &mut holders)).await {
            let begin = || node.supervisor.work(WorkKind::Task, "expiry of leases");
            let longest = (node.limits.lease_time / 30).max(SCAN_PAUSE);
            node.host.sleep(work.get_or_insert_with(begin).failed(&fault).min(longest)).await;
            continue;
        }
        work = None;
        let changed = unless(renewals.changed(), resumed.changed());
        let has_changed = match holders.values().map(|(_, at)| *at).min() {
            Some(at) => {
                let left = at.saturating_sub(node.host.now()).clamp(SCAN_PAUSE, USUAL_TIME_MAX);
                timeout(&*node.host, left, changed).await.is_ok()
            }
            None => {
                changed.await;
                true
            }
        };
        if has_changed {
            node.host.sleep(SCAN_PAUSE).await;
        }
    }
}

async fn round(
    scheduler: &Scheduler,
    started_at: Offset,
    holders: &mut Holders,
) -> Result<(), Fault> {
    let node = &scheduler.node;
    let mut scan = RecordScan::new(&*node.journal, holder::PREFIX, "");
    let mut found = Holders::new();
    while let Some(ScannedRecord { offset, record, .. }) = scan.next::<HolderRecord>().await? {
        let is_of_backup = record.incarnation != node.journal.incarnation();
        if is_of_backup && scheduler.awaits_resume().await? {
            continue;
        }
        // A node without peers has locked its directory, so its former process has ended.
        let has_ended = node.peers.is_none() && offset <= started_at && !is_of_backup;
        let time = Duration::from_millis(if has_ended { 0 } else { record.lease_time_ms });
        if time > USUAL_TIME_MAX {
            node.findings.warn(too_long(time));
        }
        let known = holders.get(&record.id).copied().filter(|(seen, _)| *seen == offset);
        found.insert(record.id, known.unwrap_or((offset, node.host.now().saturating_add(time))));
    }
    *holders = found;
    for (&id, &(offset, at)) in &*holders {
        if at <= node.host.now() {
            expire(scheduler, id, offset).await?;
        }
    }
    Ok(())
}

fn too_long(time: Duration) -> Finding {
    let message = format!(
        "a process holds leases with a `limits.lease_time` of {} minutes, and if it dies, its singletons stop for that \
         long; `leases` lists the holders. Lower the setting, and stop that node in order",
        time.as_secs() / 60
    );
    FindingCode::LeaseTimeLong.finding(message)
}

/// Deletes the holder and its leases, unless it has renewed them. They do not change without its record.
async fn expire(scheduler: &Scheduler, holder: u64, offset: Offset) -> Result<(), Fault> {
    let mut writes = Writes::default();
    let mut of_node = String::new();
    if !Failpoint::ExpiryWithoutCondition.is_active() {
        writes.require(HolderRecord::key(holder), Some(offset));
    }
    let mut scan = RecordScan::new(scheduler.journal(), leases::PREFIX, "");
    while let Some(ScannedRecord { name, record, .. }) = scan.next::<LeaseRecord>().await? {
        if record.holder == holder {
            writes.delete(LeaseRecord::key(&name));
            of_node = record.node;
        }
    }
    let leases = writes.records.len();
    writes.delete(HolderRecord::key(holder));
    match scheduler.commands.request_writes(writes).await {
        Ok(()) => {
            tracing::info!(target: LOG_TARGET, node = of_node, leases, "the leases of a process have expired")
        }
        Err(fault) if fault.code() == FaultCode::Contention => {}
        Err(fault) => return Err(fault),
    }
    Ok(())
}

//! The task that ends the leases of processes that have died, are paused or are cut off. Every node runs it.
//!
//! A *holder* is a process that holds leases. It renews them by rewriting its [`HolderRecord`]. If this node sees such
//! a record unchanged for the holder's lease time, it deletes the record and the holder's leases. The node measures
//! that time with its own monotonic clock only, so the wall clocks of the nodes need not agree.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode, Offset};

use super::holder_record::{self, HolderRecord};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;
use crate::command::leases::{self, LeaseRecord};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::restore::RESUMED;
use crate::{Finding, FindingCode};

/// The shortest pause between two scans of the holder records, since a holder may write thousands of times a second.
const SCAN_PAUSE: Duration = Duration::from_millis(100);

/// A lease time above this raises a finding, since nothing ends the leases of a dead holder before that time is over.
const USUAL_TIME_MAX: Duration = Duration::from_mins(10);

/// The holders that the last scan has found, by their ids.
type Holders = BTreeMap<u64, WatchedHolder>;

/// What this node has seen of one holder.
#[derive(Clone, Copy)]
struct WatchedHolder {
    /// The offset at which the holder record was last written. Each renewal changes it.
    recorded_at: Offset,
    /// When the holder's leases expire unless the record changes, by the monotonic clock of this node.
    expires_at: Duration,
}

/// Watches the holder records, and expires each holder when its time is over. Runs until it is dropped, unless the
/// journal supports no leases.
///
/// `started_at` is the offset that this node had applied before this process could hold a lease.
pub(super) async fn run(scheduler: &Scheduler, started_at: Offset) {
    let node = &scheduler.node;
    // Nothing to do if the journal keeps no clock of its own (*journal time*). Such a journal supports neither jobs nor
    // leases.
    if node.journal.time_ms().is_none() {
        return;
    }

    let renewals = node.journal.watch_records(holder_record::PREFIX);
    let resumed = node.journal.watch_records(RESUMED);
    let mut holders = Holders::new();
    // The task is registered with the supervisor only while its rounds fail.
    let mut work = None;
    loop {
        if let Err(fault) = Box::pin(scan_and_expire(scheduler, started_at, &mut holders)).await {
            let register = || node.supervisor.work(WorkKind::Task, "expiry of leases");
            let pause_max = (node.limits.lease_time / 30).max(SCAN_PAUSE);
            let pause = work.get_or_insert_with(register).failed(&fault).min(pause_max);
            node.host.sleep(pause).await;
            continue;
        }
        work = None;

        // The next round begins when a holder record changes, the journal is resumed, or the next holder is due.
        let changed = unless(renewals.changed(), resumed.changed());
        let next_expiry = holders.values().map(|holder| holder.expires_at).min();
        let has_changed = if let Some(expires_at) = next_expiry {
            let left = expires_at.saturating_sub(node.host.now());
            timeout(&*node.host, left.clamp(SCAN_PAUSE, USUAL_TIME_MAX), changed).await.is_ok()
        } else {
            changed.await;
            true
        };
        if has_changed {
            node.host.sleep(SCAN_PAUSE).await;
        }
    }
}

/// Runs one round: updates `holders` from the holder records, and expires each holder whose time is over.
async fn scan_and_expire(
    scheduler: &Scheduler,
    started_at: Offset,
    holders: &mut Holders,
) -> Result<(), Fault> {
    let node = &scheduler.node;
    let mut scan = RecordScan::new(&*node.journal, holder_record::PREFIX, "");
    let mut found = Holders::new();
    while let Some(ScannedRecord { offset, record, .. }) = scan.next::<HolderRecord>().await? {
        // Skip a holder whose record came from a restored backup until an operator resumes the journal. Only then does
        // its lease time begin to run.
        let is_of_backup = record.incarnation != node.journal.incarnation();
        if is_of_backup && scheduler.awaits_resume().await? {
            continue;
        }

        // On a node without peers, expire a holder from before the node's start at once. Such a node locks its data
        // directory, so that holder can only be an earlier process of this node, which has ended.
        let has_ended = node.peers.is_none() && offset <= started_at && !is_of_backup;
        let lease_time = Duration::from_millis(if has_ended { 0 } else { record.lease_time_ms });
        if lease_time > USUAL_TIME_MAX {
            node.findings.warn(long_lease_time_finding(lease_time));
        }

        // A holder keeps its deadline while its record is unchanged. A renewal starts its lease time again.
        let unchanged = holders.get(&record.id).copied().filter(|seen| seen.recorded_at == offset);
        let expires_at = node.host.now().saturating_add(lease_time);
        let renewed = WatchedHolder { recorded_at: offset, expires_at };
        found.insert(record.id, unchanged.unwrap_or(renewed));
    }
    *holders = found;

    for (&id, holder) in &*holders {
        if holder.expires_at <= node.host.now() {
            expire(scheduler, id, holder.recorded_at).await?;
        }
    }
    Ok(())
}

fn long_lease_time_finding(lease_time: Duration) -> Finding {
    let message = format!(
        "a process holds leases with a `limits.lease_time` of {} minutes, and if it dies, its singletons stop for that \
         long; `leases` lists the holders. Lower the setting, and stop that node in order",
        lease_time.as_secs() / 60
    );
    FindingCode::LeaseTimeLong.finding(message)
}

/// Deletes the record of `holder` and the records of all its leases in one effect, on condition that the holder record
/// is still the one written at `recorded_at`.
///
/// The lease records need no conditions of their own: every effect that changes one also changes its holder's record.
async fn expire(scheduler: &Scheduler, holder: u64, recorded_at: Offset) -> Result<(), Fault> {
    let mut writes = Writes::default();
    if !Failpoint::ExpiryWithoutCondition.is_active() {
        writes.require(HolderRecord::key(holder), Some(recorded_at));
    }

    let mut holder_node = String::new();
    let mut scan = RecordScan::new(scheduler.journal(), leases::PREFIX, "");
    while let Some(ScannedRecord { name, record, .. }) = scan.next::<LeaseRecord>().await? {
        if record.holder == holder {
            writes.delete(LeaseRecord::key(&name));
            holder_node = record.node;
        }
    }
    let lease_count = writes.records.len();
    writes.delete(HolderRecord::key(holder));

    match scheduler.commands.request_writes(writes).await {
        Ok(()) => {
            tracing::info!(
                node = holder_node,
                leases = lease_count,
                "the leases of a process have expired"
            );
        }
        // The holder has renewed or released its leases meanwhile, or another node has expired them first.
        Err(fault) if fault.code() == FaultCode::Contention => {}
        Err(fault) => return Err(fault),
    }
    Ok(())
}

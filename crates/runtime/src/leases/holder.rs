//! The holder: the task that acquires, renews and releases the leases of this process in the journal.
//!
//! The program's tasks note in the in-memory [`LeaseTable`] which leases they want, and the holder writes the matching
//! records: one per lease, and one *holder record* for the whole process. An effect of the holder is *in doubt* if the
//! holder has not learnt whether it has committed, for example after a timeout.
//!
//! | state | meaning | trigger | next state |
//! |---|---|---|---|
//! | unused | no task has asked for a lease yet | a task asks for one | unrecorded |
//! | unrecorded | there is no holder record | an effect that acquires leases commits | lagging |
//! | | | the holder finds that an effect in doubt has created the record | current |
//! | lagging | this node has not applied the holder's last effect | the node applies that effect | current |
//! | | | an effect that only renews commits | lagging |
//! | current | this node has applied the holder's last effect | an effect commits, and leases remain | lagging |
//! | | | an effect commits that releases the last lease | unrecorded |
//! | | | the holder finds its record deleted: its leases have expired | unrecorded |
//!
//! Each effect of the holder writes its [`HolderRecord`], on condition that the record is unchanged. Rewriting that
//! record is what renews leases, so each effect renews all of them. The condition also keeps an effect in doubt from
//! committing late: once a later effect has changed the record, the earlier effect's condition fails.
//!
//! This file has the loop of the task, and reads and writes the holder record. [`step`] decides which leases the next
//! effect acquires and releases.

mod step;

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::RecordWatch;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode, Offset, Outcome};

use self::step::StepOutcome;
use super::holder_record::HolderRecord;
use super::table::LeaseTable;
use super::turns::Turns;
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;
use crate::command::leases;
use crate::command::stored::encode;
use crate::scheduler::Scheduler;

/// The pause after a failed step is at most the lease time divided by this number, so that a renewal can be tried many
/// times before the leases are lost.
const PAUSES_PER_LEASE_TIME: u32 = 30;

/// The lower bound for the time limits that this file derives from the lease time, which may be very short.
const TIME_LIMIT_MIN: Duration = Duration::from_millis(10);

/// The state of the holder task.
struct Holder<'a> {
    scheduler: &'a Scheduler,
    node: &'a NodeContext,
    table: &'a Arc<LeaseTable>,
    /// The random id that identifies this holder in its own record and in the records of its leases.
    id: u64,
    /// The offset that this node had applied when it first asked for a lease.
    began_at: Offset,
    /// The offset at which the holder record was last written. `None` if there is no such record.
    recorded_at: Option<Offset>,
    /// When the holder sent its last successful effect. Leases are valid from then, not from the response: another node
    /// may have seen the effect, and begun to count the lease time, long before the response arrives.
    renewed_at: Duration,
    /// The leases that the journal may record as this holder's, although they were never given to a task of the
    /// program. The effect that acquires them is either in doubt, or took so long that they were already lost. A later
    /// step releases them.
    names_in_doubt: BTreeSet<Arc<str>>,
    /// True if an effect that creates the holder record is in doubt. That effect's condition is that the record is
    /// absent, so it could still commit after the record has been created and deleted again. The holder therefore takes
    /// a new id when its record is deleted.
    needs_new_id: bool,
    /// How many of the holder's effects have conflicted since its last successful one.
    conflicts: usize,
    /// True once the holder has seen that the journal may grant leases: it was never restored from a backup, or an
    /// operator has resumed it since.
    is_resumed: bool,
    /// The count of leadership changes at this process's last grant. `None` before its first.
    granted_under: Option<Offset>,
    turns: Turns,
}

/// Runs the holder. Never returns.
pub(super) async fn run(scheduler: &Scheduler, table: &Arc<LeaseTable>) {
    // Nothing is set up for a program that never asks for a lease.
    table.changed.notified().await;

    let node = &*scheduler.node;
    let work = node.supervisor.work(WorkKind::Task, "leases");
    let lease_records = node.journal.watch_records(leases::PREFIX);
    let mut holder = Holder {
        scheduler,
        node,
        table,
        id: node.host.random(),
        began_at: node.journal.applied().get(),
        recorded_at: None,
        renewed_at: Duration::ZERO,
        names_in_doubt: BTreeSet::new(),
        needs_new_id: false,
        conflicts: 0,
        is_resumed: false,
        granted_under: None,
        turns: Turns::default(),
    };

    loop {
        match Box::pin(holder.step()).await {
            Ok(StepOutcome::Proposed) => {}
            Ok(StepOutcome::Idle { until }) => {
                work.advanced();
                holder.wait_for_change(&lease_records, until).await;
            }
            Err(fault) => {
                table.fail_impatient(&fault);
                let pause_max = (table.lease_time / PAUSES_PER_LEASE_TIME).max(TIME_LIMIT_MIN);
                let pause = work.failed(&fault).min(pause_max);
                node.host.sleep(pause).await;
            }
        }
    }
}

impl Holder<'_> {
    /// True if this node has not applied the holder's last effect yet, so that the records which it reads are stale.
    fn is_lagging(&self) -> bool {
        self.recorded_at.is_some_and(|offset| self.node.journal.applied().get() < offset)
    }

    /// Waits until the table changes, the record of any lease changes, or the holder stops lagging. With `until`, the
    /// wait ends at that time at the latest.
    async fn wait_for_change(&self, lease_records: &RecordWatch, until: Option<Duration>) {
        let host = &*self.node.host;
        let journal = &*self.node.journal;
        let caught_up = async {
            if self.is_lagging()
                && let Some(offset) = self.recorded_at
                && journal.applied().reach(offset).await
            {
                return;
            }
            // The holder is not lagging, or the journal has closed. Neither is a reason to wake up, so never complete.
            pending().await
        };
        let changed =
            unless(self.table.changed.notified(), unless(lease_records.changed(), caught_up));

        if let Some(until) = until {
            let _ = timeout(host, until.saturating_sub(host.now()), changed).await;
        } else {
            changed.await;
        }
    }

    /// Reads the holder record, to notice two changes: an effect in doubt has committed, or the leases of this holder
    /// have expired.
    async fn read_record(&mut self) -> Result<(), Fault> {
        let found = self.node.journal.record(&HolderRecord::key(self.id)).await?;

        let is_deleted = self.recorded_at.is_some() && found.is_none();
        if is_deleted {
            // The effect that has deleted the holder record has deleted the records of all its leases too.
            self.table.remove_all_grants();
            self.names_in_doubt.clear();
            self.note_record_deleted();
        }
        self.recorded_at = found.map(|record| record.offset);
        Ok(())
    }

    fn note_record_deleted(&mut self) {
        self.recorded_at = None;
        if std::mem::take(&mut self.needs_new_id) {
            self.id = self.node.host.random();
        }
    }

    /// Commits `writes` in one effect together with the holder record, which is rewritten if `keeps_record` and deleted
    /// otherwise. `acquired` names the leases that `writes` acquire.
    ///
    /// Returns the offset of the effect, or `None` after a conflict.
    async fn commit(
        &mut self,
        mut writes: Writes,
        acquired: &[Arc<str>],
        keeps_record: bool,
    ) -> Result<Option<Offset>, Fault> {
        let node = self.node;
        self.add_holder_record(&mut writes, keeps_record);

        let sent_at = node.host.now();
        let fault = match self.scheduler.commands.request_effect(writes).await {
            Ok(offset) => {
                let counts_from_response = Failpoint::LeaseCountsFromResponse.is_active();
                self.renewed_at = if counts_from_response { node.host.now() } else { sent_at };
                self.recorded_at = Some(offset);
                self.conflicts = 0;
                if !keeps_record {
                    self.note_record_deleted();
                }
                return Ok(Some(offset));
            }
            Err(fault) => fault,
        };

        if fault.outcome() == Outcome::Unknown {
            self.names_in_doubt.extend(acquired.iter().cloned());
            self.needs_new_id |= self.recorded_at.is_none();
        }
        if fault.code() != FaultCode::Contention {
            return Err(fault);
        }

        // Wait until this node has applied the effect that won the conflict, so that the next step reads its records.
        // Keep the wait short, since even a lagging node must go on renewing.
        self.conflicts += 1;
        node.confirmed_head(self.table.margin().max(TIME_LIMIT_MIN)).await?;
        Ok(None)
    }

    /// Adds the new holder record or its deletion to `writes`, on condition that the record is unchanged.
    fn add_holder_record(&self, writes: &mut Writes, keeps_record: bool) {
        let key = HolderRecord::key(self.id);
        if !Failpoint::RenewalWithoutCondition.is_active() {
            writes.require(key.clone(), self.recorded_at);
        }

        // Round up, so that other nodes never expire these leases before this process's full lease time has passed.
        let lease_time_ms = self.table.lease_time.as_nanos().div_ceil(1_000_000);
        let record = HolderRecord {
            id: self.id,
            lease_time_ms: u64::try_from(lease_time_ms).unwrap_or(u64::MAX),
            incarnation: self.node.journal.incarnation(),
            renewed_ms: self.node.host.wall_ms(),
        };
        if keeps_record {
            writes.put(key, encode(&record));
        } else {
            writes.delete(key);
        }
    }
}

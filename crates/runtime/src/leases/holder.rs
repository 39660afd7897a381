//! The task that records the leases of this process, renews them and releases them.
//!
//! Each of its effects rewrites its holder record, on condition that the record is unchanged. So each is a renewal, and
//! an effect that counts voids all earlier ones that are still in doubt.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecSet;
use catga_core::{Fault, FaultCode, Offset, Outcome, StreamName};
use catga_host::timeout;
use catga_journal::RecordWatch;
use catga_journal::failpoints::Failpoint;
use prost::Message;

use super::lease::Grant;
use super::table::{Survey, Table};
use super::tokens;
use super::turns::Turns;
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;
use crate::command::leases::{self, LeaseRecord};
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;

pub(super) const PREFIX: &str = "catga.agenda/holder/";

/// The longest pause after a failure is this part of the lease time, and at least [`PAUSE_MIN`].
const PAUSES_PER_LEASE_TIME: u32 = 30;
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// It exists while its process holds a lease.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HolderRecord {
    #[prost(fixed64, tag = "1")]
    pub(super) id: u64,
    #[prost(uint64, tag = "2")]
    pub(super) lease_time_ms: u64,
    #[prost(fixed64, tag = "3")]
    pub(super) incarnation: u64,
    /// The wall time of this write. No lease ends by it.
    #[prost(uint64, tag = "4")]
    renewed_ms: u64,
}

impl HolderRecord {
    pub(super) fn key(id: u64) -> StreamName {
        StreamName::from_stored(format!("{PREFIX}{id:016x}"))
    }
}

struct Holder<'a> {
    scheduler: &'a Scheduler,
    node: &'a NodeContext,
    table: &'a Arc<Table>,
    id: u64,
    /// What this node had applied when it first asked for a lease.
    began_at: Offset,
    /// The offset of the holder record; none without one.
    recorded: Option<Offset>,
    /// When the last effect that has counted was sent.
    renewed_at: Duration,
    /// The names that an effect in doubt may have taken.
    in_doubt: VecSet<Arc<str>>,
    /// True if an effect that creates the record is in doubt. It could count whenever the record is absent.
    needs_new_id: bool,
    /// The conflicts since the last effect that has counted.
    conflicts: usize,
    is_resumed: bool,
    turns: Turns,
}

/// What a step has done.
enum Step {
    /// The next step follows at once.
    Proposed,
    /// Nothing is due before this time, unless the table or the journal changes.
    Idle(Option<Duration>),
}

/// Never ends.
pub(super) async fn run(scheduler: &Scheduler, table: &Arc<Table>) {
    table.changed.notified().await;
    let node = &*scheduler.node;
    let work = node.supervisor.work(WorkKind::Task, "leases");
    let records = node.journal.watch_records(leases::PREFIX);
    let mut holder = Holder {
        scheduler,
        node,
        table,
        id: node.host.random(),
        began_at: node.journal.applied().get(),
        recorded: None,
        renewed_at: Duration::ZERO,
        in_doubt: VecSet::new(),
        needs_new_id: false,
        conflicts: 0,
        is_resumed: false,
        turns: Turns::default(),
    };
    loop {
        match Box::pin(holder.step()).await {
            Ok(Step::Proposed) => {}
            Ok(Step::Idle(until)) => {
                work.advanced();
                holder.wait(&records, until).await;
            }
            Err(fault) => {
                table.fail(&fault);
                let longest = (table.lease_time / PAUSES_PER_LEASE_TIME).max(PAUSE_MIN);
                node.host.sleep(work.failed(&fault).min(longest)).await;
            }
        }
    }
}

impl Holder<'_> {
    /// False if this node has not applied the last effect of the holder yet.
    fn is_current(&self) -> bool {
        self.recorded.is_none_or(|offset| self.node.journal.applied().get() >= offset)
    }

    async fn wait(&self, records: &RecordWatch, until: Option<Duration>) {
        let host = &*self.node.host;
        let journal = &*self.node.journal;
        let caught_up = async {
            match self.recorded.filter(|_| !self.is_current()) {
                Some(offset) if journal.applied().reach(offset).await => {}
                _ => pending().await,
            }
        };
        let changed = unless(self.table.changed.notified(), unless(records.changed(), caught_up));
        match until {
            Some(until) => drop(timeout(host, until.saturating_sub(host.now()), changed).await),
            None => drop(changed.await),
        }
    }

    async fn step(&mut self) -> Result<Step, Fault> {
        let is_current = self.is_current();
        if is_current {
            self.read_record().await?;
        }
        let Survey { wanted, kept, ended } = self.table.survey();
        if !wanted.is_empty() {
            self.check_resumed().await?;
        }
        let host = &*self.node.host;
        let names = wanted.iter().chain(&ended).chain(kept.iter().map(|grant| &grant.name));
        self.turns.keep(names, host.now());
        let is_valid = kept.iter().any(|grant| grant.time_left(host).is_some());
        let renewal = is_valid.then(|| self.renewed_at.saturating_add(self.table.lease_time / 3));
        let is_due = renewal.is_some_and(|at| at <= host.now());
        let ended = if is_current { ended } else { Vec::new() };
        let mut writes = Writes::default();
        let mut free = Vec::new();
        let mut next_try = None;
        if is_current {
            self.release(&ended, &mut writes).await?;
            (free, next_try) = self.free_names(wanted).await?;
        }
        let is_needed = is_due || !ended.is_empty() || !writes.records.is_empty();
        if self.conflicts > 0 {
            // A name that other processes keep winning must hold up neither a renewal nor the other names.
            let one = free.get(self.conflicts % free.len().max(1)).filter(|_| !is_needed);
            free = Vec::from_iter(one.cloned());
        }
        if free.is_empty() && !is_needed {
            let ends = kept.iter().map(|grant| grant.ends_at(self.table.margin()));
            return Ok(Step::Idle(ends.chain(renewal).chain(next_try).min()));
        }
        let record = match free.is_empty() {
            true => LeaseRecord::default(),
            false => self.take(&free, &mut writes).await?,
        };
        let stays = !kept.is_empty() || !free.is_empty() || !is_current;
        let Some(offset) = self.commit(writes, &free, stays).await? else {
            return Ok(Step::Proposed);
        };
        if is_current {
            self.in_doubt.clear();
        }
        for name in &ended {
            self.turns.released(name, host.now().saturating_sub(self.renewed_at), host.now());
            self.table.forget_grant(name);
        }
        let valid_until =
            self.renewed_at.saturating_add(self.table.lease_time - self.table.margin());
        kept.iter().for_each(|grant| grant.extend(host, valid_until));
        if !free.is_empty() && host.now() >= valid_until {
            self.in_doubt.extend(free);
            return Err(self.too_slow());
        }
        for name in free {
            self.turns.granted(&name, host.now());
            self.table.hand_out(Grant::new(name, record.token(offset), valid_until));
        }
        Ok(Step::Proposed)
    }

    /// A restored journal may be a copy for tests, which must run no singleton.
    async fn check_resumed(&mut self) -> Result<(), Fault> {
        self.is_resumed = self.is_resumed || !self.scheduler.awaits_resume().await?;
        let message = "the journal was restored from a backup, and grants no lease until `resume`";
        self.is_resumed
            .then_some(())
            .ok_or_else(|| Fault::new(FaultCode::DependencyUnavailable, message))
    }

    /// Notices an effect in doubt that has counted, and the expiry of this holder.
    async fn read_record(&mut self) -> Result<(), Fault> {
        let found = self.node.journal.record(&HolderRecord::key(self.id)).await?;
        if self.recorded.is_some() && found.is_none() {
            self.table.forget_grants();
            self.in_doubt.clear();
            self.set_deleted();
        }
        self.recorded = found.map(|record| record.offset);
        Ok(())
    }

    fn set_deleted(&mut self) {
        self.recorded = None;
        if std::mem::take(&mut self.needs_new_id) {
            self.id = self.node.host.random();
        }
    }

    async fn holder_of(&self, name: &str) -> Result<Option<u64>, Fault> {
        let record = read::<LeaseRecord>(&*self.node.journal, &LeaseRecord::key(name)).await?;
        Ok(record.map(|(_, record)| record.holder))
    }

    /// Deletes the records that name this holder, and under which the program does not act.
    async fn release(&self, ended: &[Arc<str>], writes: &mut Writes) -> Result<(), Fault> {
        for name in ended.iter().chain(&self.in_doubt) {
            if self.holder_of(name).await? == Some(self.id) {
                writes.delete(LeaseRecord::key(name));
            }
        }
        Ok(())
    }

    /// The names to ask for now, and when it is the turn of the next free one.
    async fn free_names(
        &mut self,
        wanted: Vec<Arc<str>>,
    ) -> Result<(Vec<Arc<str>>, Option<Duration>), Fault> {
        let host = &*self.node.host;
        let mut free = Vec::new();
        let mut later = Vec::new();
        for name in wanted {
            match self.holder_of(&name).await? {
                None => match self.turns.next_try(&name, host) {
                    at if at > host.now() => later.push(at),
                    _ => free.push(name),
                },
                Some(holder) if holder == self.id => {}
                Some(holder) => {
                    self.turns.held_by_other(&name);
                    match self.seems_dead(holder).await? {
                        true => later.push(host.now() + self.table.lease_time / 3),
                        false => self.table.refuse(&name),
                    }
                }
            }
        }
        Ok((free, later.into_iter().min()))
    }

    /// True if the wall clocks say that `holder` is overdue. Then `try_acquire` waits for its expiry: processes that each
    /// run for less than the lease time would never see it. A holder that renews is alive, whatever its clock says.
    async fn seems_dead(&self, holder: u64) -> Result<bool, Fault> {
        let record = read::<HolderRecord>(&*self.node.journal, &HolderRecord::key(holder)).await?;
        Ok(record.is_some_and(|(offset, it)| {
            offset <= self.began_at
                && self.node.host.wall_ms().saturating_sub(it.renewed_ms) > it.lease_time_ms
        }))
    }

    /// Adds a record for each of `names`, and returns it.
    async fn take(&self, names: &[Arc<str>], writes: &mut Writes) -> Result<LeaseRecord, Fault> {
        let record = LeaseRecord {
            holder: self.id,
            token_base: tokens::base(self.scheduler, self.table.margin(), writes).await?,
            node: self.node.name.to_string(),
            since_ms: self.node.host.wall_ms(),
        };
        for name in names {
            writes.require(LeaseRecord::key(name), None);
            writes.put(LeaseRecord::key(name), encode(&record));
        }
        Ok(record)
    }

    /// Commits `writes` with the holder record, which is deleted unless it `stays`. Returns none after a conflict.
    async fn commit(
        &mut self,
        mut writes: Writes,
        taken: &[Arc<str>],
        stays: bool,
    ) -> Result<Option<Offset>, Fault> {
        let node = self.node;
        let key = HolderRecord::key(self.id);
        if !Failpoint::RenewalWithoutCondition.is_active() {
            writes.require(key.clone(), self.recorded);
        }
        let lease_time_ms = self.table.lease_time.as_nanos().div_ceil(1_000_000);
        let record = HolderRecord {
            id: self.id,
            lease_time_ms: u64::try_from(lease_time_ms).unwrap_or(u64::MAX),
            incarnation: node.journal.incarnation(),
            renewed_ms: node.host.wall_ms(),
        };
        match stays {
            true => writes.put(key, encode(&record)),
            false => writes.delete(key),
        }
        let sent_at = node.host.now();
        let fault = match self.scheduler.commands.request_effect(writes).await {
            Ok(offset) => {
                let counts_from_response = Failpoint::LeaseCountsFromResponse.is_active();
                self.renewed_at = if counts_from_response { node.host.now() } else { sent_at };
                (self.recorded, self.conflicts) = (Some(offset), 0);
                if !stays {
                    self.set_deleted();
                }
                return Ok(Some(offset));
            }
            Err(fault) => fault,
        };
        if fault.outcome() == Outcome::Unknown {
            self.in_doubt.extend(taken.iter().cloned());
            self.needs_new_id |= self.recorded.is_none();
        }
        if fault.code() != FaultCode::Contention {
            return Err(fault);
        }
        self.conflicts += 1;
        // A node that lags must go on renewing.
        node.confirmed_head(self.table.margin().max(PAUSE_MIN)).await.map(|_| None)
    }

    fn too_slow(&self) -> Fault {
        let message = format!(
            "the journal has recorded a lease only after its time of {:?}; raise `limits.lease_time`",
            self.table.lease_time
        );
        Fault::new(FaultCode::LogUnavailable, message)
    }
}

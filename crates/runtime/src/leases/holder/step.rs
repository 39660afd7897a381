//! One step of the holder task: compares the leases that this process wants with the records in the journal, and
//! proposes at most one effect.
//!
//! The effect releases the leases that have ended, acquires the wanted leases that are free, and renews all the others.
//! If there is nothing to do, the step says how long the holder may sleep. The parent module shows the holder's states.
//!
//! Terms:
//! - The *table* is this process's in-memory list of leases. A *waiter* is a task of the program that wants a lease,
//!   and a [`Grant`] is the table's state of an acquired lease.
//! - A lease is *lost* when the program must stop using it, for example because no renewal came in time. It has *ended*
//!   once the program has given it up, or once the *margin* (a tenth of the lease time) has passed since the loss.
//! - The *holder record* is this process's record in the journal. Rewriting it renews all of the process's leases.
//! - The holder is *lagging* while this node has not applied the holder's last effect.
//! - A lease is *in doubt* if the journal may record it as this holder's although no waiter got it, for example because
//!   the effect that acquires it timed out.

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{Fault, FaultCode};

use super::Holder;
use crate::command::commit::Writes;
use crate::command::leases::LeaseRecord;
use crate::command::stored::{encode, read};
use crate::leases::holder_record::HolderRecord;
use crate::leases::lease::Grant;
use crate::leases::table::Survey;
use crate::leases::tokens;

/// How often a holder renews its leases within one lease time.
const RENEWALS_PER_LEASE_TIME: u32 = 3;

/// What a step has done.
pub(super) enum StepOutcome {
    /// The step has proposed an effect, which has committed or conflicted. The next step follows at once.
    Proposed,
    /// Nothing is due before `until`, unless the table or the journal changes. `None` means that nothing is due at all.
    Idle { until: Option<Duration> },
}

/// The result of [`Holder::find_free`]: which wanted leases to try now, and when to look at the others again.
#[derive(Default)]
struct FreeLeases {
    /// The wanted leases that no process holds, and that this process may try to acquire now.
    names: Vec<Arc<str>>,
    /// When to look again at the other wanted leases, even if no record has changed by then.
    next_try: Option<Duration>,
}

impl Holder<'_> {
    /// Proposes the next effect if one is due, and updates the table once that effect has committed.
    pub(super) async fn step(&mut self) -> Result<StepOutcome, Fault> {
        // While lagging, only renew. Acquiring and releasing depend on the lease records, and this node's view of those
        // is stale. Renewing needs no read.
        let is_lagging = self.is_lagging();
        if !is_lagging {
            self.read_record().await?;
        }
        let Survey { wanted, kept, ended } = self.table.survey();
        if !wanted.is_empty() {
            self.check_resumed().await?;
        }

        let host = &*self.node.host;
        let kept_names = kept.iter().map(|grant| &grant.name);
        self.turns.retain(wanted.iter().chain(&ended).chain(kept_names), host.now());

        let renew_at = self.next_renewal(&kept);
        let is_renewal_due = renew_at.is_some_and(|at| at <= host.now());

        let released = if is_lagging { Vec::new() } else { ended };
        let mut writes = Writes::default();
        let mut free = FreeLeases::default();
        if !is_lagging {
            self.add_releases(&released, &mut writes).await?;
            free = self.find_free(wanted).await?;
        }
        let must_commit = is_renewal_due || !released.is_empty() || !writes.records.is_empty();
        let mut acquired = self.choose_names(free.names, must_commit);

        if acquired.is_empty() && !must_commit {
            let ends = kept.iter().map(|grant| grant.ends_at(self.table.margin()));
            let until = ends.chain(renew_at).chain(free.next_try).min();
            return Ok(StepOutcome::Idle { until });
        }

        let leadership = self.node.journal.leadership_changes().get();
        let is_holding = must_commit || !kept.is_empty();
        let lease_record = match self.add_acquisitions(&acquired, is_holding, &mut writes).await {
            Ok(record) => record,
            // A lease that cannot be granted must not cost the renewal of the others.
            Err(_) if must_commit => {
                acquired.clear();
                LeaseRecord::default()
            }
            Err(fault) => return Err(fault),
        };
        // Keep the holder record as long as any lease record may name this holder. So a lagging step always keeps it:
        // that step has skipped the releases, and may leave lease records behind.
        let keeps_record = !kept.is_empty() || !acquired.is_empty() || is_lagging;
        let Some(offset) = self.commit(writes, &acquired, keeps_record).await? else {
            return Ok(StepOutcome::Proposed);
        };

        if !is_lagging {
            // No lease is in doubt any more. This effect has deleted those that were recorded for this holder. It has
            // also changed the holder record, so no earlier effect can still commit and record the others.
            self.names_in_doubt.clear();
        }
        self.finish_releases(&released);
        for grant in &kept {
            grant.extend(host, self.valid_until());
        }
        if !acquired.is_empty() {
            self.granted_under = Some(leadership);
        }
        self.hand_out(acquired, lease_record.token(offset))?;
        Ok(StepOutcome::Proposed)
    }

    /// Fails if the journal was restored from a backup and no operator has called `resume` yet. Such a journal may be a
    /// test copy of production data, so it must grant no lease, and thus run no singleton task.
    async fn check_resumed(&mut self) -> Result<(), Fault> {
        let may_be_held = !self.is_resumed || self.scheduler.commands.pauses.is_held();
        if may_be_held && self.scheduler.awaits_resume().await? {
            let message =
                "the journal or its database was restored, and it grants no lease until `resume`";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }
        self.is_resumed = true;
        Ok(())
    }

    /// When the next renewal is due. `None` if `kept` is empty or all its leases are lost, since a renewal cannot bring
    /// a lost lease back.
    fn next_renewal(&self, kept: &[Arc<Grant>]) -> Option<Duration> {
        let is_any_held = kept.iter().any(|grant| grant.time_left(&*self.node.host).is_some());
        is_any_held.then(|| self.renewed_at.saturating_add(self.renewal_interval()))
    }

    fn renewal_interval(&self) -> Duration {
        self.table.lease_time / RENEWALS_PER_LEASE_TIME
    }

    /// The time at which this process loses its leases, unless another effect renews them first.
    fn valid_until(&self) -> Duration {
        self.renewed_at.saturating_add(self.table.lease_time - self.table.margin())
    }

    /// Reads the record of the lease `name`, and returns the id of its holder. `None` if the lease is free.
    async fn holder_of(&self, name: &str) -> Result<Option<u64>, Fault> {
        let stored = read::<LeaseRecord>(&*self.node.journal, &LeaseRecord::key(name)).await?;
        Ok(stored.map(|(_, record)| record.holder))
    }

    /// Adds deletions to `writes` for the leases that have `ended` and the leases in doubt. Skips each lease whose
    /// record is missing or names another holder.
    async fn add_releases(&self, ended: &[Arc<str>], writes: &mut Writes) -> Result<(), Fault> {
        for name in ended.iter().chain(&self.names_in_doubt) {
            if self.holder_of(name).await? == Some(self.id) {
                writes.delete(LeaseRecord::key(name));
            }
        }
        Ok(())
    }

    /// Finds the `wanted` leases that this process may try to acquire now. If another process holds a lease and seems
    /// alive, this also answers the `try_acquire` calls for that lease with `None`.
    async fn find_free(&mut self, wanted: Vec<Arc<str>>) -> Result<FreeLeases, Fault> {
        let host = &*self.node.host;
        let mut names = Vec::new();
        let mut later_tries = Vec::new();
        for name in wanted {
            match self.holder_of(&name).await? {
                None => {
                    let try_at = self.turns.next_try(&name, host);
                    if try_at > host.now() {
                        later_tries.push(try_at);
                    } else {
                        names.push(name);
                    }
                }
                // The record names this holder, but the table has no grant, so the lease is in doubt. This step
                // releases it, and a later step acquires it again.
                Some(holder) if holder == self.id => {}
                Some(holder) => {
                    self.turns.note_held_by_other(&name);
                    if self.seems_dead(holder).await? {
                        // Let `try_acquire` calls wait for the lease to expire. Look again after one renewal interval:
                        // a holder that is alive after all will have renewed by then.
                        later_tries.push(host.now() + self.renewal_interval());
                    } else {
                        self.table.refuse_impatient(&name);
                    }
                }
            }
        }
        Ok(FreeLeases { names, next_try: later_tries.into_iter().min() })
    }

    /// True if another `holder` has not renewed for longer than its lease time, judging by the wall time in its record.
    ///
    /// `try_acquire` waits for such a holder's leases to expire, instead of returning `None`. A node expires a holder
    /// only after it has itself watched that holder for a whole lease time. So short-lived processes, such as a script
    /// that exits when it gets `None`, would otherwise never get a dead holder's lease.
    async fn seems_dead(&self, holder: u64) -> Result<bool, Fault> {
        let stored = read::<HolderRecord>(&*self.node.journal, &HolderRecord::key(holder)).await?;
        let Some((written_at, record)) = stored else { return Ok(false) };
        if written_at > self.began_at {
            // That holder has renewed since this process first asked for a lease. Treat it as alive even if the time in
            // its record looks old: its clock may be behind.
            return Ok(false);
        }
        let silent_ms = self.node.host.wall_ms().saturating_sub(record.renewed_ms);
        Ok(silent_ms > record.lease_time_ms)
    }

    /// Chooses which of the `free` leases the next effect tries to acquire. Normally that is all of them.
    ///
    /// If another process wins just one of them, the whole effect conflicts. That must not hold up renewals, releases
    /// or the other leases. So after a conflict, an effect that is needed to renew or release (`must_commit`) acquires
    /// nothing. Any other effect tries a single lease, and moves on to the next one with each further conflict.
    fn choose_names(&self, free: Vec<Arc<str>>, must_commit: bool) -> Vec<Arc<str>> {
        if self.conflicts == 0 {
            return free;
        }
        if must_commit || free.is_empty() {
            return Vec::new();
        }
        vec![free[self.conflicts % free.len()].clone()]
    }

    /// Adds a record to `writes` for each lease in `names`, on condition that the lease is still free. All these
    /// records have the same content, which is returned so that the caller can compute the fencing token. A holder that
    /// `is_holding` other leases waits only briefly for that. After an error, `writes` is unchanged.
    async fn add_acquisitions(
        &self,
        names: &[Arc<str>],
        is_holding: bool,
        writes: &mut Writes,
    ) -> Result<LeaseRecord, Fault> {
        if names.is_empty() {
            return Ok(LeaseRecord::default());
        }
        let wait_max = if is_holding { self.table.margin() } else { self.node.limits.deadline };
        let leadership = self.node.journal.leadership_changes().get();
        let may_have_gone_back = self.granted_under != Some(leadership);
        let record = LeaseRecord {
            holder: self.id,
            token_base: tokens::base(self.scheduler, wait_max, may_have_gone_back, writes).await?,
            node: self.node.name.to_string(),
            since_ms: self.node.host.wall_ms(),
        };
        for name in names {
            writes.require(LeaseRecord::key(name), None);
            writes.put(LeaseRecord::key(name), encode(&record));
        }
        Ok(record)
    }

    /// Updates the table after an effect has committed: removes the grant of each `released` lease.
    fn finish_releases(&mut self, released: &[Arc<str>]) {
        let host = &*self.node.host;
        for name in released {
            let commit_time = host.now().saturating_sub(self.renewed_at);
            self.turns.note_released(name, commit_time, host.now());
            self.table.remove_grant(name);
        }
    }

    /// Gives the leases that the last effect has `acquired` to their waiters.
    ///
    /// # Errors
    /// If the effect took so long that these leases are lost already. No waiter gets them then, and a later step
    /// releases them.
    fn hand_out(&mut self, acquired: Vec<Arc<str>>, token: u64) -> Result<(), Fault> {
        let host = &*self.node.host;
        let valid_until = self.valid_until();
        if !acquired.is_empty() && host.now() >= valid_until {
            self.names_in_doubt.extend(acquired);
            let message = format!(
                "the journal has recorded a lease only after its time of {:?}; raise `limits.lease_time`",
                self.table.lease_time
            );
            return Err(Fault::new(FaultCode::LogUnavailable, message));
        }

        for name in acquired {
            self.turns.note_granted(&name, host.now());
            self.table.hand_out(Grant::new(name, token, valid_until));
        }
        Ok(())
    }
}

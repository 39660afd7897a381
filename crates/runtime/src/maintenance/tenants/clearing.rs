//! Discards the jobs of a tenant, cancels its sagas and erases its people, in this journal.
//!
//! The tenant of a job or a saga is read from its recorded context, since its name need not have it.

use catga_vocabulary::{Fault, FaultCode, split_owner};
use futures_util::future::join_all;

use super::scan::StreamScan;
use super::separated_person;
use crate::base::stored_texts::cancel_reason;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::erase_stored;
use crate::command::people::keys::RecordedPerson;
use crate::command::people::shared::shared_person;
use crate::jobs::JobRecord;
use crate::jobs::stored::StoredJob;
use crate::sagas::records::instance::Instance;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::RecordScan;
use crate::{jobs, sagas};

/// The most jobs or sagas that one effect changes, and the most people who are erased concurrently.
const BATCH: usize = 64;

/// Returns the number of discarded jobs.
pub(super) async fn discard_jobs(commands: &Commands, tenant: &str) -> Result<u64, Fault> {
    let journal = commands.node.current_journal().await?;
    let mut scan = RecordScan::new(journal, jobs::PREFIX, "");
    let mut names = Vec::new();
    let mut discarded = 0;
    while let Some(send) = scan.next::<JobRecord>().await? {
        if send.record.context.tenant.as_deref() == Some(tenant) {
            names.push(send.name);
        }
        if names.len() == BATCH {
            discarded += discard_batch(commands, &names, tenant).await?;
            names.clear();
        }
    }
    Ok(discarded + discard_batch(commands, &names, tenant).await?)
}

/// Reads the jobs again for each attempt, since workers keep changing them.
async fn discard_batch(commands: &Commands, names: &[String], tenant: &str) -> Result<u64, Fault> {
    let mut conflicts = Conflicts::default();
    loop {
        let journal = commands.node.current_journal().await?;
        let mut writes = Writes::default();
        let mut discarded = 0;
        for name in names {
            if let Some(mut send) = StoredJob::read(journal, name).await?
                && send.record.context.tenant.as_deref() == Some(tenant)
            {
                writes.append(send.discarding(&commands.node));
                discarded += 1;
            }
        }
        if discarded == 0 || !conflicts.must_repeat(commands.request_side_effect(writes).await)? {
            return Ok(discarded);
        }
    }
}

/// Returns the number of open sagas. Those that have answered only compensate, and need no cancel.
pub(super) async fn cancel_sagas(
    commands: &Commands,
    tenant: &str,
    reason: &str,
) -> Result<u64, Fault> {
    let journal = commands.node.current_journal().await?;
    let reason = cancel_reason::private(reason);
    let mut scan = RecordScan::new(journal, sagas::PREFIX, "");
    let mut writes = Writes::default();
    let mut open = 0_usize;
    while let Some(scanned) = scan.next::<SagaRecord>().await? {
        let id = SagaId::named(&scanned.name);
        let Some(saga) = Instance::load(journal, &id).await? else { continue };
        if saga.has_ended() || saga.history.began.context.tenant.as_deref() != Some(tenant) {
            continue;
        }
        if saga.history.answer().is_none() {
            id.cancel(&reason, commands, &mut writes);
        }
        open += 1;
        if open.is_multiple_of(BATCH) {
            commit_cancels(commands, std::mem::take(&mut writes)).await?;
        }
    }
    commit_cancels(commands, writes).await?;
    Ok(open as u64)
}

async fn commit_cancels(commands: &Commands, writes: Writes) -> Result<(), Fault> {
    if writes.records.is_empty() { Ok(()) } else { commands.request_side_effect(writes).await }
}

/// Returns the number of erased people. If a person is shared or has no owner, it erases the others and fails.
pub(super) async fn erase_people(
    commands: &Commands,
    tenant: &str,
    reason: &str,
) -> Result<u64, Fault> {
    let mut scan = StreamScan::of_people(&commands.node);
    let mut own = Vec::new();
    // The tenant may share any person who is stored without a tenant.
    let mut plain = Vec::new();
    let mut unowned = None;
    while let Some(stream) = scan.next().await? {
        let Some(id) = separated_person(commands, &stream) else { continue };
        if !matches!(commands.people.recorded_person(id).await?, RecordedPerson::Known { .. }) {
            continue;
        }
        match commands.streams.tenant_of_person(id).await? {
            Some(owner) if *owner == *tenant => own.push(id.to_owned()),
            Some(_) => {}
            None => unowned = Some(id.to_owned()),
        }
        if split_owner(id).1.is_none() {
            plain.push(id.to_owned());
        }
    }
    let plain = Vec::from_iter(plain.iter().map(String::as_str));
    let shared = commands.streams.shared_people(&plain).await?;
    own.retain(|id| !shared.contains_key(id));

    for batch in own.chunks(BATCH) {
        for erased in join_all(batch.iter().map(|id| erase_stored(commands, id, reason))).await {
            erased?;
        }
    }
    if let Some(id) = unowned {
        let message = format!(
            "the person `{id}` belongs to no tenant, and may be this one's; give it one with \
             `node.tenants().assign_person(…)`, or erase it"
        );
        return Err(Fault::new(FaultCode::WrongState, message).of_call());
    }
    match shared.iter().find(|(_, tenants)| tenants.contains(tenant)) {
        Some((id, _)) => Err(shared_person(id)),
        None => Ok(own.len() as u64),
    }
}

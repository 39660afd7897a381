//! Gives an owner to the streams, people and jobs that were recorded without a tenant.

use std::collections::BTreeSet;

use catga_vocabulary::{Fault, FaultCode, StreamName, split_owner};

use super::scan::StreamScan;
use super::{is_separated_aggregate, separated_person};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::streams::tenants::assignment;
use crate::jobs::stored::StoredJob;
use crate::jobs::{self, JobRecord};
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::RecordScan;

/// The most streams that one effect assigns.
const BATCH: usize = 200;

/// The most jobs that one effect assigns. It has their payloads.
const JOBS_BATCH: usize = 8;

pub(super) async fn assign_one(
    commands: &Commands,
    stream: StreamName,
    tenant: &str,
) -> Result<(), Fault> {
    if !is_assignable(commands, &stream) {
        let message = format!("all tenants share {stream}, so it gets no owner");
        return Err(Fault::invalid(message).of_call());
    }
    Box::pin(assign_batch(commands, &BTreeSet::from([stream.clone()]), tenant)).await?;

    let (code, message) = match commands.streams.tenants.owner(&stream).await?.flatten() {
        Some(owner) if *owner == *tenant => return Ok(()),
        Some(_) => (FaultCode::WrongState, format!("{stream} belongs to another tenant")),
        None => (FaultCode::NotFound, format!("there is no stream {stream}")),
    };
    Err(Fault::new(code, message).of_call())
}

pub(super) async fn assign_all(commands: &Commands, tenant: &str) -> Result<u64, Fault> {
    let mut scan = StreamScan::of_all(&commands.node);
    let mut batch = BTreeSet::new();
    let mut assigned = 0;
    while let Some(stream) = scan.next().await? {
        if is_assignable(commands, &stream) && is_unowned(commands, &stream).await? {
            batch.insert(stream);
        }
        if batch.len() == BATCH {
            assigned += Box::pin(assign_batch(commands, &batch, tenant)).await?;
            batch.clear();
        }
    }
    assigned += Box::pin(assign_batch(commands, &batch, tenant)).await?;

    let mut jobs = RecordScan::new(&*commands.node.journal, jobs::PREFIX, "");
    let mut names = Vec::new();
    while let Some(job) = jobs.next::<JobRecord>().await? {
        if job.record.is_assignable() {
            names.push(job.name);
        }
    }
    for batch in names.chunks(JOBS_BATCH) {
        assigned += Box::pin(assign_jobs(commands, batch, tenant)).await?;
    }
    tracing::info!(tenant, assigned, "assigned the streams, people and jobs without an owner");
    Ok(assigned)
}

pub(super) async fn assign_job(commands: &Commands, name: &str, tenant: &str) -> Result<(), Fault> {
    if Box::pin(assign_jobs(commands, &[name.to_owned()], tenant)).await? > 0 {
        return Ok(());
    }
    let job = StoredJob::read(&*commands.node.journal, name).await?;
    if job.is_some_and(|job| job.record.context.tenant.as_deref() == Some(tenant)) {
        return Ok(());
    }
    let message = format!("there is no job `{name}` that can be assigned");
    Err(Fault::new(FaultCode::NotFound, message).of_call())
}

/// Assigns those of the jobs that need an owner, in one effect, and returns their number.
async fn assign_jobs(commands: &Commands, names: &[String], tenant: &str) -> Result<u64, Fault> {
    let mut conflicts = Conflicts::default();
    loop {
        let journal = commands.node.current_journal().await?;
        let mut writes = Writes::default();
        let mut assigned = 0;
        for name in names {
            if let Some(job) = StoredJob::read(journal, name).await?
                && job.record.is_assignable()
            {
                writes.append(job.assigning(commands, tenant));
                assigned += 1;
            }
        }
        if assigned == 0 || !conflicts.must_repeat(commands.request_side_effect(writes).await)? {
            return Ok(assigned);
        }
    }
}

/// Assigns those of `streams` that have no owner, in one effect, and returns their number.
async fn assign_batch(
    commands: &Commands,
    streams: &BTreeSet<StreamName>,
    tenant: &str,
) -> Result<u64, Fault> {
    let mut conflicts = Conflicts::default();
    loop {
        commands.node.current_journal().await?;
        let mut writes = Writes::default();
        let mut assigned = 0;
        for stream in streams {
            if is_unowned(commands, stream).await? {
                writes.append(assignment(stream, tenant));
                assigned += 1;
            }
        }
        if assigned == 0 || !conflicts.must_repeat(commands.request_side_effect(writes).await)? {
            return Ok(assigned);
        }
    }
}

fn is_assignable(commands: &Commands, stream: &StreamName) -> bool {
    match separated_person(commands, stream) {
        Some(id) => split_owner(id).1.is_none(),
        None => is_separated_aggregate(commands, stream),
    }
}

async fn is_unowned(commands: &Commands, stream: &StreamName) -> Result<bool, Fault> {
    Ok(commands.streams.tenants.owner(stream).await? == Some(None))
}

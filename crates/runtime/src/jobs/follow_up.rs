//! The *follow-up* of a job: the command of its `or_else`.
//!
//! It is checked before the commit like the job's own command, and is stored in the job's record. So whatever replaces
//! or removes the job drops it too. The effect that ends the job badly makes it a job of its own.

use std::sync::Weak;

use catga_vocabulary::{Context, EncodedCommand, Fault, FaultCode, payload_hash};

use super::JobRecord;
use crate::calls::request::check_names_of_work;
use crate::command::Commands;
use crate::command::catalog::Catalog;
use crate::command::commit::Writes;
use crate::command::stored::StoredCommand;
use crate::scheduler::stored_command::check_size;
use crate::scheduler::time::Now;

/// Checks the `follow_up` of a job of `command`, and returns its form in the record.
pub(super) fn stored(
    commands: &Commands,
    command: &EncodedCommand,
    follow_up: &EncodedCommand,
    context: &Context,
) -> Result<Box<StoredCommand>, Fault> {
    if let Some(catalog) = commands.catalog.get().and_then(Weak::upgrade) {
        let invalid = |why| Fault::invalid(format!("cannot send `{}`: {why}", command.name));
        check_allowed(&catalog, &command.name).map_err(invalid)?;
    }
    check_names_of_work(commands, follow_up, context).map_err(Fault::invalid)?;
    commands.check_type(follow_up).map_err(Fault::invalid)?;
    check_size(&commands.node, follow_up)
        .map_err(|why| Fault::new(FaultCode::AnswerTooLarge, why))?;
    Ok(Box::new(follow_up.into()))
}

/// Fails if a job of `command` cannot have a follow-up. A job is done once its saga has begun, so none would follow
/// the failure of that saga.
pub(crate) fn check_allowed(catalog: &Catalog, command: &str) -> Result<(), String> {
    if !catalog.is_saga(command) {
        return Ok(());
    }
    Err(format!(
        "`{command}` is a saga, whose failure no `or_else` can follow; handle the failure in the saga"
    ))
}

/// Adds the job of `follow_up` to `writes`, which remove the job `failed`.
///
/// It takes the place of that job, and so needs no room under `limits.sends`.
pub(super) fn enqueue(
    commands: &Commands,
    failed: &JobRecord,
    follow_up: &StoredCommand,
    writes: &mut Writes,
) {
    // The id is not random, so that another application recognizes a follow-up that is repeated after a restore.
    let origin = format!("{}/or-else/{:x}", failed.id, payload_hash(&follow_up.payload));
    let mut job = JobRecord::new(commands, &origin, follow_up.clone(), failed.context.clone());
    job.knows_tenants = failed.knows_tenants;
    job.cause = Some(failed.cause_of_handler());
    let name = job.id.clone();
    job.write(commands, &name, Some(Now::of(commands).ready()), writes);
}

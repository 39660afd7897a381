//! Finds the waiting jobs that the named jobs of a transaction replace or remove.
//!
//! A job with a name replaces the waiting job of that name, which is how a program postpones a reminder. Each tenant
//! has its own names. A job that would replace another command is refused, since that command would never run.
//!
//! The same check finds the [cause](super::cause) of each postponed job. If the new job begins a saga, that saga
//! gets the events since the old cause.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use catga_vocabulary::{Condition, Context, Fault, FaultCode, StagedSend, StreamName, owned_name};
use prost::Message;

use super::cause::Cause;
use super::current_work::CurrentWork;
use crate::base::context::NodeContext;
use crate::command::stored::{StoredCommand, StoredContext, read};

/// The key prefix of all job records.
pub(crate) const PREFIX: &str = "catga.send/";

/// The record key for the job called `name`. An unnamed job uses its id as its name.
pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

/// What a transaction needs to know about the waiting jobs that it replaces, by their names.
#[derive(Default)]
pub(crate) struct Replaced {
    /// The causes of the jobs that it *postpones*: it replaces each of them with a new job of the same command. If a
    /// job was postponed several times, this is the cause of the very first job.
    pub(crate) causes: BTreeMap<String, Box<Cause>>,
    /// The records under the names of its schedules.
    pub(crate) schedules: BTreeMap<String, Bytes>,
}

/// The fields that a command needs from the record of a job. Their tags must match those of `JobRecord` in the
/// feature folder `jobs`, which documents all fields.
#[derive(Message)]
pub(super) struct WaitingJob {
    #[prost(message, required, tag = "1")]
    command: StoredCommand,
    #[prost(message, required, tag = "2")]
    context: StoredContext,
    #[prost(string, tag = "3")]
    pub(super) id: String,
    /// `None` for a dead letter. The time itself is not decoded.
    #[prost(message, optional, tag = "4")]
    due: Option<()>,
    /// The offset of the effect that created the job; `None` if that effect was also the last to write the record.
    #[prost(uint64, optional, tag = "8")]
    sent_at: Option<u64>,
    #[prost(message, optional, boxed, tag = "15")]
    cause: Option<Box<Cause>>,
    /// Set if the job belongs to a *series*: one command that one transaction has sent for several due times. This is
    /// the cause of that series.
    #[prost(message, optional, boxed, tag = "16")]
    series: Option<Box<Cause>>,
    #[prost(bool, tag = "27")]
    knows_tenants: bool,
    /// Set if the job recurs. The calendar itself is not decoded.
    #[prost(message, optional, tag = "32")]
    schedule: Option<()>,
    #[prost(bool, tag = "36")]
    is_for_other_tenant: bool,
}

impl WaitingJob {
    /// The principal who may read the status of this job.
    pub(super) fn into_owner(self) -> Option<String> {
        let principal = self.context.principal?;
        if principal.is_empty() || self.is_for_other_tenant { None } else { Some(principal) }
    }
}

/// Replaces the names in `sends` by the stored ones, which have the tenant. Returns the conditions under which they
/// are right.
///
/// A job that an earlier release has stored without its tenant keeps that name, and only its tenant reaches it. If it
/// has no tenant at all, a tenant may mean it or not. So that name is refused, except to the job itself, whose
/// id is then `running`.
pub(crate) async fn give_owners(
    node: &NodeContext,
    context: &Context,
    sends: &mut Vec<StagedSend>,
    running: Option<&str>,
) -> Result<Vec<Condition>, Fault> {
    let mut conditions = Vec::new();
    for mut send in std::mem::take(sends) {
        let (name, tenant, command) = match &mut send {
            StagedSend::Send { name: Some(name), tenant, command, .. } => {
                (name, tenant.as_deref(), Some(&command.name))
            }
            StagedSend::Unsend(name) => (name, None, None),
            StagedSend::Send { name: None, .. } => {
                sends.push(send);
                continue;
            }
        };
        let tenant = tenant.or(context.tenant.as_deref());

        let plain = read::<WaitingJob>(&*node.journal, &key(name)).await?;
        let owner = plain.as_ref().and_then(|(_, waiting)| waiting.context.tenant.as_deref());
        let is_in_doubt = plain
            .as_ref()
            .is_some_and(|(_, waiting)| !waiting.knows_tenants && running != Some(&waiting.id));
        match (tenant, owner, command) {
            (None, None, None) if plain.is_none() && is_of_a_tenant(node, name).await? => {
                return Err(unsend_needs_tenant(name));
            }
            (None, None, _) => {}
            (None, Some(_), None) => return Err(unsend_needs_tenant(name)),
            (None, Some(_), Some(command)) => {
                return Err(Fault::invalid(format!(
                    "cannot send `{command}`: a tenant has a job `{name}`; add `.tenant(…)`, or choose another name"
                )));
            }
            (Some(_), _, _) if tenant == owner => {
                let offset = plain.as_ref().map(|(offset, _)| *offset);
                conditions.push(Condition::RecordAt { key: key(name), offset });
            }
            (Some(_), None, _) if is_in_doubt => {
                let message = format!(
                    "the job `{name}` is older than the program's tenants; give it one with \
                     `node.tenants().assign_job(…)` or `assign_all(…)`"
                );
                return Err(Fault::new(FaultCode::WrongState, message));
            }
            (Some(tenant), _, _) => *name = owned_name(name, tenant),
        }
        sends.push(send);
    }
    Ok(conditions)
}

/// True if any tenant has a job `name`.
async fn is_of_a_tenant(node: &NodeContext, name: &str) -> Result<bool, Fault> {
    let prefix = key(&owned_name(name, ""));
    Ok(!node.journal.records(prefix.as_str(), prefix.as_str(), 1).await?.records.is_empty())
}

/// Refuses a transaction that has two different commands under one name, or a job and a schedule, so that the first
/// can never run.
pub(crate) fn check_commands(sends: &[StagedSend]) -> Result<(), Fault> {
    // Maps each name to the command that was last sent under it, and to whether that recurs.
    let mut last_commands = HashMap::new();
    for send in sends {
        match send {
            StagedSend::Unsend(name) => {
                last_commands.remove(name);
            }
            StagedSend::Send { command, name: Some(name), schedule, .. } => {
                let recurs = schedule.is_some();
                let former = last_commands.insert(name, (&*command.name, recurs));
                let Some((lost, has_recurred)) = former else { continue };
                if *lost != *command.name {
                    return Err(name_taken(name, lost, &command.name));
                }
                if has_recurred != recurs {
                    return Err(Fault::invalid(format!(
                        "cannot send and schedule `{lost}` under the one name `{name}`; give the job another name"
                    )));
                }
            }
            StagedSend::Send { name: None, .. } => {}
        }
    }
    Ok(())
}

/// Compares the named `sends` of a transaction with the recorded jobs of those names. Returns the causes of the jobs
/// that the transaction postpones.
///
/// It refuses to replace a different command, unless that is `running`: the command whose handler is running. So a
/// reminder may send the next step under its own name.
pub(crate) async fn check_replaced(
    node: &NodeContext,
    context: &Context,
    sends: &[StagedSend],
    running: Option<&str>,
) -> Result<Replaced, Fault> {
    // A work item's handler without a `Tx` cannot send, so it calls another command to make its next job. `running` is
    // then that other command, and the item's own command is not known here. So assume that any recorded job may be the
    // item's own.
    let is_called_by_handler =
        CurrentWork::of_call(&*node.journal, context).is_some_and(|work| work.is_handler());
    let is_running =
        |command: &str| running.is_some_and(|running| running == command || is_called_by_handler);

    let mut causes = BTreeMap::new();
    for (name, command) in replacements(sends) {
        let Some((offset, waiting)) = read::<WaitingJob>(&*node.journal, &key(name)).await? else {
            continue;
        };
        let lost = waiting.command.name;
        if command != lost && !is_running(&lost) {
            return Err(name_taken(name, &lost, command));
        }

        let is_scheduled = |send: &StagedSend| name_of_schedule(send) == Some(name);
        if waiting.schedule.is_some() && !sends.iter().any(is_scheduled) {
            return Err(Fault::invalid(format!(
                "cannot send `{command}`: it would end the schedule `{name}`; give it another name, or call \
                 `tx.unsend` first"
            )));
        }

        let is_dead_letter = waiting.due.is_none();
        if is_dead_letter {
            tracing::warn!(
                job = name,
                command = &lost,
                "a new job replaces the dead letter of its name"
            );
        }

        // A command that sends itself again is repeated, and not postponed.
        let is_postponed = command == lost && running != Some(command);
        if is_postponed {
            let mut cause = waiting.cause.or(waiting.series).unwrap_or_default();
            cause.offset = cause.offset.or(waiting.sent_at).or(Some(offset.0));
            // If the recorded job has itself replaced another, the cause of that older job is kept.
            let first_cause = cause.replaced.take().unwrap_or(cause);
            causes.insert(name.clone(), first_cause);
        }
    }
    Ok(Replaced { causes, ..Replaced::default() })
}

/// Adds the records under the names of the schedules among `sends` to `replaced`. Returns the conditions that these
/// records are unchanged, since a change of a schedule depends on how far that has got.
pub(crate) async fn read_schedules(
    node: &NodeContext,
    sends: &[StagedSend],
    replaced: &mut Replaced,
) -> Result<Vec<Condition>, Fault> {
    let mut conditions = Vec::new();
    for name in sends.iter().filter_map(name_of_schedule) {
        let record = node.journal.record(&key(name)).await?;
        let offset = record.as_ref().map(|record| record.offset);
        conditions.push(Condition::RecordAt { key: key(name), offset });
        if let Some(record) = record {
            replaced.schedules.insert(name.clone(), record.value);
        }
    }
    Ok(conditions)
}

fn name_of_schedule(send: &StagedSend) -> Option<&String> {
    match send {
        StagedSend::Send { name, schedule: Some(_), .. } => name.as_ref(),
        _ => None,
    }
}

/// For each name in `sends`, the command that replaces the recorded job of that name.
///
/// The command is `None` if the transaction removes the recorded job. That holds even if a new job of the same name
/// follows the `unsend`, since the new job then replaces nothing.
fn replacements(sends: &[StagedSend]) -> BTreeMap<&String, &str> {
    let mut by_name = HashMap::new();
    for send in sends {
        match send {
            StagedSend::Unsend(name) => {
                by_name.insert(name, None);
            }
            StagedSend::Send { command, name: Some(name), .. } => {
                let is_removed = by_name.get(name) == Some(&None);
                if !is_removed {
                    by_name.insert(name, Some(&*command.name));
                }
            }
            StagedSend::Send { name: None, .. } => {}
        }
    }
    // Sorted, so that the reads that follow have the same order in every run.
    by_name.into_iter().filter_map(|(name, command)| Some((name, command?))).collect()
}

fn name_taken(name: &str, lost: &str, command: &str) -> Fault {
    Fault::invalid(format!(
        "cannot send `{command}`: it would replace `{lost}` under the name `{name}`; give each its own name, or call \
         `tx.unsend` first"
    ))
}

fn unsend_needs_tenant(name: &str) -> Fault {
    Fault::denied(format!(
        "cannot unsend `{name}`: it belongs to a tenant, and the call has none; write `tx.for_tenant(…)` or \
         `tx.for_tenant_of(…)` first"
    ))
}

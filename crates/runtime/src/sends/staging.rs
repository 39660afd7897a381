//! Turns the `tx.send` and `tx.unsend` calls of a transaction into writes of records and pointers.
//!
//! The writes become part of the transaction's own effect. So a send exists exactly if its transaction has committed.

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Due, Fault, FaultCode, StagedSend};

use super::saga_start::check_key_of_send;
use super::{SendRecord, key};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::sends::ids::origin_of_send;
use crate::command::sends::names::check_commands;
use crate::command::sends::{Cause, SendOrigin};
use crate::command::stored::StoredContext;
use crate::scheduler::limiter::Limit;
use crate::scheduler::stored_command::to_stored;
use crate::scheduler::time::Now;

/// Returns the writes for the `sends` of one transaction.
///
/// # Errors
/// When the cluster cannot run jobs, the sends would exceed `limits.sends`, a key is invalid, or a command is too
/// large.
pub(crate) fn stage(
    commands: &Commands,
    sends: &[StagedSend],
    sender: &SendOrigin<'_>,
) -> Result<Writes, Fault> {
    commands.node.check_jobs()?;
    check_room(commands, sends, sender)?;
    let now = Now::of(commands);
    let context = StoredContext::new(sender.context, sender.id);
    if sends.len() > 1 {
        check_commands(&commands.node, sends);
    }

    let mut writes = Writes::default();
    let series = commands_of_series(sends);
    for (index, send) in sends.iter().enumerate() {
        match send {
            StagedSend::Send { command, due, name, key, concurrency } => {
                if let Some(key) = key {
                    check_key_of_send(commands, command, key)?;
                }
                let origin = origin_of_send(&sender.origin, index, command);
                let is_of_series = series.contains(&*command.name);
                let command = to_stored(commands, command)
                    .map_err(|why| Fault::new(FaultCode::AnswerTooLarge, why))?;
                let mut record = SendRecord::new(commands, &origin, command, context.clone());
                record.key.clone_from(key);
                record.limit = concurrency.as_ref().map(|(key, most)| Limit::new(key, *most));

                let cause = cause_of_send(sender, name.as_deref());
                let is_due_at_once = *due == Due::NOW;
                record.series = is_of_series.then(|| Box::new(cause.clone()));
                // The later sends of a series get no cause of their own, so that each begins a round.
                record.cause = (!is_of_series || is_due_at_once).then_some(cause);
                record.sent_ms = (!is_due_at_once).then(|| now.wall.as_millis());

                let name = name.as_ref().unwrap_or(&record.id).clone();
                record.write(commands, &name, Some(now.time_of(*due)), &mut writes);
            }
            StagedSend::Unsend(name) => writes.delete(key(name)),
        }
    }
    Ok(writes)
}

/// Fails if the new `sends` would exceed `limits.sends`.
fn check_room(
    commands: &Commands,
    sends: &[StagedSend],
    sender: &SendOrigin<'_>,
) -> Result<(), Fault> {
    let new = sends.iter().filter(|send| matches!(send, StagedSend::Send { .. })).count();
    // A job may always add one send. Otherwise a chain of sends could not finish once the limit is reached.
    let counted = if sender.is_job { new.saturating_sub(1) } else { new };
    if commands.sends.has_room(counted, commands.node.limits.sends) {
        return Ok(());
    }
    let message = format!(
        "{new} more sends would exceed the limit of {} that wait (`limits.sends`); try again later",
        commands.node.limits.sends
    );
    Err(Fault::new(FaultCode::Overloaded, message))
}

/// The cause that `sender` passes on to a send. If a send with this `name` is replaced, it includes that send's cause.
fn cause_of_send(sender: &SendOrigin<'_>, name: Option<&str>) -> Cause {
    let mut cause = sender.cause.cloned().unwrap_or_default();
    if let Some(replaced) = name.and_then(|name| sender.replaced?.get(name)) {
        cause.replaced = Some(replaced.clone());
    }
    cause
}

/// The names of the commands that form a *series*: the transaction sends them more than once, for different times.
///
/// The later sends of a series each begin a round of their [`Cause`]. Otherwise the sagas of all these sends would get
/// the same first event.
fn commands_of_series(sends: &[StagedSend]) -> VecSet<&str> {
    let mut first_dues = VecMap::new();
    let mut series = VecSet::new();
    for send in sends {
        let StagedSend::Send { command, due, .. } = send else { continue };
        let first_due = *first_dues.entry(&*command.name).or_insert(*due);
        if first_due != *due {
            series.insert(&*command.name);
        }
    }
    series
}

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Due, Fault, FaultCode, StagedSend};

use super::saga_start::check_key_of_send;
use super::{SendRecord, key};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::sends::SendOrigin;
use crate::command::sends::ids::origin_of_send;
use crate::command::sends::names::check_commands;
use crate::command::stored::StoredContext;
use crate::scheduler::limiter::Limit;
use crate::scheduler::stored_command::to_stored;
use crate::scheduler::time::Now;

/// The records for the sends of a transaction.
pub(crate) fn stage(
    commands: &Commands,
    sends: &[StagedSend],
    sender: &SendOrigin<'_>,
) -> Result<Writes, Fault> {
    commands.node.check_jobs()?;
    let new = sends.iter().filter(|send| matches!(send, StagedSend::Send { .. })).count();
    // A job may always add one send. Otherwise a chain of sends could not finish once the limit is reached.
    if !commands
        .sends
        .has_room(new.saturating_sub(sender.is_job.into()), commands.node.limits.sends)
    {
        let message = format!(
            "{new} more sends would exceed the limit of {} that wait (`limits.sends`); try again later",
            commands.node.limits.sends
        );
        return Err(Fault::new(FaultCode::Overloaded, message));
    }
    let now = Now::of(commands);
    let context = StoredContext::new(sender.context, sender.id);
    if sends.len() > 1 {
        check_commands(&commands.node, sends);
    }
    let mut writes = Writes::default();
    let series = series_of(sends);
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
                let mut cause = sender.cause.cloned().unwrap_or_default();
                if let Some(replaced) = name.as_ref().and_then(|name| sender.replaced?.get(name)) {
                    cause.replaced = Some(replaced.clone());
                }
                record.series = is_of_series.then(|| Box::new(cause.clone()));
                record.cause = (!is_of_series || *due == Due::NOW).then_some(cause);
                record.sent_ms = (*due != Due::NOW).then(|| now.wall.as_millis());
                let name = name.as_ref().unwrap_or(&record.id).clone();
                record.write(commands, &name, Some(now.time_of(*due)), &mut writes);
            }
            StagedSend::Unsend(name) => writes.delete(key(name)),
        }
    }
    Ok(writes)
}

/// The commands that are sent for several times. Their later sends begin a round, or the sagas of all rounds would get
/// the same first event.
fn series_of(sends: &[StagedSend]) -> VecSet<&str> {
    let mut first_dues = VecMap::new();
    let mut series = VecSet::new();
    for send in sends {
        if let StagedSend::Send { command, due, .. } = send
            && *first_dues.entry(&*command.name).or_insert(*due) != *due
        {
            series.insert(&*command.name);
        }
    }
    series
}

//! The worker of a send. The scheduler starts it when a pointer with the send's name is due.
//!
//! The worker reads the send, and makes one attempt if the pointer is still the send's own. The pointer may also be
//! stale, because the send was replaced or removed. The worker then only deletes it.
//!
//! - [`due_send`] makes the attempt, and records its success or its failure.
//! - [`handler`] calls the command's handler, whichever kind it is.
//! - [`report`] passes the result to the log, the metrics and the supervisor.

mod due_send;
mod handler;
mod report;

use catga_core::{Fault, StreamName};
use tracing::Instrument;

use self::due_send::DueSend;
use super::SendRuntime;
use super::schedules::Occurrence;
use super::stored::{StoredSend, failures_key};
use crate::command::balance::Workload;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::scheduler::Scheduler;
use crate::scheduler::workers::Mailbox;

const LOG_TARGET: &str = "catga_runtime::jobs::sends::worker";

/// Handles all pointers in `mailbox`. After a fault they are put back, so that the next call handles them again.
pub(super) async fn run(sends: &SendRuntime, mailbox: &Mailbox) -> Result<(), Fault> {
    let pointers = mailbox.take();
    handle_pointers(sends, mailbox, &pointers).await.inspect_err(|_| mailbox.put(pointers))
}

/// Attempts the send if one of the due `pointers` is its own, and then deletes the stale ones.
async fn handle_pointers(
    sends: &SendRuntime,
    mailbox: &Mailbox,
    pointers: &[StreamName],
) -> Result<(), Fault> {
    let scheduler = &*sends.scheduler;
    let commands = &scheduler.commands;
    let name = mailbox.job.as_str();
    if let Some(mut send) = StoredSend::read(&*commands.node.journal, name).await?
        && send.is_due(&*commands.node.journal, pointers).await?
    {
        // If another node owns the send, its scanner finds the same pointers. If the send is held or paused, the
        // scanner finds them again after an operator has resumed it.
        if !commands.balancer.owns(Workload::Sends(&send.record.command.name))
            || scheduler.holds(send.record.incarnation).await?
            || Occurrence::paused_since_ms(sends, &send.record.command.name, name).await?.is_some()
        {
            return Ok(());
        }

        let span = tracing::debug_span!(target: LOG_TARGET, "send", name, command = send.record.command.name);
        let removal = send.removal();
        let context = send.record.context.to_context();
        let work = &mailbox.work;
        DueSend { sends, scheduler, work, name, send, context, removal }
            .run()
            .instrument(span)
            .await?;
        work.advanced();
    }
    remove_stale(scheduler, name, pointers).await
}

/// Deletes what a replaced or removed send has left behind: those of `pointers` that the current send `name` does not
/// use, and the separate record of its failures.
async fn remove_stale(
    scheduler: &Scheduler,
    name: &str,
    pointers: &[StreamName],
) -> Result<(), Fault> {
    let journal = scheduler.journal();
    let mut stale = Writes::default();
    for pointer in pointers {
        if journal.record(pointer).await?.is_some() {
            stale.delete(pointer.clone());
        }
    }
    // The usual case: the effect of the attempt has deleted the only pointer.
    if stale.records.is_empty() {
        return Ok(());
    }

    let failures = journal.record(&failures_key(name)).await?;
    let send = StoredSend::read(journal, name).await?;
    if let Some(send) = &send {
        stale.records.retain(|deletion| !send.has_pointer(&deletion.key));
    }
    if let Some(failures) = failures
        && !send.is_some_and(|send| send.has_separate_failures())
    {
        // The condition protects failures that the current send has recorded since the read.
        stale.require(failures_key(name), Some(failures.offset));
        stale.delete(failures_key(name));
    }

    if !stale.records.is_empty() {
        scheduler.commit(stale).await?.ok_or_else(changed_meanwhile)?;
    }
    Ok(())
}

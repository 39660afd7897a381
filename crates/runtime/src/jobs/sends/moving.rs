//! What a hand-over does to a send: it holds it, lets it run in another incarnation, or removes it.

use catga_core::Fault;

use super::stored::StoredSend;
use crate::command::Commands;

/// Also frees it from `application`, which has never got it.
pub(crate) async fn set_incarnation(
    commands: &Commands,
    name: &str,
    (incarnation, application): (u64, &str),
) -> Result<(), Fault> {
    let Some(mut send) = StoredSend::read(&*commands.node.journal, name).await? else {
        return Ok(());
    };
    send.record.incarnation = incarnation;
    send.record.job.take_if(|job| job.application == application);
    let due = send.due();
    commands.request_writes(send.rewrite(commands, due)).await
}

pub(crate) async fn remove(commands: &Commands, name: &str) -> Result<(), Fault> {
    let Some(mut send) = StoredSend::read(&*commands.node.journal, name).await? else {
        return Ok(());
    };
    commands.request_writes(send.removal()).await
}

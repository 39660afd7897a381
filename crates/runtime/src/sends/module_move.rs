//! What a hand-over does to a send: it holds it, lets it run in another incarnation, or removes it.

use catga_core::Fault;

use super::stored::StoredSend;
use crate::command::Commands;
use crate::scheduler::restore::Move;

pub(crate) async fn apply(commands: &Commands, name: &str, change: Move<'_>) -> Result<(), Fault> {
    let Some(mut send) = StoredSend::read(&*commands.node.journal, name).await? else {
        return Ok(());
    };
    let Move::Mark(incarnation, application) = change else {
        return commands.request_writes(send.removal()).await;
    };
    send.record.incarnation = incarnation;
    send.record.job.take_if(|job| job.application == application);
    let due = send.due();
    commands.request_writes(send.rewrite(commands, due)).await
}

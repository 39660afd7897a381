//! Changes a send when its module moves to another application.
//!
//! The send is first held, and copied to the new application with a backup. It is then removed from the old journal,
//! and released in the new one.

use catga_core::Fault;

use super::stored::StoredSend;
use crate::command::Commands;
use crate::scheduler::restore::Move;

/// Applies `change` to the send `name`. Does nothing if that send has run or was removed meanwhile.
pub(crate) async fn apply(commands: &Commands, name: &str, change: Move<'_>) -> Result<(), Fault> {
    let Some(mut send) = StoredSend::read(&*commands.node.journal, name).await? else {
        return Ok(());
    };
    let writes = match change {
        Move::Mark(incarnation, application) => {
            send.record.incarnation = incarnation;
            send.record.job.take_if(|job| job.application == application);
            let due = send.due();
            send.rewrite(commands, due)
        }
        Move::End(_) => send.removal(),
    };
    commands.request_writes(writes).await
}

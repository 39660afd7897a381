//! Changes a send when its module moves to another application.
//!
//! A send stores the incarnation of its journal. First `Move::Mark` replaces that by `HANDED_OVER`, so that the send
//! does not run. A backup copies the send to the new application, and `Move::End` removes it from the old journal. In
//! the new journal, a second `Move::Mark` sets that journal's incarnation, which lets the send run.

use catga_vocabulary::Fault;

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

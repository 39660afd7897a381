//! Changes a job when its module moves to another application.
//!
//! A job stores the incarnation of its journal. First `Move::Mark` replaces that by `HANDED_OVER`, so that the job
//! does not run. A backup copies the job to the new application, and `Move::End` removes it from the old journal. In
//! the new journal, a second `Move::Mark` sets that journal's incarnation, which lets the job run.

use catga_vocabulary::Fault;

use super::stored::StoredJob;
use crate::command::Commands;
use crate::scheduler::restore::Move;

/// Applies `change` to the job `name`. Does nothing if that job has run or was removed meanwhile.
pub(crate) async fn apply(commands: &Commands, name: &str, change: Move<'_>) -> Result<(), Fault> {
    let Some(mut job) = StoredJob::read(&*commands.node.journal, name).await? else {
        return Ok(());
    };
    let writes = match change {
        Move::Mark(incarnation, application) => {
            job.record.incarnation = incarnation;
            job.record.remote.take_if(|remote| remote.application == application);
            let due = job.due();
            job.rewrite(commands, due)
        }
        Move::End(_) => job.removal(),
    };
    commands.request_writes(writes).await
}

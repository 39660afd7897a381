//! Commits the effects that maintenance makes on its own behalf, such as the request for a compaction.

use catga_engine::{Directive, Verdict};
use catga_vocabulary::{Fault, NO_CONTEXT, Timestamp};

use crate::command::Commands;
use crate::command::commit::{InternalEffect, Writes};

/// Commits `writes` and `directive` as one effect that no work item or call has caused, and returns the engine's
/// verdict.
///
/// Unlike `Committer::commit_writes`, which items use, this also commits on a node whose release is too old to read all
/// of the journal's events.
pub(crate) async fn commit(
    commands: &Commands,
    writes: Writes,
    directive: Option<Directive>,
) -> Result<Verdict, Fault> {
    let Writes { events, records, conditions } = writes;
    let at = Timestamp::from_millis(commands.node.host.wall_ms());
    let context = &NO_CONTEXT;
    let effect =
        InternalEffect { at, context, events, records, conditions, directive, cause: None };
    let (_message_id, verdict) = commands.committer.commit_internal(effect).await;
    verdict
}

use catga_core::{Fault, NO_CONTEXT, Timestamp};
use catga_engine::{Directive, Verdict};

use crate::command::Commands;
use crate::command::commit::{InternalEffect, Writes};

/// Commits an effect that no job or call has caused. An outdated node may do that too.
pub(crate) async fn commit(
    commands: &Commands,
    Writes { events, records, conditions }: Writes,
    directive: Option<Directive>,
) -> Result<Verdict, Fault> {
    let at = Timestamp::from_millis(commands.node.host.wall_ms());
    let context = &NO_CONTEXT;
    let effect =
        InternalEffect { at, context, events, records, conditions, directive, cause: None };
    commands.committer.commit_internal(effect).await.1
}

//! Lets an import go on after its callee (the imported application) was restored from a backup, or has a new journal.
//!
//! The `ImportRecord` stores the *incarnation* of the callee's journal, an id that changes with each restore. If the
//! callee has another incarnation, it may have lost saga steps that it has answered, and events that were copied from
//! it. Jobs and steps to the callee then wait, and so does the copying of its events. The operator's command
//! `imports lost` lists the losses, and `imports resume` stores them and records the new incarnation.

use catga_host::BoxFuture;
use catga_operator_api::applications::Lost;
use catga_vocabulary::Fault;

use super::lost_jobs::by_callee;
use crate::applications::CheckedImport;
use crate::applications::copies::resumption::Resumption;
use crate::calls::{Calls, ImportRecord};
use crate::command::commit::Writes;
use crate::scheduler::conflicts::Conflicts;

/// The result of comparing this journal with the present journal of a callee.
pub(super) struct Comparison {
    pub(super) lost: Lost,
    /// The writes that let the import go on. They conflict if the record of the import has changed meanwhile.
    writes: Writes,
    /// False if the callee has its journal in memory, and so loses it at each restart.
    is_durable: bool,
}

impl Comparison {
    pub(super) fn of<'a>(
        import: &'a CheckedImport,
        calls: &'a Calls,
    ) -> BoxFuture<'a, Result<Self, Fault>> {
        Box::pin(async move {
            let link = &import.link;
            calls.commands.node.current_journal().await?;
            let (offset, mut record) = ImportRecord::bound(link, calls).await?;
            let description = link.describe(calls).await?;

            let incarnation = description.position.incarnation;
            let known = record.incarnation.replace(incarnation);
            let former = known.filter(|known| *known != incarnation);
            // The last offset that the callee's two incarnations share; `None` if the incarnation has not changed.
            let common = former.map(|former| description.common_offset(former));
            let mut lost = by_callee::find(link, calls, &description, known).await?;

            // Resuming also accepts the loss of any events that the callee has forgotten before they were copied.
            record.missed_upto = description.forgotten_upto;
            let mut writes = record.writes(link, Some(offset));
            if let Some(copier) = &import.copy {
                let common = common.unwrap_or(u64::MAX);
                let resumption =
                    Resumption::find(copier, calls, incarnation, common, record.begins_after)
                        .await?;
                lost.copied_effects = resumption.lost;
                writes.events.extend(resumption.event);
            }
            Ok(Self { lost, writes, is_durable: description.durable })
        })
    }
}

/// Records the callee's present journal as the one that `import` uses from now on, and returns what the callee has
/// lost.
pub(super) async fn resume(import: &CheckedImport, calls: &Calls) -> Result<Lost, Fault> {
    let mut conflicts = Conflicts::default();
    let lost = loop {
        let Comparison { lost, writes, is_durable } = Comparison::of(import, calls).await?;
        // Store the list first: once the new incarnation is recorded, no comparison finds these jobs again.
        if is_durable {
            Box::pin(by_callee::store(&lost, &import.link, calls)).await?;
        }
        if !conflicts.must_repeat(calls.commands.request_writes(writes).await)? {
            break lost;
        }
    };

    let application = &import.link.application;
    let steps = lost.steps.len();
    tracing::info!(application, steps, lost.copied_effects, "resumed an import");
    Ok(lost)
}

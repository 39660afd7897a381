//! The last step in the start of a release that has [passed its checks](super::start_check). The node records the
//! release, and gives the cursor files of renamed subscribers to their new names.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Task;
use catga_vocabulary::{Fault, FaultCode, NO_CONTEXT};

use super::start_check::CheckedRelease;
use crate::command::Commands;
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;
use crate::subscribers::{Subscription, Subscriptions};

/// The wait between two attempts to record the release.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Subscriptions {
    /// Call this once the cursor files are open, and before the node accepts a command.
    ///
    /// A node must start on a full journal. The returned task then records the release as soon as there is room.
    pub(crate) async fn adopt_release(
        &self,
        commands: &Arc<Commands>,
        checked: CheckedRelease,
    ) -> Result<Option<Task>, Fault> {
        let host = &commands.node.host;
        let mut task = None;
        if let Some(writes) = checked.record {
            let give_up_at = host.now().saturating_add(commands.node.limits.start_wait);
            while let Err(fault) = record(commands, writes.clone()).await {
                if fault.code() == FaultCode::StorageFull {
                    let recording = record_later(commands.clone(), writes);
                    task = Some(host.spawn("subscriptions", Box::pin(recording)));
                    break;
                }
                if !fault.is_retryable() || host.now() >= give_up_at {
                    return Err(fault);
                }
                host.sleep(RETRY_INTERVAL).await;
            }
        }

        // The record comes first. After a rollback, only the record tells the former name where its cursor has gone.
        for (subscription, other_names) in &checked.other_names {
            for other in other_names {
                self.continue_cursor_file(commands, subscription, other).await?;
            }
        }
        Ok(task)
    }

    /// Hands the cursor file of `other`, if there is one, over to `subscription`. That applies if the program has
    /// renamed `other`, or if `subscription` has lost its own file to `other` and returns in a rollback.
    async fn continue_cursor_file(
        &self,
        commands: &Commands,
        subscription: &Arc<Subscription>,
        other: &str,
    ) -> Result<(), Fault> {
        let Some(files) = &self.ownerless_files else { return Ok(()) };
        let mut renames = self.declarations.renamed.iter();
        let is_renamed =
            renames.any(|rename| rename.former == other && rename.name == subscription.name);
        let has_returned =
            subscription.own_node_cursor().is_some_and(|cursor| cursor.get().is_err());
        if (is_renamed || has_returned) && files.is_of(other, commands.node.journal.incarnation()) {
            files.remove(commands, other, Some(subscription.clone())).await?;
        }
        Ok(())
    }
}

async fn record(commands: &Commands, writes: Writes) -> Result<(), Fault> {
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit("the subscribers", &[], hashes, &NO_CONTEXT).await?;
    commands.committer.append_writes(&mut call, writes, &NO_CONTEXT).await.map(drop)
}

async fn record_later(commands: Arc<Commands>, writes: Writes) {
    while record(&commands, writes.clone()).await.is_err() {
        commands.node.host.sleep(RETRY_INTERVAL).await;
    }
}

//! Reaches the dead letters of one subscriber or one table, so that callers need not tell the two apart.

use catga_core::{Fault, Position};
use catga_host::BoxFuture;

use crate::base::dead_letter::{DeadLetterRequest, ExpectedDeadLetter};
use crate::views::tables::TableAdmin;
use crate::{DeadLetter, Node};

/// The failed events of a subscriber, a bridge or a table.
pub(in crate::node) struct EventQueue<'a> {
    node: &'a Node,
    name: &'a str,
    /// `None` for a subscriber or a bridge.
    table: Option<TableAdmin<'a>>,
}

impl<'a> EventQueue<'a> {
    pub(super) fn of_subscriber(node: &'a Node, name: &'a str) -> Self {
        Self { node, name, table: None }
    }

    pub(super) fn of_table(node: &'a Node, name: &'a str) -> Result<Self, Fault> {
        let Some(table) = node.0.tables.0.iter().find(|table| table.definition.name == name) else {
            return Err(Fault::invalid(format!(
                "this node has no table `{name}`; ask a node that has it"
            )));
        };
        Ok(Self { node, name, table: Some(TableAdmin { commands: &node.0.commands, table }) })
    }

    /// The queue that a name without a kind means.
    ///
    /// If a subscriber and a table are both called `orders`, then `orders` means the subscriber, and `table:orders`
    /// means the table.
    pub(in crate::node) fn named(node: &'a Node, name: &'a str) -> Self {
        if !node.0.subscriptions.has_cluster_wide(name)
            && let Ok(queue) = Self::of_table(node, name.strip_prefix("table:").unwrap_or(name))
        {
            return queue;
        }
        Self::of_subscriber(node, name)
    }

    pub(super) fn name(&self) -> &'a str {
        self.name
    }

    pub(super) fn is_table(&self) -> bool {
        self.table.is_some()
    }

    /// Lists the dead letters, oldest first.
    pub(in crate::node) fn list(&self) -> BoxFuture<'_, Result<Vec<DeadLetter>, Fault>> {
        Box::pin(async move {
            // A table confirms the head itself, since it waits until it has folded that far.
            if !self.is_table() {
                let context = &self.node.0.context;
                context.confirmed_head(context.limits.deadline).await?;
            }
            self.list_applied().await
        })
    }

    /// As [`list`](Self::list), for a caller that has confirmed the head of the journal.
    pub(super) fn list_applied(&self) -> BoxFuture<'_, Result<Vec<DeadLetter>, Fault>> {
        Box::pin(async move {
            let mut letters = match &self.table {
                Some(table) => table.list().await?,
                None => self.node.subscriber_admin().applied_dead_letters(self.name).await?,
            };
            // The errors may be stored encrypted.
            for letter in &mut letters {
                self.node.0.context.error_texts.show(&mut letter.error);
            }
            Ok(letters)
        })
    }

    /// True if a recent request has discarded the event at `position` and `index`. A table discards whole effects.
    pub(super) async fn was_discarded(
        &self,
        position: Position,
        index: u32,
    ) -> Result<bool, Fault> {
        let is_discarded = if let Some(table) = &self.table {
            table.discarded().await?.contains(&position.offset)
        } else {
            let admin = self.node.subscriber_admin();
            // Fails for a subscriber that was removed or handed over, whose events would look as if they were delivered.
            admin.dead_letters(self.name).await?;
            admin.discarded(self.name).await?.contains(&(position.offset, index))
        };
        Ok(is_discarded && position == self.node.0.context.position(position.offset))
    }

    /// Records a `request` for one dead letter. With `expected`, the request is rejected unless the dead letter is in
    /// that state.
    pub(in crate::node) fn record(
        self,
        position: Position,
        index: u32,
        request: DeadLetterRequest,
        expected: Option<ExpectedDeadLetter>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            match self.table {
                Some(table) => table.record(position, index, request, expected).await,
                None => {
                    let admin = self.node.subscriber_admin();
                    admin.request(self.name, position, index, request, expected).await
                }
            }
        })
    }
}

//! Reaches the dead letters of one subscriber or one table, so that callers need not tell the two apart.

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode, Offset, Position};

use crate::base::dead_letter::id::Rank;
use crate::base::dead_letter::{DeadLetterRequest, ExpectedDeadLetter};
use crate::base::supervisor::WorkKind;
use crate::read_models::tables::TableAdmin;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::dead_letters::overflow::ALL;
use crate::{Letter, LetterKind, Node, Pausable};

/// The failed events of a subscriber, a bridge or a table.
pub(super) struct EventQueue<'a> {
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

    pub(super) fn name(&self) -> &'a str {
        self.name
    }

    fn is_table(&self) -> bool {
        self.table.is_some()
    }

    pub(super) fn kind(&self) -> LetterKind {
        if self.is_table() {
            return LetterKind::Table;
        }
        let mut own = self.node.0.subscriptions.cursor_keys();
        match own.find(|(_, name, _)| *name == self.name) {
            Some((WorkKind::Inbox, ..)) => LetterKind::Inbox,
            Some((WorkKind::Outbox, ..)) => LetterKind::Outbox,
            _ => LetterKind::Subscriber,
        }
    }

    /// The first event of this queue that a walk from the rank `from` has. `None` if the walk has passed the queue.
    pub(super) fn first_from(&self, from: Option<Rank<'_>>) -> Option<EventPosition> {
        let rank = if self.is_table() { Rank::Table } else { Rank::Subscriber };
        if from <= Some(rank(self.name, Offset::ZERO, 0)) {
            return Some(*ALL.start());
        }
        match from? {
            from @ (Rank::Subscriber(_, offset, index) | Rank::Table(_, offset, index))
                if from == rank(self.name, offset, index) =>
            {
                Some(EventPosition { offset, index })
            }
            _ => None,
        }
    }

    /// Lists the first `limit` dead letters from the event `first` on. A subscriber that does not exist, for example
    /// since it was removed, has none.
    ///
    /// The caller has confirmed the head of the journal, once for all queues.
    pub(super) fn list(
        &self,
        first: EventPosition,
        limit: usize,
    ) -> BoxFuture<'_, Result<Vec<Letter>, Fault>> {
        Box::pin(async move {
            let listed = match &self.table {
                Some(table) => table.list().await,
                None => {
                    let admin = self.node.subscriber_admin();
                    admin.applied_dead_letters_in(self.name, first..=*ALL.end(), limit).await
                }
            };
            let mut letters = match listed {
                Ok(letters) => letters,
                Err(fault) if fault.code() == FaultCode::InvalidMessage => Vec::new(),
                Err(fault) => {
                    let source = self.name;
                    let message =
                        format!("cannot read the dead letters of `{source}`: {}", fault.message());
                    return Err(Fault::new(fault.code(), message));
                }
            };

            letters.retain(|letter| event_of(letter) >= first);
            letters.sort_by_key(event_of);
            letters.truncate(limit);

            let kind = self.kind();
            // Neither a pause nor a hold stops a table.
            let held =
                !self.is_table() && self.node.letters().is_held(Pausable::Subscriber, self.name);
            for letter in &mut letters {
                letter.kind = kind;
                letter.held = held;
                // The errors may be stored encrypted.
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
            admin
                .dead_letters_near(self.name, EventPosition { offset: position.offset, index })
                .await?;
            admin.discarded(self.name).await?.contains(&(position.offset, index))
        };
        Ok(is_discarded && position == self.node.0.context.position(position.offset))
    }

    /// Records a `request` for one dead letter. With `expected`, the request is rejected unless the dead letter is in
    /// that state.
    pub(super) fn record(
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

/// The event of `letter`, which an [`EventQueue`] has listed.
pub(super) fn event_of(letter: &Letter) -> EventPosition {
    let offset = letter.position.map_or(Offset::ZERO, |position| position.offset);
    EventPosition { offset, index: letter.index }
}

use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{Offset, Position, Quarantined, RecordedEvent, Statement, panic_message};

use super::TableDefinition;

/// The maximum number of events in one transaction. It is large, to amortize commits while a table is filled.
pub(super) const EVENTS_MAX: usize = 8192;

/// The maximum size of the events in one transaction. The last page may exceed it.
const BYTES_MAX: usize = 8 << 20;

/// The maximum number of effects in one transaction. It bounds what a restart rereads if few have matching events.
const OFFSETS_MAX: u64 = 100_000;

/// The statements of consecutive effects, for one transaction.
#[derive(Debug)]
pub(super) struct StatementBatch {
    table: &'static str,
    /// The position before the batch.
    after: Position,
    pub(super) statements: Vec<Statement>,
    /// The position of the event of each statement.
    positions: Vec<Position>,
    /// The offset that the batch reaches.
    pub(super) upto: Offset,
    /// Why the table stops after this batch.
    pub(super) stop: Option<Quarantined>,
    events: usize,
    bytes: usize,
}

impl StatementBatch {
    /// An empty batch after the position `after`.
    pub(super) fn new(table: &'static str, after: Position) -> Self {
        let (statements, positions) = (Vec::new(), Vec::new());
        let upto = after.offset;
        Self { table, after, statements, positions, upto, stop: None, events: 0, bytes: 0 }
    }

    /// True if no further page belongs into this batch.
    pub(super) fn is_full(&self) -> bool {
        self.events >= EVENTS_MAX
            || self.bytes >= BYTES_MAX
            || self.upto.0 - self.after.offset.0 >= OFFSETS_MAX
            || self.stop.is_some()
    }

    /// Folds `events`, a page that ends at `upto`. If an event cannot be folded, the batch ends before its effect.
    pub(super) fn fold(
        &mut self,
        definition: &TableDefinition,
        events: &[RecordedEvent],
        upto: Offset,
    ) {
        self.upto = upto;
        for event in events {
            let position = event.meta.position;
            // Unwind safe, since a fold has no state.
            let folded = catch_unwind(AssertUnwindSafe(|| (definition.fold)(event)));
            let reason = match folded {
                Ok(Ok(rows)) => {
                    let statements = rows.into_statements();
                    self.positions.resize(self.positions.len() + statements.len(), position);
                    self.statements.extend(statements);
                    self.events += 1;
                    self.bytes += event.payload.len();
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(panic) => format!("its fold panicked: {}", panic_message(&*panic)),
            };
            return self.end_before(position, reason);
        }
    }

    /// Ends the batch before the effect with statement `index`, which has failed.
    pub(super) fn end_before_statement(&mut self, index: usize, reason: &str) {
        let reason = match self.statements.get(index) {
            Some(statement) => format!("{reason}; in `{}`", statement.sql),
            None => reason.to_owned(),
        };
        let failed = self.positions.get(index).or(self.positions.first()).copied();
        let next = Position { offset: self.after.offset.next(), ..self.after };
        self.end_before(failed.unwrap_or(next), reason);
    }

    /// Keeps the first half of the effects, to bisect for the failing effect. Returns false if there is only one.
    pub(super) fn halve(&mut self) -> bool {
        let middle = self.positions.len() / 2;
        let offset = |index: usize| self.positions.get(index).map(|position| position.offset);
        let (first, last) = (offset(0), self.positions.last().map(|position| position.offset));
        let (Some(first), Some(half), Some(last)) = (first, offset(middle), last) else {
            return false;
        };
        if first == last {
            return false;
        }
        // Keep the effects up to the middle statement, but always drop the last effect.
        let upto = if half == last { Offset(last.0 - 1) } else { half };
        self.keep_up_to(upto);
        self.stop = None;
        true
    }

    fn end_before(&mut self, position: Position, reason: String) {
        self.keep_up_to(Offset(position.offset.0.saturating_sub(1)));
        self.stop = Some(Quarantined { projection: self.table, position, reason });
    }

    fn keep_up_to(&mut self, upto: Offset) {
        let kept = self.positions.partition_point(|position| position.offset <= upto);
        self.positions.truncate(kept);
        self.statements.truncate(kept);
        self.upto = upto;
    }
}

/// True if the fold of `event` succeeds without a statement.
pub(super) fn has_no_rows(definition: &TableDefinition, event: &RecordedEvent) -> bool {
    let folded = catch_unwind(AssertUnwindSafe(|| (definition.fold)(event)));
    matches!(folded, Ok(Ok(rows)) if rows.statements().is_empty())
}

#[cfg(test)]
mod tests {
    use catga_core::{EventMeta, FoldError, Rows, StreamName, Timestamp, rows};

    use super::*;

    fn event(offset: u64, name: &str) -> RecordedEvent {
        let position = Position { offset: Offset(offset), ..Position::default() };
        let stream = StreamName::new("s", "1");
        RecordedEvent {
            name: name.into(),
            schema: 1,
            payload: Default::default(),
            tags: [].into(),
            meta: EventMeta::new(position, stream, offset, Timestamp::default()),
        }
    }

    fn fold(event: &RecordedEvent) -> Result<Rows, FoldError> {
        assert!(&*event.name != "bad", "oh");
        Ok(rows!("insert into a values ($1)", event.meta.position.offset))
    }

    const DEFINITION: TableDefinition =
        TableDefinition { name: "a", version: 1, schema: "", events: &[], fold };

    fn batch(events: &[RecordedEvent]) -> StatementBatch {
        let mut batch = StatementBatch::new("a", Position::default());
        batch.fold(&DEFINITION, events, Offset(20));
        batch
    }

    #[test]
    fn a_batch_ends_with_the_effect_before_a_failed_event() {
        let batch = batch(&[event(1, "e"), event(4, "e"), event(4, "bad"), event(5, "e")]);
        assert_eq!(
            (batch.statements.len(), batch.upto),
            (1, Offset(3)),
            "an effect is never split"
        );
        let stop = batch.stop.expect("it stops");
        assert_eq!((stop.position.offset, &*stop.reason), (Offset(4), "its fold panicked: oh"));
    }

    #[test]
    fn a_batch_is_full_after_many_effects_without_rows() {
        let mut batch =
            StatementBatch::new("a", Position { offset: Offset(7), ..Position::default() });
        batch.fold(&DEFINITION, &[], Offset(OFFSETS_MAX));
        assert!(!batch.is_full());
        batch.fold(&DEFINITION, &[], Offset(OFFSETS_MAX + 7));
        assert!(batch.is_full());
    }

    #[test]
    fn halving_finds_the_effect_that_fails() {
        let mut batch = batch(&[1, 2, 3, 3, 3, 3].map(|offset| event(offset, "e")));
        let mut halves = Vec::new();
        while batch.halve() {
            halves.push((batch.upto.0, batch.statements.len()));
        }
        assert_eq!(halves, [(2, 2), (1, 1)]);
        batch.end_before_statement(usize::MAX, "it fails");
        assert_eq!((batch.upto, batch.statements.len()), (Offset::ZERO, 0));
    }
}

use catga_core::{Fault, Offset, RecordedEvent, Statement};
use catga_journal::Filter;

use super::batch::{Batch, Step};
use super::dead_letters::{Change, DeadLetters, FailedEvent, HeldEffect};
use super::folder::Folder;
use super::requests::Request;
use crate::command::Commands;

/// The most characters of an error that a dead letter keeps.
const ERROR_CHARS_MAX: usize = 500;

/// What a batch changes in a table. An effect is never split: the rows have all of its events or none.
pub(super) struct Transaction<'a> {
    pub(super) statements: Vec<Statement>,
    /// The step of each statement.
    pub(super) steps: Vec<Step>,
    /// The offset that it reaches.
    pub(super) upto: Offset,
    /// Why the table stops at the next offset.
    pub(super) stop: Option<String>,
    /// The newest effect whose statements the rows have.
    pub(super) last_stored: Offset,
    /// An effect that it stores after a newer one.
    pub(super) overtaken: Option<Offset>,
    pub(super) change: Change,
    known: &'a DeadLetters,
    batch: &'a Batch,
    folder: &'a Folder,
    commands: &'a Commands,
}

impl<'a> Transaction<'a> {
    /// Folds `batch`. If the store cannot keep dead letters, the first failure stops the table.
    pub(super) async fn fold(
        batch: &'a Batch,
        (known, can_keep): (&'a DeadLetters, bool),
        last_stored: Offset,
        folder: &'a Folder,
        commands: &'a Commands,
    ) -> Result<Self, Fault> {
        let mut this = Self {
            statements: Vec::new(),
            steps: Vec::new(),
            upto: batch.upto,
            stop: None,
            last_stored,
            overtaken: None,
            change: Change::default(),
            known,
            batch,
            folder,
            commands,
        };
        let offset = |event: &RecordedEvent| event.meta.position.offset;
        for events in batch.events.chunk_by(|one, next| offset(one) == offset(next)) {
            let at = offset(&events[0]);
            if Request::is(&events[0]) {
                if let Some(request) = Request::decode(&events[0], &folder.definition) {
                    this.handle(request, at).await?;
                }
                continue;
            }
            let failure = if events.iter().any(|event| this.is_held(event.meta.stream.as_str())) {
                None
            } else {
                let Err(failure) = this.add_effect(events, at, 1) else { continue };
                // So that a rebuild stores the later effects of its streams in their order.
                if Request::discarded(&*commands.node.journal, &folder.definition)
                    .await?
                    .contains(&at)
                {
                    continue;
                }
                Some(failure)
            };
            // The limits do not hold before a request, or the table would never reach the one that makes room.
            if let Some(why) = this.no_room_for(failure.as_ref(), can_keep)
                && (!can_keep
                    || Request::newest(&*commands.node.journal, &folder.definition).await? < at)
            {
                (this.stop, this.upto) = (Some(why), Offset(at.0 - 1));
                break;
            }
            this.change.at = at.0;
            this.change.added.push(HeldEffect::new(at, events, failure));
        }
        Ok(this)
    }

    /// Adds the statements of the `events` of one effect, or none of them.
    fn add_effect(
        &mut self,
        events: &[RecordedEvent],
        at: Offset,
        attempts: u32,
    ) -> Result<(), FailedEvent> {
        let before = self.statements.len();
        for event in events {
            let step = Step { at, event: (event.meta.position.offset, event.meta.index) };
            let failed = self.batch.error_at(step).cloned();
            match failed.map_or_else(|| self.folder.fold(event), Err) {
                Ok(rows) => {
                    self.statements.extend(rows.into_statements());
                    self.steps.resize(self.statements.len(), step);
                }
                Err(error) => {
                    self.statements.truncate(before);
                    self.steps.truncate(before);
                    return Err(FailedEvent {
                        index: event.meta.index,
                        name: event.name.to_string(),
                        stream: event.meta.stream.as_str().to_owned(),
                        attempts,
                        error: error.chars().take(ERROR_CHARS_MAX).collect(),
                        at_ms: self.commands.node.host.wall_ms(),
                    });
                }
            }
        }
        if let Some(Step { event: (effect, _), .. }) = self.steps.get(before) {
            self.overtaken = self.overtaken.or((*effect < self.last_stored).then_some(*effect));
            self.last_stored = self.last_stored.max(*effect);
        }
        Ok(())
    }

    /// Retries or discards a dead letter, and folds the effects that no longer wait behind one.
    async fn handle(&mut self, request: Request, at: Offset) -> Result<(), Fault> {
        let is_requested = |it: &HeldEffect| it.offset == request.effect.0 && it.failure.is_some();
        let effects: Vec<_> = self.held().flat_map(DeadLetters::effects).cloned().collect();
        if !effects.iter().any(is_requested) {
            return Ok(());
        }
        self.change = Change { at: at.0, replaces: true, ..Change::default() };
        let filter = Filter::Names(self.folder.definition.events);
        for mut effect in effects {
            if is_requested(&effect) && request.is_discard {
                continue;
            }
            let is_released =
                effect.failure.is_none() && !effect.streams.iter().any(|it| self.is_held(it));
            if is_requested(&effect) || is_released {
                let before = Offset(effect.offset.saturating_sub(1));
                let mut events = self.commands.node.journal.page(before, &filter, 1).await?.events;
                events.retain(|event| event.meta.position.offset.0 == effect.offset);
                let attempts =
                    effect.failure.as_ref().map_or(1, |it| it.attempts.saturating_add(1));
                let Err(failure) = self.add_effect(&events, at, attempts) else { continue };
                effect.failure = Some(failure);
            }
            self.change.added.push(effect);
        }
        Ok(())
    }

    /// Why the table stops instead of holding one more effect, which has failed with `failure` or must be parked.
    fn no_room_for(&self, failure: Option<&FailedEvent>, can_keep: bool) -> Option<String> {
        const REMEDY: &str = "retry or discard the dead letters with `letters`";
        let counts = self.held().map(DeadLetters::counts);
        let (failed, parked) = counts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        let limits = &self.commands.node.limits;
        match failure {
            Some(FailedEvent { error, .. }) if !can_keep => {
                Some(format!("{error}; correct its fold, raise its version and restart the node"))
            }
            Some(FailedEvent { error, .. }) if failed >= limits.dead_letters => Some(format!(
                "{error}; its dead letters have reached `limits.dead_letters`: {REMEDY}"
            )),
            None if parked >= limits.parked => Some(format!(
                "the effects behind its dead letters have reached `limits.parked`: {REMEDY}"
            )),
            _ => None,
        }
    }

    /// The effects that the rows lack so far, oldest first.
    fn held(&self) -> impl Iterator<Item = &DeadLetters> {
        (!self.change.replaces).then_some(self.known).into_iter().chain([&self.change.added])
    }

    fn is_held(&self, stream: &str) -> bool {
        self.held().any(|letters| letters.has_stream(stream))
    }
}

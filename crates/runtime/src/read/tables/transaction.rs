use std::borrow::Cow;
use std::collections::BTreeSet;

use catga_core::{Fault, Offset, RecordedEvent, Statement};
use catga_journal::Filter;

use super::batch::{Batch, Step};
use super::dead_letters::{DeadLetters, FailedEvent, HeldEffect};
use super::folder::Folder;
use super::requests::Request;
use crate::command::commit::Committer;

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
    /// Owned if they have changed.
    dead_letters: Cow<'a, DeadLetters>,
    batch: &'a Batch,
    folder: &'a Folder,
    committer: &'a Committer,
}

impl<'a> Transaction<'a> {
    /// Folds `batch`. If the store cannot keep dead letters, the first failure stops the table.
    pub(super) async fn fold(
        batch: &'a Batch,
        (dead_letters, can_keep): (&'a DeadLetters, bool),
        folder: &'a Folder,
        committer: &'a Committer,
    ) -> Result<Self, Fault> {
        let (statements, steps, dead_letters) =
            (Vec::new(), Vec::new(), Cow::Borrowed(dead_letters));
        let mut this = Self {
            statements,
            steps,
            upto: batch.upto,
            stop: None,
            dead_letters,
            batch,
            folder,
            committer,
        };
        let mut held = this.held_streams();
        let offset = |event: &RecordedEvent| event.meta.position.offset;
        for events in batch.events.chunk_by(|one, next| offset(one) == offset(next)) {
            let at = offset(&events[0]);
            if Request::is(&events[0]) {
                if let Some(request) = Request::decode(&events[0], &folder.definition) {
                    this.handle(request, at).await?;
                    held = this.held_streams();
                }
                continue;
            }
            let failure = if events.iter().any(|event| held.contains(event.meta.stream.as_str())) {
                None
            } else {
                let Err(failure) = this.add_effect(events, at, 1) else { continue };
                Some(failure)
            };
            this.stop = this.no_room_for(failure.as_ref(), can_keep);
            if this.stop.is_some() {
                this.upto = Offset(at.0 - 1);
                break;
            }
            let effect = HeldEffect::new(at, events, failure);
            held.extend(effect.streams.iter().cloned());
            this.change_at(at).push(effect);
        }
        Ok(this)
    }

    /// The dead letters, if they have changed.
    pub(super) fn changed_dead_letters(&self) -> Option<&DeadLetters> {
        matches!(self.dead_letters, Cow::Owned(_)).then_some(&*self.dead_letters)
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
                        at_ms: self.committer.host.wall_ms(),
                    });
                }
            }
        }
        Ok(())
    }

    /// Retries or discards a dead letter, and folds the effects that no longer wait behind one.
    async fn handle(&mut self, request: Request, at: Offset) -> Result<(), Fault> {
        let is_requested = |it: &HeldEffect| it.offset == request.effect.0 && it.failure.is_some();
        if !self.dead_letters.effects.iter().any(is_requested) {
            return Ok(());
        }
        let (filter, mut held) = (Filter::Names(self.folder.definition.events), BTreeSet::new());
        for mut effect in std::mem::take(self.change_at(at)) {
            if is_requested(&effect) && request.is_discard {
                continue;
            }
            let is_released =
                effect.failure.is_none() && !effect.streams.iter().any(|it| held.contains(it));
            if is_requested(&effect) || is_released {
                let before = Offset(effect.offset.saturating_sub(1));
                let mut events = self.committer.journal.page(before, &filter, 1).await?.events;
                events.retain(|event| event.meta.position.offset.0 == effect.offset);
                let attempts =
                    effect.failure.as_ref().map_or(1, |it| it.attempts.saturating_add(1));
                let Err(failure) = self.add_effect(&events, at, attempts) else { continue };
                effect.failure = Some(failure);
            }
            held.extend(effect.streams.iter().cloned());
            self.change_at(at).push(effect);
        }
        Ok(())
    }

    /// Why the table stops instead of holding one more effect, which has failed with `failure` or must be parked.
    fn no_room_for(&self, failure: Option<&FailedEvent>, can_keep: bool) -> Option<String> {
        const REMEDY: &str =
            "raise it and restart the node, or correct the fold and raise the table's version";
        let ((failed, parked), limits) = (self.dead_letters.counts(), &self.committer.limits);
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

    fn held_streams(&self) -> BTreeSet<String> {
        self.dead_letters.effects.iter().flat_map(|effect| effect.streams.iter().cloned()).collect()
    }

    fn change_at(&mut self, at: Offset) -> &mut Vec<HeldEffect> {
        let dead_letters = self.dead_letters.to_mut();
        dead_letters.changed_at = at.0;
        &mut dead_letters.effects
    }
}

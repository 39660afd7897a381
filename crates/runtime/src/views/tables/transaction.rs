use std::collections::BTreeSet;

use catga_core::{Fault, Offset, RecordedEvent, Statement};

use super::batch::{BYTES_MAX, Batch, EVENTS_MAX, Step};
use super::dead_letters::{Change, DeadLetters, FailedEvent, HeldEffect};
use super::folder::Folder;
use super::projector::PAGE;
use super::requests::Request;
use crate::base::race::yield_now;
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
    /// The newest request that was handled ahead of its offset, to make room.
    pub(super) looked_ahead: Offset,
    released: Released,
    pub(super) known: &'a DeadLetters,
    batch: &'a Batch,
    folder: &'a Folder,
    commands: &'a Commands,
}

/// How much of the held effects a transaction has folded.
#[derive(Default)]
struct Released {
    effects: usize,
    events: usize,
    bytes: usize,
}

impl<'a> Transaction<'a> {
    /// Folds `batch`. If the store cannot keep dead letters, the first failure stops the table.
    pub(super) async fn fold(
        batch: &'a Batch,
        (known, can_keep): (&'a DeadLetters, bool),
        (last_stored, looked_ahead): (Offset, Offset),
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
            looked_ahead,
            released: Released::default(),
            known,
            batch,
            folder,
            commands,
        };
        if known.is_releasing && batch.upto.0 >= known.changed_at {
            this.release(None, Offset(known.changed_at)).await?;
        }
        for events in batch.events.chunk_by(is_same_effect) {
            let at = offset(&events[0]);
            if at > this.upto {
                break;
            } else if !Request::is(&events[0]) {
                this.store_or_hold(events, at, can_keep).await?;
            } else if let Some(request) = Request::decode(&events[0], &folder.table.definition) {
                this.handle(request, at).await?;
            }
        }
        Ok(this)
    }

    /// Folds or holds the `events` of one effect, or ends the transaction before it.
    async fn store_or_hold(
        &mut self,
        events: &[RecordedEvent],
        at: Offset,
        can_keep: bool,
    ) -> Result<(), Fault> {
        let journal = &*self.commands.node.journal;
        let table = &self.folder.table.definition;
        while at <= self.upto {
            let failure = if events.iter().any(|event| self.is_held(event.meta.stream.as_str())) {
                None
            } else {
                let Err(failure) = self.add_effect(events, at, 1) else { break };
                // So that a rebuild stores the later effects of its streams in their order.
                if Request::discarded(journal, table).await?.contains(&at) {
                    break;
                }
                Some(failure)
            };
            let effect = HeldEffect::new(at, events, failure);
            // After a request the position must move to fence other nodes, so this effect may exceed the limits.
            let is_after_request = self.change.at == at.0;
            let Some(why) = self.no_room_for(&effect, can_keep).filter(|_| !is_after_request)
            else {
                self.hold(effect, at);
                break;
            };
            // The table would never reach the requests that make room.
            for (recorded, request) in Request::all(journal, table).await? {
                if recorded > at.max(self.looked_ahead) && at <= self.upto {
                    self.looked_ahead = recorded;
                    self.handle(request, at).await?;
                }
            }
            if self.change.at != at.0 {
                (self.stop, self.upto) = (Some(why), Offset(at.0 - 1));
            }
        }
        Ok(())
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

    /// Retries or discards a dead letter, if the table has it.
    async fn handle(&mut self, request: Request, at: Offset) -> Result<(), Fault> {
        if self.held().iter().any(|held| held.effects().iter().any(|it| request.is_for(it))) {
            self.release(Some(request), at).await?;
        }
        Ok(())
    }

    /// Folds the effects that no longer wait after `request`, or goes on with that. If they are more than a batch, the
    /// transaction ends before `at`.
    async fn release(&mut self, request: Option<Request>, at: Offset) -> Result<(), Fault> {
        let mut all = Vec::new();
        self.held().iter().for_each(|held| all.extend_from_slice(held.effects()));
        self.check_held(request, at).await?;
        self.change = Change { at: at.0, replaces: true, ..Change::default() };
        let mut listed = all.iter().cloned().peekable();
        let mut streams = BTreeSet::new();
        while let Some(effect) = listed.next_if(|it| request.is_none() && !it.resumes_release) {
            self.change.added.push(effect);
        }
        while let Some(effect) = listed.next_if(|it| !it.precedes_unlisted) {
            streams.extend(effect.streams.iter().cloned());
            self.reconsider(effect, request, at).await?;
        }
        // From here on, only the history has all held effects.
        let mut after = listed.peek().map_or(at, |it| Offset(it.offset.saturating_sub(1)));
        let commands = self.commands;
        let filter = self.folder.table.provenance.filter();
        let is_forgotten = |it: &HeldEffect| it.offset <= commands.node.journal.forgotten_upto().0;
        while after < at {
            let mut page =
                commands.releases.page(&*commands.node.journal, after, &filter, PAGE).await?;
            page.events.retain(|event| offset(event) < at);
            for events in page.events.chunk_by(is_same_effect) {
                let next = offset(&events[0]).0;
                while let Some(effect) = listed.next_if(|it| it.offset < next && is_forgotten(it)) {
                    streams.extend(effect.streams.iter().cloned());
                    self.reconsider(effect, request, at).await?;
                }
                let known = listed.next_if(|it| it.offset == next);
                if known.is_some()
                    || events.iter().any(|it| streams.contains(it.meta.stream.as_str()))
                {
                    let HeldEffect { failure, streams: waiting, .. } = known.unwrap_or_default();
                    let effect = HeldEffect::new(offset(&events[0]), events, failure);
                    streams.extend(effect.streams.iter().cloned());
                    streams.extend(waiting.iter().cloned());
                    if self.is_full() && request.is_none_or(|it| it.effect.0 < effect.offset) {
                        self.change.added.push(effect.resuming(streams, &all));
                        listed.for_each(|it| self.change.added.push(it));
                        self.upto = Offset(at.0 - 1);
                        return Ok(());
                    }
                    self.reconsider(effect, request, at).await?;
                }
            }
            after = page.upto;
            yield_now().await;
        }
        while let Some(effect) = listed.next_if(is_forgotten) {
            self.reconsider(effect, request, at).await?;
        }
        match listed.next() {
            Some(it) => {
                Err(Fault::internal(format!("its held effect {} is not in the history", it.offset)))
            }
            None => Ok(()),
        }
    }

    /// Notes if held events are forgotten, unless `request` discards them. That happens while no node runs the table.
    async fn check_held(&self, request: Option<Request>, at: Offset) -> Result<(), Fault> {
        let after = self.held().iter().find_map(|held| held.complete_upto()).unwrap_or(at);
        let wants = |event: &RecordedEvent| {
            self.is_held(event.meta.stream.as_str())
                && request.is_none_or(|it| !it.is_discard || it.effect != offset(event))
                && self.folder.needs(event)
        };
        let journal = &*self.commands.node.journal;
        self.folder.table.provenance.check_page(journal, (after, at), &wants).await
    }

    /// True if it has released a batch. Without stored unlisted effects, the list and `batch` bound a release.
    fn is_full(&self) -> bool {
        let Released { effects, events, bytes } = self.released;
        let effects_max = self.commands.node.limits.parked.max(1);
        self.known.has_unlisted
            && (effects >= effects_max || events >= EVENTS_MAX || bytes >= BYTES_MAX)
    }

    /// Discards or folds a held `effect` if `request` allows that, or holds it again.
    async fn reconsider(
        &mut self,
        mut effect: HeldEffect,
        request: Option<Request>,
        at: Offset,
    ) -> Result<(), Fault> {
        let request = request.filter(|it| it.is_for(&effect));
        if request.is_some_and(|it| it.is_discard) {
            return Ok(());
        }
        let is_released =
            effect.failure.is_none() && !effect.streams.iter().any(|it| self.is_held(it));
        if request.is_some() || is_released {
            let filter = self.folder.table.provenance.filter();
            let before = Offset(effect.offset.saturating_sub(1));
            let mut events = self.commands.node.journal.page(before, &filter, 1).await?.events;
            events.retain(|event| offset(event).0 == effect.offset);
            let attempts = effect.failure.as_ref().map_or(1, |it| it.attempts.saturating_add(1));
            let Err(failure) = self.add_effect(&events, at, attempts) else {
                // A failed retry does not count, or it could fill each further batch too.
                self.released.effects += 1;
                self.released.events += events.len();
                self.released.bytes +=
                    events.iter().map(|event| event.payload.len()).sum::<usize>();
                return Ok(());
            };
            effect.failure = Some(failure);
        }
        self.hold(effect, at);
        Ok(())
    }

    fn hold(&mut self, effect: HeldEffect, at: Offset) {
        let held = self.held();
        let is_full = self.counts().1 >= self.commands.node.limits.parked;
        let listed = if is_full && effect.follows(&held) {
            effect.beyond_limit(&held)
        } else {
            Some(effect)
        };
        if let Some(effect) = listed {
            self.change.at = at.0;
            self.change.added.push(effect);
        }
    }

    /// Why the table stops instead of holding one more `effect`.
    fn no_room_for(&self, effect: &HeldEffect, can_keep: bool) -> Option<String> {
        const REMEDY: &str = "retry or discard the dead letters with `letters`";
        let (failed, parked) = self.counts();
        let limits = &self.commands.node.limits;
        match &effect.failure {
            Some(FailedEvent { error, .. }) if !can_keep => {
                Some(format!("{error}; correct its fold, raise its version and restart the node"))
            }
            Some(FailedEvent { error, .. }) if failed >= limits.dead_letters => Some(format!(
                "{error}; its dead letters have reached `limits.dead_letters`: {REMEDY}"
            )),
            None if parked >= limits.parked && !effect.follows(&self.held()) => Some(format!(
                "the effects behind its dead letters have reached `limits.parked`: {REMEDY}"
            )),
            _ => None,
        }
    }

    /// The effects that the rows lack so far, oldest first.
    fn held(&self) -> Vec<&DeadLetters> {
        let added = &self.change.added;
        if self.change.replaces { vec![added] } else { vec![self.known, added] }
    }

    /// The numbers of failed and of listed parked effects.
    fn counts(&self) -> (usize, usize) {
        let counts = self.held().into_iter().map(DeadLetters::counts);
        counts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    }

    fn is_held(&self, stream: &str) -> bool {
        !self.change.replaces && self.known.has_stream(stream)
            || self.change.added.has_stream(stream)
    }
}

fn offset(event: &RecordedEvent) -> Offset {
    event.meta.position.offset
}

fn is_same_effect(one: &RecordedEvent, next: &RecordedEvent) -> bool {
    offset(one) == offset(next)
}

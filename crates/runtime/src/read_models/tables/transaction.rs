//! Turns a batch of events into the SQL statements of one transaction, and into a change of the table's dead letters.
//!
//! Nothing here touches the database. An effect is never split, so the rows have either all of its events or none.
//!
//! An effect that is not written is *held back* and put on a list: as a *dead letter* if it has failed, or as *parked*
//! if it has to wait behind an earlier held effect on one of its streams.
//!
//! | the next effect of the batch | what the transaction does |
//! |---|---|
//! | is an operator's request | retries or discards a dead letter, in the child module `unparking` |
//! | shares a stream with a held effect | holds the effect back as *parked* |
//! | has a fold that fails, or a statement that failed in an earlier attempt | holds the effect back as a dead letter |
//! | must be held back, but the dead letters are full | ends before the effect, which stops the table |
//! | is any other effect | adds the statements of its events |

mod unparking;

use catga_vocabulary::{Fault, Offset, RecordedEvent, Statement};

use self::unparking::Unparked;
use super::batch::{Batch, FoldStep};
use super::dead_letters::{Change, DeadLetters, UnwrittenCounts};
use super::fold_runner::FoldRunner;
use super::requests::{RecordedRequest, Request};
use super::unwritten_effect::{FailedEvent, UnwrittenEffect};
use crate::command::Commands;

/// A dead letter's error text is cut to this many characters.
const ERROR_CHARS_MAX: usize = 500;

/// What a batch changes in a table.
pub(super) struct Transaction<'a> {
    pub(super) statements: Vec<Statement>,
    /// `steps[i]` is the fold call that produced `statements[i]`.
    pub(super) steps: Vec<FoldStep>,
    /// The offset that the transaction reaches. It is before the end of the batch if the table stops, or if a request
    /// needs a further transaction.
    pub(super) upto: Offset,
    /// Why the table must stop at the effect after `upto`, if it must.
    pub(super) stop_reason: Option<String>,
    /// The projector's progress once this transaction is committed.
    pub(super) progress: Progress,
    /// The first effect that this transaction stores after a newer effect. A retry or a discard can cause that.
    pub(super) overtaken: Option<Offset>,
    /// What the transaction changes in the dead letters.
    pub(super) change: Change,
    unparked: Unparked,
    /// The dead letters before this transaction.
    pub(super) known: &'a DeadLetters,
    /// False if the database can store nothing beside the rows, and so cannot keep dead letters.
    can_keep_dead_letters: bool,
    batch: &'a Batch,
    fold_runner: &'a FoldRunner,
    commands: &'a Commands,
}

/// The offsets that each transaction takes over from the one before it.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    /// The newest effect whose statements are stored. Storing an older effect afterwards is out of order.
    pub(super) last_stored: Offset,
    /// The offset of the newest operator request that was handled ahead of its turn. When the list of held effects is
    /// full, the table looks ahead in the journal for retries and discards that make room.
    pub(super) looked_ahead: Offset,
}

impl<'a> Transaction<'a> {
    /// Folds `batch` for a table that has the `known` dead letters. If the database cannot keep dead letters, the first
    /// effect that fails stops the table.
    pub(super) async fn fold(
        batch: &'a Batch,
        known: &'a DeadLetters,
        can_keep_dead_letters: bool,
        progress: Progress,
        fold_runner: &'a FoldRunner,
        commands: &'a Commands,
    ) -> Result<Self, Fault> {
        let mut transaction = Self {
            statements: Vec::new(),
            steps: Vec::new(),
            upto: batch.upto,
            stop_reason: None,
            progress,
            overtaken: None,
            change: Change::default(),
            unparked: Unparked::default(),
            known,
            can_keep_dead_letters,
            batch,
            fold_runner,
            commands,
        };

        // If the last transaction left a retry or a discard unfinished, continue it before any new effect.
        if known.is_unparking && batch.upto.0 >= known.changed_at {
            transaction.unpark(None, Offset(known.changed_at)).await?;
        }

        for events in batch.events.chunk_by(is_same_effect) {
            let first = &events[0];
            let at = offset_of(first);
            if at > transaction.upto {
                // The table stops, or an unfinished request has ended the transaction early.
                break;
            }
            if !Request::is_request(first) {
                transaction.store_or_hold(events, at).await?;
            } else if let Some(request) = Request::decode(first, &fold_runner.table.definition) {
                transaction.handle_request(request, at).await?;
            }
        }
        Ok(transaction)
    }

    /// Adds the statements of the effect at the offset `at`, which has these `events`, or holds the effect back. If
    /// there is no room to hold it, the transaction ends before the effect.
    async fn store_or_hold(&mut self, events: &[RecordedEvent], at: Offset) -> Result<(), Fault> {
        let journal = &*self.commands.node.journal;
        let table = &self.fold_runner.table.definition;
        // The loop repeats only if a retry or a discard has changed the list, which may have made room. It also exits
        // once `self.upto` has been lowered to end the transaction before this effect.
        while at <= self.upto {
            let is_parked = events.iter().any(|event| self.is_blocked(event.meta.stream.as_str()));
            let failure = if is_parked {
                None
            } else {
                let attempts = 1;
                let Err(failure) = self.add_effect(events, at, attempts) else {
                    // The effect is stored.
                    return Ok(());
                };
                // Skip the effect if an operator has already asked to discard it. That happens in a rebuild, which
                // reaches the failing effect before the request. Holding it until then would park the later effects on
                // its streams, and they would be stored out of order.
                if Request::discarded(journal, table).await?.contains(&at) {
                    return Ok(());
                }
                Some(failure)
            };

            // If a request has just changed the list at this offset, hold the effect even if that exceeds the limits.
            // The table must not stop before the effect: it would store the changed list without advancing its stored
            // offset to `at`. Only that advance keeps other nodes from committing on top of the old list.
            let effect = UnwrittenEffect::new(at, events, failure);
            let why_full = if self.has_changed_at(at) { None } else { self.no_room_for(&effect) };
            let Some(why_full) = why_full else {
                self.leave_unwritten(effect, at);
                return Ok(());
            };

            // The list is full, so look ahead and handle the operators' later requests now. They may make room, but
            // they come after this effect in the journal, and a table that stopped here would never reach them.
            for RecordedRequest { recorded_at, request } in Request::all(journal, table).await? {
                if recorded_at > at.max(self.progress.looked_ahead) && at <= self.upto {
                    self.progress.looked_ahead = recorded_at;
                    self.handle_request(request, at).await?;
                }
            }
            if !self.has_changed_at(at) {
                self.stop_reason = Some(why_full);
                self.end_before(at);
            }
        }
        Ok(())
    }

    /// Adds the statements of all `events` of one effect. If an event fails, adds none and returns the failure.
    ///
    /// `at` is the offset that the transaction has reached, which in a retry is later than the effect's own. `attempts`
    /// is how often the effect has been tried, including this time.
    fn add_effect(
        &mut self,
        events: &[RecordedEvent],
        at: Offset,
        attempts: u32,
    ) -> Result<(), FailedEvent> {
        let len_before = self.statements.len();
        for event in events {
            let step = FoldStep { at, effect: offset_of(event), index: event.meta.index };
            let folded = match self.batch.error_at(step) {
                Some(database_error) => Err(database_error.clone()),
                None => self.fold_runner.fold(event),
            };
            match folded {
                Ok(rows) => {
                    self.statements.extend(rows.into_statements());
                    self.steps.resize(self.statements.len(), step);
                }
                Err(error) => {
                    self.statements.truncate(len_before);
                    self.steps.truncate(len_before);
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

        // Note whether the effect is stored after a newer one. An effect without statements is ignored: it changes no
        // rows, so its order does not matter.
        if let Some(&FoldStep { effect, .. }) = self.steps.get(len_before) {
            if effect < self.progress.last_stored {
                self.overtaken.get_or_insert(effect);
            } else {
                self.progress.last_stored = effect;
            }
        }
        Ok(())
    }

    /// Leaves `effect` unwritten by adding an entry to the list, as a change at the offset `at`. Once `limits.parked` effects
    /// are parked, further parked ones are usually *unlisted*: they get no entry, and are later found again in the
    /// history.
    fn leave_unwritten(&mut self, effect: UnwrittenEffect, at: Offset) {
        let held = self.unwritten_lists();
        let is_list_full = self.unwritten_counts().parked >= self.commands.node.limits.parked;
        let entry = if is_list_full && effect.can_be_unlisted(&held) {
            effect.entry_beyond_limit(&held)
        } else {
            Some(effect)
        };

        if let Some(entry) = entry {
            self.change.at = at.0;
            self.change.added.push(entry);
        }
    }

    /// Returns why the table must stop instead of holding back `effect`; `None` if there is room for the effect.
    fn no_room_for(&self, effect: &UnwrittenEffect) -> Option<String> {
        const REMEDY: &str = "retry or discard the dead letters with `letters`";
        let UnwrittenCounts { failed, parked } = self.unwritten_counts();
        let limits = &self.commands.node.limits;
        match &effect.failure {
            Some(FailedEvent { error, .. }) if !self.can_keep_dead_letters => {
                Some(format!("{error}; correct its fold, raise its version and restart the node"))
            }
            Some(FailedEvent { error, .. }) if failed >= limits.dead_letters => Some(format!(
                "{error}; its dead letters have reached `limits.dead_letters`: {REMEDY}"
            )),
            None if parked >= limits.parked && !effect.can_be_unlisted(&self.unwritten_lists()) => {
                Some(format!(
                    "the effects behind its dead letters have reached `limits.parked`: {REMEDY}"
                ))
            }
            _ => None,
        }
    }

    /// Ends the transaction just before the offset `at`.
    fn end_before(&mut self, at: Offset) {
        self.upto = Offset(at.0 - 1);
    }

    /// True if this transaction's latest change to the dead letters was at the offset `at`.
    fn has_changed_at(&self, at: Offset) -> bool {
        self.change.at == at.0
    }

    /// The effects held at this point of the transaction, as one or two lists: the stored list (unless the transaction
    /// replaces it), and then the entries that the transaction adds.
    fn unwritten_lists(&self) -> Vec<&DeadLetters> {
        let added = &self.change.added;
        if self.change.replaces { vec![added] } else { vec![self.known, added] }
    }

    /// How many dead letters and parked effects are in the list at this point of the transaction.
    fn unwritten_counts(&self) -> UnwrittenCounts {
        let mut total = UnwrittenCounts::default();
        for list in self.unwritten_lists() {
            let counts = list.counts();
            total.failed += counts.failed;
            total.parked += counts.parked;
        }
        total
    }

    /// True if an effect on `stream` is held at this point of the transaction.
    fn is_blocked(&self, stream: &str) -> bool {
        (!self.change.replaces && self.known.has_stream(stream))
            || self.change.added.has_stream(stream)
    }
}

fn offset_of(event: &RecordedEvent) -> Offset {
    event.meta.position.offset
}

fn is_same_effect(event: &RecordedEvent, next: &RecordedEvent) -> bool {
    offset_of(event) == offset_of(next)
}

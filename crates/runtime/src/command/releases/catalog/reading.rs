//! Keeps a release from reading a stored value in part.
//!
//! After a rollback, or beside a newer node, the journal may have events with a field that this release lacks. Each
//! type is compared with the entries of its names at its first use, and when the catalog grows. If all of them fit, no
//! payload is looked at. Otherwise the type is a *misfit*, and a reader fails at the first value that it would drop.
//!
//! The node does not know the type with which a program decodes an event from `node.events()`, or decrypts a
//! `Personal`. So it passes on the names and fields that any of its types would drop, and the decoding checks those. A
//! copy from another application has no entry of its writer, so each one is checked.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Difference, DifferenceKind, EventShape, Fault, FaultCode, Offset, Outcome, RecordedEvent,
    UnreadFields,
};
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};

use super::comparison::has_name;
use super::dropped_fields::answer_differences;
use super::moves::Moves;
use super::stored::{EntryKind, StoredEntry};
use super::{JournalCatalog, State};

/// What the types of this release would drop. It serves the readers whose type the node does not know: a caller of
/// `node.events()`, and the decryption of a `Personal`.
#[derive(Default)]
pub(super) struct Unread {
    /// So many entries of the catalog are compared.
    compared: usize,
    events: BTreeSet<String>,
    paths: BTreeSet<String>,
    /// A copy of `paths` that is cheap to clone.
    fields: UnreadFields,
}

/// A command above version 1 that an inbox of a release decodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct InboxVersion {
    pub(crate) inbox: String,
    pub(crate) command: String,
    pub(crate) version: u32,
    /// The version that the program has declared for the messages that name none.
    pub(crate) assumed: Option<u32>,
}

impl JournalCatalog {
    /// Notes that the node reads or records events of the type `event`.
    pub(super) fn use_event(&self, state: &mut State, event: EventShape) -> Result<(), Fault> {
        if state.used.add_event(event).map_err(|refusal| refusal.to_fault())? {
            state.moves.clear();
            if state.stored.events().any(|entry| is_misfit(&event, entry)) {
                state.misfits.push(event);
                self.has_misfits.store(true, Ordering::Release);
            }
        }
        Ok(())
    }

    /// The event types that the builder names, or that the node has used.
    pub(crate) fn used_events(&self) -> Vec<EventShape> {
        self.state.lock().used.events.clone()
    }

    /// The current names of the event types that the builder names, or that the node has used.
    pub(crate) fn used_names(&self) -> Vec<&'static str> {
        self.state.lock().used.events.iter().map(|event| event.name).collect()
    }

    pub(super) fn compare_new_entry(&self, state: &mut State, entry: &StoredEntry) {
        if entry.kind == EntryKind::Event {
            for event in state.used.events.iter().filter(|event| is_misfit(event, entry)) {
                if state.misfits.iter().all(|misfit| misfit.id != event.id) {
                    state.misfits.push(*event);
                    self.has_misfits.store(true, Ordering::Release);
                }
            }
        } else if let Some(answers) = self.declarations.answers.get(entry.name.as_str()) {
            let schema =
                if entry.kind == EntryKind::Reply { answers.reply } else { answers.rejection };
            let differences = answer_differences(&schema, entry, &state.stored);
            if differences.iter().any(|difference| difference.kind == DifferenceKind::FieldRenamed)
            {
                state.renamed_answers.push((entry.kind, schema));
                self.has_misfits.store(true, Ordering::Release);
            }
        }
    }

    /// Fails with `upgrade-pending` if a type of this node would drop a value of one of `events`, which must be in the
    /// order of the journal.
    pub(crate) async fn check_events(&self, events: &[RecordedEvent]) -> Result<(), Fault> {
        let Some((_, fault)) = self.first_unread(events, &|_| true).await? else { return Ok(()) };
        self.state.lock().blocked_read = Some(fault.message().to_owned());
        Err(fault)
    }

    /// Why [`check_events`](Self::check_events) has last failed, if it ever has.
    pub(crate) fn blocked_read(&self) -> Option<String> {
        self.state.lock().blocked_read.clone()
    }

    /// True if this copy may lack an entry of the events up to `offset`.
    #[inline]
    fn may_lack_entries(&self, offset: Offset) -> bool {
        // The entry of a peer's event is readable a moment before the watch reports it.
        (self.has_peers && offset.0 > self.complete_upto.load(Ordering::Acquire)) || self.is_stale()
    }

    async fn refresh_upto(&self, offset: Offset) -> Result<(), Fault> {
        self.journal.applied().reach(offset).await;
        self.refresh().await
    }

    /// The index of the first of `events` that the reader `wants` and would read in part, with the reason.
    pub(crate) async fn first_unread(
        &self,
        events: &[RecordedEvent],
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> Result<Option<(usize, Fault)>, Fault> {
        let Some(last) = events.last() else { return Ok(None) };
        let offset = last.meta.position.offset;
        if self.may_lack_entries(offset) {
            Box::pin(self.refresh_upto(offset)).await?;
        }
        if !self.has_misfits.load(Ordering::Acquire) {
            return Ok(None);
        }

        let misfits = self.state.lock().misfits.clone();
        let mut wanted = events.iter().enumerate().filter(|(_, event)| wants(event));
        Ok(wanted.find_map(|(index, event)| {
            let fault = misfits.iter().find_map(|misfit| dropped_value(misfit, event))?;
            Some((index, fault))
        }))
    }

    /// Fails if the type `reader` would drop a value of `event`, which a saga has received earlier, perhaps in another
    /// release.
    pub(crate) fn check_received(
        &self,
        reader: EventShape,
        event: &RecordedEvent,
    ) -> Result<(), Fault> {
        if self.is_stale() {
            // A replay cannot wait, and a journal with a local replica reads its records at once.
            self.refresh().now_or_never().transpose()?;
        }
        let state = &mut *self.state.lock();
        self.use_event(state, self.declarations.linked.completed(reader))?;
        let misfit = state.misfits.iter().find(|misfit| misfit.id == reader.id);
        misfit.and_then(|misfit| dropped_value(misfit, event)).map_or(Ok(()), Err)
    }

    /// Fails if `outcome`, an answer to `command`, has a value in a field that this release may know by another name.
    pub(crate) async fn check_answer(
        &self,
        command: &str,
        outcome: &RecordedOutcome,
    ) -> Result<(), Fault> {
        if self.is_stale() {
            Box::pin(self.refresh()).await.map_err(|fault| fault.with_outcome(Outcome::Unknown))?;
        }
        if !self.has_misfits.load(Ordering::Acquire) {
            return Ok(());
        }

        let kind = if outcome.refused { EntryKind::Rejection } else { EntryKind::Reply };
        let state = self.state.lock();
        let mut renamed = state.renamed_answers.iter();
        let Some((_, schema)) = renamed.find(|(of, schema)| *of == kind && schema.name == command)
        else {
            return Ok(());
        };
        // The answer of another version is upcast or refused.
        let has_past =
            self.declarations.answers.get(command).is_some_and(|answers| answers.has_past);
        let handler = outcome.version.map(|version| version.handler);
        if has_past && handler != Some(schema.version) {
            return Ok(());
        }

        let Some(path) = schema.unread(&outcome.payload) else { return Ok(()) };
        let message = format!(
            "another release has answered `{command}` with a value in `{path}`, which this release would drop; ask a \
             node of that release"
        );
        Err(Fault::new(FaultCode::UpgradePending, message).with_outcome(Outcome::Unknown))
    }

    /// Marks those of `events` at which [`RecordedEvent::decode`] must look for a value that its type would drop.
    pub(crate) async fn mark_unread(&self, events: &mut [RecordedEvent]) -> Result<(), Fault> {
        let Some(last) = events.iter().map(|event| event.meta.position.offset).max() else {
            return Ok(());
        };
        if self.may_lack_entries(last) {
            Box::pin(self.refresh_upto(last)).await?;
        }
        self.with_unread(|unread| {
            for event in events {
                event.meta.may_be_unread = unread.events.contains(&*event.name);
            }
        });
        Ok(())
    }

    /// The fields that a decryption must not drop.
    pub(crate) async fn unread_fields(&self) -> Result<UnreadFields, Fault> {
        if self.is_stale() {
            Box::pin(self.refresh()).await?;
        }
        Ok(self.with_unread(|unread| unread.fields.clone()))
    }

    fn with_unread<R>(&self, read: impl FnOnce(&Unread) -> R) -> R {
        let state = &mut *self.state.lock();
        let unread = &mut state.unread;
        let known_paths = unread.paths.len();
        for entry in &state.stored.entries[unread.compared..] {
            let types =
                self.declarations.named.events.iter().chain(&self.declarations.linked.events);
            for difference in types.flat_map(|event| misread_by(event, entry)) {
                unread.events.insert(entry.name.clone());
                if difference.kind != DifferenceKind::FieldRequired {
                    unread.paths.insert(difference.path);
                }
            }
        }
        unread.compared = state.stored.entries.len();
        if unread.paths.len() > known_paths {
            unread.fields = UnreadFields::new(unread.paths.iter().cloned().collect());
        }
        read(unread)
    }

    /// A version other than `own` that a message of `command` in `inbox` may have, if the message names none.
    ///
    /// Suppose that version 2 of `charge` counts cents, and version 1 euros. A node of version 1 has no past schema
    /// that would warn it. So the release with version 2 lists that version in its record, before any of its handlers
    /// runs.
    pub(crate) fn other_version(&self, inbox: &str, command: &str, own: u32) -> Option<u32> {
        if self.is_stale() {
            // A journal with a local replica reads its records at once. After an error, the next message tries again.
            let _ = self.refresh().now_or_never();
        }
        let state = self.state.lock();
        let mut listed = state.stored.releases.iter().rev().flat_map(|release| &release.inboxes);
        let last_other = listed
            .find(|other| other.inbox == inbox && other.command == command && other.version != own);
        if let Some(other) = last_other {
            return (other.assumed != Some(own)).then_some(other.version);
        }
        if own == 1 {
            return None;
        }

        // No release lists version 1, but its answers have entries.
        let entries = state.stored.entries.iter();
        let answers =
            entries.filter(|entry| entry.kind != EntryKind::Event && entry.name == command);
        answers.map(|entry| entry.version).find(|version| *version < own)
    }

    /// Call this before a reader of the aggregate or event type `id` reads a stream. `types` are its events. Returns
    /// what [`Moves::check`] must look at.
    ///
    /// # Errors
    /// When the node has other types for the same names.
    pub(crate) async fn admit_reader(
        &self,
        id: TypeId,
        types: impl FnOnce() -> Vec<EventShape>,
    ) -> Result<Option<Arc<Moves>>, Fault> {
        if self.is_stale() {
            Box::pin(self.refresh()).await?;
        }
        let known = self.state.lock().moves.get(&id).cloned();
        known.map_or_else(|| self.admit_new_reader(id, types()), Ok)
    }

    #[cold]
    fn admit_new_reader(
        &self,
        id: TypeId,
        types: Vec<EventShape>,
    ) -> Result<Option<Arc<Moves>>, Fault> {
        let state = &mut *self.state.lock();
        let mut moves = Moves::default();
        for event in types {
            state.used.add_stream(&event).map_err(|refusal| refusal.to_fault())?;
            let event = self.declarations.linked.completed(event);
            self.use_event(state, event)?;
            moves.add(&self.declarations, state, &event);
        }

        let moves = moves.is_any().then(|| Arc::new(moves));
        state.moves.insert(id, moves.clone());
        Ok(moves)
    }
}

fn is_misfit(event: &EventShape, entry: &StoredEntry) -> bool {
    !misread_by(event, entry).is_empty()
}

/// What the type `event` would misread of the values of `entry`.
fn misread_by(event: &EventShape, entry: &StoredEntry) -> Vec<Difference> {
    if entry.kind != EntryKind::Event || !has_name(event, entry) {
        return Vec::new();
    }
    let schema = event.schema_for_shape(&entry.name, entry.version, &entry.shape);
    schema.map(|schema| schema.differences(&entry.shape)).unwrap_or_default()
}

fn dropped_value(reader: &EventShape, event: &RecordedEvent) -> Option<Fault> {
    if !event.is_in(reader.categories) {
        return None;
    }
    let why = reader.check_whole(event).err()?;
    if Failpoint::EventReadInPart.is_active() {
        return None;
    }
    let message = format!("the event `{}` at position {} {why}", event.name, event.meta.position);
    Some(Fault::new(FaultCode::UpgradePending, message))
}

//! Keeps a release from reading a stored value in part.
//!
//! After a rollback, or beside a newer node, the journal may have events with a field that this release lacks. Each
//! type is compared with the entries of its names at its first use, and when the catalog grows. If all of them fit, no
//! payload is looked at. Otherwise the type is a *misfit*, and a reader fails at the first value that it would drop.

use std::sync::atomic::Ordering;

use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Difference, DifferenceKind, EventShape, Fault, FaultCode, Offset, Outcome, RecordedEvent,
};
use futures_util::FutureExt;

use super::comparison::has_name;
use super::dropped_fields::answer_differences;
use super::stored::{EntryKind, StoredEntry};
use super::{JournalCatalog, State};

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
    pub(super) fn may_lack_entries(&self, offset: Offset) -> bool {
        // The entry of a peer's event is readable a moment before the watch reports it.
        (self.has_peers && offset.0 > self.complete_upto.load(Ordering::Acquire)) || self.is_stale()
    }

    pub(super) async fn refresh_upto(&self, offset: Offset) -> Result<(), Fault> {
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
}

fn is_misfit(event: &EventShape, entry: &StoredEntry) -> bool {
    !misread_by(event, entry).is_empty()
}

/// What the type `event` would misread of the values of `entry`.
pub(super) fn misread_by(event: &EventShape, entry: &StoredEntry) -> Vec<Difference> {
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

//! Keeps a release from reading a stored value in part.
//!
//! After a rollback, or beside a newer node, the journal may have events with a field that this release lacks. Each
//! type is compared with the entries of its names at its first use, and when the catalog grows. If all of them fit, no
//! payload is looked at. Otherwise the type is a *misfit*, and a reader fails at the first value that it would drop.

use std::sync::atomic::Ordering;

use catga_core::{DifferenceKind, EventShape, Fault, FaultCode, Outcome, RecordedEvent};
use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;
use futures_util::FutureExt;

use super::comparison::has_name;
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
            let differences = schema.differences(&entry.shape);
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
        match self.first_unread(events, &|_| true).await? {
            Some((_, fault)) => Err(fault),
            None => Ok(()),
        }
    }

    /// The index of the first of `events` that the reader `wants` and would read in part, with the reason.
    pub(crate) async fn first_unread(
        &self,
        events: &[RecordedEvent],
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> Result<Option<(usize, Fault)>, Fault> {
        let Some(last) = events.last() else { return Ok(None) };
        let offset = last.meta.position.offset;
        // The entry of a peer's event is readable a moment before the watch reports it.
        let may_lack_entry =
            self.has_peers && offset.0 > self.complete_upto.load(Ordering::Acquire);
        if may_lack_entry || self.is_stale() {
            Box::pin(async {
                self.journal.applied().reach(offset).await;
                self.refresh().await
            })
            .await?;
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
    has_name(event, entry)
        && event
            .schema_for(&entry.name, entry.version)
            .is_some_and(|schema| !schema.differences(&entry.shape).is_empty())
}

fn dropped_value(reader: &EventShape, event: &RecordedEvent) -> Option<Fault> {
    let schema = reader.schema_for(&event.name, event.schema)?;
    if !event.is_in(reader.categories) || Failpoint::EventReadInPart.is_active() {
        return None;
    }
    let path = schema.unread(&event.payload)?;
    let place = if schema.name == reader.name && schema.version == reader.version {
        "that type".to_owned()
    } else {
        format!("its `#[past(name = \"{}\", version = {})]`", schema.name, schema.version)
    };
    let message = format!(
        "the event `{}` at position {} has a value in `{path}`, which `{}` would drop; run the release that has \
         recorded it, or if the value is not needed, add `retired = [\"{path}\"]` to {place}",
        event.name, event.meta.position, reader.identity.rust_name
    );
    Some(Fault::new(FaultCode::UpgradePending, message))
}

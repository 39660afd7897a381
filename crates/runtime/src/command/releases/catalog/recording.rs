//! Records an entry in the very effect that first stores such a value. So a name without data has no entry, and no
//! reader meets a value whose entry is missing.
//!
//! The first use of a type makes its entry *pending*. Each effect with such a value then carries the entry, until the
//! journal has it: any one of these effects may fail.

use std::any::TypeId;
use std::sync::atomic::Ordering;

use catga_engine::{Effect, RecordWrite};
use catga_journal::AnswerVersion;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    EventMeta, EventShape, Fault, NewEvent, Position, RecordedEvent, StreamName, Timestamp,
    payload_hash,
};
use futures_util::FutureExt;

use super::seen::{hash_of_static, hash_of_type};
use super::stored::{EntryKind, StoredEntry, head_write};
use super::used_types::check_twins;
use super::{Declarations, JournalCatalog};

/// An entry that the journal may lack.
pub(super) struct Pending {
    write: RecordWrite,
    /// The name and the version of the events that need it; `None` for an answer, which is in the next effect.
    event: Option<(String, u32)>,
}

impl Pending {
    fn goes_with(&self, effect: &Effect) -> bool {
        self.event.as_ref().is_none_or(|(name, version)| {
            effect.events.iter().any(|event| event.name == *name && event.schema == *version)
        })
    }
}

impl JournalCatalog {
    /// Call this before an event of the type `id` joins an effect.
    ///
    /// # Errors
    /// When the node has another type for the same events.
    #[inline]
    pub(crate) fn admit_event(&self, id: TypeId, shape: fn() -> EventShape) -> Result<(), Fault> {
        let hash = hash_of_type(id);
        if self.written.has(hash) { Ok(()) } else { self.admit_new_event(hash, shape) }
    }

    #[cold]
    fn admit_new_event(&self, hash: u64, shape: fn() -> EventShape) -> Result<(), Fault> {
        let linked = &self.declarations.linked;
        let event = linked.completed(shape());
        // The aggregate may not have been loaded yet, and would later take this event for its own.
        let stream_type = event.stream.map(|(_, rust_name)| rust_name);
        for (aggregate, folded) in &linked.aggregates {
            if Some(aggregate.rust_name) == stream_type {
                check_twins(&event, folded).map_err(|refusal| refusal.to_fault())?;
            }
        }
        self.use_event(&mut self.state.lock(), event)?;

        let mut entry = StoredEntry::of_event(&event, &event.schema);
        entry.is_folded = linked.is_folded(&entry.name, &entry.category);
        self.add_entry(&entry);
        self.written.add(hash);
        Ok(())
    }

    /// Call this before `copy`, which another application has recorded, joins an effect. Its entry has the shape in
    /// which the type `id` reads it.
    pub(crate) fn admit_copy(&self, id: TypeId, shape: fn() -> EventShape, copy: &RecordedEvent) {
        let place = payload_hash(copy.name.as_bytes())
            ^ payload_hash(copy.meta.stream.category().as_bytes()).rotate_left(1);
        let hash = hash_of_type(id) ^ place ^ (u64::from(copy.schema) << 32);
        if self.written.has(hash) {
            return;
        }
        let event = self.declarations.linked.completed(shape());
        if let Some(entry) = self.declarations.entry_of_recorded(&event, copy) {
            self.add_entry(&entry);
        }
        self.written.add(hash);
    }

    /// Call this before `event`, whose type is not known, joins an effect.
    pub(crate) fn admit_encoded(&self, event: &NewEvent) {
        let recorded = RecordedEvent {
            name: event.name.as_ref().into(),
            schema: event.schema,
            payload: event.payload.clone(),
            tags: event.tags.as_slice().into(),
            meta: EventMeta::new(
                Position::default(),
                event.stream.clone(),
                1,
                Timestamp::default(),
            ),
        };
        let mut types = self.declarations.certain_events();
        if let Some(entry) =
            types.find_map(|own| self.declarations.entry_of_recorded(own, &recorded))
        {
            self.add_entry(&entry);
        }
    }

    /// Call this before a reply of `command` joins an effect.
    #[inline]
    pub(crate) fn admit_reply(&self, command: &'static str) {
        let hash = hash_of_static(command);
        if !self.written.has(hash) {
            self.admit_new_reply(hash, command);
        }
    }

    #[cold]
    fn admit_new_reply(&self, hash: u64, command: &str) {
        if let Some(answers) = self.declarations.answers.get(command) {
            self.add_entry(&StoredEntry::new(EntryKind::Reply, &answers.reply));
        }
        self.written.add(hash);
    }

    /// Call this before the rejection `payload` of `command` joins an effect.
    pub(crate) fn admit_rejection(&self, command: &'static str, code: &str, payload: &[u8]) {
        let hash = hash_of_static(command) ^ payload_hash(code.as_bytes());
        if self.written.has(hash) {
            return;
        }
        if let Some(answers) = self.declarations.answers.get(command) {
            let mut entry = StoredEntry::new(EntryKind::Rejection, &answers.rejection);
            entry.code = Some(code.to_owned());
            entry.has_fields = (answers.has_fields)(payload);
            entry.variant = answers.rejection.variant_of(payload);
            self.add_entry(&entry);
        }
        self.written.add(hash);
    }

    /// Call this before a saga stores `result`, the answer to `command`.
    pub(crate) fn admit_result(&self, command: &str, result: &StepResult) {
        let Some((command, _)) = self.declarations.answers.get_key_value(command) else { return };
        match result {
            StepResult::Reply(_) => self.admit_reply(command),
            StepResult::Rejection(rejection) => {
                let code = rejection.code.as_deref().unwrap_or_default();
                self.admit_rejection(command, code, &rejection.payload);
            }
            _ => {}
        }
    }

    fn add_entry(&self, entry: &StoredEntry) {
        let event = (entry.kind == EntryKind::Event).then(|| (entry.name.clone(), entry.version));
        let new = Pending { write: entry.to_write(), event };
        let state = &mut *self.state.lock();
        let key = &new.write.key;
        let is_known = state.known.contains_key(key)
            || state.pending.iter().any(|pending| pending.write.key == *key);
        if self.is_supported && !is_known {
            state.pending.push(new);
            self.has_pending.store(true, Ordering::Release);
        }
    }

    /// Adds to `effect` the records that it needs. Each effect of this node passes here before it is proposed or sent.
    #[inline]
    pub(crate) fn complete(&self, effect: &mut Effect) {
        if self.has_pending.load(Ordering::Acquire) && effect.directive.is_none() {
            self.add_pending_to(effect);
        }
    }

    #[cold]
    fn add_pending_to(&self, effect: &mut Effect) {
        let state = &mut *self.state.lock();
        // The versions of an answer are found only in the last write of its effect.
        let answer_version = AnswerVersion::of(&effect.records).and_then(|_| effect.records.pop());
        let mut has_entry = false;
        state.pending.retain(|pending| {
            if !pending.goes_with(effect) {
                return true;
            }
            if self.has_record(&pending.write.key) {
                return false;
            }
            effect.records.push(pending.write.clone());
            has_entry = true;
            true
        });
        self.has_pending.store(!state.pending.is_empty(), Ordering::Release);

        if has_entry {
            if state.release_records.first().is_some_and(|release| self.has_record(&release.key)) {
                state.release_records = Vec::new();
            }
            effect.records.extend_from_slice(&state.release_records);
            effect.records.push(head_write());
        }
        effect.records.extend(answer_version);
    }

    /// False also if the journal cannot say that at once, since writing the record again does no harm.
    fn has_record(&self, key: &StreamName) -> bool {
        matches!(self.journal.record(key).now_or_never(), Some(Ok(Some(_))))
    }
}

impl Declarations {
    /// The entry for `recorded`, whose writer is not known, with the shape in which the type `event` reads it.
    pub(super) fn entry_of_recorded(
        &self,
        event: &EventShape,
        recorded: &RecordedEvent,
    ) -> Option<StoredEntry> {
        let schema = event.schema_of(recorded)?;
        let mut entry = StoredEntry::of_event(event, &schema);
        entry.version = recorded.schema;
        if !event.categories.is_empty() {
            let category =
                event.categories.iter().find(|category| recorded.is_in(&[**category]))?;
            entry.category = (*category).to_owned();
        }
        entry.tags.retain(|name| super::added_tags::has_tag(&recorded.tags, name));
        entry.is_folded = self.linked.is_folded(&entry.name, &entry.category);
        Some(entry)
    }
}

//! Records an entry in the very effect that first stores such a value. So a name without data has no entry, and no
//! reader meets a value whose entry is missing.
//!
//! The first use of a type makes its entry *pending*. Each effect with such a value then carries the entry, until the
//! journal has it: any one of these effects may fail.
//!
//! The release is recorded too, so that a rollback to it starts. On a journal without entries, that record goes with
//! the first one. A journal with data and no catalog *adopts* the types of the release, as if they had written the
//! data.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_engine::{Effect, RecordWrite};
use catga_host::Task;
use catga_journal::{AnswerVersion, Filter};
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    EventShape, Fault, NO_CONTEXT, NewEvent, Offset, RecordedEvent, StreamName, payload_hash,
};
use futures_util::FutureExt;

use super::added_tags::tag_name;
use super::seen::{hash_of_static, hash_of_type};
use super::stored::{EntryKind, HEAD, StoredEntry, head_write};
use super::used_types::check_twins;
use super::{JournalCatalog, as_recorded};
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;
use crate::command::{Commands, handled};

/// An adoption reads this many pages, so that it adopts only the names that have data. If the history is longer, it
/// adopts all names.
const PAGES_MAX: usize = 64;

const PAGE: usize = 1000;

/// The pause after an attempt to record the release has failed.
const RETRY_WAIT: Duration = Duration::from_secs(10);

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
        let recorded = as_recorded(event, 1);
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

    /// False if the journal certainly has no catalog.
    async fn may_exist(&self) -> bool {
        !self.current().await.is_ok_and(|stored| stored.releases.is_empty())
    }

    /// The entries for the data of a journal that has no catalog.
    async fn adopted_entries(&self) -> Vec<RecordWrite> {
        let mut entries = Vec::new();
        // A history that cannot be read counts as a long one.
        if self.adopt_history(&mut entries).await != Ok(true) {
            for event in self.declarations.certain_events() {
                for schema in [&event.schema].into_iter().chain(event.past) {
                    let mut entry = StoredEntry::of_event(event, schema);
                    entry.is_folded =
                        self.declarations.linked.is_folded(&entry.name, &entry.category);
                    entries.push(entry);
                }
            }
        }

        for (command, answers) in &self.declarations.answers {
            if let Ok(Some(_)) = self.journal.record(&handled::key(command)).await {
                entries.push(StoredEntry::new(EntryKind::Reply, &answers.reply));
            }
        }
        let by_key = entries.iter().map(|entry| (entry.record_key(), entry.to_write()));
        BTreeMap::from_iter(by_key).into_values().collect()
    }

    /// Adds the entries of the events at the beginning of the history. Returns true if these are all events.
    async fn adopt_history(&self, entries: &mut Vec<StoredEntry>) -> Result<bool, Fault> {
        let end = self.journal.applied().get();
        let mut after = Offset::ZERO;
        let mut forms = BTreeSet::new();
        for _ in 0..PAGES_MAX {
            if after >= end {
                break;
            }
            let page = self.journal.page(after, &Filter::All, PAGE).await?;
            for recorded in &page.events {
                let category = recorded.meta.stream.category().to_owned();
                let tags: Vec<_> =
                    recorded.tags.iter().map(|tag| tag_name(tag).to_owned()).collect();
                if forms.insert((Arc::clone(&recorded.name), recorded.schema, category, tags)) {
                    let types = self.declarations.certain_events();
                    entries.extend(
                        types.filter_map(|event| {
                            self.declarations.entry_of_recorded(event, recorded)
                        }),
                    );
                }
            }
            after = page.upto;
        }
        // A read model may still have what it has folded of forgotten events.
        Ok(after >= end && self.journal.forgotten_upto() == Offset::ZERO)
    }
}

/// Records this release, before any of its handlers runs. Returns a task if that is not possible or not needed yet.
///
/// It never fails the start, so that a node with a full disk serves reads.
pub(crate) async fn record_release(commands: &Arc<Commands>) -> Option<Task> {
    let catalog = &commands.releases.catalog;
    if !catalog.is_supported || commands.releases.outdated().is_some() {
        return None;
    }

    let watch = catalog.journal.watch_records(HEAD);
    let mut records = vec![catalog.declarations.release.to_write()];
    let mut is_due = catalog.may_exist().await;
    if !is_due {
        let adopted = catalog.adopted_entries().await;
        // Meanwhile a peer may have stored the first event, which has an entry.
        is_due = catalog.may_exist().await;
        if !is_due {
            is_due = !adopted.is_empty();
            records.extend(adopted);
        }
    }
    catalog.state.lock().release_records = records;

    if is_due && commit(commands).await.is_ok() {
        return None;
    }
    if !is_due && !catalog.has_peers {
        return None;
    }

    let commands = Arc::clone(commands);
    let host = Arc::clone(&commands.node.host);
    let task = async move {
        // A node that only reads stores no entry, so it waits for the first one of a peer.
        if !is_due {
            watch.changed().await;
        }
        while commit(&commands).await.is_err() {
            commands.node.host.sleep(RETRY_WAIT).await;
        }
    };
    Some(host.spawn("catalog", Box::pin(task)))
}

/// Commits the records of this release, unless it is the last release of its program that the journal knows.
async fn commit(commands: &Commands) -> Result<(), Fault> {
    let catalog = &commands.releases.catalog;
    let release = &catalog.declarations.release;
    let stored = catalog.current().await?;
    if stored.predecessor(release).is_some_and(|last| last.id == release.id) {
        return Ok(());
    }

    let mut writes = Writes::default();
    writes.records.clone_from(&catalog.state.lock().release_records);
    if writes.records.is_empty() {
        writes.records.push(release.to_write());
    }
    writes.records.push(head_write());
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit("a release", &[], hashes, &NO_CONTEXT).await?;
    commands.committer.append_writes(&mut call, writes, &NO_CONTEXT).await.map(drop)
}

//! Records the release that a node runs, so that a rollback to it starts. A journal with data and no catalog also
//! *adopts* the types of that release, as if they had written the data.
//!
//! On a journal without entries, the record goes with the first one. Otherwise it is an effect of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catga_engine::RecordWrite;
use catga_host::Task;
use catga_journal::Filter;
use catga_vocabulary::{Fault, NO_CONTEXT, Offset};

use super::JournalCatalog;
use super::added_tags::tag_name;
use super::stored::{EntryKind, HEAD, StoredEntry, head_write};
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;
use crate::command::{Commands, handled};

/// An adoption reads this many pages, so that it adopts only the names that have data. If the history is longer, it
/// adopts all names.
const PAGES_MAX: usize = 64;
const PAGE: usize = 1000;

/// The pause after an attempt to record the release has failed.
const RETRY_WAIT: Duration = Duration::from_secs(10);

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

impl JournalCatalog {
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

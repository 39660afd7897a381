//! Serves the readers whose type the node does not know: a caller of `node.events()`, and one who decrypts a `Personal`.
//! They look at a payload only if some type of this release would drop a value of the stored events.

use std::collections::BTreeSet;

use catga_vocabulary::{DifferenceKind, Fault, RecordedEvent, UnreadFields};

use super::JournalCatalog;
use super::reading::misread_by;

/// What the types of this release would drop.
#[derive(Default)]
pub(super) struct Unread {
    /// So many entries of the catalog are compared.
    compared: usize,
    events: BTreeSet<String>,
    paths: BTreeSet<String>,
    /// A copy of `paths` that is cheap to clone.
    fields: UnreadFields,
}

impl JournalCatalog {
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
}

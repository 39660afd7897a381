//! Opens the stores of an aggregate's indexes, and decides which of them can be used.
//!
//! An aggregate has two directories, its *slots*, so that one store can answer while the other is built. Each save notes
//! the [`Origin`] of its store:
//!
//! | the store is from | what happens to it |
//! |---|---|
//! | this journal, these folds and index methods, and this executable | it is continued |
//! | the same, but another executable | it is *inherited*: it answers until this executable has built its own |
//! | anything else | it is removed |
//!
//! Another executable may compute other values from the same source, as when a function that an index method calls has
//! changed.

use std::path::PathBuf;
use std::sync::Arc;

use catga_journal::observed::Probe;
use catga_journal::segment::SegmentError;
use catga_journal::store::OrderedStore;
use catga_vocabulary::Offset;
use prost::Message;

use super::definition::Definition;
use super::generation::Generation;
use crate::base::context::NodeContext;
use crate::base::named_files::NamedFiles;
use crate::base::stamp::has_history;
use crate::command::Commands;

/// Says which journal and which code have made a store.
#[derive(Clone, Message)]
pub(super) struct Origin {
    #[prost(fixed64, tag = "1")]
    incarnation: u64,
    /// The [stamp](crate::base::stamp) of the journal at the offset of the save, or at `begun_upto` if that is later.
    #[prost(fixed64, optional, tag = "2")]
    pub(super) stamp: Option<u64>,
    /// See [`Definition::hash`].
    #[prost(fixed64, tag = "3")]
    definition: u64,
    /// The hash of the executable that has begun the store, if the host knows it.
    #[prost(fixed64, optional, tag = "4")]
    build: Option<u64>,
    /// True once another executable has continued the store.
    #[prost(bool, tag = "5")]
    pub(super) is_inherited: bool,
    /// The store may have parts of a window that ends at this offset.
    #[prost(uint64, tag = "6")]
    pub(super) begun_upto: u64,
    /// True if the store has never caught up with the journal.
    #[prost(bool, tag = "7")]
    pub(super) is_building: bool,
}

/// The generations with which an indexer begins.
pub(super) struct Opened {
    /// The generation of this executable. It may be empty.
    pub(super) own: Arc<Generation>,
    pub(super) inherited: Option<Arc<Generation>>,
}

/// Opens the stores in `dir`, or makes one in memory if there is no directory. Blocks the thread.
pub(super) async fn open(
    definition: &Arc<Definition>,
    dir: Option<&NamedFiles>,
    commands: &Commands,
) -> Result<Opened, SegmentError> {
    let separates_tenants = commands.streams.tenants.separates(&definition.stored_category);
    let generation = |store, origin| {
        Arc::new(Generation::new(Arc::clone(definition), store, origin, separates_tenants))
    };
    let Some(dir) = dir else {
        return Ok(Opened { own: generation(OrderedStore::in_memory(), None), inherited: None });
    };

    let node = &commands.node;
    let origin = Origin {
        incarnation: node.journal.incarnation(),
        definition: definition.hash(separates_tenants),
        build: node.host.executable_hash(),
        is_building: true,
        ..Origin::default()
    };
    let first = Slot::open(dir, definition, 0, &origin, node).await?;
    let second = Slot::open(dir, definition, 1, &origin, node).await?;

    // Without a store of this executable, the one that is further ahead is inherited, and the other makes room.
    let is_first_own = first.is_own || (!second.is_own && first.usable_upto <= second.usable_upto);
    let (own, other) = if is_first_own { (first, second) } else { (second, first) };
    Probe::ResumedIndexes.report_if(own.is_own || other.usable_upto > Offset::ZERO);
    if !own.is_own {
        own.store.clear().await?;
    }
    let mut inherited = None;
    if other.usable_upto > own.store.snapshot().offset() {
        inherited =
            Some(generation(other.store, Some(Origin { is_inherited: true, ..other.origin })));
    } else {
        other.store.clear().await?;
    }
    let origin = if own.is_own { own.origin } else { origin };
    Ok(Opened { own: generation(own.store, Some(origin)), inherited })
}

/// Removes the files in `dir` of all aggregates but those with the names `kept`. Blocks the thread.
pub(super) async fn remove_dropped(dir: &NamedFiles, kept: &[&str]) -> Result<(), SegmentError> {
    let slots = kept.iter().flat_map(|category| [0, 1].map(|number| slot(dir, category, number)));
    let slots: Vec<_> = slots.collect();
    for path in dir.paths()? {
        let name = path.to_string_lossy();
        let is_slot = name.ends_with("-0") || name.ends_with("-1");
        if !is_slot || slots.contains(&path) {
            continue;
        }
        let dropped = NamedFiles::new(Arc::clone(&dir.files), &path, "");
        let files = dropped.paths()?;
        for file in &files {
            let removed = dir.files.remove(file);
            removed.map_err(|source| SegmentError::Io { path: file.clone(), source })?;
        }
        if !files.is_empty() {
            // The manifest must be gone for good before a later release writes tables with the same names.
            dropped.sync().await?;
            tracing::info!(dir = %path.display(), "removed the files of indexes that the program no longer has");
        }
    }
    Ok(())
}

fn slot(dir: &NamedFiles, category: &str, number: u8) -> PathBuf {
    dir.path(&format!("{category}-{number}"))
}

/// The store in one of the two directories.
struct Slot {
    store: OrderedStore,
    /// What the next save notes if the store is continued.
    origin: Origin,
    /// The offset of the store; zero if it is from another journal or from other source.
    usable_upto: Offset,
    /// True if the store is usable, and only this executable has folded it.
    is_own: bool,
}

impl Slot {
    async fn open(
        dir: &NamedFiles,
        definition: &Definition,
        number: u8,
        wanted: &Origin,
        node: &NodeContext,
    ) -> Result<Self, SegmentError> {
        let path = slot(dir, definition.category, number);
        let cache = Arc::clone(node.index_blocks.get_or_init(Arc::default));
        let (store, note) = OrderedStore::open(Arc::clone(&dir.files), path, cache)?;
        let offset = store.snapshot().offset();
        let found = note.and_then(|note| Origin::decode(note).ok());

        if let Some(found) = found
            && (found.incarnation, found.definition) == (wanted.incarnation, wanted.definition)
            && has_history(&*node.journal, offset.max(Offset(found.begun_upto)), found.stamp).await
        {
            let is_own =
                !found.is_inherited && found.build.is_some() && found.build == wanted.build;
            let origin = Origin { build: wanted.build, ..found };
            return Ok(Self { store, origin, usable_upto: offset, is_own });
        }
        Ok(Self { store, origin: wanted.clone(), usable_upto: Offset::ZERO, is_own: false })
    }
}

//! The lists of erased people beside the backups.
//!
//! A directory has one list, which its lock protects, and one for each node. A bucket has no lock, so no list there is
//! replaced. A writer stores the union of the lists that it has read as `erased/GENERATION-HASH`, and then deletes
//! those. Racing writers leave two lists, which the next one joins. Readers take both forms, since operators copy
//! backups between directories and buckets.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use catga_host::Files;
use catga_vocabulary::Offset;
use sha2::{Digest, Sha256};

use super::erased_people::{ERASED_PEOPLE, is_of_node};
use super::store::{BackupStore, ERASED};
use super::{Ancestry, BackupError, Backups, ErasedPeople};
use crate::Journal;
use crate::storage::segment::{FileKind, SegmentError};

/// How often the lists are read while other writers replace them.
const ATTEMPTS: u32 = 8;

impl Backups {
    /// As [`ErasedPeople::updated`], also for a bucket. It blocks.
    #[doc(hidden)]
    pub async fn erased_updated(
        &self,
        files: &Arc<dyn Files>,
        journal: &dyn Journal,
    ) -> Result<ErasedPeople, BackupError> {
        Lists::read(&BackupStore::new(files, self)?)?.people.with_later(journal).await
    }

    /// True if another journal than `incarnation` has written the list of erased people last. It blocks.
    #[doc(hidden)]
    pub fn lists_erasures_of_another(
        &self,
        files: &Arc<dyn Files>,
        incarnation: u64,
    ) -> Result<bool, BackupError> {
        let list = Lists::read(&BackupStore::new(files, self)?)?.people;
        Ok(!list.is_empty() && list.position.0 != incarnation)
    }

    /// As [`ErasedPeople::list_since_backup`], also for a bucket. It blocks.
    #[doc(hidden)]
    pub async fn list_erased_since(
        &self,
        files: &Arc<dyn Files>,
        node: &str,
        (journal, last): (&dyn Journal, Offset),
    ) -> Result<Option<u64>, BackupError> {
        let store = BackupStore::new(files, self)?;
        if store.is_directory() {
            let place = (self.dir(), node);
            return ErasedPeople::list_since_backup(&**files, place, (journal, last)).await;
        }
        let list = read(&store)?;
        let incarnation = (!list.is_empty()).then_some(list.position.0);
        if incarnation == Some(journal.incarnation()) {
            let list = list.checked(journal).await?;
            if list.position.1 < last {
                merge(&store, list.with_later(journal).await?).await?;
            }
        }
        Ok(incarnation)
    }

    /// The people whom the lists show as erased in `journal`, or in one that it was restored from. It blocks.
    ///
    /// A corrupt list is left out: `verify` reports it, and the journal writes it again.
    #[doc(hidden)]
    pub async fn erasures_of(
        &self,
        files: &Arc<dyn Files>,
        journal: &dyn Journal,
        ancestry: &Ancestry,
    ) -> Result<ListedErasures, BackupError> {
        let store = BackupStore::new(files, self)?;
        let names = match store.names() {
            Err(error) if error.is_not_found() => return Ok(ListedErasures::default()),
            names => names?,
        };
        let mut listed = ListedErasures::default();
        // This list may also have the people of other services. So a person without an origin counts only if the list
        // is this journal's, and covers effects that the journal has lost.
        let common = Lists::read(&store)?.people;
        let covered = common.upto(ancestry.incarnation);
        let common = common.checked(journal).await?;
        let is_ahead = common.upto(ancestry.incarnation) < covered;
        listed.add(common, is_ahead.then_some(ancestry.incarnation), ancestry);

        for name in names.iter().filter(|name| is_of_node(name)) {
            let list = match read_one(&store, name) {
                Err(error) if error.is_corruption() => continue,
                list => list?.unwrap_or_default(),
            };
            let writer = list.position.0;
            listed.add(list, Some(writer), ancestry);
        }
        Ok(listed)
    }
}

/// The people whom a journal must have erased.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ListedErasures {
    /// Those that it has erased itself. If it lacks such an erasure, it has gone back.
    pub own: BTreeSet<String>,
    /// Those that the journals before its restores have erased.
    pub inherited: BTreeSet<String>,
}

impl ListedErasures {
    /// `unnamed` is the journal that has erased the people without an origin, if that is known.
    fn add(&mut self, list: ErasedPeople, unnamed: Option<u64>, ancestry: &Ancestry) {
        for (id, origins) in list.ids {
            for origin in origins {
                match origin.map(|origin| origin.incarnation).or(unnamed) {
                    Some(eraser) if eraser == ancestry.incarnation => {
                        _ = self.own.insert(id.clone())
                    }
                    Some(eraser) if ancestry.includes(eraser) => {
                        _ = self.inherited.insert(id.clone())
                    }
                    _ => {}
                }
            }
        }
    }
}

/// The lists of a store, apart from those of its nodes.
#[derive(Default)]
struct Lists {
    names: Vec<String>,
    /// Their union. It covers no part of the journal if a list is corrupt, so that the next backup reads all of it.
    people: ErasedPeople,
    corrupt: Option<SegmentError>,
}

impl Lists {
    fn read(store: &BackupStore) -> Result<Self, SegmentError> {
        for _ in 0..ATTEMPTS {
            if let Some(lists) = Self::try_read(store)? {
                return Ok(lists);
            }
        }
        Err(SegmentError::Vanished { path: store.dir.join(ERASED) })
    }

    /// None if a list was replaced meanwhile.
    fn try_read(store: &BackupStore) -> Result<Option<Self>, SegmentError> {
        let mut lists = Self::default();
        // Before the folder is listed, since a writer moves the people there.
        lists.add(store, ERASED_PEOPLE.to_owned())?;
        for name in store.list(ERASED)?.iter().map(|name| format!("{ERASED}/{name}")) {
            if generation(&name).is_some() && !lists.add(store, name)? {
                return Ok(None);
            }
        }
        if lists.corrupt.is_some() {
            lists.people.position.1 = Offset::ZERO;
        }
        Ok(Some(lists))
    }

    /// False if the list does not exist.
    fn add(&mut self, store: &BackupStore, name: String) -> Result<bool, SegmentError> {
        match read_one(store, &name) {
            Ok(None) => return Ok(false),
            Ok(Some(list)) => {
                self.people.add_all(&list);
                self.people.position = list.position;
                self.people.stamp = list.stamp;
            }
            Err(error) if error.is_corruption() => self.corrupt = Some(error),
            Err(error) => return Err(error),
        }
        self.names.push(name);
        Ok(true)
    }
}

/// The path by which messages name the list.
pub(super) fn path(store: &BackupStore) -> PathBuf {
    store.dir.join(if store.is_directory() { ERASED_PEOPLE } else { ERASED })
}

fn generation(name: &str) -> Option<u64> {
    let (generation, _) = name.rsplit_once('/')?.1.split_once('-')?;
    u64::from_str_radix(generation, 16).ok()
}

pub(super) fn read_one(
    store: &BackupStore,
    name: &str,
) -> Result<Option<ErasedPeople>, SegmentError> {
    let found = store.get_frame(name, FileKind::ErasedPeople)?;
    found.map(|(_, payload)| ErasedPeople::decode(payload, &store.dir.join(name))).transpose()
}

/// The erased people, without the lists of nodes. Fails if a list is corrupt.
pub(super) fn read(store: &BackupStore) -> Result<ErasedPeople, SegmentError> {
    let lists = Lists::read(store)?;
    lists.corrupt.map_or(Ok(lists.people), Err)
}

/// Adds the people that the nodes have listed since the last backup.
pub(super) fn with_lists_of_nodes(
    store: &BackupStore,
    mut people: ErasedPeople,
) -> Result<ErasedPeople, SegmentError> {
    for name in store.names()?.iter().filter(|name| is_of_node(name)) {
        people.add_all(&read_one(store, name)?.unwrap_or_default());
    }
    Ok(people)
}

/// Adds `people` to the list, and returns the number of people in it. A directory must be locked.
pub(super) async fn merge(
    store: &BackupStore,
    mut people: ErasedPeople,
) -> Result<u64, SegmentError> {
    if people.is_empty() {
        // `verify` and a restore report a list that cannot be read.
        return Ok(read(store).map_or(0, |list| list.count()));
    }
    let former = Lists::read(store)?;
    people.add_all(&former.people);
    match &former.corrupt {
        Some(error) => {
            tracing::warn!(%error, "the list of erased people is corrupt: making it again")
        }
        None if people == former.people && former.names.len() == 1 => return Ok(people.count()),
        None => {}
    }
    let payload = people.encode();
    let name = if store.is_directory() {
        ERASED_PEOPLE.to_owned()
    } else {
        // A list is deleted only for one of a later generation, so two writers cannot delete each other's.
        let last = former.names.iter().filter_map(|name| generation(name)).max().unwrap_or(0);
        let hash = hex::encode(Sha256::digest(&payload));
        format!("{ERASED}/{:016x}-{hash}", last.saturating_add(1))
    };
    store.put_frame(&name, FileKind::ErasedPeople, &payload).await?;
    for former in &former.names {
        if *former != name
            && let Err(error) = store.delete(former).await
        {
            tracing::warn!(%error, "cannot remove a former list of erased people");
        }
    }
    Ok(people.count())
}

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use catga_host::Files;
use catga_vocabulary::{Offset, ReadLevel, payload_hash, person_record};
use prost::Message;

use crate::storage::segment::{
    AtPath, FileKind, SegmentError, read_whole, remove_if_found, write_whole,
};
use crate::{Ancestry, BackupError, Filter, Journal};

/// The name of the list, in a directory of backups and in a restored data directory.
pub(super) const ERASED_PEOPLE: &str = "erased-people";

/// The temporary file that an interrupted write of the list leaves behind.
pub(super) const UNFINISHED: &str = "erased-people.new";

/// Begins the name of the list that one node has written since the last backup. Only that node writes the file, so it
/// needs no lock, for which a backup would fail.
pub(super) const OF_NODE: &str = "erased-since-";

/// The people whose personal data was erased. Backups from before the erasure still have their keys.
///
/// Each backup updates the list beside the backups. A restore copies it, and the restored node erases the people
/// again before it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErasedPeople {
    /// The incarnation of the journal, and the offset up to which the list has its erasures.
    pub(super) position: (u64, Offset),
    /// The [stamp](Journal::stamp) of the effect at that offset.
    pub(super) stamp: Option<u64>,
    /// Each person, with the journals that have erased that person. `None` is a journal that the list does not name.
    pub(super) ids: BTreeMap<String, BTreeSet<Option<Origin>>>,
}

/// A journal in which people were erased.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(super) struct Origin {
    /// See [`Ancestry::family`].
    #[prost(fixed64, tag = "1")]
    pub(super) family: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
}

#[derive(Clone, PartialEq, Message)]
struct GroupMessage {
    #[prost(message, optional, tag = "1")]
    origin: Option<Origin>,
    /// Indexes into the ids of the list.
    #[prost(uint64, repeated, tag = "2")]
    people: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct ListMessage {
    #[prost(uint64, tag = "1")]
    incarnation: u64,
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(string, repeated, tag = "3")]
    ids: Vec<String>,
    #[prost(fixed64, optional, tag = "4")]
    stamp: Option<u64>,
    /// A person who is in no group has no known origin.
    #[prost(message, repeated, tag = "5")]
    groups: Vec<GroupMessage>,
}

impl ErasedPeople {
    /// The name of the event that records an erasure, in the stream of its person.
    pub const EVENT: &str = "catga.person.erased";

    /// The same for the key of a discarded inbox message. Programs subscribe only to the erasures of their own people.
    pub const MESSAGE_EVENT: &str = "catga.inbox.erased";

    /// The list in `dir`, with the later erasures that `journal` has applied.
    ///
    /// # Errors
    /// When the list or the history cannot be read.
    pub async fn updated(
        files: &dyn Files,
        dir: &Path,
        journal: &dyn Journal,
    ) -> Result<Self, BackupError> {
        Self::read_or_rebuild(files, dir)?.with_later(journal).await
    }

    /// Lists the erasures since the last backup in `dir`, in a file of `node`. `last` is an offset after which the
    /// journal has none. Returns the incarnation of that backup; none if `dir` has no list. Writes nothing unless that is
    /// this journal's, so that a restored copy erases no person in the backups of the original.
    ///
    /// # Errors
    /// When a list or the history cannot be read, or the file cannot be written.
    #[doc(hidden)]
    pub async fn list_since_backup(
        files: &dyn Files,
        (dir, node): (&Path, &str),
        (journal, last): (&dyn Journal, Offset),
    ) -> Result<Option<u64>, BackupError> {
        let path = dir.join(format!("{OF_NODE}{:016x}", payload_hash(node.as_bytes())));
        let list = Self::read(files, dir)?;
        let (incarnation, _) = list.position;
        if list.is_empty() || incarnation != journal.incarnation() {
            return Ok((!list.is_empty()).then_some(incarnation));
        }
        let own = Self::read_file(files, &path);
        let is_corrupt = own.is_err();
        let own = Self::rebuilt_if_corrupt(own)?;
        let list = list.checked(journal).await?;
        let mut own = own.checked(journal).await?;
        if own.position < list.position {
            own.position = list.position;
            own.stamp = list.stamp;
        }
        if is_corrupt || own.position.1 < last {
            own.with_later(journal).await?.write_file(files, &path).await?;
        }
        Ok(Some(incarnation))
    }

    /// Keeps the position only if `journal` has the same effect there. Otherwise another copy of its data directory may
    /// have written the list, which then covers no part of this journal. A stored list without a stamp
    /// is trusted: reading the whole history would delay the next erasure.
    pub(crate) async fn checked(mut self, journal: &dyn Journal) -> Result<Self, BackupError> {
        let upto = self.upto(journal.incarnation());
        if journal.applied().get() < upto {
            // A follower may only lag. If it cannot catch up, it reads more of its history than needed.
            _ = journal.head(ReadLevel::Linearizable).await;
        }
        let is_applied = upto > Offset::ZERO && upto <= journal.applied().get();
        if !is_applied || (self.stamp.is_some() && journal.stamp(upto)? != self.stamp) {
            self.position = (journal.incarnation(), Offset::ZERO);
            self.stamp = None;
        }
        Ok(self)
    }

    pub(super) async fn with_later(self, journal: &dyn Journal) -> Result<Self, BackupError> {
        const PAGE: usize = 500;
        let mut list = self.checked(journal).await?;
        let mut later = Vec::new();
        let category = person_record("");
        let (incarnation, mut after) = list.position;
        while after < journal.applied().get() {
            let page = journal
                .page(after, &Filter::Names(&[Self::EVENT, Self::MESSAGE_EVENT]), PAGE)
                .await?;
            let streams = page.events.iter().map(|event| event.meta.stream.as_str());
            let ids = streams.filter_map(|stream| stream.strip_prefix(category.as_str()));
            later.extend(ids.map(str::to_owned));
            after = page.upto;
        }
        // A damaged index must not prevent a backup. Every restore repeats an erasure without an origin.
        let family = Ancestry::read(journal).await.ok().map(|ancestry| ancestry.family());
        for id in later {
            list.add(id, family.map(|family| Origin { family, incarnation }));
        }
        list.position = (incarnation, after);
        list.stamp = journal.stamp(after)?;
        Ok(list)
    }

    /// Reads the list in `dir`; empty if there is none.
    ///
    /// # Errors
    /// When it cannot be read, or is corrupt.
    pub fn read(files: &dyn Files, dir: &Path) -> Result<Self, SegmentError> {
        Self::read_file(files, &dir.join(ERASED_PEOPLE))
    }

    fn read_file(files: &dyn Files, path: &Path) -> Result<Self, SegmentError> {
        let Some((_, payload)) = read_whole(files, path, FileKind::ErasedPeople)? else {
            return Ok(Self::default());
        };
        Self::decode(payload, path)
    }

    pub(super) fn decode(payload: Bytes, path: &Path) -> Result<Self, SegmentError> {
        let undecodable = || SegmentError::foreign(path, "cannot decode the list");
        let list = ListMessage::decode(payload).map_err(|_| undecodable())?;
        let mut people = Self::default();
        for group in list.groups {
            for index in group.people {
                let id = usize::try_from(index).ok().and_then(|index| list.ids.get(index));
                people.add(id.ok_or_else(undecodable)?.clone(), group.origin);
            }
        }
        for id in list.ids {
            people.ids.entry(id).or_insert_with(|| BTreeSet::from([None]));
        }
        people.position = (list.incarnation, Offset(list.offset));
        people.stamp = list.stamp;
        Ok(people)
    }

    /// As [`read`](Self::read), but treats a corrupt list as empty, so that the next backup rebuilds it from the
    /// journal.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn read_or_rebuild(files: &dyn Files, dir: &Path) -> Result<Self, SegmentError> {
        Self::rebuilt_if_corrupt(Self::read(files, dir))
    }

    fn rebuilt_if_corrupt(read: Result<Self, SegmentError>) -> Result<Self, SegmentError> {
        match read {
            Err(error) if error.is_corruption() => {
                tracing::warn!(%error, "the list of erased people is corrupt: making it again");
                Ok(Self::default())
            }
            read => read,
        }
    }

    /// Writes the list to `dir`; durable on return.
    ///
    /// # Errors
    /// On an I/O error. The former list is unchanged.
    ///
    /// # Cancel safety
    /// After dropping the future, `dir` has the former list or this one.
    pub async fn write(&self, files: &dyn Files, dir: &Path) -> Result<(), SegmentError> {
        self.write_file(files, &dir.join(ERASED_PEOPLE)).await
    }

    async fn write_file(&self, files: &dyn Files, path: &Path) -> Result<(), SegmentError> {
        write_whole(files, path, FileKind::ErasedPeople, 0, &self.encode()).await
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (incarnation, offset) = self.position;
        let ids = self.ids.keys().cloned().collect();
        let mut groups = BTreeMap::<Option<Origin>, Vec<u64>>::new();
        for (index, origins) in (0..).zip(self.ids.values()) {
            for origin in origins {
                groups.entry(*origin).or_default().push(index);
            }
        }
        let groups =
            groups.into_iter().map(|(origin, people)| GroupMessage { origin, people }).collect();
        ListMessage { incarnation, offset: offset.0, ids, stamp: self.stamp, groups }
            .encode_to_vec()
    }

    /// Removes the list from `dir`.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove(files: &dyn Files, dir: &Path) -> Result<(), SegmentError> {
        let path = dir.join(ERASED_PEOPLE);
        remove_if_found(files, &path).at(&path)
    }

    /// True if the list has no person, and covers no erasures.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The ids of the people.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.ids.keys().map(String::as_str)
    }

    /// The number of people.
    pub(super) fn count(&self) -> u64 {
        self.ids.len() as u64
    }

    /// The offset in the journal `incarnation` up to which the list has all erasures.
    pub fn upto(&self, incarnation: u64) -> Offset {
        if self.position.0 == incarnation { self.position.1 } else { Offset::ZERO }
    }

    pub(super) fn add(&mut self, id: String, origin: Option<Origin>) {
        self.ids.entry(id).or_default().insert(origin);
    }

    /// Adds the people of `other`, and keeps the position.
    pub(crate) fn add_all(&mut self, other: &Self) {
        for (id, origins) in &other.ids {
            self.ids.entry(id.clone()).or_default().extend(origins);
        }
    }

    /// Leaves out the people whom only journals of another `family` have erased. Customer 17 of another service is
    /// not this one's.
    pub(super) fn of_family(mut self, family: Option<u64>) -> Self {
        if let Some(family) = family {
            self.ids.retain(|_, origins| {
                origins.retain(|origin| origin.is_none_or(|origin| origin.family == family));
                !origins.is_empty()
            });
        }
        self
    }

    /// Adds the erasures in the journal `incarnation` up to the offset `upto`. Every restore repeats them.
    pub fn extend(
        &mut self,
        ids: impl IntoIterator<Item = String>,
        (incarnation, upto): (u64, Offset),
    ) {
        for id in ids {
            self.add(id, None);
        }
        if self.position != (incarnation, upto) {
            self.position = (incarnation, upto);
            self.stamp = None;
        }
    }
}

/// True for the complete list of a node.
pub(super) fn is_of_node(name: &str) -> bool {
    name.starts_with(OF_NODE) && !name.contains('.')
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catga_host::Disk;

    use super::super::erased_lists::merge;
    use super::super::{BackupStore, Backups};
    use super::*;

    #[tokio::test]
    async fn lists_of_several_nodes_are_merged() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let list = |ids: &[&str], incarnation, upto| {
            let mut list = ErasedPeople::default();
            list.extend(ids.iter().map(|id| (*id).to_owned()), (incarnation, Offset(upto)));
            list
        };
        let files: Arc<dyn Files> = Arc::new(Disk);
        let store = BackupStore::new(&files, &Backups::new(dir.path()))?;
        merge(&store, list(&["ann", "bob"], 1, 9)).await?;
        merge(&store, list(&["cid"], 2, 5)).await?;
        merge(&store, ErasedPeople::default()).await?;
        let merged = ErasedPeople::read(&Disk, dir.path())?;
        assert!(merged.ids().eq(["ann", "bob", "cid"]));
        assert_eq!((merged.upto(2), merged.upto(1)), (Offset(5), Offset::ZERO));
        std::fs::write(dir.path().join(ERASED_PEOPLE), "ann")?;
        assert!(ErasedPeople::read(&Disk, dir.path()).is_err(), "never taken for an empty list");
        ErasedPeople::remove(&Disk, dir.path())?;
        assert!(ErasedPeople::read(&Disk, dir.path())?.is_empty());
        Ok(())
    }
}

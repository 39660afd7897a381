//! Refuses a release that renames one of the program's unique or blind indexes, or changes the form of its values.
//!
//! A unique index reserves values, such as e-mail addresses. A blind index finds people by a hash of a personal value.
//! Under a new name an index is empty, so a rename would free all reserved values or hide all people. The journal
//! therefore has a record for each index that was used, and the node compares these records with the indexes that the
//! program declares.
//!
//! Changing the number of *parts* of the values does the same harm: `(tenant, email)` matches no value that was indexed
//! as `email` alone. So the record also stores that number.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_engine::RecordWrite;
use catga_vocabulary::{Condition, Fault, IndexName, StreamName};
use parking_lot::Mutex;

use super::releases::catalog::Refusal;
use crate::base::context::NodeContext;

/// The record of an index has the key `catga.index/KIND/NAME`.
///
/// Its value has the number of parts of the indexed values, and a zero. A stored record may also have other bytes after
/// the first, which are ignored, or an empty value.
const PREFIX: &str = "catga.index/";

/// The key of a record that orders all changes to the list of indexes. An effect that records an index also rewrites
/// this record, on condition that no other effect has rewritten it meanwhile. So two releases that run side by side
/// cannot record the old and the new name of an index at the same moment.
const LAST_CHANGE: &str = "catga.index/changed";

/// The `KIND` of a unique index. The `KIND` of a blind index is the number of digits of its hashes.
const UNIQUE: &str = "unique";

/// How many records of indexes are read at once.
const PAGE_RECORDS: usize = 256;

/// The identity of an index: the `KIND` and the `NAME` in the key of its record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Index {
    kind: String,
    name: String,
}

impl Index {
    fn is_unique(&self) -> bool {
        self.kind == UNIQUE
    }

    /// The key of the record of this index.
    fn key(&self) -> StreamName {
        StreamName::from_stored(format!("{PREFIX}{}/{}", self.kind, self.name))
    }

    /// The index whose record has `key`, or `None` for any other key, such as [`LAST_CHANGE`].
    fn of_key(key: &StreamName) -> Option<Self> {
        let (kind, name) = key.as_str().strip_prefix(PREFIX)?.split_once('/')?;
        Some(Self { kind: kind.to_owned(), name: name.to_owned() })
    }
}

impl From<IndexName> for Index {
    fn from(index: IndexName) -> Self {
        let kind = index.digits().map_or_else(|| UNIQUE.to_owned(), |digits| digits.to_string());
        Self { kind, name: index.name().to_owned() }
    }
}

/// Writes the Rust expression with which a program would declare the index.
impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name } = self;
        if self.is_unique() {
            write!(f, "Unique::new({name:?})")
        } else {
            write!(f, "BlindIndex::new({name:?}).digits({kind})")
        }
    }
}

/// The indexes that the program declares, and the indexes that the journal has records of.
#[derive(Debug)]
pub(crate) struct Indexes {
    node: Arc<NodeContext>,
    declared: BTreeSet<Index>,
    /// The indexes that are declared with `.mixed_index(…)`, whose values may have any number of parts.
    mixed: BTreeSet<Index>,
    /// Each index's record value, as last read. The records are read when the node starts, and again at each use of an
    /// index whose record was missing or empty.
    recorded: Mutex<BTreeMap<Index, Bytes>>,
    /// The indexes that have a record and have passed [`admit`](Self::admit). They cannot fail that check later, so
    /// further uses skip it.
    admitted: Mutex<Vec<IndexName>>,
    /// The indexes that this node has used, with or without a record.
    used: Mutex<BTreeSet<Index>>,
}

impl Indexes {
    /// Reads the records of all indexes.
    pub(super) async fn open(
        node: Arc<NodeContext>,
        declared: &[IndexName],
    ) -> Result<Self, Fault> {
        let mixed = declared.iter().filter(|name| name.parts().is_none());
        let indexes = Self {
            node,
            mixed: mixed.copied().map(Index::from).collect(),
            declared: declared.iter().copied().map(Index::from).collect(),
            recorded: Mutex::default(),
            admitted: Mutex::default(),
            used: Mutex::default(),
        };

        indexes.read_records().await?;
        Ok(indexes)
    }

    /// The name of each declared or recorded index, and whether the index is unique.
    pub(crate) async fn all(&self) -> Result<BTreeSet<(String, bool)>, Fault> {
        self.read_records().await?;
        let recorded = self.recorded.lock();
        let all = self.declared.iter().chain(recorded.keys());
        Ok(all.map(|index| (index.name.clone(), index.is_unique())).collect())
    }

    /// Checks that the program may use the index `name`.
    ///
    /// Returns a condition if the record of the index is missing or empty. An effect that uses the index then carries
    /// that condition, and [writes the record](Self::records_for).
    ///
    /// # Errors
    /// When the index may be a renamed one, its values have another number of parts, or the records cannot be read.
    pub(super) async fn admit(&self, name: IndexName) -> Result<Option<Condition>, Fault> {
        if self.admitted.lock().contains(&name) {
            return Ok(None);
        }

        let index = Index::from(name);
        let last_change = StreamName::from_stored(LAST_CHANGE);
        let mut last_change_offset = None;
        // Read the journal only while the index's number of parts is unknown, since a recorded number never changes.
        let are_parts_unknown = self.recorded.lock().get(&index).is_none_or(Bytes::is_empty);
        if are_parts_unknown {
            // Read `LAST_CHANGE` before the list of indexes. If another effect records an index that the list misses,
            // it also rewrites `LAST_CHANGE`, and the condition returned below fails.
            last_change_offset =
                self.node.journal.record(&last_change).await?.map(|record| record.offset);
            self.read_records().await?;
        }

        self.check_declarations(&index).map_err(|refusal| Fault::internal(refusal.to_string()))?;
        self.used.lock().insert(index.clone());

        let record_value = self.recorded.lock().get(&index).cloned().unwrap_or_default();
        let Some(&recorded_parts) = record_value.first() else {
            return Ok(Some(Condition::RecordAt { key: last_change, offset: last_change_offset }));
        };
        if name.parts() != Some(recorded_parts) && !self.mixed.contains(&index) {
            return Err(Fault::internal(format!(
                "the number of parts of the values of `{index}` is {recorded_parts}, and a value with another number \
                 matches none of them. Restore their form, or use a new index. If both forms are meant, add \
                 `.mixed_index({index})` to the builder"
            )));
        }
        self.admitted.lock().push(name);
        Ok(None)
    }

    /// The records that an effect writes when it is the first to use `indexes`.
    #[cold]
    pub(crate) fn records_for(indexes: &[IndexName]) -> Vec<RecordWrite> {
        let index_records = indexes.iter().map(|name| {
            let key = Index::from(*name).key();
            let parts = name.parts().unwrap_or_default();
            RecordWrite { key, value: Some(Bytes::from(vec![parts, 0])) }
        });
        let last_change =
            RecordWrite { key: StreamName::from_stored(LAST_CHANGE), value: Some(Bytes::new()) };
        index_records.chain([last_change]).collect()
    }

    /// True if this release has the recorded `index`. A program that declares no index shows that by using it on this
    /// node. That the same executable has recorded it shows nothing, since a name may come from the settings.
    fn is_in_release(&self, index: &Index) -> bool {
        if self.declared.is_empty() {
            self.used.lock().contains(index)
        } else {
            self.declared.contains(index)
        }
    }

    /// The declared indexes whose first use would be refused.
    pub(crate) fn refusals(&self) -> Vec<Refusal> {
        self.declared.iter().filter_map(|index| self.check_declarations(index).err()).collect()
    }

    /// Refuses an index that has no record yet and may be the result of a rename.
    ///
    /// It may be one if the journal has an index of the same sort that this release [may lack](Self::is_in_release):
    /// both are unique, or both are blind. It may also be one if the program declares only other indexes, such as the
    /// former name.
    fn check_declarations(&self, index: &Index) -> Result<(), Refusal> {
        let recorded = self.recorded.lock();
        if recorded.contains_key(index) {
            return Ok(());
        }
        if !self.declared.is_empty() && !self.declared.contains(index) {
            return Err(Refusal {
                name: index.name.clone(),
                problem: format!("the index `{index}` is not declared"),
                remedy: format!("use a declared one, or add `.index({index})` to the builder"),
            });
        }

        let mut same_sort = recorded.keys().filter(|other| other.is_unique() == index.is_unique());
        let Some(former) = same_sort.find(|other| !self.is_in_release(other)) else {
            return Ok(());
        };
        Err(Refusal {
            name: index.name.clone(),
            problem: format!(
                "the index `{index}` is new, and the journal's `{former}` is not declared"
            ),
            remedy: format!(
                "if they are one index, restore the former. Otherwise declare both: add `.index({former})` to the \
                 builder, also if it is no longer used, and `.index({index})`"
            ),
        })
    }

    /// Reads the records of all indexes from the journal into `recorded`.
    async fn read_records(&self) -> Result<(), Fault> {
        let journal = &self.node.journal;
        // Skip a `Journal` that cannot read ranges of records. Such an implementation has no clock either, so it
        // returns `None` from `time_ms`.
        if journal.time_ms().is_none() {
            return Ok(());
        }

        let mut next_page = Some(PREFIX.to_owned());
        while let Some(from) = next_page {
            let page = journal.records(PREFIX, &from, PAGE_RECORDS).await?;
            let found = page.records.iter().filter_map(|(key, record)| {
                let index = Index::of_key(key)?;
                Some((index, record.value.clone()))
            });
            self.recorded.lock().extend(found);
            next_page = page.next;
        }
        Ok(())
    }
}

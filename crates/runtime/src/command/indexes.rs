//! Owns the names of the unique and blind indexes. Declarations and uses go in; records, a finding and a fault come out.
//!
//! Under another name an index is empty, so a rename would free all values or hide all people. The journal therefore
//! has a record for each index that was used, and the node compares these with the declarations of the program.
//! Values with another number of parts would do the same, so the record has that number.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Condition, Fault, IndexName, StreamName};
use catga_engine::RecordWrite;
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::command::indexes";

/// A record has the key `catga.index/KIND/NAME`, and two bytes: the number of parts of the values, and a zero. Some
/// earlier builds write a 1 there, and then refuse values of another form. Others write an empty value.
const PREFIX: &str = "catga.index/";

/// Written with each such record, so that two releases cannot record a name and its successor at once.
const LAST_CHANGE: &str = "catga.index/changed";

/// The kind of a unique index. That of a blind one is the number of its digits.
const UNIQUE: &str = "unique";

const PAGE: usize = 256;

/// An index, as its record names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Index {
    kind: String,
    name: String,
}

impl Index {
    fn is_unique(&self) -> bool {
        self.kind == UNIQUE
    }

    fn key(&self) -> StreamName {
        StreamName::from_stored(format!("{PREFIX}{}/{}", self.kind, self.name))
    }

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

/// Writes the expression that a program would declare.
impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name } = self;
        match self.is_unique() {
            true => write!(f, "Unique::new({name:?})"),
            false => write!(f, "BlindIndex::new({name:?}).digits({kind})"),
        }
    }
}

/// The indexes that the program declares, and those that the journal has.
#[derive(Debug)]
pub(crate) struct Indexes {
    node: Arc<NodeContext>,
    declared: VecSet<Index>,
    /// Those whose values may have any number of parts.
    mixed: VecSet<Index>,
    /// As read at the start, and at each use of an index that was not among them.
    recorded: Mutex<VecMap<Index, Bytes>>,
    /// Those that the program has tried to use without a declaration. The text of a fault may be withheld from the log.
    used_undeclared: Mutex<VecSet<Index>>,
    /// Those that have a record and have passed the check, which then cannot fail again.
    admitted: Mutex<Vec<IndexName>>,
}

impl Indexes {
    pub(super) async fn open(
        node: Arc<NodeContext>,
        declared: &[IndexName],
    ) -> Result<Self, Fault> {
        let mixed = declared.iter().filter(|it| it.parts().is_none());
        let mixed = mixed.copied().map(Index::from).collect();
        let declared = declared.iter().copied().map(Index::from).collect();
        let (recorded, used_undeclared, admitted) = Default::default();
        let indexes = Self { node, declared, mixed, recorded, used_undeclared, admitted };
        indexes.read_records().await?;
        indexes
            .findings()
            .iter()
            .for_each(|finding| tracing::error!(target: LOG_TARGET, "{finding}"));
        Ok(indexes)
    }

    /// Checks that `name` may be used. If it has no record, returns the condition under which an effect may write one.
    ///
    /// # Errors
    /// When `name` is undeclared or may be renamed, or the records cannot be read.
    pub(super) async fn admit(&self, name: IndexName) -> Result<Option<Condition>, Fault> {
        if self.admitted.lock().contains(&name) {
            return Ok(None);
        }
        let index = Index::from(name);
        let key = StreamName::from_stored(LAST_CHANGE);
        let mut offset = None;
        // A recorded number of parts never changes, so a value of a second form only renews the finding.
        let is_form_unknown = self.recorded.lock().get(&index).is_none_or(Bytes::is_empty);
        if is_form_unknown {
            // Read first, so that the condition fails if the list misses a record.
            offset = self.node.journal.record(&key).await?.map(|record| record.offset);
            self.read_records().await?;
        }
        if !self.declared.contains(&index) {
            self.used_undeclared.lock().insert(index.clone());
        }
        // Programs of older builds declare none, and must keep working.
        if !self.declared.is_empty() {
            self.check(&index)?;
        }
        let form = self.recorded.lock().get(&index).cloned().unwrap_or_default();
        let [parts, ..] = form[..] else {
            return Ok(Some(Condition::RecordAt { key, offset }));
        };
        if name.parts() == Some(parts) || self.mixed.contains(&index) {
            self.admitted.lock().push(name);
            return Ok(None);
        }
        let message = format!(
            "the number of parts of the values of `{index}` is {parts}, and a value with another number matches none \
             of them. Restore their form, or use a new index. If both forms are meant, add `.mixed_index({index})` \
             to the builder"
        );
        self.node
            .findings
            .warn(FindingCode::IndexMixed.finding(&message).with("index", &index.name));
        Ok(None)
    }

    /// The records for the effect that first uses `indexes`.
    #[cold]
    pub(crate) fn records_for(indexes: &[IndexName]) -> Vec<RecordWrite> {
        let records = indexes.iter().map(|name| {
            let index = Index::from(*name);
            (index.key(), Bytes::from(vec![name.parts().unwrap_or_default(), 0]))
        });
        let records = records.chain([(StreamName::from_stored(LAST_CHANGE), Bytes::new())]);
        records.map(|(key, value)| RecordWrite { key, value: Some(value) }).collect()
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let finding = |index: &Index| {
            let message = format!(
                "the index `{index}` has been used, and this node does not declare it. If it was changed, restore \
                 it: a changed index is empty. Otherwise add `.index({index})` to the builder, also if it is no \
                 longer used"
            );
            FindingCode::IndexUndeclared
                .finding(message)
                .with("index", &index.name)
                .with("kind", &index.kind)
        };
        let mut known = self.used_undeclared.lock().clone();
        known.extend(self.recorded.lock().keys().cloned());
        known.difference(&self.declared).map(finding).collect()
    }

    /// Refuses an index that is not declared, and a new one while a recorded one of its sort is not declared.
    fn check(&self, index: &Index) -> Result<(), Fault> {
        if !self.declared.contains(index) {
            return Err(Fault::internal(format!(
                "the index `{index}` is not declared. Use a declared one, or add `.index({index})` to the builder"
            )));
        }
        let recorded = self.recorded.lock();
        let mut undeclared = recorded.keys().filter(|it| !self.declared.contains(it));
        match undeclared.find(|it| it.is_unique() == index.is_unique()) {
            Some(former) if !recorded.contains_key(index) => Err(Fault::internal(format!(
                "the index `{index}` is new, and the journal's `{former}` is not declared. If they are one index, \
                 restore the former. Otherwise add `.index({former})` to the builder"
            ))),
            _ => Ok(()),
        }
    }

    async fn read_records(&self) -> Result<(), Fault> {
        let journal = &self.node.journal;
        // A journal without journal time reads no ranges of records.
        let mut next = journal.time_ms().map(|_| PREFIX.to_owned());
        while let Some(from) = next {
            let page = journal.records(PREFIX, &from, PAGE).await?;
            let found = page
                .records
                .iter()
                .filter_map(|(key, it)| Some((Index::of_key(key)?, it.value.clone())));
            self.recorded.lock().extend(found);
            next = page.next;
        }
        Ok(())
    }
}

use bytes::Bytes;

use crate::LogIndex;
use crate::storage::index::TableName;
use crate::storage::numbers;

/// A checkpoint: the engine without its heads, and the list of the files with the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) incarnation: u64,
    /// The last log entry in the state.
    pub(crate) index: LogIndex,
    /// The engine without its heads.
    pub(crate) engine: Bytes,
    pub(super) archive: Bytes,
    pub(super) tables: Vec<TableName>,
}

impl Checkpoint {
    /// Numbers are 64-bit little-endian: incarnation; term and index of the last entry; the tables
    /// of the index and the manifest of the archive, each after its length; the engine.
    pub(super) fn encode(&self) -> Bytes {
        let LogIndex { term, index } = self.index;
        let mut head = vec![self.incarnation, term, index, self.tables.len() as u64];
        self.tables.iter().for_each(|table| head.push(table.0));
        head.push(self.archive.len() as u64);
        [&numbers::encode(&head)[..], &self.archive, &self.engine].concat().into()
    }

    /// The position of the engine, which is encoded last.
    pub(super) fn engine_offset(tables: usize, archive: usize) -> usize {
        let numbers = 5 + tables;
        numbers * 8 + archive
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let [incarnation, term, index, count] = numbers::take(&mut bytes)?;
        let mut tables = Vec::new();
        for _ in 0..count {
            let [name] = numbers::take(&mut bytes)?;
            tables.push(TableName(name));
        }
        let [length] = numbers::take(&mut bytes)?;
        let length = usize::try_from(length).ok().filter(|length| *length <= bytes.len())?;
        let archive = bytes.split_to(length);
        Some(Self { incarnation, index: LogIndex { term, index }, engine: bytes, archive, tables })
    }
}

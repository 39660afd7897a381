//! The genesis record of a tape, and the pointer, which contains a copy of it.

use bytes::{BufMut, Bytes};
use catga_engine::Limits;
use catga_journal::LogIndex;
use prost::Message;

use super::record::{FORMAT, Header, Record, RecordError, RecordKind};

/// The settings that all nodes of one incarnation share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Genesis {
    pub(crate) application: String,
    pub(crate) incarnation: u64,
    pub(crate) limits: Limits,
    /// The size of a history segment.
    pub(crate) segment_bytes: u64,
    /// The last entry of the restored state with which the incarnation begins. Terms and indexes
    /// continue from there.
    pub(crate) origin: Option<LogIndex>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct GenesisMessage {
    #[prost(string, tag = "1")]
    application: String,
    #[prost(fixed64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    key_retention_ms: u64,
    #[prost(uint64, tag = "4")]
    kept_retention_ms: u64,
    #[prost(uint32, tag = "5")]
    kept: u32,
    #[prost(uint64, tag = "6")]
    segment_bytes: u64,
    #[prost(message, optional, tag = "7")]
    origin: Option<IndexMessage>,
}

/// A [`LogIndex`] in a message.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct IndexMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

impl From<LogIndex> for IndexMessage {
    fn from(LogIndex { term, index }: LogIndex) -> Self {
        Self { term, index }
    }
}

impl From<IndexMessage> for LogIndex {
    fn from(IndexMessage { term, index }: IndexMessage) -> Self {
        Self { term, index }
    }
}

impl Genesis {
    /// The record at place 1. Every node builds the same bytes.
    pub(crate) fn record(&self) -> Record {
        let message = GenesisMessage {
            application: self.application.clone(),
            incarnation: self.incarnation,
            key_retention_ms: self.limits.key_retention_ms,
            kept_retention_ms: self.limits.kept_retention_ms,
            kept: u32::try_from(self.limits.kept).unwrap_or(u32::MAX),
            segment_bytes: self.segment_bytes,
            origin: self.origin.map(Into::into),
        };
        Record::new(Header::unchained(RecordKind::Genesis, 1), &message.encode_to_vec())
    }

    /// The index of the record at `place`.
    pub(crate) fn index(&self, term: u64, place: u64) -> LogIndex {
        LogIndex { term, index: self.origin.unwrap_or_default().index + place }
    }

    /// The place of the entry at `index`; 0 for the origin.
    pub(crate) fn place(&self, index: Option<LogIndex>) -> u64 {
        index.unwrap_or_default().index.saturating_sub(self.origin.unwrap_or_default().index)
    }
}

/// The value of a store's pointer: a flag, then the genesis record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PointerValue {
    pub(crate) genesis: Genesis,
    /// True once the tape has its genesis record. From then on, a missing tape is a loss.
    pub(crate) has_tape: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PointerError {
    #[error("it is corrupt, or not a journal of catga; choose another name for the application")]
    Foreign,
    #[error(
        "it was written by a newer catga (format {0}, this build reads {FORMAT}); nothing was \
         changed; start a newer build"
    )]
    NewerFormat(u8),
}

impl PointerValue {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![u8::from(self.has_tape)];
        bytes.put_slice(&self.genesis.record().bytes);
        bytes.into()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, PointerError> {
        let Some(flag @ (0 | 1)) = bytes.first() else { return Err(PointerError::Foreign) };
        let record = match Record::decode(bytes.slice(1..)) {
            Ok(record) if record.kind() == Some(RecordKind::Genesis) => record,
            Err(RecordError::NewerFormat(format)) => return Err(PointerError::NewerFormat(format)),
            _ => return Err(PointerError::Foreign),
        };
        let message = GenesisMessage::decode(record.body()).map_err(|_| PointerError::Foreign)?;
        let genesis = Genesis {
            application: message.application,
            incarnation: message.incarnation,
            limits: Limits {
                key_retention_ms: message.key_retention_ms,
                kept_retention_ms: message.kept_retention_ms,
                kept: message.kept as usize,
            },
            segment_bytes: message.segment_bytes,
            origin: message.origin.map(Into::into),
        };
        Ok(Self { genesis, has_tape: *flag == 1 })
    }
}

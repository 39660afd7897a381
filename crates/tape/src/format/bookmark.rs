use bytes::Bytes;
use catga_journal::LogIndex;
use catga_vocabulary::NodeName;
use prost::Message;

use super::genesis::{Genesis, IndexMessage};
use super::record::Point;
use crate::chain::Cursor;
use crate::{Address, InstanceId};

/// The point at which a node resumes reading, given its state up to an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bookmark {
    /// The last entry at or before the cursor.
    pub(crate) applied: Option<LogIndex>,
    /// Never between the parts of an entry.
    pub(crate) cursor: Cursor,
    /// The records from here to the cursor are compared with the tape first.
    pub(crate) compare_from: Point,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BookmarkMessage {
    #[prost(message, optional, tag = "1")]
    applied: Option<IndexMessage>,
    #[prost(uint64, tag = "2")]
    place: u64,
    #[prost(fixed64, tag = "3")]
    hash: u64,
    #[prost(fixed64, tag = "4")]
    last_counted: u64,
    #[prost(uint64, tag = "5")]
    term: u64,
    #[prost(string, optional, tag = "6")]
    leader: Option<String>,
    #[prost(fixed64, tag = "7")]
    leader_instance: u64,
    #[prost(uint64, tag = "8")]
    compare_place: u64,
    #[prost(fixed64, tag = "9")]
    compare_hash: u64,
}

impl Bookmark {
    /// The bookmark before the first record.
    pub(crate) fn start_of(genesis: &Genesis) -> Self {
        let cursor = Cursor { term: genesis.origin.unwrap_or_default().term, ..Cursor::default() };
        Self { applied: genesis.origin, cursor, compare_from: Point::default() }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let Cursor { at, last_counted, term, leader } = &self.cursor;
        let message = BookmarkMessage {
            applied: self.applied.map(Into::into),
            place: at.place,
            hash: at.hash,
            last_counted: *last_counted,
            term: *term,
            leader: leader.as_ref().map(|leader| leader.name.to_string()),
            leader_instance: leader.as_ref().map_or(0, |leader| leader.life.0),
            compare_place: self.compare_from.place,
            compare_hash: self.compare_from.hash,
        };
        message.encode_to_vec().into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Option<Self> {
        let message = BookmarkMessage::decode(bytes).ok()?;
        let instance = InstanceId(message.leader_instance);
        let cursor = Cursor {
            at: Point { place: message.place, hash: message.hash },
            last_counted: message.last_counted,
            term: message.term,
            leader: message
                .leader
                .map(|name| Address { name: NodeName::new(name), life: instance }),
        };
        let compare_from = Point { place: message.compare_place, hash: message.compare_hash };
        let applied = message.applied.map(Into::into);
        (compare_from.place <= cursor.at.place).then_some(Self { applied, cursor, compare_from })
    }
}

//! What the journal of an importer remembers about one import.

use catga_core::{Fault, FaultCode, Offset, StreamName};
use prost::Message;

use super::Link;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::jobs::agenda::Agenda;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ImportRecord {
    /// Makes the keys of jobs impossible to guess. It never changes.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) secret: Vec<u8>,
    /// The incarnation of the callee that jobs and reads are meant for; none until it has answered once.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) incarnation: Option<u64>,
    /// The names of each event type that any release has copied, separated by blanks.
    #[prost(string, repeated, tag = "3")]
    pub(crate) events: Vec<String>,
    /// An operator has accepted that the copy lacks the forgotten events up to this offset of the source.
    #[prost(uint64, tag = "4")]
    pub(crate) missed_upto: u64,
    /// True if any release repeats the erasures of the source.
    #[prost(bool, tag = "5")]
    pub(crate) has_erasures: bool,
}

impl ImportRecord {
    pub(crate) fn key(link: &Link) -> StreamName {
        StreamName::from_stored(["catga.agenda/import/", &link.application].concat())
    }

    /// Reads the record and the offset of its last write. Creates it if it is missing.
    pub(crate) async fn of(link: &Link, commands: &Commands) -> Result<(Offset, Self), Fault> {
        loop {
            if let Some(found) = read(&*commands.node.journal, &Self::key(link)).await? {
                return Ok(found);
            }
            let secret = (0..4).flat_map(|_| commands.node.host.random().to_le_bytes()).collect();
            Self { secret, ..Self::default() }.replace(link, None, commands).await?;
        }
    }

    /// As [`of`](Self::of), once the record has an incarnation. It asks the callee for the first one.
    pub(crate) async fn bound(link: &Link, agenda: &Agenda) -> Result<(Offset, Self), Fault> {
        loop {
            let (offset, mut record) = Self::of(link, &agenda.commands).await?;
            if record.incarnation.is_some() {
                return Ok((offset, record));
            }
            record.incarnation = Some(link.describe(agenda).await?.position.incarnation);
            record.replace(link, Some(offset), &agenda.commands).await?;
        }
    }

    /// Writes the record, on condition that it was last written at `offset`.
    pub(crate) fn writes(&self, link: &Link, offset: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        writes.require(Self::key(link), offset);
        writes.put(Self::key(link), encode(self));
        writes
    }

    /// Commits the [`writes`](Self::writes), or waits until this node has the write that came first.
    pub(crate) async fn replace(
        &self,
        link: &Link,
        offset: Option<Offset>,
        commands: &Commands,
    ) -> Result<(), Fault> {
        match commands.request_writes(self.writes(link, offset)).await {
            Err(fault) if fault.code() != FaultCode::Contention => Err(fault),
            _ => commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop),
        }
    }
}

//! What the journal of an importer remembers about one import.

use catga_core::{Fault, FaultCode, Offset, StreamName};
use catga_journal::Journal;
use prost::Message;

use super::Link;
use super::description::Description;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::listing::{RecordScan, ScannedRecord};
use crate::read::subscription::Lineage;

const PREFIX: &str = "catga.agenda/import/";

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
    /// The offset up to which this journal and the callee's are the same one. The copy begins after it.
    #[prost(uint64, tag = "6")]
    pub(crate) begins_after: u64,
    /// Set if the callee was a module of this application.
    #[prost(message, optional, tag = "7")]
    pub(crate) hand_over: Option<HandOverRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct HandOverRecord {
    /// The position at which the jobs of the module were marked.
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) marked_at: u64,
    /// The commands that stay in this application.
    #[prost(string, repeated, tag = "3")]
    pub(crate) commands_left: Vec<String>,
    /// The number of the backup, once it is made. The marked jobs are ended then.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) backup: Option<u64>,
    /// The commands that this application imports from the new one.
    #[prost(string, repeated, tag = "5")]
    pub(crate) commands_moved: Vec<String>,
}

impl ImportRecord {
    pub(crate) fn key(link: &Link) -> StreamName {
        Self::key_of(&link.application)
    }

    fn key_of(application: &str) -> StreamName {
        StreamName::from_stored([PREFIX, application].concat())
    }

    /// True if no job can have been sent to `application`, since each needs its incarnation.
    pub(crate) async fn has_never_answered(
        journal: &dyn Journal,
        application: &str,
    ) -> Result<bool, Fault> {
        let record = read::<Self>(journal, &Self::key_of(application)).await?;
        Ok(record.is_none_or(|(_, it)| it.incarnation.is_none()))
    }

    /// The application, the offset and the record of each import that any release has had.
    pub(crate) async fn all(journal: &dyn Journal) -> Result<Vec<(String, Offset, Self)>, Fault> {
        let (mut scan, mut all) = (RecordScan::new(journal, PREFIX, ""), Vec::new());
        while let Some(ScannedRecord { name, offset, record }) = scan.next().await? {
            all.push((name, offset, record));
        }
        Ok(all)
    }

    pub(crate) fn removal(application: &str, offset: Offset) -> Writes {
        let (mut writes, key) = (Writes::default(), Self::key_of(application));
        writes.require(key.clone(), Some(offset));
        writes.delete(key);
        writes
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
            let (callee, journal) = (link.describe(agenda).await?, &*agenda.commands.node.journal);
            record.check_origin(link, &callee, journal.incarnation())?;
            let restores = Lineage::read(journal).await?.restores();
            if let Some(backup) =
                restores.iter().find(|it| it.incarnation == callee.position.incarnation)
            {
                record.begins_after = backup.offset.0;
            }
            if record.begins_after == 0 {
                // Before any job, so that a hand-over stays possible.
                link.check_first_copy(journal).await?;
            }
            record.incarnation = Some(callee.position.incarnation);
            record.replace(link, Some(offset), &agenda.commands).await?;
        }
    }

    /// Fails if a job could run on both sides or on none, since the callee has another backup than that of the hand-over.
    fn check_origin(&self, link: &Link, callee: &Description, own: u64) -> Result<(), Fault> {
        let backup_of =
            |incarnation| callee.restored_from.iter().find(|it| it.incarnation == incarnation);
        let why = match &self.hand_over {
            None if backup_of(own).is_some() => {
                "was restored from a backup of this application; use `imports hand-over`"
            }
            Some(it)
                if backup_of(it.incarnation)
                    .is_none_or(|backup| backup.offset.0 <= it.marked_at) =>
            {
                "was not restored from the backup that `imports hand-over` has made"
            }
            _ => return Ok(()),
        };
        Err(Fault::new(FaultCode::DependencyUnavailable, format!("`{}` {why}", link.application)))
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

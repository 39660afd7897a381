//! What the journal of an importer remembers about one import.

use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset, Outcome, Position, StreamName};
use catga_journal::{Journal, Survives};
use prost::Message;

use super::{Calls, Link, check_resumed, origin};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/import/";

/// The pause of a direct command that waits for the first answer of its callee.
const BIND_PAUSE: Duration = Duration::from_millis(100);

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
    /// The number of the backup, once it is made. The marked jobs are ended then. Zero if the hand-over was interrupted,
    /// and the new application has its backup.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) backup: Option<u64>,
    /// The commands that this application imports from the new one.
    #[prost(string, repeated, tag = "5")]
    pub(crate) commands_moved: Vec<String>,
}

impl HandOverRecord {
    pub(super) fn position(&self) -> Position {
        Position { incarnation: self.incarnation, partition: 0, offset: Offset(self.marked_at) }
    }
}

impl ImportRecord {
    /// The record of `application`, or an empty one.
    pub(crate) async fn read(journal: &dyn Journal, application: &str) -> Result<Self, Fault> {
        Ok(read(journal, &Self::key(application)).await?.unwrap_or_default().1)
    }

    pub(crate) fn key(application: &str) -> StreamName {
        StreamName::from_stored([PREFIX, application].concat())
    }

    /// True if no job can have been sent to `application`, since each needs its incarnation.
    pub(crate) async fn has_never_answered(
        journal: &dyn Journal,
        application: &str,
    ) -> Result<bool, Fault> {
        Ok(Self::read(journal, application).await?.incarnation.is_none())
    }

    /// The application, the offset and the record of each import that any release has had.
    pub(crate) async fn all(journal: &dyn Journal) -> Result<Vec<(String, Offset, Self)>, Fault> {
        // The journal of another backend may have no scheduler, and then lists no records.
        if journal.time_ms().is_none() {
            return Ok(Vec::new());
        }
        let mut scan = RecordScan::new(journal, PREFIX, "");
        let mut all = Vec::new();
        while let Some(ScannedRecord { name, offset, record }) = scan.next().await? {
            all.push((name, offset, record));
        }
        Ok(all)
    }

    pub(crate) fn removal(application: &str, offset: Offset) -> Writes {
        let mut writes = Writes::default();
        let key = Self::key(application);
        writes.require(key.clone(), Some(offset));
        writes.delete(key);
        writes
    }

    /// Reads the record and the offset of its last write. Creates it if it is missing.
    pub(crate) async fn of(link: &Link, commands: &Commands) -> Result<(Offset, Self), Fault> {
        loop {
            if let Some(found) =
                read(&*commands.node.journal, &Self::key(&link.application)).await?
            {
                return Ok(found);
            }
            let secret = (0..4).flat_map(|_| commands.node.host.random().to_le_bytes()).collect();
            Self { secret, ..Self::default() }.replace(link, None, commands).await?;
        }
    }

    /// As [`of`](Self::of), once the record has an incarnation. It asks the callee for the first one.
    pub(crate) async fn bound(link: &Link, calls: &Calls) -> Result<(Offset, Self), Fault> {
        loop {
            let (offset, mut record) = Self::of(link, &calls.commands).await?;
            if record.incarnation.is_some() {
                return Ok((offset, record));
            }
            let callee = link.describe(calls).await?;
            let mut writes = Writes::default();
            for (application, offset, former) in Self::of_former_imports(calls).await? {
                // The hand-over has named the application wrongly.
                if let (None, Some(it)) = (&record.hand_over, former.awaited_hand_over())
                    && origin::has_backup_after(&callee.restored_from, it.position())
                {
                    record.hand_over = Some(it.clone());
                    writes = Self::removal(&application, offset);
                }
            }
            let common = origin::check((calls, link), record.hand_over.as_ref(), &callee).await?;
            (record.begins_after, record.incarnation) =
                (common.0, Some(callee.position.incarnation));
            record.hand_over.iter_mut().for_each(|it| _ = it.backup.get_or_insert(0));
            writes.append(record.writes(link, Some(offset)));
            commit(writes, &calls.commands).await?;
        }
    }

    /// The incarnation of the callee for a direct command; none if this journal is in memory. It repeats
    /// [`bound`](Self::bound) for up to `within`.
    pub(crate) async fn known_incarnation(
        link: &Link,
        calls: &Calls,
        within: Duration,
    ) -> Result<Option<u64>, Fault> {
        let node = &calls.node;
        if node.journal.guarantees().survives == Survives::Nothing
            || node.journal.time_ms().is_none()
        {
            return Ok(None);
        }
        check_resumed(&calls.scheduler).await?;
        if let known @ Some(_) = Self::read(&*node.journal, &link.application).await?.incarnation {
            return Ok(known);
        }
        let until = node.host.now().saturating_add(within);
        let mut refusal = None;
        let bound = async {
            loop {
                let binding = link.binding.acquire().await;
                match Self::bound(link, calls).await {
                    Ok((_, record)) => return Ok(record.incarnation),
                    Err(fault) if fault.is_retryable() => refusal = Some(fault),
                    Err(fault) => return Err(fault),
                }
                drop(binding);
                node.host.sleep(BIND_PAUSE).await;
            }
        };
        let bound = node.deadlines.by(until, bound).await;
        let bound =
            bound.unwrap_or_else(|_| Err(refusal.unwrap_or_else(|| link.unanswered(None, false))));
        bound.map_err(|fault| fault.with_outcome(Outcome::NotExecuted))
    }

    /// As [`all`](Self::all), without the imports of this release.
    pub(crate) async fn of_former_imports(
        calls: &Calls,
    ) -> Result<Vec<(String, Offset, Self)>, Fault> {
        let mut all = Self::all(calls.journal()).await?;
        all.retain(|(application, ..)| calls.links.get(application).is_err());
        Ok(all)
    }

    /// Identifies the copy to its source, without revealing the secret.
    pub(crate) fn copy_id(&self) -> u64 {
        catga_core::payload_hash(&self.secret)
    }

    /// The hand-over, from its backup until the new application has answered.
    pub(crate) fn awaited_hand_over(&self) -> Option<&HandOverRecord> {
        self.hand_over.as_ref().filter(|it| it.backup.is_some() && self.incarnation.is_none())
    }

    /// Writes the record, on condition that it was last written at `offset`.
    pub(crate) fn writes(&self, link: &Link, offset: Option<Offset>) -> Writes {
        self.writes_of(&link.application, offset)
    }

    /// The same for an import that this release may lack.
    pub(crate) fn writes_of(&self, application: &str, offset: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        let key = Self::key(application);
        writes.require(key.clone(), offset);
        writes.put(key, encode(self));
        writes
    }

    /// Commits the [`writes`](Self::writes), or waits until this node has the write that came first.
    pub(crate) async fn replace(
        &self,
        link: &Link,
        offset: Option<Offset>,
        commands: &Commands,
    ) -> Result<(), Fault> {
        commit(self.writes(link, offset), commands).await
    }
}

async fn commit(writes: Writes, commands: &Commands) -> Result<(), Fault> {
    match commands.request_writes(writes).await {
        Err(fault) if fault.code() != FaultCode::Contention => Err(fault),
        _ => commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop),
    }
}

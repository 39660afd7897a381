//! The record `catga.agenda/import/APPLICATION`, in which the journal of a caller remembers one callee.
//!
//! The record has the secret from which the keys of jobs derive. After the callee's first answer it also has the
//! callee's incarnation, and is then called bound. From then on, jobs go only to that journal or to a restore of it.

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

/// The pause between two attempts of a direct command to bind the record.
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
    /// The callee has forgotten events up to this offset before they were copied, and an operator has accepted that.
    #[prost(uint64, tag = "4")]
    pub(crate) missed_upto: u64,
    /// True if any release has copied the callee's erasures of people.
    #[prost(bool, tag = "5")]
    pub(crate) has_erasures: bool,
    /// After the move of a module, the offset up to which both journals have the same history. The copy of events
    /// begins after this offset.
    #[prost(uint64, tag = "6")]
    pub(crate) begins_after: u64,
    /// Set if the callee was a module of this application.
    #[prost(message, optional, tag = "7")]
    pub(crate) hand_over: Option<HandOverRecord>,
}

/// The move of a module from this application into the callee, which `imports hand-over` has begun.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HandOverRecord {
    /// With `marked_at`, the position at which the open jobs of the module were marked as moving.
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) marked_at: u64,
    /// The commands that stay in this application.
    #[prost(string, repeated, tag = "3")]
    pub(crate) commands_left: Vec<String>,
    /// The number of the backup for the new application, once it is made. The marked jobs are then ended here. Zero if
    /// the move was interrupted before it recorded the number, and the new application has shown that it has the backup.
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
        let (_, record) = read(journal, &Self::key(application)).await?.unwrap_or_default();
        Ok(record)
    }

    pub(crate) fn key(application: &str) -> StreamName {
        StreamName::from_stored([PREFIX, application].concat())
    }

    /// True if the record of `application` is not bound. No job has been sent to it then.
    pub(crate) async fn has_never_answered(
        journal: &dyn Journal,
        application: &str,
    ) -> Result<bool, Fault> {
        Ok(Self::read(journal, application).await?.incarnation.is_none())
    }

    /// The record of each import that any release has had, under the name of the imported application.
    pub(crate) async fn all(journal: &dyn Journal) -> Result<Vec<ScannedRecord<Self>>, Fault> {
        // A journal that a program has implemented itself may have no clock for jobs. Such a journal lists no records.
        if journal.time_ms().is_none() {
            return Ok(Vec::new());
        }
        let mut scan = RecordScan::new(journal, PREFIX, "");
        let mut all = Vec::new();
        while let Some(import) = scan.next().await? {
            all.push(import);
        }
        Ok(all)
    }

    /// Deletes the record of `application`, on condition that it was last written at `offset`.
    pub(crate) fn removal(application: &str, offset: Offset) -> Writes {
        let mut writes = Writes::default();
        let key = Self::key(application);
        writes.require(key.clone(), Some(offset));
        writes.delete(key);
        writes
    }

    /// Reads the offset of the last write, and the record. Creates the record with a new secret if it is missing.
    pub(crate) async fn of(link: &Link, commands: &Commands) -> Result<(Offset, Self), Fault> {
        loop {
            if let Some(found) =
                read(&*commands.node.journal, &Self::key(&link.application)).await?
            {
                return Ok(found);
            }
            // If another node creates the record first, the next round reads the secret of that node.
            let secret = (0..4).flat_map(|_| commands.node.host.random().to_le_bytes()).collect();
            Self { secret, ..Self::default() }.replace(link, None, commands).await?;
        }
    }

    /// As [`of`](Self::of), and binds the record if it is not bound yet. That needs an answer of the callee, and fails if
    /// the two journals do not [fit together](origin::check).
    pub(crate) async fn bound(link: &Link, calls: &Calls) -> Result<(Offset, Self), Fault> {
        loop {
            let (offset, mut record) = Self::of(link, &calls.commands).await?;
            if record.incarnation.is_some() {
                return Ok((offset, record));
            }

            let callee = link.describe(calls).await?;
            let mut writes = Writes::default();
            for ScannedRecord { name: application, offset, record: former } in
                Self::of_former_imports(calls).await?
            {
                // The operator has given the move another name than this release gives the import. The callee has the
                // backup of that move, so this record takes the move over.
                if record.hand_over.is_none()
                    && let Some(hand_over) = former.awaited_hand_over()
                    && origin::has_backup_after(&callee.restored_from, hand_over.position())
                {
                    record.hand_over = Some(hand_over.clone());
                    writes = Self::removal(&application, offset);
                }
            }

            let common = origin::check(calls, link, record.hand_over.as_ref(), &callee).await?;
            record.begins_after = common.0;
            record.incarnation = Some(callee.position.incarnation);
            if let Some(hand_over) = &mut record.hand_over {
                hand_over.backup.get_or_insert(0);
            }
            writes.append(record.writes(link, Some(offset)));
            commit(writes, &calls.commands).await?;
        }
    }

    /// The incarnation of the callee, which a direct command names in its request. None if this journal is in memory,
    /// and so remembers no callee. An unbound record is bound first, which may take up to `within`.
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
        let bound = match node.deadlines.by(until, bound).await {
            Ok(bound) => bound,
            Err(_) => Err(refusal.unwrap_or_else(|| link.unanswered(None, false))),
        };
        // The command itself has not been sent.
        bound.map_err(|fault| fault.with_outcome(Outcome::NotExecuted))
    }

    /// As [`all`](Self::all), without the imports of this release.
    pub(crate) async fn of_former_imports(
        calls: &Calls,
    ) -> Result<Vec<ScannedRecord<Self>>, Fault> {
        let mut all = Self::all(calls.journal()).await?;
        all.retain(|import| calls.links.get(&import.name).is_err());
        Ok(all)
    }

    /// The id by which the callee recognizes this application's copy of its events. It does not reveal the secret.
    pub(crate) fn copy_id(&self) -> u64 {
        catga_core::payload_hash(&self.secret)
    }

    /// The move of a module whose backup is made, while the new application has not answered yet.
    pub(crate) fn awaited_hand_over(&self) -> Option<&HandOverRecord> {
        let hand_over = self.hand_over.as_ref()?;
        let is_awaited = hand_over.backup.is_some() && self.incarnation.is_none();
        is_awaited.then_some(hand_over)
    }

    /// Writes the record, on condition that it was last written at `offset`.
    pub(crate) fn writes(&self, link: &Link, offset: Option<Offset>) -> Writes {
        self.writes_of(&link.application, offset)
    }

    /// As [`writes`](Self::writes), for an import that this release may lack.
    pub(crate) fn writes_of(&self, application: &str, offset: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        let key = Self::key(application);
        writes.require(key.clone(), offset);
        writes.put(key, encode(self));
        writes
    }

    /// Commits the [`writes`](Self::writes). It is no error if another write came first, so read the record again.
    pub(crate) async fn replace(
        &self,
        link: &Link,
        offset: Option<Offset>,
        commands: &Commands,
    ) -> Result<(), Fault> {
        commit(self.writes(link, offset), commands).await
    }
}

/// Commits `writes`, and waits until this node has applied them, or the write with which they have conflicted.
async fn commit(writes: Writes, commands: &Commands) -> Result<(), Fault> {
    match commands.request_writes(writes).await {
        Err(fault) if fault.code() != FaultCode::Contention => Err(fault),
        _ => commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop),
    }
}

//! The record `catga.agenda/import/APPLICATION`, in which the journal of a caller remembers one callee.
//!
//! The record holds the secret from which the idempotency keys of work items are derived. After the callee's first
//! answer, the record is *bound*: it also holds the incarnation of the callee's journal. From then on, items go only to
//! that journal or to a restore of it.
//!
//! The record also says which of the callee's events are copied, and whether the callee was once a module of this
//! application.

use std::time::Duration;

use catga_journal::{Journal, Survives};
use catga_vocabulary::{Fault, FaultCode, Offset, Outcome, Position, StreamName};
use prost::Message;

use super::{Calls, Link, check_resumed, origin};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/import/";

/// The pause between the attempts of a *direct* command (one whose answer the calling code awaits) to bind the record.
const BIND_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ImportRecord {
    /// Makes the keys of work items impossible to guess. It never changes once the callee has answered.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) secret: Vec<u8>,
    /// The incarnation of the callee that work items and reads are meant for; `None` until it has answered once.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) incarnation: Option<u64>,
    /// One entry for each event type that any release has copied from the callee: its names, separated by spaces.
    #[prost(string, repeated, tag = "3")]
    pub(crate) events: Vec<String>,
    /// An operator has accepted that the events up to this offset may be missing here, because the callee removed them
    /// before they were copied.
    #[prost(uint64, tag = "4")]
    pub(crate) missed_upto: u64,
    /// True if any release has copied the callee's erasures of people.
    #[prost(bool, tag = "5")]
    pub(crate) has_erasures: bool,
    /// After the move of a module, the offset up to which both journals have the same history. Only the callee's later
    /// events are copied.
    #[prost(uint64, tag = "6")]
    pub(crate) begins_after: u64,
    /// Set if the callee was a module of this application.
    #[prost(message, optional, tag = "7")]
    pub(crate) hand_over: Option<HandOverRecord>,
}

/// Describes the move of a module from this application into the callee. `imports hand-over` begins such a move.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HandOverRecord {
    /// This field and `marked_at` form the position at which the module's open work items were marked as moving.
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) marked_at: u64,
    /// The commands that stay in this application.
    #[prost(string, repeated, tag = "3")]
    pub(crate) commands_left: Vec<String>,
    /// The number of the backup from which the new application starts; `None` until that backup is made. Once it is
    /// made, the marked work items are ended in this journal.
    ///
    /// Zero means that the move was interrupted before it recorded the number, but that the new application turned out
    /// to be restored from the backup.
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

    /// True if the record of `application` is not bound yet, which implies that no work item has been sent to that
    /// application.
    pub(crate) async fn has_never_answered(
        journal: &dyn Journal,
        application: &str,
    ) -> Result<bool, Fault> {
        Ok(Self::read(journal, application).await?.incarnation.is_none())
    }

    /// The import records of all releases, past and present. Each is named after the imported application.
    pub(crate) async fn all(journal: &dyn Journal) -> Result<Vec<ScannedRecord<Self>>, Fault> {
        // A custom `Journal` may lack the clock that work items need. Such a journal cannot list records either.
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

    /// Returns the record and the offset at which it was last written. If it is missing, creates it with a new secret.
    pub(crate) async fn of(link: &Link, commands: &Commands) -> Result<(Offset, Self), Fault> {
        loop {
            if let Some(found) =
                read(&*commands.node.journal, &Self::key(&link.application)).await?
            {
                return Ok(found);
            }
            // If another node creates the record first, the next iteration reads that node's secret.
            let secret = (0..4).flat_map(|_| commands.node.host.random().to_le_bytes()).collect();
            Self { secret, ..Self::default() }.replace(link, None, commands).await?;
        }
    }

    /// As [`of`](Self::of), and binds the record if it is not bound yet. That needs an answer of the callee, and fails
    /// if the two journals do not [fit together](origin::check).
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
                // The operator may have given `imports hand-over` a name that differs from this import's. The move is
                // then in the record of that other name. Take the move over if the callee was restored from its backup.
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

    /// The callee's incarnation, which a direct command puts in its request so that the callee can check its journal.
    /// `None` if the caller's journal is in memory, and so remembers no callee. An unbound record is bound first, which
    /// may take up to `within`.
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

    /// The id under which the callee knows this application as a reader of its events. It is a hash, so it does not
    /// reveal the secret.
    pub(crate) fn copy_id(&self) -> u64 {
        catga_vocabulary::payload_hash(&self.secret)
    }

    /// The move of a module, if its backup has been made but the new application has not answered yet.
    pub(crate) fn awaited_hand_over(&self) -> Option<&HandOverRecord> {
        let hand_over = self.hand_over.as_ref()?;
        let is_awaited = hand_over.backup.is_some() && self.incarnation.is_none();
        is_awaited.then_some(hand_over)
    }

    /// Writes the record, on condition that it was last written at `offset`.
    pub(crate) fn writes(&self, link: &Link, offset: Option<Offset>) -> Writes {
        self.writes_of(&link.application, offset)
    }

    /// As [`writes`](Self::writes), but needs no `Link`, so it also works for an import that this release lacks.
    pub(crate) fn writes_of(&self, application: &str, offset: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        let key = Self::key(application);
        writes.require(key.clone(), offset);
        writes.put(key, encode(self));
        writes
    }

    /// Commits the [`writes`](Self::writes). This also returns `Ok` if another write came first, so the caller must
    /// read the record again.
    pub(crate) async fn replace(
        &self,
        link: &Link,
        offset: Option<Offset>,
        commands: &Commands,
    ) -> Result<(), Fault> {
        commit(self.writes(link, offset), commands).await
    }
}

/// Commits `writes` and waits until this node has applied them. After a conflict, waits for the winning write instead,
/// and returns `Ok` too.
async fn commit(writes: Writes, commands: &Commands) -> Result<(), Fault> {
    match commands.request_writes(writes).await {
        Err(fault) if fault.code() != FaultCode::Contention => Err(fault),
        _ => commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop),
    }
}

//! The loop of a single node: it writes entries, waits for their sync, applies and answers them.
//!
//! It runs on the thread of the log's writer. It stores what openraft stores for a cluster of one voter: the
//! membership as entry 0, and at each start a committed vote for a new term and a blank entry of that term.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::{Applier, Delivered, LogIndex, PendingSnapshot};
use catga_vocabulary::Fault;
use openraft::alias::{EntryOf, SnapshotMetaOf};
use openraft::storage::RaftLogStorage;
use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader, SnapshotMeta};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::raft::batch::log_index;
use crate::raft::errors::stopped;
use crate::raft::records::id_of;
use crate::{Entry, LogId, LogStorage, Membership, Node, NodeId, Store, TypeConfig, Vote};

/// The maximum number of requests per sync.
const REQUESTS_MAX: usize = 1024;

/// Why the log of a single node was not opened.
#[derive(Debug, thiserror::Error)]
pub enum SingleNodeError {
    /// The stored membership has another voter. Holds the number of voters.
    #[error("the log is that of a cluster of {0} voters")]
    OtherVoters(usize),
    /// The storage or the applier has failed.
    #[error(transparent)]
    Failed(#[from] Fault),
}

/// A state that is frozen for a snapshot.
pub(super) type FrozenState = (SnapshotMetaOf<TypeConfig>, PendingSnapshot);

pub(super) enum CommitterRequest {
    /// Answered once the entry is synced and applied.
    Append(Bytes, oneshot::Sender<LogIndex>),
    Freeze(oneshot::Sender<Result<FrozenState, Fault>>),
    /// Ends the loop after the requests that are queued. The sender is dropped then.
    Stop(oneshot::Sender<()>),
}

/// The status that the loop publishes to the callers of the log.
#[derive(Debug, Default)]
pub(super) struct CommitterStatus {
    applied: Mutex<Option<LogId>>,
    pub(super) failure: watch::Sender<Option<Fault>>,
}

impl CommitterStatus {
    pub(super) fn applied(&self) -> Option<LogId> {
        *self.applied.lock()
    }

    /// Records the first failure.
    pub(super) fn fail(&self, fault: Fault) {
        self.failure.send_modify(|failure| _ = failure.get_or_insert(fault));
    }
}

pub(super) struct Committer {
    me: NodeId,
    term: u64,
    store: Store<LogStorage>,
    applier: Box<dyn Applier>,
    /// The last entry of the log. Between two batches it is also applied.
    last: Option<LogId>,
    membership: Membership,
    status: Arc<CommitterStatus>,
}

impl Committer {
    pub(super) fn new(
        me: NodeId,
        store: Store<LogStorage>,
        applier: Box<dyn Applier>,
        status: Arc<CommitterStatus>,
    ) -> Self {
        Self { me, term: 0, store, applier, last: None, membership: Membership::default(), status }
    }

    /// Applies the stored log, and begins a new term, which it returns. Writes nothing if there are other voters.
    pub(super) async fn start(&mut self, node: Node) -> Result<u64, SingleNodeError> {
        self.load_snapshot().await?;
        self.replay().await?;
        let voters: BTreeSet<_> = self.membership.voter_ids().collect();
        if voters.iter().any(|voter| *voter != self.me) {
            return Err(SingleNodeError::OtherVoters(voters.len()));
        }
        if let Some(last) = self.last.filter(|last| self.store.log.last() < Some(*last)) {
            // As a follower, the node has installed a snapshot and crashed before it purged its log.
            self.store.log.purge(last).await.map_err(stopped)?;
        }
        if self.last.is_none() {
            self.initialize(node).await?;
        }
        self.begin_term().await?;
        Ok(self.term)
    }

    async fn load_snapshot(&mut self) -> Result<(), Fault> {
        let Some(stored) = self.store.snapshots.load().await.map_err(stopped)? else {
            return Ok(());
        };
        if stored.snapshot.upto > self.applier.applied() {
            self.applier.install(stored.snapshot).await?;
        }
        self.last = stored.meta.last_log_id;
        self.membership = stored.meta.last_membership;
        Ok(())
    }

    /// Applies the entries after the snapshot. Each is committed, since the only voter has it. If the membership
    /// turns out to have other voters, the applier is dropped before its state reaches a disk.
    async fn replay(&mut self) -> Result<(), Fault> {
        let end = self.store.log.last().next_index();
        while self.last.next_index() < end {
            let entries = self.store.log.limited_get_log_entries(self.last.next_index(), end).await;
            let held = self.applier.applied();
            let mut delivered = Vec::new();
            for EntryOf::<TypeConfig> { log_id, payload } in entries.map_err(stopped)? {
                let index = log_index(&log_id);
                match payload {
                    // A checkpoint of the applier may be newer than the snapshot.
                    EntryPayload::Normal(Entry(entry)) if Some(index) > held => {
                        delivered.push(Delivered { index, entry });
                    }
                    EntryPayload::Normal(_) | EntryPayload::Blank => {}
                    EntryPayload::Membership(members) => {
                        self.membership = Membership::new(Some(log_id), members);
                    }
                }
                self.last = Some(log_id);
            }
            self.apply(&delivered)?;
        }
        Ok(())
    }

    async fn initialize(&mut self, node: Node) -> Result<(), Fault> {
        let voters = BTreeSet::from([self.me]);
        let nodes = BTreeMap::from([(self.me, node)]);
        let members = openraft::Membership::new(vec![voters], nodes);
        let members = members.map_err(|error| Fault::internal(error.to_string()))?;
        let entry = self.next_entry(EntryPayload::Membership(members.clone()));
        self.membership = Membership::new(self.last, members);
        self.store.log.append_durably(vec![entry]).await.map_err(stopped)
    }

    /// A term is never resumed: an entry that was lost before its sync must not share a log id with a later one.
    async fn begin_term(&mut self) -> Result<(), Fault> {
        let vote = self.store.log.read_vote().await.map_err(stopped)?;
        let logged = self.last.as_ref().map(log_index).max(self.applier.applied());
        let former = vote.map(|vote| vote.leader_id.term).max(logged.map(|index| index.term));
        self.term = former.unwrap_or_default() + 1;
        let vote = Vote::new_committed(self.term, self.me);
        self.store.log.save_vote(&vote).await.map_err(stopped)?;
        let blank = self.next_entry(EntryPayload::Blank);
        self.store.log.append_durably(vec![blank]).await.map_err(stopped)?;
        self.apply(&[])
    }

    fn next_entry(
        &mut self,
        payload: EntryPayload<Entry, openraft::Membership<NodeId, Node>>,
    ) -> EntryOf<TypeConfig> {
        let log_id = id_of(self.term, self.me, self.last.next_index());
        self.last = Some(log_id);
        EntryOf::<TypeConfig> { log_id, payload }
    }

    /// Applies `delivered`, the application's entries up to the end of the log.
    fn apply(&mut self, delivered: &[Delivered]) -> Result<(), Fault> {
        if !delivered.is_empty() {
            self.applier.apply(delivered)?;
        }
        *self.status.applied.lock() = self.last;
        Ok(())
    }

    /// Serves the queue until it is stopped, has no senders, or a request has failed. Unanswered
    /// appends are then in doubt.
    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<CommitterRequest>) {
        let mut requests = Vec::new();
        let mut delivered = Vec::new();
        let mut answers = Vec::new();
        let mut stops = Vec::new();
        while queue.recv_many(&mut requests, REQUESTS_MAX).await > 0 {
            let mut entries = Vec::new();
            let mut freezes = Vec::new();
            for request in requests.drain(..) {
                match request {
                    CommitterRequest::Append(entry, answer) => {
                        let next = self.next_entry(EntryPayload::Normal(Entry(entry.clone())));
                        delivered.push(Delivered { index: log_index(&next.log_id), entry });
                        entries.push(next);
                        answers.push(answer);
                    }
                    CommitterRequest::Freeze(answer) => freezes.push(answer),
                    CommitterRequest::Stop(running) => {
                        queue.close();
                        stops.push(running);
                    }
                }
            }
            if let Err(fault) = self.commit(entries, &delivered).await {
                return self.status.fail(fault);
            }
            // A caller may have been dropped.
            for (answer, delivered) in answers.drain(..).zip(delivered.drain(..)) {
                _ = answer.send(delivered.index);
            }
            for answer in freezes {
                _ = answer.send(self.freeze());
            }
        }
    }

    async fn commit(
        &mut self,
        entries: Vec<EntryOf<TypeConfig>>,
        delivered: &[Delivered],
    ) -> Result<(), Fault> {
        if !entries.is_empty() {
            self.store.log.append_durably(entries).await.map_err(stopped)?;
        }
        self.apply(delivered)
    }

    fn freeze(&mut self) -> Result<FrozenState, Fault> {
        let meta =
            SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() };
        Ok((meta, self.applier.snapshot()?))
    }
}

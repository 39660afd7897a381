//! The state that the tasks of one node share.

use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::Host;
use catga_journal::failpoints::Failpoint;
use catga_journal::{Leadership, Role, Survives, Watermark};
use catga_vocabulary::{Fault, FaultCode, NodeName};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, mpsc};

use crate::chain::Cursor;
use crate::data_dir::Loss;
use crate::format::genesis::Genesis;
use crate::messages::{ApplyMessage, DriverMessage};
use crate::peers::members::Members;
use crate::peers::split::SplitMessages;
use crate::read_index::LeaderQueries;
use crate::snapshots::transfers::SnapshotTransfers;
use crate::watched::Watched;
use crate::{Address, Courier, Options, RequestHandler, Space, Store, Tape};

/// The most appends that wait at a time.
pub(crate) const APPENDS_MAX: usize = 1024;

/// The most callers that wait for a read index at a time, those of peers included.
pub(crate) const READS_MAX: usize = 16_384;

pub(crate) struct TapeShared {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) courier: Arc<dyn Courier>,
    pub(crate) options: Options,
    /// Set once the pointer was read. Until then the node answers only status requests.
    pub(crate) journal: OnceLock<(Genesis, Arc<dyn Tape>)>,
    /// Bounded by the permits, and by one command for each task or request of a peer.
    pub(crate) commands: mpsc::UnboundedSender<DriverMessage>,
    /// Bounded by `backlog`.
    pub(crate) work: mpsc::UnboundedSender<ApplyMessage>,
    /// The bytes that wait for the apply thread.
    pub(crate) backlog: AtomicUsize,
    pub(crate) applied_bytes: AtomicU64,
    /// The place up to which all entries are applied. Closed when the log stops.
    pub(crate) applied: Watermark,
    /// How often the node has begun to read the tape.
    pub(crate) attachments: Arc<Watermark>,
    /// See [`TapeNode::survives_min`](crate::TapeNode::survives_min).
    pub(crate) survives_min: Arc<OnceLock<Survives>>,
    /// The last place that a restart from the newest durable checkpoint does not read; 0 without a checkpoint.
    pub(crate) checkpointed: AtomicU64,
    /// A checkpoint is due while `checkpointed` is below this place, even without new entries.
    pub(crate) checkpoint_due: AtomicU64,
    /// As `checkpointed`, for the newest backup that this process has added to [`Options::backups`].
    pub(crate) backed_up: AtomicU64,
    pub(crate) append_permits: Arc<Semaphore>,
    pub(crate) read_permits: Arc<Semaphore>,
    pub(crate) leader_queries: Mutex<LeaderQueries>,
    pub(crate) state: Watched<LogState>,
    /// The term of `state`.
    pub(crate) term: AtomicU64,
    view: Mutex<DriverView>,
    pub(crate) members: Mutex<Members>,
    pub(crate) split: Mutex<SplitMessages>,
    pub(crate) transfers: Mutex<SnapshotTransfers>,
    pub(crate) handler: Mutex<Option<Arc<dyn RequestHandler>>>,
    pub(crate) lost: OnceLock<Loss>,
    pub(crate) wake_heartbeats: Notify,
    pub(crate) wake_election: Notify,
}

/// The state of the log that callers see. The apply thread updates it.
#[derive(Clone, Debug)]
pub(crate) struct LogState {
    pub(crate) leadership: Leadership,
    /// True once the node has applied all entries that the tape held when the node started.
    pub(crate) is_ready: bool,
    pub(crate) failure: Option<Fault>,
    pub(crate) has_ended: bool,
}

/// The progress of the driver, and the liveness of the leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct DriverView {
    pub(crate) cursor: Cursor,
    /// The highest place that this node is known to have read, also before a restart.
    pub(crate) highest_place: u64,
    /// The last sign of life of the leader.
    pub(crate) heard_at: Duration,
    /// When this node learnt of the leader.
    pub(crate) leader_since: Duration,
    /// True if a new leader has not responded since its claim. `CallError::Gone` may then mean a partition between the
    /// two nodes.
    pub(crate) is_leader_unconfirmed: bool,
    pub(crate) is_leader_gone: bool,
    /// The number of `Silence` claims in quick succession, and the time of the last.
    pub(crate) contested: Option<(u32, Duration)>,
    /// Since when the node waits for the store.
    pub(crate) waiting_since: Option<Duration>,
    /// When the node last read or received something.
    pub(crate) progress_at: Duration,
    /// The highest place that an attach attempt has compared since the node last attached. An attempt that fails
    /// earlier does not count as progress.
    pub(crate) compared_place: u64,
    /// The last error since a record was read, or the node was seen to be idle.
    pub(crate) error: Option<String>,
    /// The first place that the store rejected as full or unusable, and the reason.
    rejection: Option<(u64, String)>,
    /// The first place of the tape, if records before it were removed.
    pub(crate) removed_below: Option<u64>,
    /// True if the store has a checkpoint of those records.
    pub(crate) is_cut_covered: bool,
    /// The space usage of the server at the last check.
    pub(crate) space: Option<Space>,
    /// True from a start with an empty directory until that start ends. Views, cursors and tables have no effects yet,
    /// so a snapshot may replace the state, whatever the store has lost.
    pub(crate) is_state_unused: bool,
    /// True from a cut beyond the state until a snapshot has replaced that state.
    pub(crate) needs_snapshot: bool,
    /// True if the node is about to stop, and no longer claims the leadership.
    pub(crate) is_retired: bool,
    pub(crate) has_stopped: bool,
}

impl DriverView {
    /// Notes that the store is full or unusable for the record at `place`.
    pub(crate) fn note_rejection(&mut self, place: u64, why: &str) {
        let place = self.open_rejection().map_or(place, |(former, _)| place.min(*former));
        self.rejection = Some((place, why.to_owned()));
    }

    /// The warning of a rejection, until any node has written a record at its place.
    pub(crate) fn rejection_warning(&self) -> Option<String> {
        self.open_rejection().map(|(_, why)| format!("the store has refused the last write: {why}"))
    }

    fn open_rejection(&self) -> Option<&(u64, String)> {
        self.rejection.as_ref().filter(|(place, _)| self.cursor.at.place < *place)
    }
}

/// The receivers of a node's channels, until its tasks start.
#[derive(Debug)]
pub(crate) struct Receivers {
    pub(crate) commands: mpsc::UnboundedReceiver<DriverMessage>,
    pub(crate) work: mpsc::UnboundedReceiver<ApplyMessage>,
}

impl TapeShared {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        store: Arc<dyn Store>,
        courier: Arc<dyn Courier>,
        options: Options,
    ) -> (Arc<Self>, Receivers) {
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let (work, work_rx) = mpsc::unbounded_channel();
        let leadership = Leadership { term: 0, role: Role::Follower, leader: None };
        let state = LogState { leadership, is_ready: false, failure: None, has_ended: false };
        let shared = Self {
            view: Mutex::new(DriverView { progress_at: host.now(), ..DriverView::default() }),
            members: Mutex::new(Members::new(options.announcement.clone())),
            host,
            store,
            courier,
            options,
            journal: OnceLock::new(),
            commands,
            work,
            backlog: AtomicUsize::new(0),
            applied_bytes: AtomicU64::new(0),
            applied: Watermark::default(),
            attachments: Arc::default(),
            survives_min: Arc::default(),
            checkpointed: AtomicU64::new(0),
            checkpoint_due: AtomicU64::new(0),
            backed_up: AtomicU64::new(0),
            append_permits: Arc::new(Semaphore::new(APPENDS_MAX)),
            read_permits: Arc::new(Semaphore::new(READS_MAX)),
            leader_queries: Mutex::default(),
            state: Watched::new(state),
            term: AtomicU64::new(0),
            split: Mutex::default(),
            transfers: Mutex::default(),
            handler: Mutex::default(),
            lost: OnceLock::new(),
            wake_heartbeats: Notify::new(),
            wake_election: Notify::new(),
        };
        (Arc::new(shared), Receivers { commands: commands_rx, work: work_rx })
    }

    pub(crate) fn address(&self) -> &Address {
        self.courier.address()
    }

    pub(crate) fn name(&self) -> &NodeName {
        &self.address().name
    }

    pub(crate) fn genesis(&self) -> &Genesis {
        &self.journal.get().expect("the tasks start after the pointer was read").0
    }

    pub(crate) fn tape(&self) -> &Arc<dyn Tape> {
        &self.journal.get().expect("the tasks start after the pointer was read").1
    }

    pub(crate) fn incarnation(&self) -> Option<u64> {
        self.journal.get().map(|(genesis, _)| genesis.incarnation)
    }

    pub(crate) fn view(&self) -> MutexGuard<'_, DriverView> {
        self.view.lock()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.state.lock().is_ready
    }

    /// True if this process wrote the last claim before `cursor`.
    pub(crate) fn leads_at(&self, cursor: &Cursor) -> bool {
        cursor.leader.as_ref().is_some_and(|leader| {
            leader == self.address()
                || (Failpoint::ClaimOutlivesProcess.is_active() && leader.name == *self.name())
        })
    }

    pub(crate) fn leadership_at(&self, cursor: &Cursor) -> Leadership {
        let leads = self.leads_at(cursor);
        let leader = cursor.leader.as_ref().map(|leader| leader.name.clone());
        Leadership {
            term: cursor.term,
            role: if leads { Role::Leader } else { Role::Follower },
            // A former process of this node has ended.
            leader: leader.filter(|name| leads || name != self.name()),
        }
    }

    /// The reason why the node waits for the store, if it has waited for `at_least`.
    pub(crate) fn stalled(&self, at_least: Duration) -> Option<String> {
        let view = self.view();
        let since = view.waiting_since?.max(view.progress_at);
        (self.host.now().saturating_sub(since) >= at_least).then(|| self.obstacle(&view))
    }

    /// Describes why the node makes no progress.
    pub(crate) fn obstacle(&self, view: &DriverView) -> String {
        view.error.clone().unwrap_or_else(|| format!("{} does not answer", self.store))
    }

    /// Waits until the state meets `condition`.
    pub(crate) async fn state_where(&self, condition: impl Fn(&LogState) -> bool) -> LogState {
        self.state.wait_for(|state| condition(state).then(|| state.clone())).await
    }

    /// The fault of a call after the log has stopped.
    pub(crate) fn stopped(&self) -> Fault {
        let failure = self.state.lock().failure.clone();
        failure.unwrap_or_else(|| Fault::new(FaultCode::ShuttingDown, "the log has stopped"))
    }
}

impl std::fmt::Debug for TapeShared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TapeShared")
            .field("address", self.address())
            .field("store", &self.store)
            .finish_non_exhaustive()
    }
}

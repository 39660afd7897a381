//! A log shared by several nodes in one process. Tests choose the leader and inject failures.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::{
    AppendError, AppendRejection, Applier, Delivered, Guarantees, Leadership, Log, LogIndex,
    LogSnapshot, Role, Survives, Watermark,
};
use catga_vocabulary::{Fault, FaultCode, NodeName};
use futures_util::FutureExt;
use parking_lot::Mutex;

/// How long an isolated leader waits before it reports an append as unknown.
const CUT_OFF_FOR: Duration = Duration::from_secs(2);

/// The shared log.
#[derive(Clone)]
pub struct SharedLog(Arc<Mutex<Shared>>);

struct Shared {
    term: u64,
    leader: Option<usize>,
    /// Committed entries.
    entries: Vec<Delivered>,
    nodes: Vec<Member>,
}

struct Member {
    name: NodeName,
    applier: Option<Box<dyn Applier>>,
    /// No messages to or from this node.
    isolated: bool,
    /// Knows the leader, but receives no entries.
    lagging: bool,
    stopped: bool,
    /// Term and leader that this node knows.
    believes: (u64, Option<usize>),
    changes: Arc<Watermark>,
    /// Outcomes of its next appends.
    unknown_appends: VecDeque<UnknownAppend>,
}

/// What happens to an append that is reported as unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownAppend {
    /// The entry is committed.
    Committed,
    /// The entry is lost.
    Lost,
}

/// The log as one node sees it.
pub struct SharedLogNode {
    log: SharedLog,
    node: usize,
    changes: Arc<Watermark>,
}

impl SharedLog {
    /// Creates a log for nodes called `names`. The first one leads.
    pub fn new(names: &[&str]) -> Self {
        let member = |name: &&str| Member {
            name: NodeName::new(*name),
            applier: None,
            isolated: false,
            lagging: false,
            stopped: false,
            believes: (0, None),
            changes: Arc::default(),
            unknown_appends: VecDeque::new(),
        };
        let nodes = names.iter().map(member).collect();
        let shared = Shared { term: 0, leader: None, entries: Vec::new(), nodes };
        let log = Self(Arc::new(Mutex::new(shared)));
        log.elect(Some(0));
        log
    }

    /// Opens the log for `node`, which delivers entries to `applier`.
    pub fn open(&self, node: usize, applier: impl Applier) -> SharedLogNode {
        let mut shared = self.0.lock();
        let member = &mut shared.nodes[node];
        member.applier = Some(Box::new(applier));
        member.stopped = false;
        let changes = member.changes.clone();
        shared.deliver(node);
        drop(shared);
        SharedLogNode { log: self.clone(), node, changes }
    }

    /// Starts the next term with `leader` or without one. Isolated nodes do not notice.
    pub fn elect(&self, leader: Option<usize>) {
        self.0.lock().term += 1;
        self.replace_leader(leader);
    }

    /// Changes the leader within a term, which openraft allows: of two candidates in a term, the
    /// second may win as well and replace the first.
    pub fn replace_leader(&self, leader: Option<usize>) {
        let mut shared = self.0.lock();
        shared.leader = leader;
        if let Some(leader) = leader {
            // A new leader has all committed entries.
            shared.nodes[leader].lagging = false;
            shared.deliver(leader);
        }
        shared.tell();
    }

    /// Isolates `node`. A leader still believes that it leads.
    pub fn isolate(&self, node: usize) {
        self.0.lock().nodes[node].isolated = true;
    }

    /// Ends all isolation and lag.
    pub fn heal(&self) {
        let mut shared = self.0.lock();
        for node in 0..shared.nodes.len() {
            (shared.nodes[node].isolated, shared.nodes[node].lagging) = (false, false);
            shared.deliver(node);
        }
        shared.tell();
    }

    /// Crashes `node`, which loses its applier until it is opened again.
    pub fn crash(&self, node: usize) {
        let mut shared = self.0.lock();
        let member = &mut shared.nodes[node];
        (member.applier, member.stopped) = (None, true);
    }

    /// Installs a snapshot of the node `from` on the node `to`, with a `change`.
    ///
    /// # Panics
    /// If one of them has crashed.
    pub fn install_snapshot(&self, from: usize, to: usize, change: impl FnOnce(&mut LogSnapshot)) {
        let mut shared = self.0.lock();
        let mut applier = |node: usize| shared.nodes[node].applier.take().expect("it runs");
        let (mut sender, mut receiver) = (applier(from), applier(to));
        let pending = sender.snapshot().expect("a snapshot");
        let built = pending.build().now_or_never().expect("it is in memory");
        let mut snapshot = built.expect("a snapshot");
        change(&mut snapshot);
        let installed = receiver.install(snapshot).now_or_never().expect("it is in memory");
        installed.expect("a valid snapshot");
        shared.nodes[from].applier = Some(sender);
        shared.nodes[to].applier = Some(receiver);
    }

    /// Withholds entries from `node`, or delivers all missing ones.
    pub fn set_lagging(&self, node: usize, lagging: bool) {
        let mut shared = self.0.lock();
        shared.nodes[node].lagging = lagging;
        shared.deliver(node);
    }

    /// Reports the next appends of `node` as unknown, with these outcomes.
    pub fn set_unknown_appends(
        &self,
        node: usize,
        unknown_appends: impl IntoIterator<Item = UnknownAppend>,
    ) {
        self.0.lock().nodes[node].unknown_appends.extend(unknown_appends);
    }

    /// Commits `entry` in the name of the last leader.
    pub fn commit(&self, entry: Bytes) {
        let mut shared = self.0.lock();
        let leader = shared.leader.unwrap_or_default();
        shared.append(entry, leader);
    }

    /// Returns the leader.
    pub fn leader(&self) -> Option<usize> {
        self.0.lock().leader
    }

    /// Returns true if `node` runs and is not isolated.
    pub fn reaches(&self, node: usize) -> bool {
        let shared = self.0.lock();
        !shared.nodes[node].isolated && !shared.nodes[node].stopped
    }

    /// Returns the number of entries.
    pub fn entries(&self) -> usize {
        self.0.lock().entries.len()
    }

    /// Returns the names of the nodes.
    pub fn names(&self) -> Vec<NodeName> {
        self.0.lock().nodes.iter().map(|node| node.name.clone()).collect()
    }
}

impl Shared {
    /// Announces the leader to all nodes that are not isolated.
    fn tell(&mut self) {
        let now = (self.term, self.leader);
        for node in self.nodes.iter_mut().filter(|node| !node.isolated) {
            if node.believes != now {
                node.believes = now;
                node.changes.advance(node.changes.get().next());
            }
        }
    }

    /// Delivers missing entries to `node`.
    fn deliver(&mut self, node: usize) {
        let Self { nodes, entries, .. } = self;
        let member = &mut nodes[node];
        if member.isolated || member.lagging || member.stopped {
            return;
        }
        if let Some(applier) = &mut member.applier {
            let applied = applier.applied();
            let from = entries.partition_point(|entry| Some(entry.index) <= applied);
            applier.apply(&entries[from..]).expect("the test's entries can be applied");
        }
    }

    fn append(&mut self, entry: Bytes, leader: usize) -> LogIndex {
        let index = LogIndex { term: self.term, index: self.entries.len() as u64 + 1 };
        self.entries.push(Delivered { index, entry });
        self.deliver(leader);
        for other in 0..self.nodes.len() {
            self.deliver(other);
        }
        index
    }
}

impl Log for SharedLogNode {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        // Other tasks run between an append and its answer.
        tokio::task::yield_now().await;
        let doubt = |why: &str| Err(AppendError::InDoubt(why.to_owned()));
        let changes = {
            let mut shared = self.log.0.lock();
            let leads = shared.leader == Some(self.node);
            let member = &mut shared.nodes[self.node];
            if member.stopped {
                return Err(AppendError::Refused(AppendRejection::Stopped));
            }
            let (term, leader) = member.believes;
            if leader != Some(self.node) {
                let leader = leader.map(|leader| shared.nodes[leader].name.clone());
                return Err(AppendError::Refused(AppendRejection::NotLeader { term, leader }));
            }
            if leads && !member.isolated {
                return match member.unknown_appends.pop_front() {
                    None => Ok(shared.append(entry, self.node)),
                    Some(UnknownAppend::Lost) => doubt("injected: the entry is lost"),
                    Some(UnknownAppend::Committed) => {
                        shared.append(entry, self.node);
                        doubt("injected: the entry is committed")
                    }
                };
            }
            self.changes.get()
        };
        // An isolated leader learns of a new one, or times out.
        let changed = self.changes.reach(changes.next());
        let deposed = tokio::time::timeout(CUT_OFF_FOR, changed).await.is_ok();
        doubt(if deposed { "the leader was deposed" } else { "no majority answers" })
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        tokio::task::yield_now().await;
        let mut shared = self.log.0.lock();
        let current = shared.nodes[self.node].believes == (shared.term, shared.leader);
        let reaches = !shared.nodes[self.node].isolated && shared.leader.is_some();
        let led = shared.leader.is_some_and(|leader| !shared.nodes[leader].isolated);
        if !current || !reaches || !led || shared.nodes[self.node].stopped {
            let message = "no leader confirms the end of the log";
            return Err(Fault::new(FaultCode::LogUnavailable, message));
        }
        shared.nodes[self.node].lagging = false;
        shared.deliver(self.node);
        Ok(shared.entries.last().map(|last| last.index).unwrap_or_default())
    }

    fn leadership(&self) -> Leadership {
        let shared = self.log.0.lock();
        let (term, leader) = shared.nodes[self.node].believes;
        let role = if leader == Some(self.node) { Role::Leader } else { Role::Follower };
        Leadership { term, role, leader: leader.map(|leader| shared.nodes[leader].name.clone()) }
    }

    async fn leadership_changed(&self, known: &Leadership) {
        loop {
            let changes = self.changes.get();
            if self.leadership() != *known {
                return;
            }
            self.changes.reach(changes.next()).await;
        }
    }

    async fn trim(&self, _upto: LogIndex) {}

    fn guarantees(&self) -> Guarantees {
        Guarantees::new("shared", Survives::ProcessEnd)
    }

    async fn shutdown(&self) {
        self.log.0.lock().nodes[self.node].stopped = true;
    }
}

impl fmt::Debug for SharedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shared = self.0.lock();
        f.debug_struct("SharedLog")
            .field("term", &shared.term)
            .field("leader", &shared.leader)
            .field("entries", &shared.entries.len())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for SharedLogNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedLogNode").field("node", &self.node).finish_non_exhaustive()
    }
}

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use catga_host::{Host, TokioHost};
use catga_vocabulary::{Fault, NodeName};
use futures_util::FutureExt;
use tokio::sync::watch;

use crate::{
    AppendError, AppendRejection, Applier, Delivered, Guarantees, Leadership, Log, LogIndex,
    LogSnapshot, Replica, ReplicaApplier, ReplicaOptions, Role, SnapshotChunks, Survives,
};

/// A log with one node that answers appends as scripted, and acknowledges all others.
pub(crate) struct ScriptedLog {
    inner: Mutex<Inner>,
    open: watch::Sender<bool>,
    term: watch::Sender<u64>,
    role: Mutex<Role>,
    /// The index of the last trim.
    pub(crate) trimmed: Mutex<Option<LogIndex>>,
}

struct Inner {
    /// None while a snapshot is being installed.
    applier: Option<ReplicaApplier>,
    script: VecDeque<Step>,
    /// In doubt and not delivered.
    withheld: Vec<Bytes>,
    delivered: Vec<Delivered>,
    stopped: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Reject(AppendRejection),
    /// In doubt, but delivered.
    DoubtAfter,
    /// In doubt, and delivered only if the test says so.
    DoubtWithheld,
}

pub(crate) async fn scripted_replica(options: ReplicaOptions) -> Arc<Replica<ScriptedLog>> {
    scripted_replica_on(Arc::new(TokioHost::current()), options).await.unwrap()
}

pub(crate) async fn scripted_replica_on(
    host: Arc<dyn Host>,
    options: ReplicaOptions,
) -> Result<Arc<Replica<ScriptedLog>>, Fault> {
    let open = async |applier| {
        Ok(ScriptedLog {
            inner: Mutex::new(Inner {
                applier: Some(applier),
                script: VecDeque::new(),
                withheld: Vec::new(),
                delivered: Vec::new(),
                stopped: false,
            }),
            open: watch::Sender::new(true),
            term: watch::Sender::new(1),
            role: Mutex::new(Role::Leader),
            trimmed: Mutex::default(),
        })
    };
    Replica::open(host, options, open).await
}

impl ScriptedLog {
    pub(crate) fn script(&self, steps: impl IntoIterator<Item = Step>) {
        self.inner.lock().unwrap().script.extend(steps);
    }

    pub(crate) fn set_role(&self, role: Role) {
        *self.role.lock().unwrap() = role;
    }

    /// Starts a new term, with the same leader.
    pub(crate) fn set_term(&self, term: u64) {
        self.term.send_replace(term);
    }

    /// Blocks or unblocks appends.
    pub(crate) fn set_open(&self, open: bool) {
        self.open.send_replace(open);
    }

    /// Delivers the withheld entries, and returns their number.
    pub(crate) fn deliver_withheld(&self) -> usize {
        let mut inner = self.inner.lock().unwrap();
        let withheld = std::mem::take(&mut inner.withheld);
        let count = withheld.len();
        withheld.into_iter().for_each(|entry| drop(inner.deliver(entry)));
        count
    }

    pub(crate) fn take_withheld(&self) -> Vec<Bytes> {
        std::mem::take(&mut self.inner.lock().unwrap().withheld)
    }

    pub(crate) fn deliver(&self, entry: Bytes) -> Result<LogIndex, Fault> {
        self.inner.lock().unwrap().deliver(entry)
    }

    pub(crate) fn delivered(&self) -> Vec<Delivered> {
        self.inner.lock().unwrap().delivered.clone()
    }

    pub(crate) fn apply(&self, entries: &[Delivered]) -> Result<(), Fault> {
        let mut inner = self.inner.lock().unwrap();
        inner.delivered.extend_from_slice(entries);
        inner.applier().apply(entries)
    }

    pub(crate) fn snapshot(&self) -> LogSnapshot {
        let pending = self.inner.lock().unwrap().applier().snapshot().unwrap();
        pending.build().now_or_never().unwrap().unwrap()
    }

    pub(crate) async fn checkpoint(&self) -> Result<LogSnapshot, Fault> {
        let pending = self.inner.lock().unwrap().applier().snapshot()?;
        pending.build().await
    }

    pub(crate) fn applied(&self) -> Option<LogIndex> {
        self.inner.lock().unwrap().applier().applied()
    }

    pub(crate) fn pieces(&self) -> Arc<dyn SnapshotChunks> {
        self.inner.lock().unwrap().applier().pieces().expect("a replica on disk")
    }

    pub(crate) fn repairable(&self) -> Arc<dyn crate::Repairable> {
        self.inner.lock().unwrap().applier().repairable().expect("a replica with peers")
    }

    pub(crate) fn install(&self, snapshot: LogSnapshot) -> Result<(), Fault> {
        let mut inner = self.inner.lock().unwrap();
        inner.applier().install(snapshot).now_or_never().unwrap()
    }

    /// As [`install`](Self::install), for a replica on disk.
    pub(crate) async fn install_snapshot(&self, snapshot: LogSnapshot) -> Result<(), Fault> {
        let mut applier = self.inner.lock().unwrap().applier.take().expect("no other runs");
        let installed = applier.install(snapshot).await;
        self.inner.lock().unwrap().applier = Some(applier);
        installed
    }
}

impl Inner {
    fn applier(&mut self) -> &mut ReplicaApplier {
        self.applier.as_mut().expect("no snapshot is being installed")
    }

    fn deliver(&mut self, entry: Bytes) -> Result<LogIndex, Fault> {
        let last = self.applier().applied().unwrap_or_default();
        let index = LogIndex { term: 1, index: last.index + 1 };
        let delivered = Delivered { index, entry };
        self.delivered.push(delivered.clone());
        self.applier().apply(&[delivered])?;
        Ok(index)
    }
}

impl Log for ScriptedLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        let mut open = self.open.subscribe();
        open.wait_for(|open| *open).await.expect("the log holds the sender");
        let mut inner = self.inner.lock().unwrap();
        if inner.stopped {
            return Err(AppendError::Refused(AppendRejection::Stopped));
        }
        match inner.script.pop_front() {
            Some(Step::Reject(rejection)) => Err(AppendError::Refused(rejection)),
            Some(Step::DoubtAfter) => {
                inner.deliver(entry).unwrap();
                Err(AppendError::InDoubt("scripted".to_owned()))
            }
            Some(Step::DoubtWithheld) => {
                inner.withheld.push(entry);
                Err(AppendError::InDoubt("scripted".to_owned()))
            }
            None => {
                let delivered = inner.deliver(entry);
                delivered.map_err(|fault| AppendError::InDoubt(fault.to_string()))
            }
        }
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        Ok(self.inner.lock().unwrap().applier().applied().unwrap_or_default())
    }

    fn leadership(&self) -> Leadership {
        Leadership {
            term: *self.term.borrow(),
            role: *self.role.lock().unwrap(),
            leader: Some(NodeName::new("n1")),
        }
    }

    async fn leadership_changed(&self, known: &Leadership) {
        let mut term = self.term.subscribe();
        term.wait_for(|term| *term != known.term).await.expect("the log holds the sender");
    }

    async fn snapshot(&self) -> Result<(), Fault> {
        self.checkpoint().await.map(drop)
    }

    async fn trim(&self, upto: LogIndex) {
        *self.trimmed.lock().unwrap() = Some(upto);
    }

    fn guarantees(&self) -> Guarantees {
        Guarantees::new("scripted", Survives::Nothing)
    }

    async fn shutdown(&self) {
        self.inner.lock().unwrap().stopped = true;
        self.set_open(true);
    }
}

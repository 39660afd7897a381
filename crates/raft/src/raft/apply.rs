use std::io;
use std::sync::Arc;

use catga_host::{AbortOnDrop, Host};
use catga_journal::{Applier, LogIndex, LogSnapshot, PendingSnapshot};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::raft::batch::ApplyBatch;

/// How many calls may wait for the applier; openraft makes one at a time.
const WAITING_MAX: usize = 4;

/// An applier on a thread of its own. Applying may take long or wait for the disk, and Raft must
/// answer its peers meanwhile.
pub(crate) struct ApplierThread {
    /// Aborted first, so that queued calls do not run on a state that is no longer in use. Never locked: openraft
    /// requires a `Sync` state machine, and a task is not `Sync`.
    _task: Mutex<AbortOnDrop>,
    calls: mpsc::Sender<Call>,
}

enum Call {
    Apply(ApplyBatch, oneshot::Sender<io::Result<()>>),
    Applied(oneshot::Sender<Option<LogIndex>>),
    Snapshot(oneshot::Sender<io::Result<PendingSnapshot>>),
    Install(LogSnapshot, oneshot::Sender<io::Result<()>>),
}

impl ApplierThread {
    pub(crate) fn start(host: &Arc<dyn Host>, applier: Box<dyn Applier>) -> Self {
        let (calls, queue) = mpsc::channel(WAITING_MAX);
        let task = host.spawn_thread("apply", Box::pin(run(applier, queue)));
        Self { _task: Mutex::new(AbortOnDrop(task)), calls }
    }

    /// Applies the entries of the batch, then answers their callers.
    pub(crate) async fn apply(&self, batch: ApplyBatch) -> io::Result<()> {
        self.ask(|answer| Call::Apply(batch, answer)).await?
    }

    pub(crate) async fn applied(&self) -> io::Result<Option<LogIndex>> {
        self.ask(Call::Applied).await
    }

    pub(crate) async fn snapshot(&self) -> io::Result<PendingSnapshot> {
        self.ask(Call::Snapshot).await?
    }

    /// Installs a snapshot, unless the applier is already ahead of it: its state may have survived a restart.
    pub(crate) async fn install(&self, snapshot: LogSnapshot) -> io::Result<()> {
        self.ask(|answer| Call::Install(snapshot, answer)).await?
    }

    async fn ask<T>(&self, call: impl FnOnce(oneshot::Sender<T>) -> Call) -> io::Result<T> {
        let stopped = || io::Error::other("the applier has stopped");
        let (answer, answered) = oneshot::channel();
        self.calls.send(call(answer)).await.map_err(|_| stopped())?;
        answered.await.map_err(|_| stopped())
    }
}

async fn run(mut applier: Box<dyn Applier>, mut calls: mpsc::Receiver<Call>) {
    let applier = &mut *applier;
    while let Some(call) = calls.recv().await {
        // The caller may have been dropped meanwhile.
        match call {
            Call::Apply(mut batch, answer) => _ = answer.send(batch.apply(applier)),
            Call::Applied(answer) => _ = answer.send(applier.applied()),
            Call::Snapshot(answer) => {
                _ = answer.send(applier.snapshot().map_err(io::Error::other));
            }
            Call::Install(snapshot, answer) => {
                let newer = snapshot.upto >= applier.applied();
                let done = if newer { applier.install(snapshot).await } else { Ok(()) };
                _ = answer.send(done.map_err(io::Error::other));
            }
        }
    }
}

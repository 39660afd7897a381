//! The server metrics of openraft, for tasks that wait for another vote, role or membership.
//!
//! The original has the time of the last contact with the leader, so each append would wake all those tasks.

use std::sync::{Arc, OnceLock};

use openraft::AsyncRuntime;
use openraft::async_runtime::{Watch, WatchReceiver, WatchSender};
use openraft::metrics::RaftServerMetrics;

use crate::{FifoWatch, Raft, Receiver, Rt, TypeConfig};

type Metrics = RaftServerMetrics<TypeConfig>;

/// An extension of [`Raft`]: the copy without that time.
#[derive(Clone, Default)]
struct Copied(Arc<OnceLock<Receiver<Metrics>>>);

/// Starts the task that copies the metrics. The copy is closed after Raft has ended and reported why.
pub(crate) fn start(raft: &Raft) {
    let read = |original: &mut Receiver<Metrics>| Metrics {
        last_leader_contact: None,
        ..original.borrow_and_update().clone()
    };
    let mut original = raft.server_metrics();
    let (sender, copy) = FifoWatch::channel(read(&mut original));
    raft.extension::<Copied>().0.get_or_init(|| copy);
    drop(Rt::spawn(async move {
        while original.changed().await.is_ok() {
            let new = read(&mut original);
            sender.send_if_modified(|copy| std::mem::replace(copy, new) != *copy);
        }
    }));
}

/// Subscribes to the copy, which follows the original a moment later.
pub(crate) fn server_changes(raft: &Raft) -> Receiver<Metrics> {
    raft.extension::<Copied>().0.get().expect("it is started with Raft").clone()
}

//! Limits of concurrency by key. One node owns the sends of a command, so its counts hold for the cluster.
//!
//! The scanners put the due pointers of limited sends into [`lanes`], one for each command and key. The [`dispatcher`]
//! of the command starts their workers in turn. The saga of such a send keeps its [`place`] until it ends.

mod dispatcher;
mod lanes;
mod place;

use std::future::pending;
use std::sync::{Arc, Weak};

use catga_core::sorted::VecMap;
use catga_core::{StreamName, payload_hash};
use futures_util::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use self::dispatcher::Dispatcher;
pub(crate) use self::place::Place;
use crate::base::race::{unless, yield_now};
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::scheduler::Tasks;
use crate::scheduler::owner::Owner;
use crate::scheduler::time::{Clock, Now, Time};

/// The limit of a send, in its record and in its pointers.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Limit {
    /// The hash of the key.
    #[prost(fixed64, tag = "1")]
    lane: u64,
    #[prost(uint32, tag = "2")]
    most: u32,
}

/// The due sends with a limit, of all commands. The scanners and the dispatchers share the task of the owner.
#[derive(Default)]
pub(crate) struct LimitedSends {
    dispatchers: Mutex<VecMap<String, Arc<Dispatcher>>>,
    unstarted: Mutex<Vec<Arc<Dispatcher>>>,
    created: Notify,
    /// The next pointer of each scanner that is between two pages.
    cursors: Mutex<Vec<Weak<Time>>>,
    pub(crate) has_room: Notify,
}

impl Limit {
    pub(crate) fn new(key: &str, most: u32) -> Self {
        Self { lane: payload_hash(key.as_bytes()), most }
    }
}

impl LimitedSends {
    /// Adds a due pointer to its lane. Returns false if the lanes of its command are full.
    pub(crate) fn try_add(
        &self,
        commands: &Commands,
        command: &str,
        pointer: (Clock, &StreamName),
        limit: Limit,
    ) -> bool {
        if !commands.balancer.owns(Workload::Sends(command)) {
            return true;
        }
        let mut dispatchers = self.dispatchers.lock();
        let dispatcher = dispatchers.entry(command.to_owned()).or_insert_with(|| {
            let dispatcher = Arc::new(Dispatcher::new(commands, command));
            self.unstarted.lock().push(Arc::clone(&dispatcher));
            self.created.notify_one();
            dispatcher
        });
        dispatcher.try_add(pointer, limit)
    }

    /// Runs the dispatchers. Never ends.
    pub(crate) async fn run(&self, owner: &Arc<Owner>) -> Option<()> {
        self.created.notified().await;
        let mut running = Tasks::new();
        loop {
            for dispatcher in self.unstarted.lock().drain(..) {
                running.push(Box::pin(async move {
                    dispatcher.run(owner).await;
                    Ok(())
                }));
            }
            unless(drive(&mut running), self.created.notified()).await;
        }
    }

    /// Tells the dispatchers that a scanner has yet to read the pointers from `next` on, until the result is dropped.
    pub(crate) fn reading(&self, next: Time) -> Option<Arc<Time>> {
        let cursor = (!self.dispatchers.lock().is_empty()).then(|| Arc::new(next))?;
        let mut cursors = self.cursors.lock();
        cursors.retain(|it| it.strong_count() > 0);
        cursors.push(Arc::downgrade(&cursor));
        Some(cursor)
    }

    /// Waits until the scanners have read what is due `now`, since another key may follow a long backlog.
    async fn read_until(&self, now: Now) {
        let is_behind = |cursor: Arc<Time>| match cursor.clock() {
            Clock::Ready => cursor.ms <= now.journal_ms,
            Clock::Journal | Clock::Wall => now.has_reached(*cursor),
        };
        yield_now().await;
        while self.cursors.lock().iter().filter_map(Weak::upgrade).any(is_behind) {
            yield_now().await;
        }
    }
}

/// Polls `tasks`, which retry their own faults. Never ends.
async fn drive(tasks: &mut Tasks<'_>) {
    while tasks.next().await.is_some() {}
    pending().await
}

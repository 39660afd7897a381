//! Enforces `.concurrency(key, n)`: at most `n` sends with the same command and key run at once.
//!
//! The running sends are counted in memory. One node owns all sends of a command, so its counts hold for the cluster.
//!
//! The scheduler's scanners start no worker for a limited send. They pass its due pointer to [`LimitedSends`], which
//! has one dispatcher for each command.
//!
//! - [`lanes`] queues the due pointers, in one *lane* for each key, and chooses the next send to run.
//! - [`dispatcher`] starts the worker of the chosen send, and waits for its end.
//! - [`place`] records that an open saga still counts against the limit of the send that began it.

mod dispatcher;
mod lanes;
mod place;

use std::future::pending;
use std::sync::{Arc, Weak};

use catga_core::StreamName;
use catga_core::sorted::VecMap;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::dispatcher::Dispatcher;
pub(crate) use self::place::LanePlace;
use crate::base::race::{unless, yield_now};
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::scheduler::Tasks;
use crate::scheduler::limiter::{Limit, Limiter};
use crate::scheduler::runner::Runner;
use crate::scheduler::time::{Clock, Now, Time};

/// The due sends with a limit, of all commands.
///
/// The scanners that add pointers and the dispatchers that take them all run in one task, that of the owner. So they
/// take turns, and never run in parallel.
pub(super) struct LimitedSends {
    commands: Arc<Commands>,
    /// By the name of the command. A dispatcher is created when the first limited send of its command is due.
    dispatchers: Mutex<VecMap<String, Arc<Dispatcher>>>,
    /// The new dispatchers that [`run`](Self::run) has yet to start.
    unstarted: Mutex<Vec<Arc<Dispatcher>>>,
    /// Notified when a dispatcher is added to `unstarted`.
    created: Notify,
    /// For each scanner that is between two pages, the time of its next pointer. An entry is void once the scanner has
    /// dropped its `Arc`.
    cursors: Mutex<Vec<Weak<Time>>>,
    /// Notified when a dispatcher has started sends, so that its queue may have room again.
    room_freed: Notify,
}

impl LimitedSends {
    pub(super) fn new(commands: Arc<Commands>) -> Self {
        Self {
            commands,
            dispatchers: Mutex::default(),
            unstarted: Mutex::default(),
            created: Notify::new(),
            cursors: Mutex::default(),
            room_freed: Notify::new(),
        }
    }

    /// Runs all dispatchers, and starts each new one. Never returns.
    pub(super) async fn run(&self, runner: &Arc<Runner>) -> Option<()> {
        // Without limited sends, the task stays here and allocates nothing.
        self.created.notified().await;
        let mut running = Tasks::new();
        loop {
            for dispatcher in self.unstarted.lock().drain(..) {
                running.push(Box::pin(async move {
                    dispatcher.run(runner, self).await;
                    Ok(())
                }));
            }
            unless(drive(&mut running), self.created.notified()).await;
        }
    }

    /// Waits until the scanners have read all pointers that are due `now`.
    ///
    /// The pointer of one key may lie behind thousands of pointers of another key. Without this wait, the lane of the
    /// first key would not exist yet when the next send is chosen, and would miss its turn.
    async fn wait_for_scanners(&self, now: Now) {
        let is_behind = |cursor: Arc<Time>| match cursor.clock() {
            // Ready pointers are always due, and new ones keep coming. Only those up to `now` are waited for.
            Clock::Ready => cursor.ms <= now.journal_ms,
            Clock::Journal | Clock::Wall => now.has_reached(*cursor),
        };

        // The scanners run in this task, so yielding lets them read their next page.
        yield_now().await;
        while self.cursors.lock().iter().filter_map(Weak::upgrade).any(is_behind) {
            yield_now().await;
        }
    }
}

impl Limiter for LimitedSends {
    fn try_add(&self, command: &str, clock: Clock, pointer: &StreamName, limit: Limit) -> bool {
        let commands = &*self.commands;
        // The node that owns the command finds the same pointer, so this node drops it.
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
        dispatcher.try_add(clock, pointer, limit)
    }

    fn room_freed(&self) -> &Notify {
        &self.room_freed
    }

    fn report_cursor(&self, next: Time) -> Option<Arc<Time>> {
        // Only dispatchers look at the cursors.
        if self.dispatchers.lock().is_empty() {
            return None;
        }
        let cursor = Arc::new(next);
        let mut cursors = self.cursors.lock();
        cursors.retain(|reported| reported.strong_count() > 0);
        cursors.push(Arc::downgrade(&cursor));
        Some(cursor)
    }
}

/// Polls `tasks`, and never returns, even if none is left. Their results are ignored, since they retry their own
/// faults.
async fn drive(tasks: &mut Tasks<'_>) {
    while tasks.next().await.is_some() {}
    pending().await
}

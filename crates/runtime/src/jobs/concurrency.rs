//! Enforces `.concurrency(key, n)`: at most `n` jobs with the same command and key run at once.
//!
//! The running jobs are counted in memory. All jobs of a command run on one node, so that node's counts are valid for
//! the whole cluster.
//!
//! The scheduler's *scanners* find due jobs by reading *pointers*, small records that sort by due time. A scanner
//! starts no worker for a job with a limit. It passes the pointer to [`LimitedJobs`], which has one dispatcher for
//! each command.
//!
//! - [`lanes`] queues the due pointers, in one *lane* for each key, and chooses the next job to run.
//! - [`dispatcher`] starts the worker of the chosen job, and waits for its end.
//! - [`place`] records that an open saga still counts against the limit of the job that began it.
//!
//! A range of pointers for each key would take less memory, but each key would read the pointers of all others. Queues
//! in the journal would cost an effect for each timer and retry.

mod dispatcher;
mod lanes;
mod place;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Weak};

use catga_vocabulary::StreamName;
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
use crate::scheduler::workers::LimitGuard;

/// The due jobs with a limit, of all commands.
///
/// The scanners that add pointers and the dispatchers that take them all run in the scheduler's one task. So they take
/// turns, and never run in parallel.
pub(super) struct LimitedJobs {
    commands: Arc<Commands>,
    /// By the name of the command. A dispatcher is created when the first limited job of its command is due.
    dispatchers: Mutex<BTreeMap<String, Arc<Dispatcher>>>,
    /// The new dispatchers that [`run`](Self::run) has yet to start.
    unstarted: Mutex<Vec<Arc<Dispatcher>>>,
    /// Notified when a dispatcher is added to `unstarted`.
    created: Notify,
    /// For each scanner that has yielded between two pages of pointers, the due time of the next pointer that it will
    /// read. An entry no longer counts once the scanner has dropped its `Arc`.
    cursors: Mutex<Vec<Weak<Time>>>,
    /// Notified when a dispatcher has started jobs, so that its queue may have room again.
    room_freed: Notify,
}

impl LimitedJobs {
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
        // Without limited jobs, the task stays here and allocates nothing.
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
    /// For example, customer A's only pointer may come after thousands of customer B's. Without this wait, A's lane
    /// would not exist yet when the next job is chosen, and A would miss its turn.
    async fn wait_for_scanners(&self, now: Now) {
        let is_behind = |cursor: Arc<Time>| match cursor.clock() {
            // Pointers on this clock are due at once, and new ones keep coming. Wait only for those made up to `now`,
            // or the wait might never end.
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

impl Limiter for LimitedJobs {
    fn try_add(
        &self,
        command: &str,
        clock: Clock,
        pointer: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> bool {
        let commands = &*self.commands;
        // Ignore the pointer if another node runs this command's jobs. That node finds the same pointer.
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
        dispatcher.try_add(clock, pointer, limit, is_urgent)
    }

    fn try_start(
        &self,
        command: &str,
        clock: Clock,
        pointer: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> Option<LimitGuard> {
        self.dispatchers.lock().get(command)?.try_start(clock, pointer, limit, is_urgent)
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

//! Limits of concurrency by key. One node owns the sends of a command, so its counts hold for the cluster.
//!
//! The scanners put the due pointers of limited sends into [`lanes`], one for each command and key. The [`dispatcher`]
//! of the command starts their workers in turn. The saga of such a send keeps its [`place`] until it ends.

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
pub(crate) use self::place::Place;
use crate::base::race::{unless, yield_now};
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::scheduler::Tasks;
use crate::scheduler::limiter::{Limit, Limiter};
use crate::scheduler::runner::Runner;
use crate::scheduler::time::{Clock, Now, Time};

/// The due sends with a limit, of all commands. The scanners and the dispatchers share the task of the owner.
pub(super) struct LimitedSends {
    commands: Arc<Commands>,
    dispatchers: Mutex<VecMap<String, Arc<Dispatcher>>>,
    unstarted: Mutex<Vec<Arc<Dispatcher>>>,
    created: Notify,
    /// The next pointer of each scanner that is between two pages.
    cursors: Mutex<Vec<Weak<Time>>>,
    has_room: Notify,
}

impl LimitedSends {
    pub(super) fn new(commands: Arc<Commands>) -> Self {
        Self {
            commands,
            dispatchers: Mutex::default(),
            unstarted: Mutex::default(),
            created: Notify::new(),
            cursors: Mutex::default(),
            has_room: Notify::new(),
        }
    }

    /// Runs the dispatchers. Never ends.
    pub(super) async fn run(&self, runner: &Arc<Runner>) -> Option<()> {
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

impl Limiter for LimitedSends {
    fn try_add(&self, command: &str, clock: Clock, pointer: &StreamName, limit: Limit) -> bool {
        let commands = &*self.commands;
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

    fn has_room(&self) -> &Notify {
        &self.has_room
    }

    fn reading(&self, next: Time) -> Option<Arc<Time>> {
        let cursor = (!self.dispatchers.lock().is_empty()).then(|| Arc::new(next))?;
        let mut cursors = self.cursors.lock();
        cursors.retain(|it| it.strong_count() > 0);
        cursors.push(Arc::downgrade(&cursor));
        Some(cursor)
    }
}

/// Polls `tasks`, which retry their own faults. Never ends.
async fn drive(tasks: &mut Tasks<'_>) {
    while tasks.next().await.is_some() {}
    pending().await
}

//! The list of all subscribers, outboxes and inboxes of a node. It starts their tasks and reports their status.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, Task, timeout};
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset};

use super::delivery::interruption;
use super::each_node::cursor_store::CursorStore;
use super::each_node::node_cursors::{self, NodeCursors};
use super::renames::declarations::Declarations;
use super::renames::ownerless::ForeignCursors;
use super::renames::ownerless_files::OwnerlessFiles;
use super::{SIGNALLED, Subscription, backlog};
use crate::base::failure_events::is_failure_event;
use crate::command::Commands;
use crate::{Finding, SubscriberStatus};

/// How long the start of a node waits for the cursors of new subscribers.
const CURSOR_TIMEOUT: Duration = Duration::from_secs(60);

/// All subscribers to recorded events: the cluster-wide ones (`each = "cluster"`) and the node subscribers
/// (`each = "node"`).
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    pub(super) all: Vec<Arc<Subscription>>,
    pub(crate) declarations: Declarations,
    /// The stored cursors of the node subscribers.
    pub(super) cursors: NodeCursors,
    /// The subscribers that have a cursor in the journal, but are missing from this node's program.
    pub(super) foreign: Arc<ForeignCursors>,
    /// The cursor files of node subscribers that the program no longer has. `None` if the node stores no cursors.
    pub(super) ownerless_files: Option<Arc<OwnerlessFiles>>,
}

impl Subscriptions {
    pub(crate) fn push(&mut self, subscription: Subscription) {
        self.all.push(Arc::new(subscription));
    }

    /// Finds the subscription called `name`, ignoring the first `skipped` entries of the list. Returns `None` once the
    /// node has started, since the subscription is then shared with its task.
    pub(crate) fn find_mut(&mut self, name: &str, skipped: usize) -> Option<&mut Subscription> {
        let candidates = &mut self.all[skipped..];
        let found = candidates.iter_mut().find(|subscription| subscription.name == name)?;
        Arc::get_mut(found)
    }

    pub(crate) fn all(&self) -> &[Arc<Subscription>] {
        &self.all
    }

    /// Reads the cursors of the node subscribers from `store`, and adds a cursor there for each new node subscriber.
    /// Call this before [`start`](Self::start).
    pub(crate) async fn resume_cursors(
        &mut self,
        host: &Arc<dyn Host>,
        store: &CursorStore,
        journal: &Arc<dyn Journal>,
        head_at_start: Offset,
    ) -> Result<(), Fault> {
        let node_subscribers =
            self.all.iter().filter(|subscription| !subscription.is_cluster_wide());

        let ownerless = OwnerlessFiles::find(store, &self.node_cursor_names())
            .map_err(|error| node_cursors::unreadable(&error))?;
        self.ownerless_files = Some(Arc::new(ownerless));

        self.cursors =
            NodeCursors::open(node_subscribers, host, store, journal, head_at_start).await?;
        Ok(())
    }

    /// Spawns a task for each subscription, and the tasks that serve all of them. A new subscriber with `from = "now"`
    /// begins after `head_at_start`.
    pub(crate) fn start(&self, commands: &Arc<Commands>, head_at_start: Offset) -> Vec<Task> {
        let host = &commands.node.host;

        let taken = self.all.iter().flat_map(|subscription| subscription.events).copied();
        commands
            .taken_failures
            .get_or_init(|| taken.filter(|name| is_failure_event(name)).collect());

        let siblings: Vec<_> = self.recorded_names().map(ToOwned::to_owned).collect();
        let spawn = |subscription: &Arc<Subscription>| {
            // Neither `set` can fail, since a node starts only once.
            let _ = subscription.siblings.set(siblings.clone());
            let renames = self.declarations.renamed.iter();
            let own = renames.filter(|rename| rename.name == subscription.name);
            let _ = subscription.renamed_from.set(own.map(|rename| rename.former).collect());
            let run = subscription.clone().run(commands.clone(), head_at_start);
            host.spawn("subscriber", Box::pin(run))
        };
        let mut tasks: Vec<_> = self.all.iter().map(spawn).collect();

        let cluster_wide = self.cluster_wide().cloned().collect();
        let follow_foreign = self.foreign.clone().follow(commands.clone(), cluster_wide);
        tasks.push(host.spawn("foreign-cursors", Box::pin(follow_foreign)));

        let follow_pauses = interruption::follow_pauses(commands.clone(), self.all.clone());
        tasks.push(host.spawn("pauses", Box::pin(follow_pauses)));

        if !self.all.is_empty() {
            let follow_backlogs = backlog::follow(commands.clone(), self.all.clone());
            tasks.push(host.spawn("backlogs", Box::pin(follow_backlogs)));
        }

        // File I/O blocks, so the cursors of node subscribers are written on a separate thread.
        if !self.cursors.all.is_empty() {
            let write_cursors = self.cursors.clone().run(host.clone());
            tasks.push(host.spawn_thread("cursors", Box::pin(write_cursors)));
        }
        tasks
    }

    /// The status of each subscriber.
    pub(crate) fn status(&self, commands: &Commands) -> Vec<SubscriberStatus> {
        self.all.iter().map(|subscription| subscription.status(commands)).collect()
    }

    /// The findings about the subscribers and their cursor files.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for subscription in &self.all {
            findings.extend(subscription.status.lock().warnings());
        }
        for cursor in &self.cursors.all {
            findings.extend(cursor.warning());
        }
        findings
    }

    /// Resumes the subscriber `name` after it has paused itself. Returns false if it is unknown or has not paused.
    pub(crate) fn resume(&self, name: &str) -> bool {
        let Some(subscription) = self.get(name) else { return false };
        let is_paused = subscription.is_paused();
        if is_paused {
            subscription.resumed.notify_one();
        }
        is_paused
    }

    pub(super) fn get(&self, name: &str) -> Option<&Arc<Subscription>> {
        self.all.iter().find(|subscription| subscription.name == name)
    }

    /// The names of the cluster-wide subscribers.
    pub(crate) fn cluster_wide_names(&self) -> impl Iterator<Item = &str> {
        self.cluster_wide().map(|subscription| subscription.name)
    }

    /// The names under which this program records cursors in the journal: the name of each cluster-wide subscriber, and
    /// each `past_name` that its methods declare.
    pub(super) fn recorded_names(&self) -> impl Iterator<Item = &'static str> {
        self.cluster_wide().flat_map(|subscription| subscription.cursor_names())
    }

    /// The names under which this program keeps cursors in files.
    pub(super) fn node_cursor_names(&self) -> Vec<&'static str> {
        let on_node = self.all.iter().filter(|subscription| !subscription.is_cluster_wide());
        on_node.flat_map(|subscription| subscription.cursor_names()).collect()
    }

    pub(crate) fn has_cluster_wide(&self, name: &str) -> bool {
        self.cluster_wide().any(|subscription| subscription.name == name)
    }

    /// Waits until each cluster-wide subscriber that needs a cursor has one in the journal. Logs a warning and returns
    /// if that takes too long.
    ///
    /// The wait ensures that a new subscriber gets the events of all commands that are sent after the start, even if
    /// this node fails.
    pub(crate) async fn wait_for_cursors(&self, commands: &Commands) {
        // Do not wait if the journal has been too full for this node to open its session. The node then accepts no
        // commands, so no event can be missed.
        if !commands.ids.has_session() {
            return;
        }

        let all_recorded = async {
            for subscription in self.cluster_wide() {
                subscription.cursor_recorded.reach(SIGNALLED).await;
            }
        };
        let limit = commands.node.limits.start_wait.min(CURSOR_TIMEOUT);
        if timeout(&*commands.node.host, limit, all_recorded).await.is_err() {
            tracing::warn!("the cursors of new subscribers are not recorded yet");
        }
    }

    pub(super) fn cluster_wide(&self) -> impl Iterator<Item = &Arc<Subscription>> + Clone {
        self.all.iter().filter(|subscription| subscription.is_cluster_wide())
    }
}

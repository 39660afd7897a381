//! The list of all subscribers, outboxes and inboxes of a node. It starts, reports and stops their tasks.
//!
//! # Shutdown
//!
//! Subscribers stop in groups. The cluster-wide subscribers (`each = "cluster"`) go first, so that their cursors are
//! recorded before another node takes them over. The node subscribers (`each = "node"`) go last, so that they still get
//! the latest events. If the program has sagas, the node subscribers that store a cursor stop earlier, since their
//! deliveries may call a saga.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Host, Task, timeout};
use catga_journal::Journal;
use catga_vocabulary::{Each, Fault, Offset, StreamName};

use super::cursors::reader::{EventReader, progress_from_status};
use super::cursors::records::RecordKeys;
use super::dead_letters::overflow::{ALL, read_with_overflow};
use super::dead_letters::requests::latest_discards;
use super::delivery::pause::follow_pauses;
use super::delivery::target::SubscriptionTarget;
use super::each_node::cursor_store::CursorStore;
use super::each_node::node_cursors::{self, NodeCursors};
use super::renames::declarations::Declarations;
use super::renames::ownerless::{ForeignCursors, OwnerlessSubscriber, runs_on_balanced_node};
use super::renames::ownerless_files::OwnerlessFiles;
use super::{DRAINING, SIGNALLED, Subscription, backlog};
use crate::base::context::NodeContext;
use crate::base::failure_events::is_failure_event;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::catalog::Handlers;
use crate::command::lineage::Lineage;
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
        let follow_foreign = self.foreign.clone().follow(commands.node.clone(), cluster_wide);
        tasks.push(host.spawn("foreign-cursors", Box::pin(follow_foreign)));

        let pauses = follow_pauses(commands.clone(), self.all.clone());
        tasks.push(host.spawn("pauses", Box::pin(pauses)));

        if !self.all.is_empty() {
            let follow_backlogs = backlog::follow(commands.node.clone(), self.all.clone());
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

    /// Holds the journal if the database of an inbox has gone back. Returns a task for the later checks of each.
    pub(crate) async fn check_databases(
        &self,
        commands: &Arc<Commands>,
    ) -> Result<Vec<BoxFuture<'static, ()>>, Fault> {
        let mut watches = Vec::new();
        let mut tasks = Vec::<BoxFuture<'static, ()>>::new();
        for subscription in &self.all {
            let SubscriptionTarget::Inbox(target) = &subscription.target else { continue };
            let Some(watch) = &target.database else { continue };
            target.check_database(commands).await?;
            watches.push(watch.clone());

            let subscription = subscription.clone();
            let commands = commands.clone();
            tasks.push(Box::pin(async move {
                if let SubscriptionTarget::Inbox(target) = &subscription.target {
                    target.keep_checking(&commands).await;
                }
            }));
        }
        commands.pauses.databases.get_or_init(|| watches);
        Ok(tasks)
    }

    /// Gives the inboxes the node's handlers, once the node has started. No inbox takes a message before this call.
    pub(crate) fn start_inboxes(&self, handlers: &Arc<Handlers>) {
        for subscription in &self.all {
            if let SubscriptionTarget::Inbox(target) = &subscription.target {
                // `set` fails only on a second call, and a node starts once.
                let _ = target.handlers.set(handlers.clone());
                target.inbox.add_table_to(&handlers.commands.command_tables);
            }
        }
    }

    /// Makes the subscriber `name` retry at once, instead of waiting for its backoff to end.
    pub(crate) fn wake(&self, name: &str) {
        if let Some(subscription) = self.get(name) {
            subscription.wakes.advance(subscription.wakes.get().next());
        }
    }

    /// Reads the lineage and copies it to each subscriber. Call this before the subscribers run. The first start after
    /// a restore also adds that restore to the lineage.
    ///
    /// A delivery's idempotency key depends on the incarnation in which its event was recorded. The lineage says which
    /// one that was, so an event from before a restore is delivered with the same key as before.
    pub(crate) async fn resume_lineage(
        &self,
        commands: &Commands,
        data_dir: Option<&Path>,
    ) -> Result<(), Fault> {
        let mut lineage = Lineage::read(&*commands.node.journal).await?;

        // Do not record the restore if this node's release is too old to read the journal's events. Such a node
        // delivers no events anyway.
        if let Some(dir) = data_dir
            && commands.releases.outdated().is_none()
        {
            lineage.record_restore(commands, dir).await?;
        }

        for subscription in &self.all {
            subscription.lineage.lock().clone_from(&lineage);
        }
        Ok(())
    }

    /// Reads the current progress of each subscriber that takes events.
    pub(crate) async fn readers(&self, node: &NodeContext) -> Result<Vec<EventReader>, Fault> {
        let mut readers = Vec::new();
        for subscription in self.all.iter().filter(|subscription| !subscription.events.is_empty()) {
            let name = subscription.name;
            let recorded = match subscription.each {
                Each::Node => None,
                _ => read_with_overflow(&*node.journal, name, ALL, usize::MAX).await?,
            };
            let progress = match recorded {
                Some(recorded) => recorded.progress,
                None => progress_from_status(subscription),
            };
            let discarded = latest_discards(&*node.journal, name).await?;
            readers.push(EventReader { name, events: subscription.events, progress, discarded });
        }
        Ok(readers)
    }

    /// True if this node or a running balanced node has the subscriber `name`, with `each = "cluster"`.
    pub(crate) fn runs_on_any_node(&self, name: &str, commands: &Commands) -> bool {
        self.has_cluster_wide(name) || runs_on_balanced_node(commands, name)
    }

    /// For each subscriber with `each = "cluster"`: its kind, its name, and the key of the record with its cursor.
    pub(crate) fn cursor_keys(&self) -> impl Iterator<Item = (WorkKind, &str, StreamName)> {
        self.cluster_wide().map(|subscription| {
            let kind = match subscription.target {
                SubscriptionTarget::Subscriber(_) => WorkKind::Subscriber,
                SubscriptionTarget::Inbox(_) => WorkKind::Inbox,
                SubscriptionTarget::Outbox(_) => WorkKind::Outbox,
            };
            (kind, subscription.name, RecordKeys::of(subscription.name).cursor)
        })
    }

    /// The findings about ownerless subscribers.
    pub(crate) fn ownerless_findings(&self, commands: &Commands) -> Vec<Finding> {
        // Only the leader reports ownerless cursors in the journal. Without balanced execution it runs all cluster-wide
        // subscribers, so a subscriber that is missing only on a follower is not ownerless.
        let mut ownerless = self.foreign.subscribers.lock().clone();
        ownerless.retain(|foreign| {
            commands.node.leads() && !self.runs_on_any_node(&foreign.name, commands)
        });
        self.add_ownerless_on_disk(&mut ownerless);
        ownerless.iter().map(OwnerlessSubscriber::finding).collect()
    }

    /// Adds the ownerless subscribers with `each = "node"`. Such subscribers never have dead letters.
    pub(super) fn add_ownerless_on_disk(&self, ownerless: &mut Vec<OwnerlessSubscriber>) {
        let Some(files) = &self.ownerless_files else { return };
        for name in files.names() {
            let each = Each::Node;
            ownerless.push(OwnerlessSubscriber { name, each, dead_letters: 0, parked: 0 });
        }
    }

    /// Stops the cluster-wide subscribers after their current delivery, and waits until their cursors are recorded.
    pub(crate) async fn stop_owned(&self) {
        self.stop(Subscription::is_cluster_wide).await;
    }

    /// Stops the node subscribers after their current delivery.
    pub(crate) async fn stop_node_subscribers(&self) {
        self.stop(|subscription| !subscription.is_cluster_wide()).await;
    }

    /// Stops the node subscribers that store a cursor. They can stop early, since they get the remaining events after
    /// a restart.
    pub(crate) async fn stop_durable_node_subscribers(&self) {
        self.stop(|subscription| subscription.node_cursors.get().is_some()).await;
    }

    /// Makes the cursors of the stopped node subscribers durable.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        self.cursors.finish(host).await;
    }

    /// Stops each subscription for which `must_stop` is true, and waits until their tasks have ended.
    async fn stop(&self, must_stop: fn(&Subscription) -> bool) {
        let stopping: Vec<_> =
            self.all.iter().filter(|subscription| must_stop(subscription)).collect();

        // All are signalled before the first wait, so that they finish their deliveries in parallel.
        for subscription in &stopping {
            subscription.interruptions.advance(DRAINING);
        }
        for subscription in &stopping {
            subscription.ended.reach(SIGNALLED).await;
        }
    }
}

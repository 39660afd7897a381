//! The last stage of the start: makes the node, waits until it can serve, and then starts its background work.

use std::sync::Arc;

use super::{Resumed, Starting, journal_fault};
use crate::applications::shards::identity::ShardStart;
use crate::command::releases::catalog::record_release;
use crate::maintenance::database_checkpoint::DatabaseCheckpointer;
use crate::maintenance::rehearsal::rehearse_at_start;
use crate::maintenance::retention::{Readers, Retention};
use crate::node::health::keep_checking;
use crate::read_models::copies::ViewCopies;
use crate::scheduler::downtime::{LastReading, report_if_uncounted};
use crate::{Node, StartError, StartFault, applications};

impl Starting {
    pub(super) async fn launch(self, resumed: Resumed) -> Result<Node, StartError> {
        let Self {
            host,
            is_in_safe_mode,
            durability,
            backups,
            backup_gate,
            mut assembly,
            parts,
            mut tasks,
            ..
        } = self;
        let Resumed { commands, is_current, now, last_reading, stored_views, hashing } = resumed;
        tasks.extend(Box::pin(record_release(&commands)).await);
        let shard = assembly.shard.take();
        let singletons = std::mem::take(&mut assembly.singletons);
        let view_copies = ViewCopies::new(commands.node.clone(), stored_views.clone());
        let checkpointer = parts.checkpoint_database.map(|database| {
            let context = commands.node.clone();
            DatabaseCheckpointer::new(context, database, view_copies.clone(), &stored_views)
        });

        // From here on, views are folded, subscribers run, and the commands of peers are handled.
        let node =
            assembly.into_node(now, commands, view_copies, tasks, parts.listener, durability);
        *node.0.scheduling.scheduler.last_reading.lock() = last_reading;
        if let Some(dir) = parts.data_dir {
            node.0.backups.erasures.resume(&node.0.commands, &dir).await;
            let _ = node.0.data_dir.set(dir);
        }

        // Views must catch up, so that no read returns older state than before the restart.
        node.0.projections.reach(node.position().offset).await;
        node.0.tables.reach(node.position().offset, &host).await;
        if is_current {
            node.0.indexers.wait_for_short_builds(&*host).await;
        }
        // Join the peers only now that the views have caught up, since peers send work to a node as soon as it has
        // announced itself.
        if let Err(error) = join(&node, shard.as_deref()).await {
            stop_launched(&node).await;
            return Err(error);
        }
        // Wait until each new subscriber has a cursor in the journal, before the program can send its first command.
        // The subscriber then gets that command's events even if this node fails.
        node.0.subscriptions.wait_for_cursors(&node.0.commands).await;
        if let Some(hashing) = hashing {
            // An aggregate's snapshot is used only if this executable has written it, which is checked by the
            // executable's hash. Wait for that hash, so that even the first load of an aggregate can use its snapshot.
            let _ = hashing.await;
        }

        // Work items, inboxes and exports start last, since they run handlers that read views and call the node.
        start_scheduled_work(&node, last_reading, checkpointer.as_ref()).await;
        let tasks = applications::start(&node.0).await;
        node.0.tasks.lock().extend(tasks);
        if let Some(gate) = backup_gate {
            let task = node.0.backups.start(gate, backups);
            node.0.tasks.lock().push(task);
        }
        if let Some(checkpointer) = checkpointer {
            let task = host.spawn("database-checkpoint", Box::pin(checkpointer.run()));
            node.0.tasks.lock().push(task);
        }
        if !is_in_safe_mode {
            for singleton in singletons {
                let task = singleton.spawn(&node);
                node.0.tasks.lock().push(task);
            }
        }
        Ok(node)
    }
}

/// Records in the journal which shard this node belongs to, if any, and announces a balanced node to its peers. This is
/// the last step of the start that can fail.
async fn join(node: &Node, shard: Option<&dyn ShardStart>) -> Result<(), StartError> {
    if let Some(shard) = shard {
        shard.record(&node.0.scheduling.calls).await.map_err(journal_fault)?;
    }
    join_peers(node).await
}

/// Stops a node whose start fails after its launch.
async fn stop_launched(node: &Node) {
    // Start the scheduler just so that it can stop: the shutdown waits for the scheduler to report that it has ended.
    let scheduler = node.0.scheduling.spawn_scheduler();
    node.shutdown().await;
    scheduler.await;
}

/// Starts the inboxes, the scheduler and the retention, and the checks that watch them.
async fn start_scheduled_work(
    node: &Node,
    last_reading: Option<LastReading>,
    checkpointer: Option<&DatabaseCheckpointer>,
) {
    let inner = &node.0;
    let host = &inner.context.host;
    let scheduling = &inner.scheduling;

    // Rehearse the open sagas and jobs, to find those that this build cannot run. Do so before the scheduler starts,
    // so that the health reports them as soon as the node serves.
    let rehearsals = rehearse_at_start(&scheduling.scheduler).await;
    inner.subscriptions.start_inboxes(&scheduling.scheduler.handlers());
    let scheduler = scheduling.spawn_scheduler();

    let retention = Retention {
        scheduler: scheduling.scheduler.clone(),
        sagas: scheduling.sagas.clone(),
        readers: Readers {
            projectors: inner.projections.0.clone(),
            tables: inner.tables.0.clone(),
            subscriptions: inner.subscriptions.all().to_vec(),
            checkpoint_coverage: checkpointer.map(|checkpointer| checkpointer.coverage.clone()),
        },
        view_copies: inner.view_copies.clone(),
    };
    let retention = host.spawn("retention", Box::pin(retention.run()));

    // Skip the periodic health checks in a saga test, which is recognized by its hook. Such a test does not read the
    // health, and when it skips ahead in virtual time, the checks would take most of its running time.
    let checks = scheduling.sagas.hook.is_none().then(|| {
        let checks = keep_checking(host.clone(), Arc::downgrade(inner));
        host.spawn("health", Box::pin(checks))
    });
    let downtime = last_reading.map(|reading| {
        let check = report_if_uncounted(scheduling.scheduler.clone(), reading);
        host.spawn("downtime", Box::pin(check))
    });

    let mut tasks = inner.tasks.lock();
    tasks.extend(rehearsals);
    tasks.extend(downtime);
    tasks.push(scheduler);
    tasks.push(retention);
    tasks.extend(checks);
}

/// Fetches each peer's announcement, which lists the work that the peer can run, and then announces this node. Does
/// nothing unless the node is balanced.
///
/// # Errors
/// When this node and a peer both have sagas, but none in common. One node must be able to run all sagas.
async fn join_peers(node: &Node) -> Result<(), StartError> {
    let commands = &node.0.commands;
    let Some(balance) = &commands.balancer.balance else { return Ok(()) };
    commands.balancer.exchange_announcements().await;
    if let Some(peer) = balance.directory.peer_with_other_sagas() {
        let sagas: Vec<_> = node.0.scheduling.scheduler.catalog.sagas().collect();
        return Err(StartError::new(vec![StartFault::BadOption {
            option: "sagas",
            value: sagas.join(", "),
            why: format!(
                "{peer} has other sagas, and one node runs all sagas of a cluster: give the nodes that have \
                 sagas the same ones"
            ),
        }]));
    }

    let is_outdated = commands.releases.outdated().is_some();
    commands.balancer.announce(is_outdated).await;
    Ok(())
}

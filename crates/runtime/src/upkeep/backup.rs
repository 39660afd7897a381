//! Makes backups of the journal, and counts them.

use std::sync::{Arc, OnceLock};

use catga_core::Fault;
use catga_host::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;
use tokio::sync::oneshot;

use crate::base::metrics::{Metrics, gauge_value};
use crate::command::Commands;
use crate::jobs::calls::ImportRecord;
use crate::upkeep::people::{LaterErasures, with_erased};
use crate::{Backup, BackupError, Backups};

/// The backups of one node.
pub(crate) struct BackupMaker {
    commands: Arc<Commands>,
    metrics: Arc<Metrics>,
    failed: Counter,
    /// Registered with the first backup.
    last: OnceLock<Gauge>,
    pub(crate) erasures: LaterErasures,
}

impl BackupMaker {
    pub(crate) fn new(commands: Arc<Commands>, metrics: Arc<Metrics>) -> Arc<Self> {
        let failed = metrics.add("backups_failed", "Backups that failed", None);
        Arc::new(Self {
            commands,
            metrics,
            failed,
            last: OnceLock::new(),
            erasures: LaterErasures::default(),
        })
    }

    pub(crate) fn make(
        self: &Arc<Self>,
        into: Backups,
    ) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            let commands = &self.commands;
            commands.node.lifecycle.check()?;
            let dir = into.dir().to_owned();
            let prepared = async {
                let head = commands.node.confirmed_head(commands.node.limits.deadline).await?;
                let into = keeping_hand_over(commands, into).await;
                Ok((with_erased(commands, into).await?, head.offset))
            };
            let backup = match prepared.await {
                Ok((into, head)) => commands.node.journal.backup(into, head),
                Err(error) => Box::pin(std::future::ready(Err(error))),
            };
            let (maker, (result, receiver)) = (Arc::downgrade(self), oneshot::channel());
            // Spawned, so that the metrics count the backup even if the caller drops this future.
            let task = async move {
                let made = backup.await;
                if let Err(error) = &made {
                    tracing::error!(%error, dir = dir.display().to_string(), "no backup was made");
                }
                if let Some(maker) = maker.upgrade() {
                    maker.count(made.is_ok());
                    if made.is_ok() {
                        maker.erasures.list_in(&maker.commands, &dir, false);
                    }
                }
                let _ = result.send(made);
            };
            drop(commands.node.host.spawn("backup", Box::pin(task)));
            receiver
                .await
                .unwrap_or_else(|_| Err(Fault::internal("the backup task was aborted").into()))
        })
    }

    pub(crate) fn count(&self, is_made: bool) {
        if !is_made {
            self.failed.inc();
            return;
        }
        let help = "Time of the last successful backup of this process";
        let add = || self.metrics.add("last_backup_timestamp", help, Some(Unit::Seconds));
        self.last.get_or_init(add).set(gauge_value(self.commands.node.host.wall_ms() / 1000));
    }
}

/// Removes no backup while a module waits in that of its hand-over. No other one has its jobs.
async fn keeping_hand_over(commands: &Commands, into: Backups) -> Backups {
    // A damaged index must not prevent a backup.
    let Ok(records) = ImportRecord::all(&*commands.node.journal).await else {
        tracing::warn!(
            "this backup removes no older one, since the records of imports cannot be read"
        );
        return into.keep(usize::MAX);
    };
    for (application, _, record) in records {
        if record.awaited_hand_over().is_some() {
            tracing::warn!(
                application,
                "BACKUP_KEEP removes no backup until this application has answered; start it from the backup of \
                 its hand-over"
            );
            return into.keep(usize::MAX);
        }
    }
    into
}

//! Reports the rows of the program's own database that wait for another release for longer than a rollout takes.

use std::convert::Infallible;
use std::time::Duration;

use catga_broker::{CommandTable, Consumer, WaitingRows};

use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;

const LOG_TARGET: &str = "catga_runtime::read::bridge::waiting_rows";

/// The bounds of the time between two checks, which is `limits.stall_wait`. Each check opens a connection.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// The checks in a row that may find waiting rows. The next one logs them, and the one after it makes the finding: by
/// default after two minutes.
const QUIET_CHECKS: u32 = 2;

pub(super) async fn report_waiting_rows(
    node: &NodeContext,
    table: &dyn CommandTable,
    consumer: &Consumer,
) -> Infallible {
    // No lane of the inbox, whose status would then say that it retries.
    let work = node.supervisor.work(WorkKind::Inbox, &format!("{}/waiting", consumer.inbox));
    let interval = node.limits.stall_wait.clamp(INTERVAL_MIN, INTERVAL_MAX);
    let mut checks = 0;
    loop {
        node.host.sleep(interval).await;
        match table.waiting(consumer).await {
            Ok(Some(_)) if checks < QUIET_CHECKS => checks += 1,
            Ok(Some(rows)) => _ = work.failed(&advice(&rows)),
            Ok(None) => {
                checks = 0;
                work.recovered();
            }
            // The connection that takes the rows reports an outage of the database.
            Err(error) => {
                tracing::debug!(target: LOG_TARGET, %error, "{work} cannot look for rows")
            }
        }
    }
}

fn advice(WaitingRows { name, version, count }: &WaitingRows) -> String {
    let version = version.map(|version| format!(" in version {version}")).unwrap_or_default();
    format!(
        "this release cannot read `{name}`{version}, so {count} rows wait, with the later rows of their keys; deploy \
         a release whose inbox has that command, or correct or delete those rows in catga.commands"
    )
}

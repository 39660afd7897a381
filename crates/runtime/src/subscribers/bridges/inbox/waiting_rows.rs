//! Reports rows in the program's own database that this release cannot read, once they have waited for too long.
//!
//! During a rollout, an upgraded node may add a row with a new command, while the inbox still runs on an older release.
//! The row stays in the table until a newer release runs the inbox. If it waits for longer than a rollout takes, the
//! name of its command may be misspelt, so the node's health gets a finding.

use std::convert::Infallible;
use std::time::Duration;

use catga_broker::{CommandTable, Consumer, WaitingRows};

use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;

/// The time between two checks is `limits.stall_wait`, clamped to these bounds. The lower bound exists because each
/// check opens a connection.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// How many checks in a row may find waiting rows without a report. The third check reports them to the supervisor,
/// which logs them. The fourth reports them again, which causes the finding. By default that is after two minutes.
const QUIET_CHECKS: u32 = 2;

/// Checks the table for waiting rows at intervals, and reports them to the supervisor as an outage.
pub(super) async fn report_waiting_rows(
    node: &NodeContext,
    table: &dyn CommandTable,
    consumer: &Consumer,
) -> Infallible {
    // Report directly to the supervisor, and not through the inbox's `BridgeMonitor`. Otherwise the inbox would have
    // the status `Retrying`, although it takes all other rows.
    let work = node.supervisor.work(WorkKind::Inbox, &format!("{}/waiting", consumer.inbox));
    let interval = node.limits.stall_wait.clamp(INTERVAL_MIN, INTERVAL_MAX);

    let mut quiet_checks = 0;
    loop {
        node.host.sleep(interval).await;
        match table.waiting(consumer).await {
            Ok(Some(_)) if quiet_checks < QUIET_CHECKS => quiet_checks += 1,
            Ok(Some(rows)) => {
                work.failed(&advice(&rows));
            }
            Ok(None) => {
                quiet_checks = 0;
                work.recovered();
            }
            // An outage of the database is already reported by the connection that takes the rows.
            Err(error) => {
                tracing::debug!(%error, "{work} cannot look for rows")
            }
        }
    }
}

/// Tells an operator which rows wait, and what to do about them.
fn advice(rows: &WaitingRows) -> String {
    let WaitingRows { name, version, count } = rows;
    let version = version.map(|version| format!(" in version {version}")).unwrap_or_default();
    format!(
        "this release cannot read `{name}`{version}, so {count} rows wait, with the later rows of their keys; deploy \
         a release whose inbox has that command, or correct or delete those rows in catga.commands"
    )
}

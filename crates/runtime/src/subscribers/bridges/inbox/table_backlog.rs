//! Counts the rows that wait in the program's own database, for the status of their inbox.
//!
//! The reader of the table holds only a window of the rows, and none while the inbox is paused or held. So the
//! count comes from the database, and does not depend on the reader.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{CommandTable, Source, TableBacklog};
use catga_host::BoxFuture;

use super::intake::InboxTarget;
use crate::base::context::NodeContext;
use crate::subscribers::bridges::with_call_timeout;

/// The usual wait between two counts is `limits.stall_wait`, clamped to these bounds. Each count opens a connection.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(15);

/// After a slow count, the wait is this many times its duration, up to [`SLOW_INTERVAL_MAX`]. So a count of 1 s is
/// repeated after 20 s, and a database with a large backlog spends its time on the rows.
const WAIT_PER_COUNT: u32 = 20;
const SLOW_INTERVAL_MAX: Duration = Duration::from_secs(120);

/// The type of [`report_backlog`]. It is called through a pointer, so the linker drops it from a program that has no
/// inbox.
pub(super) type ReportBacklog =
    for<'a> fn(&'a InboxTarget, &'a NodeContext) -> BoxFuture<'a, Infallible>;

/// Counts the rows of the inbox's table at intervals, and gives each result to its monitor. For any other source it
/// only waits.
pub(super) fn report_backlog<'a>(
    target: &'a InboxTarget,
    node: &'a NodeContext,
) -> BoxFuture<'a, Infallible> {
    if let Source::Queue(queue) = &target.inbox.source
        && let Some(table) = queue.command_table()
    {
        return Box::pin(keep_counting(target, node, table));
    }
    Box::pin(pending())
}

async fn keep_counting(
    target: &InboxTarget,
    node: &NodeContext,
    table: &dyn CommandTable,
) -> Infallible {
    let host = &*node.host;
    let consumer = target.inbox.consumer();
    let interval = node.limits.stall_wait.clamp(INTERVAL_MIN, INTERVAL_MAX);

    let mut last = TableBacklog::default();
    let mut counted_at = host.now();
    loop {
        let began_at = host.now();
        match with_call_timeout(host, table.backlog(&consumer)).await {
            Ok(backlog) => {
                last = backlog.unwrap_or_default();
                counted_at = host.now();
                target.monitor.set_table_backlog(last);
            }
            // The reader reports an outage of the database. Meanwhile the rows of the last count grow older.
            Err(error) => {
                tracing::debug!(%error, inbox = consumer.inbox, "cannot count the rows");
                let age = last.age.map(|age| age + host.now().saturating_sub(counted_at));
                target.monitor.set_table_backlog(TableBacklog { age, ..last });
            }
        }
        let took = host.now().saturating_sub(began_at);
        host.sleep((took * WAIT_PER_COUNT).clamp(interval, SLOW_INTERVAL_MAX)).await;
    }
}

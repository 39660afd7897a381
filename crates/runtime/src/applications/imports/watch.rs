//! Compares an import with what its callee exports, and notices a restore there.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::Fault;
use catga_host::timeout;

use super::handle::resume;
use crate::applications::CheckedImport;
use crate::applications::module_move::event_use::EventWatch;
use crate::applications::module_move::finish_answered;
use crate::applications::shards::identity::check_not_lost;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::calls::{Calls, ImportRecord};
use crate::{Finding, FindingCode};

/// The longest time between two comparisons, and the same while they have findings.
const INTERVAL: Duration = Duration::from_secs(60);
const INTERVAL_WITH_FINDINGS: Duration = Duration::from_secs(2);

/// The shortest time between two of them.
const PAUSE: Duration = Duration::from_millis(250);

/// Runs until the node drains.
pub(crate) async fn run(import: Arc<CheckedImport>, calls: Arc<Calls>) {
    let node = &calls.commands.node;
    let link = &import.link;
    let name = format!("import of {}", link.application);
    let work = node.supervisor.work(WorkKind::Task, &name);
    let events = EventWatch::default();
    let rounds = async {
        let mut awaits_first_answer = false;
        loop {
            let wait = match compare(&import, &events, &calls, &mut awaits_first_answer).await {
                Ok(findings) => {
                    work.advanced();
                    let wait = if findings.is_empty() { INTERVAL } else { INTERVAL_WITH_FINDINGS };
                    node.findings.replace(&name, findings);
                    wait
                }
                Err(fault) => work.failed(&fault),
            };
            node.host.sleep(PAUSE).await;
            let _ = timeout(&*node.host, wait, link.changed.notified()).await;
        }
    };
    unless(calls.scheduler.draining(), rounds).await;
}

async fn compare(
    import: &CheckedImport,
    events: &EventWatch,
    calls: &Calls,
    awaits_first_answer: &mut bool,
) -> Result<Vec<Finding>, Fault> {
    let node = &calls.commands.node;
    let link = &import.link;
    let application = &link.application;
    let finding =
        |code: FindingCode, message: String| code.finding(message).with("application", application);
    *awaits_first_answer |= ImportRecord::has_never_answered(&*node.journal, application).await?;
    let (_, record) = ImportRecord::bound(link, calls).await?;
    if *awaits_first_answer && record.hand_over.as_ref().is_some_and(|it| it.backup == Some(0)) {
        Box::pin(finish_answered(calls, link)).await?;
    }
    *awaits_first_answer = false;
    let description = link.describe(calls).await?;
    if let Some(shard) = &link.shard {
        let checked = check_not_lost(calls, &description).await;
        shard.objects.store(checked.is_err(), Ordering::Relaxed);
        checked?;
    }
    let mismatches = import.messages.iter().filter_map(|own| {
        let message = format!(
            "`{application}` cannot answer this application: {}",
            description.mismatch(own)?
        );
        Some(finding(FindingCode::ImportMismatch, message).with("message", &own.name))
    });
    let mut findings: Vec<_> = mismatches.collect();
    let of_shards = description.shard_mismatch(link);
    findings.extend(
        of_shards.map(|why| finding(FindingCode::ImportMismatch, why).with("message", "all")),
    );
    if record.incarnation == Some(description.position.incarnation) {
        if let Some(hand_over) = &record.hand_over {
            findings.extend(events.compare(calls, link, hand_over).await?);
        }
        return Ok(findings);
    }
    if description.durable {
        let message = format!(
            "`{application}` was restored or has a new journal, so sends, steps and the copy of its events wait; see \
             `imports lost {application}`, and then run `imports resume {application}`"
        );
        findings.push(finding(FindingCode::ImportRestored, message));
    } else {
        resume(import, calls).await?;
        let message = format!(
            "`{application}` has its journal in memory and has started again, so it has lost what it had answered"
        );
        node.findings.warn(finding(FindingCode::ImportRestarted, message));
    }
    Ok(findings)
}

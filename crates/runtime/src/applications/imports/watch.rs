//! The background task that compares one import with what its callee (the imported application) exports, and reports
//! differences as findings.
//!
//! Each round asks the callee for its description. The description reveals whether the callee lacks an imported
//! message, has it in an incompatible version, or was restored from a backup. When the callee answers for the first
//! time, the incarnation of its journal is stored in the `ImportRecord`. Another incarnation later reveals a restore.
//!
//! The task also finishes an interrupted move of a module to the callee, and resumes the import if a callee has lost
//! its journal in memory. On a shard, it checks that the callee remembers no other journal of this shard.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::Fault;

use super::resume::resume;
use crate::applications::CheckedImport;
use crate::applications::module_move::event_use::EventWatch;
use crate::applications::module_move::move_out::finish_interrupted;
use crate::applications::shards::identity::check_not_lost;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::calls::description::Description;
use crate::calls::{Calls, ImportRecord};
use crate::{Finding, FindingCode};

/// How long the task waits for the next comparison, unless the link notices a change of the callee.
const INTERVAL: Duration = Duration::from_secs(60);

/// Replaces [`INTERVAL`] while there are findings, so that a finding is cleared soon after its cause is fixed.
const INTERVAL_WITH_FINDINGS: Duration = Duration::from_secs(2);

/// The shortest time between two comparisons, however often the link notices a change.
const PAUSE: Duration = Duration::from_millis(250);

/// Repeats the comparison until the node drains.
pub(crate) async fn run(import: Arc<CheckedImport>, calls: Arc<Calls>) {
    let node = &calls.commands.node;
    let link = &import.link;
    let name = format!("import of {}", link.application);
    let work = node.supervisor.work(WorkKind::Task, &name);
    let event_watch = EventWatch::default();

    let rounds = async {
        let mut awaits_first_answer = false;
        loop {
            let wait = match compare(&import, &event_watch, &calls, &mut awaits_first_answer).await
            {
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

/// Makes one comparison, and returns its findings.
///
/// `awaits_first_answer` is kept between rounds. It is set when a round finds that the callee has never answered. It is
/// cleared once the callee has answered and any interrupted move of a module to it is finished.
async fn compare(
    import: &CheckedImport,
    event_watch: &EventWatch,
    calls: &Calls,
    awaits_first_answer: &mut bool,
) -> Result<Vec<Finding>, Fault> {
    let node = &calls.commands.node;
    let link = &import.link;
    let application = &link.application;

    *awaits_first_answer |= ImportRecord::has_never_answered(&*node.journal, application).await?;
    let (_, record) = ImportRecord::bound(link, calls).await?;
    // A backup number of zero marks an interrupted `imports hand-over`: the backup was made, but its number was not
    // recorded. The callee was restored from it all the same. The module's work items are then still open here, and
    // must be ended.
    let move_was_interrupted =
        record.hand_over.as_ref().is_some_and(|hand_over| hand_over.backup == Some(0));
    if *awaits_first_answer && move_was_interrupted {
        Box::pin(finish_interrupted(calls, link)).await?;
    }
    *awaits_first_answer = false;

    let description = link.describe(calls).await?;
    if let Some(shard) = &link.shard {
        // The callee is a shard. If this application is a shard of the same program, the callee remembers this
        // application's journal. If this node has lost that journal, set `has_objection`, so that it refuses direct
        // calls.
        let checked = check_not_lost(calls, &description).await;
        shard.has_objection.store(checked.is_err(), Ordering::Relaxed);
        shard.is_awaited.store(false, Ordering::Release);
        checked?;
    }
    let mut findings = mismatches(import, &description);

    let has_same_journal = record.incarnation == Some(description.position.incarnation);
    if has_same_journal {
        if let Some(hand_over) = &record.hand_over {
            event_watch.compare(calls, link, hand_over).await?;
        }
    } else if description.durable {
        let message = format!(
            "`{application}` was restored or has a new journal, so sends, steps and the copy of its events wait; see \
             `imports lost {application}`, and then run `imports resume {application}`"
        );
        findings.push(finding(FindingCode::ImportRestored, message, application));
    } else {
        // A journal in memory is lost at every restart, so the import goes on without an operator.
        resume(import, calls).await?;
        let message = format!(
            "`{application}` has its journal in memory and has started again, so it has lost what it had answered"
        );
        node.findings.warn(finding(FindingCode::ImportRestarted, message, application));
    }
    Ok(findings)
}

/// One finding for each imported message that the callee cannot answer, and one if the callee is the wrong shard.
fn mismatches(import: &CheckedImport, description: &Description) -> Vec<Finding> {
    let application = &import.link.application;
    let mismatch = |message| finding(FindingCode::ImportMismatch, message, application);

    let mut findings = Vec::new();
    for imported in &import.messages {
        if let Some(why) = description.mismatch(imported) {
            let message = format!("`{application}` cannot answer this application: {why}");
            findings.push(mismatch(message).with("message", &imported.name));
        }
    }
    if let Some(why) = description.shard_mismatch(&import.link) {
        findings.push(mismatch(why).with("message", "all"));
    }
    findings
}

fn finding(code: FindingCode, message: String, application: &str) -> Finding {
    code.finding(message).with("application", application)
}

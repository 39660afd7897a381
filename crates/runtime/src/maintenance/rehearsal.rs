//! Finds the open sagas and waiting jobs that this build cannot run, before the build has to run them.
//!
//! A *rehearsal* decodes the command of each waiting job, and replays each open saga against its recorded steps. It
//! runs no handler and no step. For example, if a release removes a command that a waiting job still names, the
//! rehearsal reports that job. Otherwise the problem would show only once a node with this build becomes the leader.
//!
//! A rehearsal has two uses:
//! - [`rehearse`] checks all work items without a running node, as on a restored backup, and returns a [`Rehearsal`].
//! - [`rehearse_at_start`] checks a limited number of items on each starting node, and raises the finding
//!   `rehearsal-failed`. It repeats the rehearsal until no item fails.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Task;
use catga_journal::Journal;
use catga_vocabulary::Fault;
use serde::Serialize;

use crate::base::supervisor::WorkKind;
use crate::command::catalog::Catalog;
use crate::jobs::JobRecord;
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::check::check;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::Scheduler;
use crate::scheduler::inspection::Inspector;
use crate::scheduler::listing::RecordScan;
use crate::{FindingCode, jobs, sagas};

/// In one rehearsal, a running node checks at most this many jobs, and at most this many sagas.
const NODE_ITEMS_MAX: usize = 10_000;

/// The longest time that a running node spends on one rehearsal. This also limits how long the first rehearsal delays
/// the node's start.
const NODE_TIME_MAX: Duration = Duration::from_secs(5);

/// The interval at which a node repeats the rehearsal while work items fail in it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The interval at which a node repeats the rehearsal while the journal cannot be read. It is short, since a corrupt
/// segment, for example, is usually repaired within seconds.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A [`Rehearsal`] lists at most this many findings, and at most this many warnings.
const FINDINGS_MAX: usize = 100;

/// The result of [`Builder::rehearse`](crate::Builder::rehearse).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Rehearsal {
    /// The number of open sagas that were replayed.
    pub sagas: usize,
    /// The number of waiting jobs that were decoded.
    pub sends: usize,
    /// The number of sagas and jobs that this build cannot run.
    pub failed: usize,
    /// The first 100 sagas and jobs that this build cannot run, each with its name and the reason.
    pub findings: Vec<String>,
    /// Up to 100 signs that a saga may pause later.
    pub warnings: Vec<String>,
}

/// Checks all sagas and jobs in `journal`, without a running node. Other programs run the `foreign` commands.
pub(crate) async fn rehearse(
    catalog: Catalog,
    journal: &dyn Journal,
    foreign: &[&str],
) -> Result<Rehearsal, Fault> {
    let no_scheduler = None;
    check_items(&Arc::new(catalog), journal, no_scheduler, foreign).await
}

/// Checks the waiting jobs, and then the open sagas.
///
/// A running node passes its `scheduler`. The rehearsal then stops at [`NODE_ITEMS_MAX`] and [`NODE_TIME_MAX`], and
/// skips the commands that only other nodes handle.
async fn check_items(
    catalog: &Arc<Catalog>,
    journal: &dyn Journal,
    scheduler: Option<&Scheduler>,
    foreign: &[&str],
) -> Result<Rehearsal, Fault> {
    let mut rehearsal = Rehearsal::default();
    // A journal that implements no journal time has no jobs or sagas.
    if journal.time_ms().is_none() {
        return Ok(rehearsal);
    }

    let commands = scheduler.map(|scheduler| &*scheduler.commands);
    let send_inspector = scheduler.map(|scheduler| Inspector::new(scheduler, WorkKind::Send));
    let saga_inspector = scheduler.map(|scheduler| Inspector::new(scheduler, WorkKind::Saga));
    let host = commands.map(|commands| &commands.node.host);
    let deadline = host.map(|host| host.now() + NODE_TIME_MAX);
    let is_within_limits = |items_checked| match (host, deadline) {
        (Some(host), Some(deadline)) => items_checked < NODE_ITEMS_MAX && host.now() < deadline,
        _ => true,
    };
    let build = host.and_then(|host| host.build_id());
    // With balanced execution, work items run on any node that has their handler. So skip the commands that this build
    // does not know: another node may handle them.
    let is_balanced = commands.is_some_and(|commands| commands.balancer.balance.is_some());
    let must_check = |command: &str| {
        catalog.get(command).is_ok() || !(is_balanced || foreign.contains(&command))
    };

    let mut waiting_sends = RecordScan::new(journal, jobs::PREFIX, "");
    while is_within_limits(rehearsal.sends)
        && let Some(send) = waiting_sends.next::<JobRecord>().await?
    {
        rehearsal.sends += 1;
        let command = &send.record.command;
        if must_check(&command.name) {
            let result = inspect(send_inspector.as_ref(), &send.name, &mut || {
                catalog.check_stored(command)?;
                let Some(follow_up) = &send.record.or_else else { return Ok(()) };
                jobs::follow_up::check_allowed(catalog, &command.name)?;
                if !must_check(&follow_up.name) {
                    return Ok(());
                }
                catalog.check_stored(follow_up).map_err(|why| format!("its `or_else`: {why}"))
            });
            rehearsal.add_result("send", &send.name, result);
        }
    }

    let mut open_sagas = RecordScan::new(journal, sagas::PREFIX, "");
    while is_within_limits(rehearsal.sagas)
        && let Some(open) = open_sagas.next::<SagaRecord>().await?
    {
        rehearsal.sagas += 1;
        let id = SagaId::named(&open.name);
        let command = id.parts().command;
        // Skip a saga that was paused for crashing the process, since a replay could crash the process again.
        let has_crashed = open.record.block.as_ref().is_some_and(|block| block.is_by_crash);
        if must_check(&command)
            && !has_crashed
            && let Some(saga) = Instance::load(journal, &id).await?
        {
            let mut warnings = Vec::new();
            let result = inspect(saga_inspector.as_ref(), &open.name, &mut || {
                check(catalog, &saga, build, &mut warnings)
            });
            rehearsal.add_result("saga", &open.name, result);
            for warning in &warnings {
                rehearsal.add_warning(&open.name, warning);
            }
        }
    }

    Ok(rehearsal)
}

/// Runs `check` for the work item `name`.
///
/// The check runs code of the program, which may crash the process. A running node therefore has an `inspector`, which
/// returns an error instead of running the check if this item has already crashed the process several times.
fn inspect(
    inspector: Option<&Inspector<'_>>,
    name: &str,
    check: &mut dyn FnMut() -> Result<(), String>,
) -> Result<(), String> {
    match inspector {
        Some(inspector) => inspector.run(name, check)?,
        None => check(),
    }
}

/// Rehearses the work items on a starting node. If the rehearsal fails, this returns a task that repeats it until it
/// passes.
pub(crate) async fn rehearse_at_start(scheduler: &Arc<Scheduler>) -> Option<Task> {
    // Skip the rehearsal under `CATGA_HOLD_JOBS`: such a process must run no code of its work items, not even in a
    // replay.
    if scheduler.node.supervisor.is_in_safe_mode() {
        return None;
    }
    let FailedRehearsal { findings, mut repeat_after } = rehearse_and_report(scheduler).await?;
    for finding in findings {
        tracing::warn!(finding, "rehearsal: this build cannot run an open saga or send");
    }

    let task_scheduler = Arc::clone(scheduler);
    let task = async move {
        loop {
            task_scheduler.commands.node.host.sleep(repeat_after).await;
            match rehearse_and_report(&task_scheduler).await {
                Some(failed) => repeat_after = failed.repeat_after,
                None => return,
            }
        }
    };
    Some(scheduler.node.host.spawn("rehearsal", Box::pin(task)))
}

/// Repeats the rehearsal at once if the node has the finding `rehearsal-failed`.
///
/// Call this after work items were removed, as when their module has moved to another application. The finding then
/// ends without waiting for the next repetition.
pub(crate) async fn rehearse_again(scheduler: &Scheduler) {
    let findings = scheduler.node.findings.current();
    if findings.iter().any(|finding| finding.code == FindingCode::RehearsalFailed.as_str()) {
        rehearse_and_report(scheduler).await;
    }
}

/// A rehearsal on a running node in which work items have failed, or which could not read the journal.
struct FailedRehearsal {
    /// What has failed, as in [`Rehearsal::findings`].
    findings: Vec<String>,
    repeat_after: Duration,
}

/// Rehearses on a running node, and raises or clears the finding `rehearsal-failed`. Returns `None` if nothing failed.
async fn rehearse_and_report(scheduler: &Scheduler) -> Option<FailedRehearsal> {
    let checked = check_items(&scheduler.catalog, scheduler.journal(), Some(scheduler), &[]).await;
    let repeat_after = if checked.is_ok() { REPEAT_INTERVAL } else { RETRY_INTERVAL };
    // A journal that cannot be read counts as one failed work item.
    let Rehearsal { failed, findings, warnings, .. } = checked.unwrap_or_else(|fault| Rehearsal {
        failed: 1,
        findings: vec![fault.to_string()],
        ..Rehearsal::default()
    });
    for warning in warnings {
        tracing::warn!(warning, "rehearsal: this build has changed an open saga");
    }

    let code = FindingCode::RehearsalFailed;
    if let Some(example) = findings.first() {
        let finding = code.counted("sagas and sends that this build cannot run", failed, example);
        scheduler.node.findings.raise(finding);
    } else {
        scheduler.node.findings.clear(code);
    }
    (failed > 0).then_some(FailedRehearsal { findings, repeat_after })
}

impl Rehearsal {
    /// Counts the work item `name` as failed if `result` is an error. `kind` is "send", "saga" or "subscriber".
    pub(crate) fn add_result(&mut self, kind: &str, name: &str, result: Result<(), String>) {
        if let Err(why) = result {
            self.failed += 1;
            if self.findings.len() < FINDINGS_MAX {
                self.findings.push(format!("{kind} {name}: {why}"));
            }
        }
    }

    /// Adds a warning about `saga`, unless another saga has already caused the same warning.
    fn add_warning(&mut self, saga: &str, warning: &str) {
        if self.warnings.len() < FINDINGS_MAX
            && !self.warnings.iter().any(|known| known.ends_with(warning))
        {
            self.warnings.push(format!("saga {saga}: {warning}"));
        }
    }
}

//! Decodes the waiting sends and replays the open sagas without running them, to find the jobs that would fail or
//! pause once this build leads.

use std::sync::Arc;
use std::time::Duration;

use catga_core::Fault;
use catga_core::sorted::VecMap;
use catga_host::Task;
use catga_journal::Journal;
use serde::Serialize;

use crate::FindingCode;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::catalog::Catalog;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::upcast::fields_in_doubt;
use crate::sagas::replay::check::check;
use crate::sagas::{PREFIX, SagaId, SagaRecord};
use crate::scheduler::Scheduler;
use crate::scheduler::inspection::Inspector;
use crate::scheduler::listing::RecordScan;
use crate::sends;
use crate::sends::SendRecord;

const LOG_TARGET: &str = "catga_runtime::jobs::saga::rehearsal";

/// The limits of the rehearsal at startup. Sagas and sends are counted separately.
const START_JOBS_MAX: usize = 10_000;
const START_TIME_MAX: Duration = Duration::from_secs(5);

/// The interval at which the rehearsal is repeated while it has findings.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The same while the journal cannot be read. A corrupt segment, for example, is usually repaired within seconds.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

const FINDINGS_MAX: usize = 100;

/// The result of [`Builder::rehearse`](crate::Builder::rehearse).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Rehearsal {
    /// The number of open sagas that were replayed.
    pub sagas: usize,
    /// The number of waiting sends that were decoded.
    pub sends: usize,
    /// The number of sagas and sends that this build cannot run.
    pub failed: usize,
    /// The names of the first 100 of them, each with the reason.
    pub findings: Vec<String>,
    /// Up to 100 suspected renames of a step, an id or a field. They do not pause a saga.
    pub warnings: Vec<String>,
}

/// Checks all sagas and sends.
pub(crate) async fn rehearse(catalog: Catalog, journal: &dyn Journal) -> Result<Rehearsal, Fault> {
    rehearse_on(&Arc::new(catalog), journal, None).await
}

/// On a `node`, this keeps to the limits of a start, and skips the commands that only other nodes handle.
async fn rehearse_on(
    catalog: &Arc<Catalog>,
    journal: &dyn Journal,
    node: Option<&Scheduler>,
) -> Result<Rehearsal, Fault> {
    let mut rehearsal = Rehearsal::default();
    if journal.time_ms().is_none() {
        return Ok(rehearsal);
    }
    let commands = node.map(|it| &*it.commands);
    let send_inspector = node.map(|scheduler| Inspector::new(scheduler, WorkKind::Send));
    let saga_inspector = node.map(|scheduler| Inspector::new(scheduler, WorkKind::Saga));
    let host = commands.map(|it| &it.node.host);
    let skips_unknown = commands.is_some_and(|it| it.balancer.balance.is_some());
    let until = host.map(|host| host.now() + START_TIME_MAX);
    let goes_on = |checked| {
        host.zip(until).is_none_or(|(host, until)| checked < START_JOBS_MAX && host.now() < until)
    };
    let build = host.and_then(|host| host.build_id());
    let is_own = |command: &str| !skips_unknown || catalog.get(command).is_ok();
    let mut doubts = VecMap::new();
    let by_text = |it: crate::Finding| (it.to_string(), it);
    let mut scan = RecordScan::new(journal, sends::PREFIX, "");
    while goes_on(rehearsal.sends)
        && let Some(send) = scan.next::<SendRecord>().await?
    {
        rehearsal.sends += 1;
        if is_own(&send.record.command.name) {
            let checked = inspect(send_inspector.as_ref(), &send.name, &mut || {
                doubts.extend(catalog.field_in_doubt(&send.record.command).map(by_text));
                catalog.entry_of(&send.record.command).map(drop)
            });
            rehearsal.note("send", &send.name, checked);
        }
    }
    let mut scan = RecordScan::new(journal, PREFIX, "");
    while goes_on(rehearsal.sagas)
        && let Some(open) = scan.next::<SagaRecord>().await?
    {
        rehearsal.sagas += 1;
        let id = SagaId::of_job(&open.name);
        if is_own(&id.parts().0)
            && !open.record.block.as_ref().is_some_and(|block| block.is_by_crash)
            && let Some(saga) = Instance::load(journal, &id).await?
        {
            let mut warnings = Vec::new();
            let checked = inspect(saga_inspector.as_ref(), &open.name, &mut || {
                doubts.extend(fields_in_doubt(catalog, &saga.history).into_iter().map(by_text));
                check(catalog, &saga, build, &mut warnings, &mut |it| doubts.extend([by_text(it)]))
            });
            rehearsal.note("saga", &open.name, checked);
            warnings.iter().for_each(|warning| rehearsal.warn(&open.name, warning));
        }
    }
    rehearsal.report(doubts, commands);
    Ok(rehearsal)
}

/// Runs the `check` of the job `name`. Only a running node has an `inspector`.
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

/// Rehearses within the startup limits. Returns the task that repeats the rehearsal while it has findings.
pub(crate) async fn rehearse_at_start(scheduler: &Arc<Scheduler>) -> Option<Task> {
    if scheduler.node.supervisor.is_held() {
        return None;
    }
    let Unfinished { findings, mut pause } = update_warning(scheduler).await?;
    for finding in findings {
        tracing::warn!(target: LOG_TARGET, finding, "rehearsal: this build cannot run an open saga or send");
    }
    let own = Arc::clone(scheduler);
    let task = async move {
        loop {
            own.commands.node.host.sleep(pause).await;
            let Some(unfinished) = update_warning(&own).await else { return };
            pause = unfinished.pause;
        }
    };
    Some(scheduler.node.host.spawn("rehearsal", Box::pin(task)))
}

/// Ends the health warning without delay if its jobs are gone, as after a hand-over.
pub(crate) async fn rehearse_again(scheduler: &Scheduler) {
    let findings = scheduler.node.findings.current();
    if findings.iter().any(|it| it.code == FindingCode::RehearsalFailed.as_str()) {
        update_warning(scheduler).await;
    }
}

/// A rehearsal with findings, which is repeated after `pause`.
struct Unfinished {
    findings: Vec<String>,
    pause: Duration,
}

/// Rehearses and updates the health warning. Returns none if there is no finding.
async fn update_warning(scheduler: &Scheduler) -> Option<Unfinished> {
    let rehearsal = rehearse_on(&scheduler.catalog, scheduler.journal(), Some(scheduler)).await;
    let pause = if rehearsal.is_ok() { REPEAT_INTERVAL } else { RETRY_INTERVAL };
    let (failed, findings) = match rehearsal {
        Ok(rehearsal) => {
            for warning in rehearsal.warnings {
                tracing::warn!(target: LOG_TARGET, warning, "rehearsal: this build may have renamed a step or an id");
            }
            (rehearsal.failed, rehearsal.findings)
        }
        Err(fault) => (1, vec![fault.to_string()]),
    };
    let store = &scheduler.node.findings;
    let code = FindingCode::RehearsalFailed;
    if let Some(first) = findings.first() {
        store.raise(code.counted("sagas and sends that this build cannot run", failed, first));
    } else {
        store.clear(code);
    }
    (failed > 0).then_some(Unfinished { findings, pause })
}

impl Rehearsal {
    /// Makes `doubts` findings of the node, or warnings if there is none.
    fn report(&mut self, doubts: VecMap<String, crate::Finding>, commands: Option<&Commands>) {
        for (text, finding) in doubts {
            match commands {
                Some(commands) => commands.node.findings.warn(finding),
                None => self.warnings.push(text),
            }
        }
        self.warnings.truncate(FINDINGS_MAX);
    }

    fn warn(&mut self, saga: &str, warning: &str) {
        if self.warnings.len() < FINDINGS_MAX
            && !self.warnings.iter().any(|known| known.ends_with(warning))
        {
            self.warnings.push(format!("saga {saga}: {warning}"));
        }
    }

    fn note(&mut self, kind: &str, name: &str, checked: Result<(), String>) {
        if let Err(why) = checked {
            self.failed += 1;
            if self.findings.len() < FINDINGS_MAX {
                self.findings.push(format!("{kind} {name}: {why}"));
            }
        }
    }
}

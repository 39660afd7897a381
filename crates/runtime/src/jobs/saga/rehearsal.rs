//! Replays the open sagas without running steps, to find sagas that would pause once this build leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_core::Fault;
use catga_core::saga::Action;
use catga_host::Task;
use catga_journal::Journal;
use serde::Serialize;

use super::event::StepKind;
use super::function::Function;
use super::instance::Instance;
use super::run_history::RunOutcome;
use super::upcast::{current_result, fields_in_doubt, result_in_doubt};
use super::{PREFIX, SagaId, SagaRecord, stranded};
use crate::base::incidents;
use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::command::catalog::Catalog;
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::listing::RecordScan;
use crate::jobs::sends;
use crate::jobs::sends::SendRecord;

/// The limits of the rehearsal at startup. Sagas and sends are counted separately.
const START_JOBS_MAX: usize = 10_000;
const START_TIME_MAX: Duration = Duration::from_secs(5);

/// The interval at which the rehearsal is repeated while it has findings.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

const FINDINGS_MAX: usize = 100;

/// The name under which the supervisor counts the attempts.
const WORK: &str = "catga.rehearsal";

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

/// The rehearsals of a running node. They run the program's code, which must not end the process at each start.
struct NodeRehearsal {
    agenda: Arc<Agenda>,
    sends: Work,
    sagas: Work,
    /// The jobs at which former processes have ended. The supervisor rejects each only once.
    crashed: BTreeMap<(WorkKind, String), Interrupted>,
    /// The [`stranded`] sagas of the last rehearsal; none if it could not read them.
    stranded: Option<Vec<SagaId>>,
}

/// Checks all sagas and sends.
pub(crate) async fn rehearse(catalog: &Catalog, journal: &dyn Journal) -> Result<Rehearsal, Fault> {
    rehearse_on(catalog, journal, None).await
}

/// On a `node`, this keeps to the limits of a start, and skips the commands that only other nodes handle.
async fn rehearse_on(
    catalog: &Catalog,
    journal: &dyn Journal,
    mut node: Option<&mut NodeRehearsal>,
) -> Result<Rehearsal, Fault> {
    let mut rehearsal = Rehearsal::default();
    if journal.time_ms().is_none() {
        return Ok(rehearsal);
    }
    let commands = node.as_ref().map(|node| Arc::clone(&node.agenda.commands));
    let (host, skips_unknown) = (
        commands.as_ref().map(|it| &it.node.host),
        commands.as_ref().is_some_and(|it| it.balancer.balance.is_some()),
    );
    let until = host.map(|host| host.now() + START_TIME_MAX);
    let goes_on = |checked| {
        host.zip(until).is_none_or(|(host, until)| checked < START_JOBS_MAX && host.now() < until)
    };
    let build = host.and_then(|host| host.build_id());
    let mut guarded =
        |kind, name: &str, check: &mut dyn FnMut() -> Result<(), String>| match &mut node {
            Some(node) => node.guard(kind, name, check),
            None => check(),
        };
    let is_own = |command: &str| !skips_unknown || catalog.get(command).is_ok();
    let (mut doubts, mut stranded) = (BTreeMap::new(), Vec::new());
    let by_text = |it: crate::Finding| (it.to_string(), it);
    let mut scan = RecordScan::new(journal, sends::PREFIX, "");
    while goes_on(rehearsal.sends)
        && let Some(send) = scan.next::<SendRecord>().await?
    {
        rehearsal.sends += 1;
        if is_own(&send.record.command.name) {
            let checked = guarded(WorkKind::Send, &send.name, &mut || {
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
            let checked = guarded(WorkKind::Saga, &open.name, &mut || {
                doubts.extend(fields_in_doubt(catalog, &saga.history).into_iter().map(by_text));
                let found = (&mut warnings, &mut stranded);
                check(catalog, &saga, build, found, &mut |it| doubts.extend([by_text(it)]))
            });
            rehearsal.note("saga", &open.name, checked);
            warnings.iter().for_each(|warning| rehearsal.warn(&open.name, warning));
        }
    }
    rehearsal.report(doubts, commands.as_deref());
    if let Some(node) = node {
        node.stranded = Some(stranded);
    }
    Ok(rehearsal)
}

/// Rehearses within the startup limits. Returns the task that [follows up](NodeRehearsal::follow_up), if one is needed.
pub(crate) async fn rehearse_at_start(agenda: &Arc<Agenda>) -> Option<Task> {
    let supervisor = &agenda.commands.node.supervisor;
    if supervisor.is_held() {
        return None;
    }
    let mut node = NodeRehearsal {
        agenda: Arc::clone(agenda),
        sends: supervisor.work(WorkKind::Send, WORK),
        sagas: supervisor.work(WorkKind::Saga, WORK),
        crashed: BTreeMap::new(),
        stranded: None,
    };
    let is_owner = node.is_owner();
    let findings = update_warning(&mut node).await;
    for finding in findings.iter().flatten() {
        tracing::warn!(finding, "rehearsal: this build cannot run an open saga or send");
    }
    let may_own_later = !is_owner && agenda.catalog.sagas().next().is_some();
    if !may_own_later && findings.is_none() && node.stranded.as_ref().is_none_or(Vec::is_empty) {
        return None;
    }
    let task = node.follow_up(is_owner, findings.is_some());
    Some(agenda.commands.node.host.spawn("rehearsal", Box::pin(task)))
}

/// Rehearses and updates the health warning. Returns the findings, if there are any.
async fn update_warning(node: &mut NodeRehearsal) -> Option<Vec<String>> {
    let agenda = Arc::clone(&node.agenda);
    let rehearsal = rehearse_on(&agenda.catalog, &*agenda.commands.node.journal, Some(node));
    let (failed, findings) = match rehearsal.await {
        Ok(rehearsal) => {
            for warning in rehearsal.warnings {
                tracing::warn!(warning, "rehearsal: this build may have renamed a step or an id");
            }
            (rehearsal.failed, rehearsal.findings)
        }
        Err(fault) => (1, vec![fault.to_string()]),
    };
    let warning =
        |first| format!("sagas and sends that this build cannot run: {failed}, such as {first}");
    agenda.warnings().rehearsal = findings.first().map(warning);
    (failed > 0).then_some(findings)
}

fn check(
    catalog: &Catalog,
    saga: &Instance,
    build: Option<u64>,
    (warnings, stranded): (&mut Vec<String>, &mut Vec<SagaId>),
    doubt: &mut dyn FnMut(crate::Finding),
) -> Result<(), String> {
    let history = &saga.history;
    let may_run = history.steps.iter().filter(|step| match history.outcome {
        Some(_) => history.needs_compensation(step),
        None => step.compensation.is_none(),
    });
    for command in may_run.filter_map(|step| step.plan.compensation.as_ref()) {
        catalog.check_compensation(command)?;
    }
    match &history.outcome {
        Some(RunOutcome::Answered(_)) => return Ok(()),
        Some(RunOutcome::Continued(input)) => return catalog.entry_of(input).map(drop),
        None => {}
    }
    let mut function = Function::start(catalog, saga, build).map_err(|block| block.reason)?;
    function.claimed = Some(Vec::new());
    let replayed = function.replay(catalog, history);
    if stranded::is_stranded(saga, &function, replayed.as_ref().err()) {
        stranded.push(saga.id.clone());
    }
    replayed.map_err(|block| block.reason)?;
    let claimed = function.claimed.iter().flatten();
    claimed.filter_map(|(step, request)| result_in_doubt(history, *step, request)).for_each(doubt);
    *warnings = function.suspected_renames(history);
    for step in function.open.keys().map(|number| history.step(*number)) {
        if let Some(deferred) = &step.deferred {
            current_result(catalog, &step.plan, deferred)?;
        }
    }
    let open = function
        .open
        .iter()
        .filter(|(step, _)| history.step(**step).plan.kind() != StepKind::Child);
    for request in function.new.values().chain(open.map(|(_, (_, request))| request)) {
        if let Action::Command(command) = &request.action {
            catalog.get(&command.name)?;
        }
    }
    let mut compensations =
        function.new.values().filter_map(|request| request.compensation.as_ref());
    compensations.try_for_each(|command| catalog.check_compensation(&command.into()))
}

impl NodeRehearsal {
    fn is_owner(&self) -> bool {
        self.agenda.commands.balancer.owns(Workload::Sagas)
    }

    /// Rehearses again while there are findings, and once as the owner of the sagas, to wake the stranded ones. Until
    /// then, another release may record waits.
    async fn follow_up(mut self, mut is_owner: bool, mut has_findings: bool) {
        let (commands, mut has_woken) = (Arc::clone(&self.agenda.commands), false);
        loop {
            if let Some(sagas) = self.stranded.take().filter(|_| is_owner && !has_woken) {
                has_woken = stranded::wake(&commands, &sagas).await.is_ok();
            }
            if has_woken && !has_findings {
                return;
            }
            commands.node.host.sleep(REPEAT_INTERVAL).await;
            is_owner = self.is_owner();
            if is_owner || has_findings {
                has_findings = update_warning(&mut self).await.is_some();
            }
        }
    }

    /// Runs `check`, unless the job `name` has ended the process several times.
    fn guard(
        &mut self,
        kind: WorkKind,
        name: &str,
        check: &mut dyn FnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let job = (kind, name.to_owned());
        if let Some(why) = self.crashed.get(&job) {
            return Err(why.to_string());
        }
        let work = if kind == WorkKind::Send { &self.sends } else { &self.sagas };
        let _attempt =
            work.begin(name).map_err(|why| self.crashed.entry(job).or_insert(why).to_string())?;
        check()
    }
}

impl Rehearsal {
    /// Makes `doubts` findings of the node, or warnings if there is none.
    fn report(&mut self, doubts: BTreeMap<String, crate::Finding>, commands: Option<&Commands>) {
        for (text, finding) in doubts {
            match commands {
                Some(commands) => incidents::warn(&commands.node, finding),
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

//! Waits until the work of a phase is complete, and then checks the invariants of the workload.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::history::Offset;
use catga::prelude::*;
use catga_host::{Host, timeout};

use super::disturbance::SKEW_MAX_MS;
use super::load::Answers;
use super::{WorkloadRun, contention, exports, listings};
use crate::client::Endpoint;
use crate::cluster::machine::Machine;
use crate::invariants::{
    Excuses, Forgettable, ParcelWork, SERVE_WAIT, check_appends, check_delivery_order,
    check_failures, check_follow_ups, check_history_of, check_model, check_no_secret,
    check_occurrences, check_order, check_people, check_refunds, check_refusals, check_repeated,
    check_steps, check_tenants, check_tickets, check_timers, check_views, missing_booking,
    missing_delivery, missing_effect, missing_end_of_charge, missing_reaction, missing_receipt,
    missing_reminder, open_work, unexplained_finding,
};
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::fulfilment::client::FulfilmentClient;
use crate::workload::fulfilment::messages::Fact;
use crate::workload::history::Happened;
use crate::workload::passes::check_passes;
use crate::workload::program::OUTBOX;
use crate::workload::requests::{Request, Response};
use crate::{Invariant, Log, Violation};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Time for the compactions that follow the last forgetting.
const COMPACTION_TIME: Duration = Duration::from_secs(1);

/// A view repeats a failed checkpoint only after this pause, and no event is forgotten until then.
const CHECKPOINT_RETRY: Duration = Duration::from_mins(2);

/// One of this many requests is sent again in each phase.
const REPEATED: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The faults have ended.
    Healed,
    /// All nodes have started again after a power cut.
    Restarted,
    /// A backup was restored on `machine` at this simulated time, with the effects up to `kept`. The external systems
    /// still know what happened after it.
    Restored { at_ms: u64, kept: Offset, machine: usize },
    /// All nodes have started again without their tables. Only the views are checked.
    TablesLost,
}

pub(super) struct Inspection<'a> {
    pub(super) run: WorkloadRun<'a>,
    pub(super) answers: &'a Answers,
    pub(super) phase: Phase,
}

impl Inspection<'_> {
    pub(super) async fn check(self) -> Result<(), Violation> {
        let checked = match self.phase {
            Phase::TablesLost => self.check_all_views().await,
            _ => self.check_all().await,
        };
        checked.map_err(|it| Violation { what: format!("{:?}: {}", self.phase, it.what), ..it })
    }

    async fn check_all_views(&self) -> Result<(), Violation> {
        for machine in self.run.simulation.machines_in_use() {
            self.check_views_of(machine).await?;
        }
        self.run.simulation.oracle.verdict()
    }

    async fn check_views_of(&self, machine: &Machine) -> Result<(), Violation> {
        let world = self.run.world();
        let check = |node| check_views(node, Arc::clone(world));
        self.until_ok(|| ask(self.run, machine, check)).await?
    }

    async fn check_all(&self) -> Result<(), Violation> {
        let (simulation, world) = (self.run.simulation, self.run.world());
        let second = (simulation.host.wall_ms() - SKEW_MAX_MS) / 1000;
        if world.has(Feature::Leases) {
            contention::start_everywhere(self.run);
        }
        self.until_ok(|| self.pending_work(second)).await?;
        if world.has(Feature::Leases) {
            self.until_ok(|| contention::pending_leases(self.run)).await?;
        }
        self.check_history()?;
        self.parcel_work().check()?;
        if world.has(Feature::Retries) {
            self.until_ok(|| exports::check_states(self.run)).await??;
        }
        self.run.wait_for_answers(Box::pin(self.repeat_requests())).await?;
        if self.phase != Phase::Healed && world.has(Feature::Forgetting) {
            let has_failed = simulation.machines_in_use().iter().any(Machine::disk_has_failed);
            let wait = if has_failed { SERVE_WAIT + CHECKPOINT_RETRY } else { SERVE_WAIT };
            self.ok_within(wait, || self.pending_forgetting()).await??;
            simulation.host.sleep(COMPACTION_TIME).await;
        }
        self.run.wait_for_answers(Box::pin(check_tenants(self.run.nodes(), world))).await?;
        let erased = self.answers.requests.iter().filter_map(|answered| match answered {
            (Request::Erase { person }, Response::Done(_)) => Some(*person),
            _ => None,
        });
        let erased: BTreeSet<_> = erased.collect();
        for machine in simulation.machines_in_use() {
            let world = || Arc::clone(world);
            self.check_views_of(machine).await?;
            if self.run.world().has(Feature::Indexes) {
                // The linearizable queries of the views have made the node apply all changes of accounts.
                self.until_ok(|| listings::check_all(self.run, machine)).await??;
            }
            let events = || ask(self.run, machine, |node| check_history_of(node, world()));
            world().count(Case::ForgottenEvent, self.until_ok(events).await??);
            let people = |node| check_people(node, world(), erased.clone());
            self.until_ok(|| ask(self.run, machine, people)).await??;
            let (issued, is_restored) = (&self.answers.passes, self.restored_ms().is_some());
            let passes = |node| check_passes(node, world(), issued.clone(), is_restored);
            self.until_ok(|| ask(self.run, machine, passes)).await??;
            check_no_secret(&machine.name(), machine.host.disk())?;
        }
        if world.has(Feature::Retries) {
            // By the later phases, the time of most statuses is over, so this seldom has to wait.
            if self.phase != Phase::Healed {
                self.until_ok(|| exports::pending_statuses(self.run)).await?;
            }
            check_failures(world)?;
            check_follow_ups(world)?;
            check_occurrences(world)?;
        }
        simulation.oracle.verdict()
    }

    /// Repeats `look` until it no longer describes something that is pending.
    async fn until_ok<T, F>(&self, look: impl Fn() -> F) -> Result<T, Violation>
    where
        F: Future<Output = Result<T, String>>,
    {
        self.ok_within(SERVE_WAIT, look).await
    }

    async fn ok_within<T, F>(&self, wait: Duration, look: impl Fn() -> F) -> Result<T, Violation>
    where
        F: Future<Output = Result<T, String>>,
    {
        let (simulation, pending) = (self.run.simulation, RefCell::default());
        let done = async {
            loop {
                simulation.oracle.verdict()?;
                for machine in simulation.machines_in_use() {
                    machine.supervise(&simulation.tuning).await?;
                }
                match Box::pin(look()).await {
                    Ok(seen) => return Ok(seen),
                    Err(what) => *pending.borrow_mut() = what,
                }
                simulation.host.sleep(POLL_INTERVAL).await;
            }
        };
        simulation.oracle.known.lock().coverage.evaluated.count(Invariant::Completion);
        timeout(&*simulation.host, wait, done).await.unwrap_or_else(|_| {
            Err(Invariant::Completion.broken(format!("after {wait:?}: {}", pending.take())))
        })
    }

    fn restored_ms(&self) -> Option<u64> {
        if let Phase::Restored { at_ms, .. } = self.phase { Some(at_ms) } else { None }
    }

    /// The journal has the effects of the load up to this offset.
    fn kept(&self) -> Offset {
        if let Phase::Restored { kept, .. } = self.phase { kept } else { Offset(u64::MAX) }
    }

    /// Fails with a description of work that is due. The schedule must have reached `second`.
    async fn pending_work(&self, second: u64) -> Result<(), String> {
        open_work_or_finding(self.run, self.phase).await?;
        let (world, mut requests) = (self.run.world(), self.answers.requests.clone());
        let history = world.history.lock();
        // After a restore only a topic still has its commands.
        let is_listed = |it: &Request| matches!(it, Request::Post { is_queued: false, .. });
        requests.retain(|(request, _)| self.restored_ms().is_none() || is_listed(request));
        if let Some(request) = missing_effect(&history, &requests) {
            return Err(format!("{request:?} has no effect"));
        }
        if let Some(booking) = missing_reminder(&history) {
            return Err(format!("the job of {booking:?} has not run for its tenant"));
        }
        if let Some(missing) = missing_booking(&history) {
            return Err(missing);
        }
        let is_due = |fact| matches!(fact, Fact::Scheduled(at) if at >= second);
        if world.has(Feature::Schedules) && !history.facts().iter().any(|it| is_due(it.fact)) {
            return Err("the schedule does not fire".to_owned());
        }
        if world.has(Feature::Subscribers)
            && let Some(token) = missing_receipt(&history, &world.receipts.lock())
        {
            return Err(format!("the new subscriber has not got {token}"));
        }
        drop(history);
        if world.has(Feature::Retries)
            && let Some(missing) = missing_reaction(world).or_else(|| missing_end_of_charge(world))
        {
            return Err(missing);
        }
        for Reader { name, tokens, may_miss, .. } in self.readers() {
            let history = world.history.lock();
            let forgettable = Forgettable::of(&history);
            let is_excused = |token| may_miss && forgettable.has(token);
            if let Some(token) = missing_delivery(&history, &tokens, is_excused) {
                return Err(format!("{name} has not got {token}"));
            }
        }
        self.parcel_work().pending().map_or(Ok(()), Err)
    }

    fn parcel_work(&self) -> ParcelWork {
        let world = self.run.world();
        let notices = self.restored_ms().is_none().then(|| world.notices.lock().clone());
        ParcelWork::of(&world.history.lock(), notices)
    }

    /// Fails with a node that still shows events which are due to be forgotten.
    async fn pending_forgetting(&self) -> Result<Result<(), Violation>, String> {
        let world = self.run.world();
        let due = Forgettable::of(&world.history.lock()).count();
        for machine in self.run.simulation.machines_in_use() {
            match ask(self.run, machine, |node| check_history_of(node, Arc::clone(world))).await? {
                Ok(forgotten) if forgotten < due => {
                    return Err(format!("{} forgets {forgotten} of {due} events", machine.name()));
                }
                Ok(_) => {}
                Err(violation) => return Ok(Err(violation)),
            }
        }
        Ok(Ok(()))
    }

    /// What the subscribers and the outbox have delivered.
    fn readers(&self) -> Vec<Reader> {
        let (world, mut readers) = (self.run.world(), Vec::new());
        let is_first_journal = self.restored_ms().is_none();
        let reader = |name: &str, tokens| Reader::new(name.to_owned(), tokens);
        if world.has(Feature::Subscribers) {
            let history = world.history.lock();
            let tallied = history.events().filter_map(|what| match what {
                Happened::Tallied(tallied) => Some(tallied.token),
                _ => None,
            });
            let tally = reader("the tally", tallied.collect());
            readers.push(Reader { may_repeat: false, ..tally });
            for machine in self.run.simulation.machines_in_use() {
                let cached = world.caches.lock().get(&machine.number).cloned().unwrap_or_default();
                let may_miss = began_empty(self.run, machine, self.phase);
                let name = format!("the cache of {}", machine.name());
                readers.push(Reader { may_miss, ..Reader::new(name, cached) });
            }
        }
        if world.has(Feature::Subscribers) && is_first_journal {
            readers.push(reader("the mailer", world.mails.lock().clone()));
        }
        if world.has(Feature::Bridges) && is_first_journal {
            #[derive(Deserialize)]
            struct Published {
                token: u64,
            }
            let messages = world.broker.topic(OUTBOX).messages();
            let tokens =
                messages.iter().map(|it| it.json::<Published>().expect("it is JSON").token);
            world.count(Case::PublishedEvent, usize::from(!messages.is_empty()));
            readers.push(reader("the outbox", tokens.collect()));
        }
        readers
    }

    /// Checks what follows from the history, the answers and the external systems.
    fn check_history(&self) -> Result<(), Violation> {
        let (simulation, world) = (self.run.simulation, self.run.world());
        let (readers, history) = (self.readers(), world.history.lock());
        let (facts, mut coverage) = (history.facts(), crate::Coverage::default());
        check_model(&history, &self.answers.requests, &mut coverage)?;
        check_refunds(&history, &mut coverage)?;
        check_appends(&history, &self.answers.appends, self.kept(), &mut coverage)?;
        for Reader { name, tokens, may_repeat, .. } in &readers {
            check_delivery_order(&history, (name, tokens), *may_repeat, &mut coverage)?;
        }
        let led = simulation.machines.iter().flat_map(|it| it.led_from_restart_ms.lock().clone());
        let restarts: Vec<_> = led.collect();
        // Each such start compares the wall clocks of two machines.
        let error_ms = |pending: RangeInclusive<u64>| {
            2 * SKEW_MAX_MS * restarts.iter().filter(|start| pending.contains(start)).count() as u64
        };
        check_timers(&facts, error_ms, self.restored_ms(), &mut coverage)?;
        check_tickets(&facts, &mut coverage)?;
        if self.restored_ms().is_some() {
            return check_steps(&facts);
        }
        check_refusals(&history, &self.answers.requests, &world.spans.lock(), &mut coverage)?;
        let payments: Vec<_> = world.bank.payments().values().cloned().collect();
        for order in &self.answers.orders {
            check_order(order, &facts, &payments, &mut coverage)?;
        }
        if self.phase == Phase::Restarted {
            let mails = world.mails.lock();
            let distinct = mails.iter().collect::<BTreeSet<_>>().len();
            coverage.workload.add(Case::Mail, distinct);
            coverage.workload.add(Case::RepeatedMail, mails.len() - distinct);
            simulation.oracle.known.lock().coverage += coverage;
        }
        Ok(())
    }

    /// Sends some requests again under their keys, and each order.
    async fn repeat_requests(&self) -> Result<(), Violation> {
        let (world, nodes) = (self.run.world(), self.run.nodes());
        let kept: BTreeSet<_> = world.history.lock().changes().map(|it| it.token).collect();
        let is_repeatable = |request: &Request| match (request, self.restored_ms()) {
            (Request::Post { .. } | Request::Erase { .. }, _) => false,
            (_, None) => true,
            (_, Some(_)) => request.token().is_some_and(|token| kept.contains(&token)),
        };
        let requests = self.answers.requests.iter().filter(|(request, _)| is_repeatable(request));
        for (request, first) in
            requests.skip(world.host.random() as usize % REPEATED).step_by(REPEATED)
        {
            check_repeated(request, first, &request.send(nodes, world).await)?;
            world.count(Case::RepeatedKey, 1);
        }
        let appends = self.answers.appends.iter().filter(|it| it.is_within(self.kept()));
        for first in appends.step_by(REPEATED) {
            let again = first.append.send(nodes).await;
            if again != first.answer {
                return Err(Invariant::ExactlyOnce.broken(format!("{first:?} then got {again:?}")));
            }
        }
        for (order, first) in self.answers.orders.iter().filter(|_| self.phase == Phase::Healed) {
            let again = FulfilmentClient(nodes).answer(order).await;
            if again != *first {
                let what = format!("{order:?} has answered {first:?}, and then {again:?}");
                return Err(Invariant::Sagas.broken(what));
            }
        }
        Ok(())
    }
}

/// A subscriber or an outbox, with the tokens of the changes that it has delivered.
struct Reader {
    name: String,
    tokens: Vec<u64>,
    /// It may lack events that were forgotten.
    may_miss: bool,
    may_repeat: bool,
}

impl Reader {
    fn new(name: String, tokens: Vec<u64>) -> Self {
        Self { name, tokens, may_miss: false, may_repeat: true }
    }
}

/// Fails with an open saga or send, or with a finding that has no cause.
pub(super) async fn open_work_or_finding(run: WorkloadRun<'_>, phase: Phase) -> Result<(), String> {
    let mut pending = Vec::new();
    for machine in run.simulation.machines_in_use() {
        let was_full = phase == Phase::Healed && machine.host.disk().counts().full > 0;
        let excuses = Excuses {
            features: run.world().features,
            began_empty: began_empty(run, machine, phase),
            may_lack_views: run.deployment.view_excuses.lock().excuses(machine.number),
            has_lost_downtime: run.deployment.has_lost_downtime.load(Ordering::Relaxed),
            has_retried_rows: run.world().has_retried_rows.load(Ordering::Relaxed),
            has_disk_refused: was_full || machine.disk_has_failed(),
        };
        let finding = async move |node: Node| Ok(unexplained_finding(&node, excuses));
        pending.extend(ask(run, machine, finding).await?);
    }
    let machines = run.simulation.machines_in_use();
    let machine = &machines[run.world().host.random() as usize % machines.len()];
    pending.extend(ask(run, machine, open_work).await.unwrap_or_else(Some));
    if pending.is_empty() { Ok(()) } else { Err(pending.join("; ")) }
}

/// True if the node of `machine` has begun without data when events may have been forgotten.
fn began_empty(run: WorkloadRun<'_>, machine: &Machine, phase: Phase) -> bool {
    let has_joined = run.deployment.log == Log::Growing && machine.number > 0;
    has_joined || machine.replacements() > 0 || matches!(phase, Phase::Restored { .. })
}

/// Runs `question` on the node of `machine`, and describes a failure.
pub(super) async fn ask<T, F>(
    run: WorkloadRun<'_>,
    machine: &Machine,
    question: impl FnOnce(Node) -> F + Send,
) -> Result<T, String>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Fault>> + Send + 'static,
{
    let endpoint = machine.endpoint(&run.simulation.host).ok_or_else(|| machine.describe())?;
    let answer = endpoint.call(question).await.ok_or_else(|| machine.describe())?;
    answer.map_err(|fault| format!("{} fails with {fault}", machine.name()))
}

//! Holds back the events of a changed schema while an older node cannot read them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultCode, NewEvent, NodeName, Outcome, Tx};

use super::Releases;
use super::assessment::HeldSchema;
use super::schema::Schema;
use crate::base::context::{Feature, NodeContext};
use crate::base::race::unless;
use crate::base::telemetry::Stage;
use crate::command::admission::{Admission, AdmittedCommand};
use crate::command::balance::Balancer;
use crate::command::commit::Committer;
use crate::command::forward::{Orderer, Placement};

/// A changed schema of this node that has no registration yet.
#[derive(Debug)]
pub(crate) struct Unregistered<'a>(&'a Schema);

/// The source of the events. It decides what happens while their schema is held back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    /// A command or a published event, whose caller is waiting.
    Caller,
    /// A send, a saga or a subscriber, which can wait.
    Job,
}

impl Releases {
    pub(crate) fn unregistered(&self, event: &NewEvent) -> Option<Unregistered<'_>> {
        let schema = self.own.schemas.iter().find(|it| it.is(&event.name, event.schema))?;
        (schema.is_changed() && !self.is_registered(schema)).then_some(Unregistered(schema))
    }

    /// The health warnings for the schemas that this node holds back.
    pub(crate) fn warnings(&self, term: u64) -> Vec<String> {
        let assessment =
            self.assessment(term).filter(|_| self.has_unregistered() && self.outdated().is_none());
        let Some(assessment) = assessment else { return Vec::new() };
        let held = assessment.held.iter().filter(|held| !self.is_registered(&held.schema));
        held.map(|held| match &assessment.failed_transfer {
            Some(failure) => format!(
                "{held}, and {failure}: commands that record this event fail; let that node catch up, check its \
                 disk, or stop it to begin the new schema"
            ),
            None => format!("{held}: this node records no such event until the upgrade is finished"),
        })
        .collect()
    }
}

/// Lets an effect pass once every member can apply and read it.
#[derive(Debug)]
pub(crate) struct ReleaseGate {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) releases: Arc<Releases>,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) committer: Arc<Committer>,
}

impl ReleaseGate {
    /// Ready once the handler of `call` may record its transaction. A rejection records no events.
    ///
    /// # Errors
    /// `NotLeader` if the command runs again at the next leader, `UpgradePending` if it must run on an [older
    /// node](Self::older_handler). In both cases the command is not executed.
    pub(crate) async fn admit_tx(
        &self,
        call: &AdmittedCommand<'_>,
        tx: &Tx,
        is_reply: bool,
    ) -> Result<(), Fault> {
        if is_reply && self.node.copied.has_any() {
            let copies =
                tx.filter_map_events(|event| self.node.copied.check_own(&event.stream).err());
            copies.into_iter().next().map_or(Ok(()), Err)?;
        }
        if !self.node.has(Feature::Jobs) && tx.has_sends() {
            call.enter(Stage::Queue);
            Box::pin(self.node.wait_for(Feature::Jobs, call.until)).await;
        }
        if is_reply && tx.has_boundaries() && !self.node.has(Feature::Forgetting) {
            call.enter(Stage::Queue);
            Box::pin(self.node.wait_for(Feature::Forgetting, call.until)).await;
        }
        if is_reply && self.releases.has_unregistered() {
            let schemas = tx.filter_map_events(|event| self.releases.unregistered(event));
            let writer = if call.joined.is_some() { Writer::Job } else { Writer::Caller };
            if !schemas.is_empty() {
                Box::pin(self.pass(&schemas, writer, call.orderer.is_none(), call.until)).await?;
            }
        }
        // The handler may have loaded a stream without its renamed events.
        if self.releases.may_be_outdated() {
            Box::pin(self.releases.confirm_release()).await?;
        }
        Ok(())
    }

    /// Ready once a subscriber may record `events`.
    pub(crate) async fn admit_delivered(&self, events: &[NewEvent]) -> Result<(), Fault> {
        events.iter().try_for_each(|event| self.node.copied.check_own(&event.stream))?;
        self.admit_copied(events).await
    }

    /// Ready once a job may record `events`, which may be those of another application.
    pub(crate) async fn admit_copied(&self, events: &[NewEvent]) -> Result<(), Fault> {
        if !self.releases.has_unregistered() {
            return Ok(());
        }
        let schemas: Vec<_> =
            events.iter().filter_map(|it| self.releases.unregistered(it)).collect();
        if schemas.is_empty() {
            return Ok(());
        }
        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        Box::pin(self.pass(&schemas, Writer::Job, self.node.leads(), until)).await
    }

    /// Ready once `event` may be published.
    pub(crate) async fn admit_published(&self, event: &NewEvent) -> Result<(), Fault> {
        self.node.copied.check_own(&event.stream)?;
        if !self.releases.has_unregistered() {
            return Ok(());
        }
        let schemas = Vec::from_iter(self.releases.unregistered(event));
        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        loop {
            match Box::pin(self.pass(&schemas, Writer::Caller, false, until)).await {
                Err(fault)
                    if fault.code() == FaultCode::NotLeader && self.node.host.now() < until =>
                {
                    self.node.host.sleep(Duration::from_millis(10)).await;
                }
                passed => return passed,
            }
        }
    }

    async fn pass(
        &self,
        schemas: &[Unregistered<'_>],
        writer: Writer,
        as_leader: bool,
        until: Duration,
    ) -> Result<(), Fault> {
        let releases = &self.releases;
        let leadership_changes = self.node.journal.leadership_changes();
        let term = self.node.journal.term();
        let leadership = leadership_changes.get();
        let since = self.node.host.now();
        loop {
            let seen = releases.changes.get();
            if schemas.iter().all(|it| releases.is_registered(it.0)) {
                return Ok(());
            }
            if self.node.peers.is_none() {
                break;
            }
            if as_leader && !self.node.leads() {
                return Err(not_leader("this node no longer leads"));
            }
            if let Some(why) = self.node.journal.unavailable() {
                return Err(Fault::new(FaultCode::LogUnavailable, why));
            }
            let assessment = releases.assessment(term);
            let held = assessment.as_ref().and_then(|assessment| {
                let mut unregistered = schemas.iter().filter(|it| !releases.is_registered(it.0));
                unregistered.find_map(|it| assessment.held(it.0))
            });
            match (&assessment, held) {
                (None, _) => {}
                (Some(assessment), None) if assessment.asked_at >= since => break,
                // An older node may have started since the assessment, and a registration is irreversible.
                (Some(_), None) => releases.wants_assessment.notify_one(),
                // The leadership is being transferred.
                (Some(assessment), Some(_))
                    if as_leader && assessment.failed_transfer.is_none() => {}
                // Only jobs wait. Waiting commands would use up `limits.in_flight`.
                (_, Some(_)) if writer == Writer::Job => {}
                (_, Some(held)) => return Err(held_back(held)),
            }
            let changed = releases.changes.reach(seen.next());
            let changed = unless(leadership_changes.reach(leadership.next()), changed);
            match (self.node.deadlines.by(until, changed).await, held) {
                (Ok(Some(_)), _) => {}
                (Ok(None), _) => return Err(not_leader("the leadership has changed")),
                (Err(_), Some(held)) => return Err(held_back(held)),
                (Err(_), None) => return Err(undecided()),
            }
        }
        for schema in schemas {
            // The events are not recorded, even if the outcome of the registration is unknown.
            match self.node.deadlines.by(until, self.register(schema.0)).await {
                Ok(Ok(())) => {}
                Ok(Err(fault)) if fault.code() == FaultCode::InDoubt => {
                    return Err(not_leader(fault.message()));
                }
                Ok(Err(fault)) => return Err(fault.with_outcome(Outcome::NotExecuted)),
                Err(_) => return Err(undecided()),
            }
        }
        Ok(())
    }

    /// The node that runs `command` while this balanced node holds its events back.
    pub(crate) fn older_handler(
        &self,
        command: &str,
        orderer: &Orderer,
    ) -> Option<(NodeName, Placement)> {
        let assessment =
            self.releases.assessment(orderer.head.term).filter(|it| !it.held.is_empty())?;
        if orderer.head.has_handler {
            return Some((orderer.leader.clone(), Placement::Leader));
        }
        let handlers = assessment
            .stand_ins
            .iter()
            .filter(|peer| peer.release.commands.iter().any(|it| it == command));
        let peer = handlers.min_by_key(|peer| !self.balancer.takes_commands(&peer.name))?;
        Some((peer.name.clone(), Placement::Any))
    }
}

impl fmt::Display for HeldSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs an older release, which cannot read {}", self.by, self.schema)
    }
}

fn not_leader(why: &str) -> Fault {
    Fault::new(FaultCode::NotLeader, why.to_owned())
}

fn held_back(held: &HeldSchema) -> Fault {
    let message = format!("the event was not recorded: {held}; finish the upgrade of all nodes");
    Fault::new(FaultCode::UpgradePending, message)
}

fn undecided() -> Fault {
    let message = "the deadline passed before it was known that the members can read a changed event; try again";
    Fault::new(FaultCode::DeadlineBeforeStart, message)
}

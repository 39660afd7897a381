//! Checks events before they are recorded, and blocks those of a changed schema that an older node cannot read.
//!
//! Suppose that a handler records `order.placed` version 3, which has no [registration](super::registrations) yet. A
//! registration is the record that tells all nodes about a new schema. The gate waits until the [survey](super::survey)
//! has asked the members for their releases. The schema is *blocked* if a member cannot read it and an older node can
//! do the work instead. While it is blocked, a work item waits, and a command fails here so that the older node can
//! run it. If it is not blocked, the gate writes the registration and lets the effect pass.
//!
//! The gate also rejects events for streams that belong to another application or shard.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{Fault, FaultCode, NewEvent, Outcome, Tx};

use super::assessment::BlockedSchema;
use super::{Releases, Unregistered};
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::command::admission::{Admission, AdmittedCommand};
use crate::command::balance::Balancer;
use crate::command::commit::Committer;
use crate::command::forward::{Orderer, Placement, Receiver};

/// The pause before a published event tries the gate again after a `NotLeader` fault.
const PUBLISH_RETRY_WAIT: Duration = Duration::from_millis(10);

/// The kind of work that wants to record the events. While their schema is blocked, a caller gets a fault and a work
/// item waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    /// A command or a published event, whose caller is waiting.
    Caller,
    /// A job, a saga or a subscriber, which can wait.
    Job,
}

/// Lets an effect pass once every member can read its events.
#[derive(Debug)]
pub(crate) struct ReleaseGate {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) releases: Arc<Releases>,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) committer: Arc<Committer>,
}

impl ReleaseGate {
    /// Waits until the handler of `call` may record its transaction. `is_reply` is false if the handler has returned a
    /// rejection, which records no events.
    ///
    /// # Errors
    /// `NotLeader` if the command should run again at the next leader, `UpgradePending` if it must run on an
    /// [older node](Self::older_handler). In both cases the command is not executed.
    pub(crate) async fn admit_tx(
        &self,
        call: &AdmittedCommand<'_>,
        tx: &Tx,
        is_reply: bool,
    ) -> Result<(), Fault> {
        if is_reply && self.node.copied.has_any() {
            let faults = tx.filter_map_events(|event| self.node.copied.check_event(event).err());
            if let Some(fault) = faults.into_iter().next() {
                return Err(fault);
            }
        }

        if is_reply && self.releases.has_unregistered() {
            let schemas = tx.filter_map_events(|event| self.releases.unregistered(event));
            let writer = if call.joined.is_some() { Writer::Job } else { Writer::Caller };
            if !schemas.is_empty() {
                // `orderer` is set only if a follower runs the handler. Otherwise this node runs the handler as the
                // leader.
                let as_leader = call.orderer.is_none();
                Box::pin(self.pass(&schemas, writer, as_leader, call.until)).await?;
            }
        }

        // Fail if this node is outdated: a newer release has registered a schema that this one cannot read. If that
        // release has renamed an event, the handler may have skipped it in a load, and decided on incomplete state.
        if self.releases.may_be_outdated() {
            Box::pin(self.releases.confirm_release()).await?;
        }
        Ok(())
    }

    /// Waits until a subscriber may record `events`.
    pub(crate) async fn admit_delivered(&self, events: &[NewEvent]) -> Result<(), Fault> {
        events.iter().try_for_each(|event| self.node.copied.check_event(event))?;
        self.admit_copied(events).await
    }

    /// Waits until a work item may record `events`. They may be copies of the events of another application.
    pub(crate) async fn admit_copied(&self, events: &[NewEvent]) -> Result<(), Fault> {
        if !self.releases.has_unregistered() {
            return Ok(());
        }
        let schemas: Vec<_> =
            events.iter().filter_map(|event| self.releases.unregistered(event)).collect();
        if schemas.is_empty() {
            return Ok(());
        }

        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        let as_leader = self.node.leads();
        Box::pin(self.pass(&schemas, Writer::Job, as_leader, until)).await
    }

    /// Waits until `event` may be published.
    pub(crate) async fn admit_published(&self, event: &NewEvent) -> Result<(), Fault> {
        self.node.copied.check_event(event)?;
        if !self.releases.has_unregistered() {
            return Ok(());
        }

        let schemas = Vec::from_iter(self.releases.unregistered(event));
        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        let as_leader = false;
        loop {
            match Box::pin(self.pass(&schemas, Writer::Caller, as_leader, until)).await {
                // Any node may publish, so a change of the leader is only a reason to try again.
                Err(fault)
                    if fault.code() == FaultCode::NotLeader && self.node.host.now() < until =>
                {
                    self.node.host.sleep(PUBLISH_RETRY_WAIT).await;
                }
                result => return result,
            }
        }
    }

    /// Waits until none of `schemas` is blocked, and registers them. `as_leader` is true for work that runs only
    /// while this node leads.
    ///
    /// The loop waits for an assessment (a result of the survey) that was made during this call, and that blocks none
    /// of the schemas back. It gives up at the deadline `until`, and when the leadership changes.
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
        let seen_leadership = leadership_changes.get();
        let began = self.node.host.now();

        loop {
            // The counter is read before the state, so that the wait below misses no change in between.
            let seen_changes = releases.changes.get();
            // Another task or node may have written the registrations meanwhile.
            if schemas.iter().all(|Unregistered(schema)| releases.is_registered(schema)) {
                return Ok(());
            }
            // A single node has no member to ask.
            if self.node.peers.is_none() {
                break;
            }
            if as_leader && !self.node.leads() {
                return Err(not_leader("this node no longer leads"));
            }
            // Fail at once while the journal is unavailable: it would reject the registration anyway.
            if let Some(why) = self.node.journal.unavailable() {
                return Err(Fault::new(FaultCode::LogUnavailable, why));
            }

            let assessment = releases.assessment(term);
            let blocked = assessment.as_ref().and_then(|assessment| {
                let schemas = schemas.iter().map(|Unregistered(schema)| *schema);
                let mut unregistered = schemas.filter(|schema| !releases.is_registered(schema));
                unregistered.find_map(|schema| assessment.blocked(schema))
            });
            match (&assessment, blocked) {
                // The survey has no result for this term yet.
                (None, _) => {}
                // The members were asked during this call, and nothing is blocked: register the schemas.
                (Some(assessment), None) if assessment.asked_at >= began => break,
                // An older node may have started since the assessment. A registration is irreversible, so ask again.
                (Some(_), None) => releases.wants_assessment.notify_one(),
                // A schema is blocked, so the survey passes the leadership to an older node. Wait for that. The work
                // will then run again at the new leader.
                (Some(assessment), Some(_))
                    if as_leader && assessment.failed_transfer.is_none() => {}
                // Only work items wait for the upgrade. Waiting commands would use up `limits.in_flight`.
                (_, Some(_)) if writer == Writer::Job => {}
                (_, Some(blocked)) => return Err(not_recorded(blocked)),
            }

            let changed = releases.changes.reach(seen_changes.next());
            let changed = unless(leadership_changes.reach(seen_leadership.next()), changed);
            match (self.node.deadlines.by(until, changed).await, blocked) {
                // There is a new assessment, or a new registration.
                (Ok(Some(_)), _) => {}
                (Ok(None), _) => return Err(not_leader("the leadership has changed")),
                // The deadline has passed.
                (Err(_), Some(blocked)) => return Err(not_recorded(blocked)),
                (Err(_), None) => return Err(undecided()),
            }
        }

        for Unregistered(schema) in schemas {
            // The events have not been proposed yet. So each fault says that the work was not executed, even if the
            // outcome of the registration itself is unknown.
            match self.node.deadlines.by(until, self.register(schema)).await {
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

    /// Chooses an older node to run `command`, when this node runs handlers as a follower but blocks events. That
    /// is the leader if it has the handler, or else a stand-in (an older voter that can replace this node) that has it.
    /// `None` if nothing is blocked, or if there is no such node.
    pub(crate) fn older_handler(&self, command: &str, orderer: &Orderer) -> Option<Receiver> {
        let assessment = self.releases.assessment(orderer.head.term)?;
        if assessment.blocked.is_empty() {
            return None;
        }
        if orderer.head.has_handler {
            return Some(Receiver::leader(orderer.leader.clone()));
        }

        let handlers = assessment
            .stand_ins
            .iter()
            .filter(|peer| peer.release.commands.iter().any(|handled| handled == command));
        // Prefer a peer that has announced that it runs commands as a follower: `false` sorts first.
        let peer = handlers.min_by_key(|peer| !self.balancer.takes_commands(&peer.name))?;
        Some(Receiver { node: peer.name.clone(), placement: Placement::Any })
    }
}

impl fmt::Display for BlockedSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs an older release, which cannot read {}", self.unreadable_by, self.schema)
    }
}

fn not_leader(why: &str) -> Fault {
    Fault::new(FaultCode::NotLeader, why.to_owned())
}

/// The fault for an event whose schema a member cannot read.
fn not_recorded(blocked: &BlockedSchema) -> Fault {
    let message = format!("the event was not recorded: {blocked}; finish the upgrade of all nodes");
    Fault::new(FaultCode::UpgradePending, message)
}

/// The fault for a deadline that has passed before the members were asked, or before the schema was registered.
fn undecided() -> Fault {
    let message = "the deadline passed before it was known that the members can read a changed event; try again";
    Fault::new(FaultCode::DeadlineBeforeStart, message)
}

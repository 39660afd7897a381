//! Keeps a newer release from writing events that an older release in the cluster cannot read.
//!
//! `docs/internals/releases.md` describes the rules.

mod added_tags;
pub(crate) mod alike_variants;
mod assessment;
mod event_sample;
pub(crate) mod field_probe;
mod gate;
mod moved_events;
pub(crate) mod name_collisions;
pub(crate) mod peer_fields;
mod registrations;
pub(crate) mod renamed_fields;
mod schema;
mod survey;
mod twin_events;
mod variant_probe;

#[cfg(test)]
mod fuzz;

pub(crate) use self::gate::ReleaseGate;
pub(crate) use self::name_collisions::NameCollisions;
pub(crate) use self::registrations::is_registration;
pub(crate) use self::schema::{EventSchemas, Release};

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use catga_core::{Fault, FaultCode, NewEvent, Offset};
use catga_journal::{Filter, Journal, Page, Watermark};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use self::assessment::Assessment;
use self::registrations::Registrations;
use self::schema::Schema;
use crate::base::context::NodeContext;

/// What a node knows about its own event schemas and those of its peers.
#[derive(Debug)]
pub(crate) struct Releases {
    node: Arc<NodeContext>,
    pub(crate) own: Release,
    /// Set before the readers start.
    pub(crate) name_collisions: OnceLock<NameCollisions>,
    /// None without peers: no other node then writes a registration.
    registrations: Option<Registrations>,
    /// Lets one task write a registration for all waiting tasks.
    registering: tokio::sync::Mutex<()>,
    /// True while a changed schema of this node has no registration.
    has_unregistered: AtomicBool,
    /// Why this node cannot read the journal any further.
    outdated: SetOnce<Fault>,
    state: Mutex<ReleasesState>,
    /// Counts the changes of the assessment and of the registrations.
    changes: Watermark,
    /// Requests a new assessment before it is due.
    wants_assessment: Notify,
}

#[derive(Debug, Default)]
struct ReleasesState {
    /// The schemas that may be in the journal.
    registered: Vec<Schema>,
    /// The last assessment, with the term in which the members were asked.
    assessment: Option<(u64, Arc<Assessment>)>,
}

impl Releases {
    pub(crate) async fn open(node: Arc<NodeContext>, own: Release) -> Result<Self, Fault> {
        let journal = &*node.journal;
        let has_peers = node.peers.is_some();
        // A journal without journal time does not support range reads of records.
        let can_register = journal.time_ms().is_some();
        let registrations = (has_peers && can_register).then(|| Registrations::new(journal));
        let has_unregistered = can_register && own.schemas.iter().any(Schema::is_changed);
        let this = Self {
            node,
            own,
            name_collisions: OnceLock::new(),
            registrations,
            registering: ().into(),
            has_unregistered: has_unregistered.into(),
            outdated: SetOnce::new(),
            state: Mutex::default(),
            changes: Watermark::default(),
            wants_assessment: Notify::new(),
        };
        if has_peers {
            // The first reader hits the error again.
            let _ = this.read_registrations(&*this.node.journal).await;
        } else if can_register {
            this.read_all_registrations(&*this.node.journal).await?;
        }
        Ok(this)
    }

    /// Takes the event types of a node that starts at the offset `now`.
    pub(crate) fn start(&self, mut name_collisions: NameCollisions, now: Offset) {
        name_collisions.renamed_fields.started = now;
        self.name_collisions.get_or_init(|| name_collisions);
    }

    /// Gives the events of a peer the tags that only this release has.
    pub(crate) fn add_tags(&self, events: &mut [NewEvent]) {
        if let Some(types) = self.name_collisions.get() {
            added_tags::add_missing(&self.node, types, events);
        }
    }

    /// True if `offset` was recorded before this node started, so possibly by another release.
    pub(crate) fn is_before_start(&self, offset: Offset) -> bool {
        self.name_collisions.get().is_some_and(|it| offset <= it.renamed_fields.started)
    }

    /// The fault of this node, once the journal has a schema that this release cannot read.
    pub(crate) fn outdated(&self) -> Option<&Fault> {
        self.outdated.get()
    }

    /// Ready once this node is [outdated](Self::outdated).
    pub(crate) async fn until_outdated(&self) {
        self.outdated.wait().await;
    }

    /// False if this node can read all schemas of the events that it has applied.
    pub(crate) fn may_be_outdated(&self) -> bool {
        // The order matters: a read of the registrations may finish between the two checks.
        self.registrations.as_ref().is_some_and(|it| it.unread().is_some())
            || self.outdated().is_some()
    }

    pub(crate) fn has_unregistered(&self) -> bool {
        self.has_unregistered.load(Ordering::Acquire)
    }

    /// As [`Journal::page`], for readers that store their position. Fails if this node is
    /// [outdated](Self::outdated), since `filter` would skip renamed events.
    pub(crate) async fn page(
        &self,
        journal: &dyn Journal,
        after: Offset,
        filter: &Filter,
        limit: usize,
    ) -> Result<Page, Fault> {
        let page = journal.page(after, filter, limit).await?;
        if let (Filter::Names(_), Some(name_collisions)) = (filter, self.name_collisions.get()) {
            name_collisions.check(&page.events);
            if self.node.peers.is_some() {
                added_tags::note_missing(&self.node, name_collisions, &page.events);
            }
        }
        // A registration is in an earlier entry than its events, so its watch has been notified.
        self.read_registrations(journal).await?;
        self.outdated().map_or(Ok(page), |fault| Err(fault.clone()))
    }

    /// As [`check_release`](Self::check_release), but reads new registrations first. Call it between the reads of a
    /// decision and its commit.
    pub(crate) async fn confirm_release(&self) -> Result<(), Fault> {
        self.read_registrations(&*self.node.journal).await?;
        self.check_release()
    }

    /// Rejects a command on an outdated node, which would decide from incomplete state.
    pub(crate) fn check_release(&self) -> Result<(), Fault> {
        let Some(fault) = self.outdated() else { return Ok(()) };
        let assessment = self.assessment(self.node.journal.term());
        match self.node.peers.is_none()
            || self.node.leads() && assessment.is_some_and(|it| it.stand_ins.is_empty())
        {
            true => Err(fault.clone()),
            false => Err(Fault::new(FaultCode::NotLeader, fault.message().to_owned())),
        }
    }

    /// Why this node should transfer the leadership; none if it can keep it.
    pub(crate) fn reason_to_yield(&self) -> Option<String> {
        if let Some(fault) = self.outdated() {
            return Some(fault.message().to_owned());
        }
        let assessment = self.assessment(self.node.journal.term())?;
        assessment.held.iter().find(|it| !self.is_registered(&it.schema)).map(ToString::to_string)
    }

    /// The assessment, if the members were asked in `term`.
    fn assessment(&self, term: u64) -> Option<Arc<Assessment>> {
        let state = self.state.lock();
        state
            .assessment
            .as_ref()
            .filter(|(of, _)| *of == term)
            .map(|(_, assessment)| assessment.clone())
    }

    fn change(&self, change: impl FnOnce(&mut ReleasesState)) {
        let mut state = self.state.lock();
        change(&mut state);
        self.changes.advance(self.changes.get().next());
    }
}

//! Keeps a release from misreading what others have stored, and from writing events that an older release in the
//! cluster cannot read. The first is the task of the [`catalog`]. `docs/internals/releases.md` describes the rules.
//!
//! A schema is *changed* if it has a version above 1, or if its type declares a past schema (a former name or version
//! that it can still read). Before the first event of a changed schema, the journal gets a *registration*: a record
//! that names the schema. While a schema is *blocked*, the node records no events of it.
//!
//! Suppose that a release raises `order.placed` from version 2 to 3. On an upgraded node, version 3 has these states:
//!
//! | state | transition | next state |
//! |---|---|---|
//! | unregistered | a member cannot read the schema, and an older voter can lead in place of this node | blocked |
//! | blocked | the last such member has stopped, or no older voter can lead | unregistered |
//! | unregistered | this node is about to record an event of the schema | registered |
//! | unregistered, blocked | another node registers the schema | registered |
//!
//! If a node finds a registration but cannot read that schema, the node is *outdated*: it runs no commands, views or
//! work items.
//!
//! These modules block events:
//!
//! 1. [`schema`] describes the event types and the commands of a release.
//! 2. [`registrations`] reads and writes the registrations.
//! 3. [`survey`] asks the members for their releases, and transfers the leadership to an older node.
//! 4. [`assessment`] decides from the members' answers which schemas are blocked.
//! 5. [`gate`] delays or rejects an effect with an event that is blocked.
//!
//! The readers of an outdated node would silently skip a renamed event, so:
//!
//! - Readers check the registrations after each page, and stop before they store a position. Otherwise the newer
//!   release would resume after the skipped event.
//! - Commands, subscribers with a `Tx` and items check them before each commit, and the scheduler stops. So no saga
//!   times out over a skipped event.
//! - A node that is outdated at its start leaves the files of its views untouched.

mod assessment;
pub(crate) mod catalog;
#[cfg(test)]
mod fuzz;
mod gate;
mod registrations;
mod schema;
mod survey;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_journal::{Filter, Journal, Page, Watermark};
use catga_vocabulary::{Fault, FaultCode, NewEvent, Offset, RecordedEvent};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use self::assessment::{Assessment, BlockedSchema};
use self::catalog::JournalCatalog;
pub(crate) use self::gate::ReleaseGate;
use self::registrations::Registrations;
pub(crate) use self::registrations::is_registration;
use self::schema::Schema;
pub(crate) use self::schema::{EventSchemas, Release};
use crate::base::context::NodeContext;

/// What a node knows about its own event schemas and those of its peers.
#[derive(Debug)]
pub(crate) struct Releases {
    node: Arc<NodeContext>,
    /// The release that this node runs.
    pub(crate) own: Release,
    pub(crate) catalog: JournalCatalog,
    /// Watches for new registrations. `None` if the node has no peers, since no other node can write one then, or if
    /// the journal cannot list records.
    registrations: Option<Registrations>,
    /// Held while a registration is written, so that one task writes it for all tasks that need it.
    registering: tokio::sync::Mutex<()>,
    /// True while a changed schema of this node has no registration.
    has_unregistered: AtomicBool,
    /// Set once the journal has a schema that this release cannot read. The fault names the schema.
    outdated: SetOnce<Fault>,
    state: Mutex<ReleasesState>,
    /// Counts the changes of `state`, so that the gate can wait for the next one.
    changes: Watermark,
    /// Wakes the survey, so that it asks the members before its next round is due.
    wants_assessment: Notify,
}

/// What the node has last learned from the journal and from the members.
#[derive(Debug, Default)]
struct ReleasesState {
    /// The schemas that have a registration. The journal may have events of them.
    registered: Vec<Schema>,
    /// The result of the last survey; `None` if the members' answers allowed no decision.
    last_survey: Option<SurveyResult>,
}

/// An assessment, which is valid only in the term in which the members were asked.
#[derive(Debug)]
struct SurveyResult {
    term: u64,
    assessment: Arc<Assessment>,
}

/// A changed schema of this node that has no registration yet.
#[derive(Debug)]
pub(crate) struct Unregistered<'a>(&'a Schema);

impl Releases {
    /// Reads the registrations for a node that runs the release `own`.
    pub(crate) async fn open(
        node: Arc<NodeContext>,
        own: Release,
        catalog: JournalCatalog,
    ) -> Result<Self, Fault> {
        let journal = &*node.journal;
        let has_peers = node.peers.is_some();
        // Reading the registrations needs `Journal::records`, which lists records by prefix. Only the journals that
        // keep a journal time support it, so `time_ms` serves as the test.
        let can_register = journal.time_ms().is_some();
        let registrations = (has_peers && can_register).then(|| Registrations::new(journal));
        let has_unregistered = can_register && own.schemas.iter().any(Schema::is_changed);
        let releases = Self {
            node,
            own,
            catalog,
            registrations,
            registering: tokio::sync::Mutex::new(()),
            has_unregistered: AtomicBool::new(has_unregistered),
            outdated: SetOnce::new(),
            state: Mutex::default(),
            changes: Watermark::default(),
            wants_assessment: Notify::new(),
        };

        if has_peers {
            // An error need not fail the start: the first reader of the journal repeats this read, and gets the error.
            let _ = releases.read_registrations(&*releases.node.journal).await;
        } else if can_register {
            releases.read_all_registrations(&*releases.node.journal).await?;
        }
        Ok(releases)
    }

    /// The fault that says why this node is outdated: the journal has a schema that this release cannot read. `None`
    /// until the node has read such a registration.
    pub(crate) fn outdated(&self) -> Option<&Fault> {
        self.outdated.get()
    }

    /// Waits until this node is [outdated](Self::outdated).
    pub(crate) async fn until_outdated(&self) {
        self.outdated.wait().await;
    }

    /// True if this node is outdated, or has registrations to read. False means that the node can read all events
    /// that it has applied, so the caller can skip [`confirm_release`](Self::confirm_release).
    pub(crate) fn may_be_outdated(&self) -> bool {
        // The order of the two checks matters, since another task may finish reading the registrations in between. That
        // task sets `outdated` first, and then marks them as read. So if `has_unread` is false, `outdated` is already
        // up to date.
        let registrations = self.registrations.as_ref();
        let has_unread = registrations.is_some_and(|watched| watched.unread().is_some());
        has_unread || self.outdated().is_some()
    }

    /// True while a changed schema of this node has no registration.
    pub(crate) fn has_unregistered(&self) -> bool {
        self.has_unregistered.load(Ordering::Acquire)
    }

    /// Reads a page like [`Journal::page`], for a reader that stores its position.
    ///
    /// # Errors
    /// If the journal fails, and also if this node is [outdated](Self::outdated). On an outdated node, `filter` would
    /// skip the events that a newer release has renamed, and the reader would store a position after them.
    pub(crate) async fn page(
        &self,
        journal: &dyn Journal,
        after: Offset,
        filter: &Filter,
        limit: usize,
    ) -> Result<Page, Fault> {
        let page = journal.page(after, filter, limit).await?;

        // Check for new registrations only after reading the page. A registration precedes its events in the log, so if
        // the page has skipped an event of a newer schema, this check is sure to find its registration.
        self.read_registrations(journal).await?;
        match self.outdated() {
            Some(fault) => Err(fault.clone()),
            None => Ok(page),
        }
    }

    /// As [`page`](Self::page), for a subscriber of the events `names`. The page ends before the first effect with an
    /// event that the subscriber would read in part.
    ///
    /// # Errors
    /// Also `upgrade-pending` if that effect is the next one.
    pub(crate) async fn page_to_deliver(
        &self,
        journal: &dyn Journal,
        after: Offset,
        filter: &Filter,
        limit: usize,
        names: &[&str],
    ) -> Result<Page, Fault> {
        let mut page = self.page(journal, after, filter, limit).await?;
        let wants = |event: &RecordedEvent| names.contains(&&*event.name);
        if let Some((index, fault)) = self.catalog.first_unread(&page.events, &wants).await? {
            let unread = page.events[index].meta.position.offset;
            if unread <= after.next() {
                return Err(fault);
            }
            page.events.retain(|event| event.meta.position.offset < unread);
            page.upto = Offset(unread.0 - 1);
        }
        Ok(page)
    }

    /// Reads new registrations, and then fails like [`check_release`](Self::check_release). Call it after the reads
    /// on which a decision rests, and before the decision is committed.
    pub(crate) async fn confirm_release(&self) -> Result<(), Fault> {
        self.read_registrations(&*self.node.journal).await?;
        self.check_release()
    }

    /// Rejects a command on an outdated node, which would decide from incomplete state.
    ///
    /// # Errors
    /// `NotLeader` while another node may run the command, so that it is retried there. Otherwise `UpgradePending`.
    pub(crate) fn check_release(&self) -> Result<(), Fault> {
        let Some(fault) = self.outdated() else { return Ok(()) };

        let assessment = self.assessment(self.node.journal.term());
        let has_no_stand_in = assessment.is_some_and(|assessment| assessment.stand_ins.is_empty());
        if self.node.peers.is_none() || (self.node.leads() && has_no_stand_in) {
            Err(fault.clone())
        } else {
            Err(Fault::new(FaultCode::NotLeader, fault.message().to_owned()))
        }
    }

    /// Why this node should hand the leadership to another node: it is outdated, or blocks a schema. `None` if it
    /// can lead.
    pub(crate) fn reason_to_yield(&self) -> Option<String> {
        if let Some(fault) = self.outdated() {
            return Some(fault.message().to_owned());
        }
        let assessment = self.assessment(self.node.journal.term())?;
        let blocked =
            assessment.blocked.iter().find(|blocked| !self.is_registered(&blocked.schema))?;
        Some(blocked.to_string())
    }

    /// The result of the last survey of the members; `None` unless that survey was made in `term`.
    fn assessment(&self, term: u64) -> Option<Arc<Assessment>> {
        let state = self.state.lock();
        let survey = state.last_survey.as_ref()?;
        (survey.term == term).then(|| survey.assessment.clone())
    }

    /// Changes the state, and wakes the tasks that wait at the gate.
    fn change_state(&self, change: impl FnOnce(&mut ReleasesState)) {
        let mut state = self.state.lock();
        change(&mut state);
        // The counter is read and advanced under the lock, so that two changes never get the same number.
        self.changes.advance(self.changes.get().next());
    }

    /// The schema of `event`, if it must be registered before the event is recorded.
    pub(crate) fn unregistered(&self, event: &NewEvent) -> Option<Unregistered<'_>> {
        let schema = self.own.schemas.iter().find(|own| own.is(&event.name, event.schema))?;
        (schema.is_changed() && !self.is_registered(schema)).then_some(Unregistered(schema))
    }

    /// The health warnings for the schemas that this node blocks in `term`.
    pub(crate) fn warnings(&self, term: u64) -> Vec<String> {
        let Some(assessment) = self.assessment(term) else { return Vec::new() };
        if !self.has_unregistered() || self.outdated().is_some() {
            return Vec::new();
        }

        let warning = |blocked: &BlockedSchema| match &assessment.failed_transfer {
            Some(failure) => format!(
                "{blocked}, and {failure}: commands that record this event fail; let that node catch up, check its \
                 disk, or stop it to begin the new schema"
            ),
            None => {
                format!("{blocked}: this node records no such event until the upgrade is finished")
            }
        };
        // Another node may have registered a schema since the assessment.
        let still_blocked =
            assessment.blocked.iter().filter(|blocked| !self.is_registered(&blocked.schema));
        still_blocked.map(warning).collect()
    }
}

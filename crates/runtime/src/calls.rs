//! Carries calls from this application (the caller) to another one (the callee), such as from `orders` to `payments`.
//!
//! A call is one of three things: a *direct* command or query, whose answer the calling code awaits; an attempt at a
//! *work item*, which is a job or a saga step; or one of Catga's built-in queries. A call is repeated until it is
//! answered or its time runs out. The module `applications` builds imports and exports on top of this one, and
//! `docs/internals/scheduler.md` has the design.
//!
//! - [`request`] and [`answer`] define the format of a call, for both sides. [`description`] and [`decryption`] define
//!   the formats of two built-in queries.
//! - A [`link`] sends the calls to one callee. [`permits`] limits its open calls, and [`hedging`] the extra attempts
//!   that it makes when a response is late. [`seen_position`], [`shard_link`] and [`counts`] hold more of its state.
//! - [`remote_work`] makes one attempt at an item, and [`saga_polls`] sends a direct command that may begin a slow
//!   saga.
//! - [`import_record`] is what the journal remembers about a callee. [`origin`] checks, before the first call, that no
//!   item would be lost or run twice because a module has moved between the two applications.
//! - A [`receipt`] records on each side which item has run, for the comparison after a restore.
//! - [`span`] traces a call.

pub(crate) mod answer;
mod counts;
pub(crate) mod decryption;
pub(crate) mod description;
#[cfg(test)]
mod fuzz;
mod hedging;
mod import_record;
mod link;
pub(crate) mod origin;
mod permits;
pub(crate) mod receipt;
mod remote_work;
pub(crate) mod request;
pub(crate) mod saga_polls;
mod seen_position;
mod shard_link;
mod span;

use std::sync::Arc;

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode};

pub(crate) use self::counts::CallCounts;
pub(crate) use self::import_record::{HandOverRecord, ImportRecord};
pub(crate) use self::link::{Link, Repeat};
pub(crate) use self::remote_work::{RemoteWork, WorkAnswer, WorkCall, pause_before_timeout};
pub(crate) use self::shard_link::ShardLink;
pub(crate) use self::span::CallSpan;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::catalog::Catalog;
use crate::scheduler::Scheduler;
use crate::scheduler::gate::{Callee, Need};

/// What a node needs in order to call other applications.
pub(crate) struct Calls {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) links: Links,
}

impl Calls {
    pub(crate) fn new(scheduler: Arc<Scheduler>, links: Links) -> Arc<Self> {
        Arc::new(Self {
            node: scheduler.node.clone(),
            commands: scheduler.commands.clone(),
            catalog: scheduler.catalog.clone(),
            scheduler,
            links,
        })
    }

    pub(crate) fn journal(&self) -> &dyn Journal {
        &*self.node.journal
    }
}

/// The links of a node, one for each import.
#[derive(Debug, Default)]
pub(crate) struct Links(pub(crate) Vec<Arc<Link>>);

impl Links {
    /// The names of the events that the program reads but that no import copies from another application.
    pub(crate) fn uncopied_events(&self, commands: &Commands) -> Vec<&'static str> {
        let mut names = commands.releases.catalog.used_names();
        let copied_types = || self.0.iter().flat_map(|link| &link.copied);
        names.retain(|name| !copied_types().any(|names_of_type| names_of_type.contains(name)));
        names
    }

    /// `application` as the callee of a work item with this `need`; `None` if this release has no such import.
    pub(crate) fn callee(&self, application: &str, need: Need) -> Option<Callee> {
        Some(Callee { gate: Arc::clone(&self.get(application).ok()?.gate), need })
    }

    /// The link to `application`, or the text of an error if this release has no such import.
    pub(crate) fn get(&self, application: &str) -> Result<&Arc<Link>, String> {
        let link = self.0.iter().find(|link| link.application == application);
        link.ok_or_else(|| format!("this release does not import the application `{application}`"))
    }
}

/// Fails if the journal has gone back and no operator has run `resume` yet. Such a journal may be a test
/// copy of production, which must neither make nor serve calls.
pub(crate) async fn check_resumed(scheduler: &Scheduler) -> Result<(), Fault> {
    if !scheduler.awaits_resume().await? {
        return Ok(());
    }
    let message =
        "the journal or its database was restored, and it makes and serves no calls until `resume`";
    Err(Fault::new(FaultCode::DependencyUnavailable, message))
}

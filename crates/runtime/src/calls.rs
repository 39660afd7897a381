//! Calls to other applications. It owns the link to each import, and the format of requests and answers.
//!
//! A direct call, a job or a read goes in; it is repeated until it has an answer or its time is over.
//! `docs/internals/calls.md` has the rules.

#![warn(clippy::too_many_lines)]

pub(crate) mod answer;
mod counts;
pub(crate) mod decryption;
pub(crate) mod description;
#[cfg(test)]
mod fuzz;
mod hedging;
mod import_record;
mod job;
mod link;
pub(crate) mod origin;
mod permits;
pub(crate) mod request;
pub(crate) mod saga_polls;
mod seen_position;
mod shard_link;
mod span;

use std::sync::Arc;

use catga_core::{Fault, FaultCode};
use catga_journal::Journal;

pub(crate) use self::counts::CallCounts;
pub(crate) use self::import_record::{HandOverRecord, ImportRecord};
pub(crate) use self::job::{JobAnswer, JobCall, RemoteJob, pause_before_timeout};
pub(crate) use self::link::{Link, Repeat};
pub(crate) use self::shard_link::ShardLink;
pub(crate) use self::span::CallSpan;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::catalog::Catalog;
use crate::scheduler::Scheduler;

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
    /// The names of the events that the program reads, and that no import copies.
    pub(crate) fn uncopied_events(&self, commands: &Commands) -> Vec<&'static str> {
        let mut names =
            commands.releases.name_collisions.get().map(|it| it.names()).unwrap_or_default();
        let copied = || self.0.iter().flat_map(|link| &link.copied);
        names.retain(|name| !copied().any(|it| it.contains(name)));
        names
    }

    pub(crate) fn get(&self, application: &str) -> Result<&Arc<Link>, String> {
        let link = self.0.iter().find(|link| link.application == application);
        link.ok_or_else(|| format!("this release does not import the application `{application}`"))
    }
}

/// Fails while the journal is a restored one that no operator has resumed. It may be a copy for tests, so it neither
/// makes nor serves calls.
pub(crate) async fn check_resumed(scheduler: &Scheduler) -> Result<(), Fault> {
    if !scheduler.awaits_resume().await? {
        return Ok(());
    }
    let message =
        "the journal was restored from a backup, and makes and serves no calls until `resume`";
    Err(Fault::new(FaultCode::DependencyUnavailable, message))
}

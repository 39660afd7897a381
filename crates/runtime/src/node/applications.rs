//! The imports and the exports of a node. It owns their declarations, their checks and their tasks.
//!
//! An [`Import`] gives each of its messages a [dispatch](import_dispatch), and is [watched](import_watch). The
//! [`server`] takes the requests for all [`Export`]s, and passes each to its [`audience`]. That runs [messages](exported),
//! and [settles](callee_job) jobs.

#![warn(clippy::too_many_lines)]

mod audience;
mod callee_job;
mod export;
mod exported;
mod exports;
mod import;
mod import_dispatch;
mod import_handle;
mod import_watch;
mod job_turns;
mod metrics;
mod name_claim;
mod running_jobs;
mod server;

use std::any::TypeId;
use std::collections::HashSet;
use std::sync::Arc;

use catga_host::{BoxFuture, Task};

pub use self::export::Export;
pub use self::exports::{APPLICATION_PREFIX, Exports};
pub(crate) use self::import::{CheckedImport, ImportOptions, bad_import};
pub use self::import::{Import, NoMessages};
pub(crate) use self::import_dispatch::{Callee, ImportDispatch, is_command, pass_level};
pub use self::import_handle::{ImportHandle, Lost};
pub(crate) use self::metrics::ApplicationMetrics;
use self::server::ExportServer;
use crate::jobs::calls::Links;
use crate::node::NodeInner;
use crate::node::shards::OwnShard;

/// [`start_tasks`]. Only a program with an import or an export has such a pointer, and so that code.
type Start = fn(&Arc<NodeInner>) -> BoxFuture<'_, Vec<Task>>;

/// What a node imports and exports.
#[derive(Default)]
pub(crate) struct Applications {
    pub(crate) imports: Vec<Arc<CheckedImport>>,
    /// The types of the imported commands and queries.
    pub(crate) imported: HashSet<TypeId>,
    /// The messages that are imported from shards, each with the name of those.
    pub(crate) sharded: Vec<(&'static str, String)>,
    pub(crate) shard: Option<Arc<OwnShard>>,
    pub(crate) server: Option<Arc<ExportServer>>,
    pub(crate) start: Option<Start>,
}

impl Applications {
    pub(crate) fn links(&self) -> Links {
        Links(self.imports.iter().map(|it| it.link.clone()).collect())
    }

    pub(crate) fn set_exports(&mut self, exports: Vec<Export>) {
        self.server = (!exports.is_empty())
            .then(|| Arc::new(ExportServer::new(exports, self.shard.as_ref())));
    }
}

/// Starts the tasks of the imports, and serves the exports. It waits for one attempt at each transport of an export.
pub(crate) async fn start(node: &Arc<NodeInner>) -> Vec<Task> {
    match node.applications.start {
        Some(start) => start(node).await,
        None => Vec::new(),
    }
}

pub(crate) fn start_tasks(node: &Arc<NodeInner>) -> BoxFuture<'_, Vec<Task>> {
    Box::pin(async move {
        let (host, mut tasks) = (&node.context.host, Vec::new());
        for import in &node.applications.imports {
            tasks.push(
                host.spawn(
                    "import",
                    Box::pin(import_watch::run(import.clone(), node.agenda.clone())),
                ),
            );
            if let Some(copy) = import.copy.clone() {
                tasks.push(host.spawn("copy", Box::pin(copy.run(node.agenda.clone()))));
            }
        }
        if let Some(server) = &node.applications.server {
            tasks.push(server.serve(node).await);
        }
        tasks
    })
}

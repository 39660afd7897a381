//! The imports and the exports of a node. It owns their declarations, their checks and their tasks.
//!
//! An [`Import`] gives each of its messages a [dispatch](import_dispatch), and is [watched](import_watch). The
//! [`server`] takes the requests for all [`Export`]s, and passes each to its [`audience`]. That runs [messages](exported),
//! and [settles](callee_job) jobs.

#![warn(clippy::too_many_lines)]

pub(crate) mod copies;
pub(crate) mod exports;
pub(crate) mod imports;
mod metrics;
pub(crate) mod module_move;
mod part;
pub(crate) mod shards;

use std::any::TypeId;
use std::collections::HashSet;
use std::sync::Arc;

use catga_host::{BoxFuture, Task};

pub use self::exports::export::Export;
pub use self::exports::handle::{APPLICATION_PREFIX, Exports};
use self::exports::server::ExportServer;
pub(crate) use self::imports::dispatch::{Callee, ImportDispatch, is_command, pass_level};
pub use self::imports::handle::{ImportHandle, Lost};
pub(crate) use self::imports::import::{CheckedImport, ImportOptions, bad_import};
pub use self::imports::import::{Import, NoMessages};
pub(crate) use self::metrics::ApplicationMetrics;
use self::shards::OwnShard;
use crate::calls::Links;
use crate::node::NodeInner;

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
        let host = &node.context.host;
        let mut tasks = Vec::new();
        for import in &node.applications.imports {
            tasks.push(host.spawn(
                "import",
                Box::pin(imports::watch::run(import.clone(), node.jobs.calls.clone())),
            ));
            if let Some(copy) = import.copy.clone() {
                tasks.push(host.spawn("copy", Box::pin(copy.run(node.jobs.calls.clone()))));
            }
        }
        if let Some(server) = &node.applications.server {
            tasks.push(server.serve(node).await);
        }
        tasks
    })
}

//! Connects this application with other applications, each of which has a journal and nodes of its own.
//!
//! An application *exports* commands, queries and events to the callers that it names, and *imports* those of other
//! applications. For example, `orders` imports the command `Charge` and the event `PaymentMade` from `payments`. A saga
//! of `orders` can then send `Charge` as a step, and a view of `orders` can fold `PaymentMade`.
//!
//! [`calls`](crate::calls) defines the format of requests and answers, and sends the requests.
//! `docs/guide/microservices.md` has the rules that programs can rely on.
//!
//! # Modules
//!
//! - [`imports`] is the calling side. It makes *direct calls*, in which the calling code waits for the answer. It also
//!   checks that each imported application still exports what this one needs.
//! - [`exports`] is the called side. It answers direct calls, and runs or cancels the *work items* (jobs and saga
//!   steps) of other applications.
//! - [`copies`] copies events from an export into the journal of an importer.
//! - [`shards`] runs one program as several applications that import each other.
//! - [`shard_export`] divides the events of one application among future shards.
//! - [`module_move`] moves a module with its data into an application of its own.
//! - [`metrics`] publishes call counts, and how far the copying of events lags behind.
//! - [`part`] stops the exports when the node shuts down.

pub(crate) mod copies;
pub(crate) mod exports;
pub(crate) mod imports;
mod metrics;
pub(crate) mod module_move;
mod part;
pub(crate) mod shard_export;
pub(crate) mod shards;

use std::any::TypeId;
use std::collections::HashSet;
use std::sync::Arc;

use catga_host::{BoxFuture, Task};
pub use catga_operator_api::applications::{Lost, LostBy, LostJob};

pub use self::exports::export::Export;
pub use self::exports::handle::{APPLICATION_PREFIX, Exports};
use self::exports::server::ExportServer;
pub(crate) use self::imports::dispatch::{Callee, ImportDispatch, is_command, pass_level};
pub use self::imports::handle::ImportHandle;
pub(crate) use self::imports::import::{CheckedImport, ImportOptions, bad_import};
pub use self::imports::import::{Import, NoMessages};
pub(crate) use self::metrics::ApplicationMetrics;
use self::shards::OwnShard;
use crate::StartFault;
use crate::base::context::NodeContext;
use crate::calls::Links;
use crate::node::NodeInner;

/// A pointer to [`start_tasks`]. The builder creates this pointer only if the program has an import or an export. In
/// any other program, the linker can then leave out the code of these tasks.
type Start = fn(&Arc<NodeInner>) -> BoxFuture<'_, Vec<Task>>;

/// What a node imports and exports.
#[derive(Default)]
pub(crate) struct Applications {
    /// One for each imported application. A group of shards has one for each shard.
    pub(crate) imports: Vec<Arc<CheckedImport>>,
    /// The types of the imported commands and queries.
    pub(crate) imported: HashSet<TypeId>,
    /// A pair of (message name, shard group name) for each message that is imported from a group of shards.
    pub(crate) sharded: Vec<(&'static str, String)>,
    /// Set if this node belongs to a shard.
    pub(crate) shard: Option<Arc<OwnShard>>,
    /// `None` if the node has no export.
    pub(crate) server: Option<Arc<ExportServer>>,
    /// `None` if the node has neither an import nor an export.
    pub(crate) start: Option<Start>,
}

impl Applications {
    /// The links through which requests are sent, one for each imported application.
    pub(crate) fn links(&self) -> Links {
        Links(self.imports.iter().map(|import| import.link.clone()).collect())
    }

    /// Returns a warning for each import whose start cannot be checked without a call to its source.
    pub(crate) async fn unchecked_imports(
        &self,
        journal: &dyn catga_journal::Journal,
    ) -> Result<Vec<String>, catga_vocabulary::Fault> {
        let mut warnings = Vec::new();
        for import in &self.imports {
            if let Some(copier) = &import.copy {
                warnings.extend(copier.unchecked_types(journal).await?);
            }
        }
        Ok(warnings)
    }

    /// Returns why the imports must not start.
    pub(crate) async fn check_at_start(&self, node: &NodeContext) -> Vec<StartFault> {
        let copiers: Vec<_> =
            self.imports.iter().filter_map(|import| import.copy.clone()).collect();
        // Each check may wait for a source, and there may be many shards.
        let checks: Vec<_> = copiers.iter().map(|copier| copier.check_at_start(node)).collect();
        let results = futures_util::future::join_all(checks).await;
        results.into_iter().filter_map(Result::err).collect()
    }

    /// True if this node belongs to a shard, and no key leads the program's `command` to one of its shards.
    pub(crate) fn lacks_shard_key(&self, command: &str) -> bool {
        let Some(own) = &self.shard else { return false };
        // The commands of Catga itself concern the cluster of one shard.
        if command.starts_with("catga.") {
            return false;
        }
        let is_of_contract =
            |(name, group): &(&str, String)| *name == command && group == own.shards.name();
        !self.sharded.iter().any(is_of_contract)
    }

    /// Creates the server for `exports`, unless there are none. [`shard`](Self::shard) must be set first.
    pub(crate) fn set_exports(&mut self, exports: Vec<Export>) {
        self.server = (!exports.is_empty())
            .then(|| Arc::new(ExportServer::new(exports, self.shard.as_ref())));
    }
}

/// Calls [`start_tasks`] if the node has an import or an export.
pub(crate) async fn start(node: &Arc<NodeInner>) -> Vec<Task> {
    match node.applications.start {
        Some(start) => start(node).await,
        None => Vec::new(),
    }
}

/// Starts the tasks of the imports, and serves the exports. Before returning, it waits briefly until each export
/// transport has started listening or has failed to.
pub(crate) fn start_tasks(node: &Arc<NodeInner>) -> BoxFuture<'_, Vec<Task>> {
    Box::pin(async move {
        let host = &node.context.host;
        let mut tasks = Vec::new();
        for import in &node.applications.imports {
            let watch = imports::watch::run(import.clone(), node.scheduling.calls.clone());
            tasks.push(host.spawn("import", Box::pin(watch)));
            if let Some(copier) = import.copy.clone() {
                tasks.push(host.spawn("copy", Box::pin(copier.run(node.scheduling.calls.clone()))));
            }
        }

        if let Some(server) = &node.applications.server {
            tasks.push(server.serve(node).await);
        }
        tasks
    })
}

//! The indexes of aggregates: for each method with `#[index]`, a list of the aggregates in the order of its values.
//!
//! Each node builds the indexes from its own journal, and keeps all those of one aggregate in one sorted store. The
//! store has a *record* with the state of each stream, and an *entry* for each value that an index method returns for
//! that state. For example, the entry "`ann`, begun at offset 17" of the index `customer` names the stream `order/7`.
//!
//! A stream leaves the store at its end, and its new beginning replaces its state. So a rebuild needs no forgotten
//! event, and the indexes need no backup, no copy for a new member, and no hold on retention.
//!
//! The modules, in reading order:
//! - [`layout`] has the keys of the store, and the format of a record.
//! - [`signature`] tells in an entry which values its stream may have in the other indexes.
//! - [`definition`] calls the program's folds and index methods without naming the type of the aggregate.
//! - [`window`] gathers the events that are folded together.
//! - [`batch`] turns them into changes of the store.
//! - [`generation`] is one store, and [`kept_states`] has the states that it cannot take.
//! - [`folder`] and [`saves`] are the tasks that fold into it and save it.
//! - [`slots`] opens the stores at a start, and decides which of them can be used.
//! - [`indexer`] chooses the generation that answers, and replaces it after damage or a new executable.
//! - [`reader`] reads pages and counts for [`states`](super::states).
//! - [`walk_start`] lets a cursor name the end of a range of times at which its pages begin.
//!
//! The guide for users is `docs/guide/reading.md`.

mod batch;
mod definition;
mod folder;
mod generation;
mod indexer;
mod kept_states;
mod layout;
pub(super) mod reader;
mod saves;
mod signature;
mod slots;
pub(super) mod walk_start;
mod window;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Host, Task, timeout};
use catga_journal::Journal;

pub(super) use self::definition::AnyState;
pub(crate) use self::indexer::Indexer;
use crate::base::context::NodeContext;
use crate::base::named_files::NamedFiles;
use crate::command::Commands;
use crate::command::admission::TableGate;
use crate::{Finding, ProjectionStatus};

/// How long a start waits for the indexes. After that the node runs, and reports their progress until it is ready.
const START_WAIT: Duration = Duration::from_secs(5);

/// How long a stopping node waits for a save that it has aborted.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

/// An [`Indexer`] as the node sees it. Behind this trait, its code is linked only into a program that has an index.
pub(crate) trait NodeIndexer: Debug + Send + Sync {
    /// The name in metrics and findings, such as `order.indexes`.
    fn name(&self) -> &'static str;

    /// The name of the aggregate.
    fn category(&self) -> &'static str;

    /// The name of each index, such as `order.customer` for the method `customer` of the aggregate `order`.
    fn index_names(&self) -> Vec<String>;

    /// Makes the indexer save its stores below `dir`. Without this call, they are only in memory.
    fn store_in(&self, dir: &NamedFiles);

    fn spawn(self: Arc<Self>, commands: &Arc<Commands>) -> Task;

    /// Slows commands down while the indexes lag. It is open during a build.
    fn gate(&self) -> Arc<TableGate>;

    /// Waits until lists can be read.
    fn built(&self) -> BoxFuture<'_, ()>;

    /// Why lists cannot be read now, if they cannot.
    fn behind(&self, journal: &dyn Journal) -> Option<String>;

    fn status(&self, node: &NodeContext) -> ProjectionStatus;

    /// The size of the files.
    fn bytes(&self) -> u64;

    fn add_findings(&self, now: Duration, found: &mut Vec<Finding>);

    /// Waits until no file is being written. The task of the indexer must have ended.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// The indexers of all aggregates of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Indexers(pub(crate) Vec<Arc<dyn NodeIndexer>>);

impl Indexers {
    /// Makes the indexers save their stores below `dir`, and removes the stores of other aggregates. Blocks the thread.
    pub(crate) async fn store_in(&self, dir: &NamedFiles) {
        for indexer in &self.0 {
            indexer.store_in(dir);
        }
        let categories: Vec<_> = self.0.iter().map(|indexer| indexer.category()).collect();
        if let Err(error) = slots::remove_dropped(dir, &categories).await {
            tracing::warn!(%error, "cannot remove former indexes");
        }
    }

    /// Waits until all lists can be read, but at most for [`START_WAIT`].
    pub(crate) async fn wait_for_short_builds(&self, host: &dyn Host) {
        let until = host.now() + START_WAIT;
        for indexer in &self.0 {
            let _ = timeout(host, until.saturating_sub(host.now()), indexer.built()).await;
        }
    }

    /// Why the node is not ready, if the lists of an aggregate cannot be read.
    pub(crate) fn behind(&self, journal: &dyn Journal) -> Option<String> {
        self.0.iter().find_map(|indexer| indexer.behind(journal))
    }

    /// There is no last save: the next start folds the few unsaved events again, as it does after a crash.
    pub(crate) async fn close(&self, host: &dyn Host) {
        for indexer in &self.0 {
            let _ = timeout(host, CLOSE_WAIT, indexer.close()).await;
        }
    }
}

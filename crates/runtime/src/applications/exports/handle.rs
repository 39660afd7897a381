//! Defines [`Exports`], the API for the exports of a running node.
//!
//! Operators use it to list and remove the applications that copy events. The HTTP server uses it to pass on the
//! requests of other applications.

use std::sync::Arc;

use catga_calls::{CallHandler, CallRequest, CallResponse};
use catga_vocabulary::{Fault, Position};

use super::medium::Medium;
use crate::Node;
use crate::maintenance::retention::importers;

/// The prefix of an application's principal. A call that `orders` makes in its own name runs as `app:orders`.
pub const APPLICATION_PREFIX: &str = "app:";

/// The exports of a node, from [`Node::exports`].
#[derive(Clone, Copy, Debug)]
pub struct Exports<'n>(pub(crate) &'n Node);

impl Exports<'_> {
    /// Lists the applications that copy events, each with the position up to which it is known to have copied. This
    /// application does not forget (delete) an event until all of them have copied it.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn importers(self) -> Result<Vec<(String, Position)>, Fault> {
        let node = &self.0.0.context;
        let cursors = importers::all(node.current_journal().await?).await?;
        Ok(cursors.into_iter().map(|(name, offset)| (name, node.position(offset))).collect())
    }

    /// Removes `importer` from the [list](Self::importers), so that this application may forget events that `importer`
    /// has not copied. If `importer` reads events again, it returns to the list.
    ///
    /// # Errors
    /// `not-found` if `importer` is not in the [list](Self::importers).
    pub async fn forget(self, importer: &str) -> Result<(), Fault> {
        importers::forget(&self.0.0.commands, importer).await.map_err(Fault::of_call)
    }

    /// True if the node has an import or an export.
    #[doc(hidden)]
    pub fn has_calls(self) -> bool {
        let applications = &self.0.0.applications;
        applications.server.is_some() || !applications.imports.is_empty()
    }

    /// True if the node has an import, as each of several shards does.
    #[doc(hidden)]
    pub fn has_imports(self) -> bool {
        !self.0.0.applications.imports.is_empty()
    }

    /// The name of this node's shard; `None` if the program has no shards.
    #[doc(hidden)]
    pub fn shard(self) -> Option<String> {
        self.0.0.program.inventory.shard.clone()
    }

    /// True if an export that is served over HTTP has a caller that is not one of `shards`.
    #[doc(hidden)]
    pub fn need_http(self, shards: &[String]) -> bool {
        let server = self.0.0.applications.server.as_ref();
        server.is_some_and(|server| server.serves_http(shards))
    }

    /// Answers a request that has arrived over HTTP. The HTTP server must have authenticated the `caller`. Returns
    /// `None` if the node stops before the request is answered.
    #[doc(hidden)]
    pub async fn answer(self, caller: &str, request: CallRequest) -> Option<CallResponse> {
        let http = Medium { node: Arc::downgrade(&self.0.0), name: None, claim: None };
        http.handle(caller, request).await
    }
}

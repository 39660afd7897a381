use std::sync::Arc;

use catga_calls::{CallHandler, CallRequest, CallResponse};
use catga_core::{Fault, Position};

use super::server::Medium;
use crate::Node;
use crate::applications::copies::importers;

/// Begins the principal of a call that another application makes in its own name, such as `app:orders`.
pub const APPLICATION_PREFIX: &str = "app:";

/// The exports of a node, from [`Node::exports`].
#[derive(Clone, Copy, Debug)]
pub struct Exports<'n>(pub(crate) &'n Node);

impl Exports<'_> {
    /// Lists the applications that copy events, each with the position up to which it is known to have them. No later
    /// event is forgotten.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn importers(self) -> Result<Vec<(String, Position)>, Fault> {
        let node = &self.0.0.context;
        let all = importers::all(node.current_journal().await?).await?;
        Ok(all.into_iter().map(|(name, offset)| (name, node.position(offset))).collect())
    }

    /// Lets this application forget events that `importer` has not copied. Its next read makes it an importer again.
    ///
    /// # Errors
    /// `not-found` if it is no importer.
    pub async fn forget(self, importer: &str) -> Result<(), Fault> {
        importers::forget(&self.0.0.commands, importer).await.map_err(Fault::of_call)
    }

    /// True if the node has an import or an export.
    #[doc(hidden)]
    pub fn has_calls(self) -> bool {
        let applications = &self.0.0.applications;
        applications.server.is_some() || !applications.imports.is_empty()
    }

    /// True if an export without a transport has other callers than `shards`.
    #[doc(hidden)]
    pub fn need_http(self, shards: &[String]) -> bool {
        self.0.0.applications.server.as_ref().is_some_and(|it| it.serves_http(shards))
    }

    /// Answers a request for such an export; none if the node stops meanwhile. The server has proved the `caller`.
    #[doc(hidden)]
    pub async fn answer(self, caller: &str, request: CallRequest) -> Option<CallResponse> {
        Medium { node: Arc::downgrade(&self.0.0), name: None, claim: None }
            .handle(caller, request)
            .await
    }
}

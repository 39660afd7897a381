//! Balanced execution: any node runs handlers, and the leader only orders their effects.
//!
//! `docs/internals/balanced.md` describes the path of a command, and which node owns subscribers and jobs.

mod announcement;
mod directory;
mod leader_head;
mod ownership;
mod polling;

pub(crate) use self::announcement::Announcement;
pub(crate) use self::directory::Directory;
pub(crate) use self::leader_head::LastHead;
pub(crate) use self::ownership::Workload;
pub(crate) use crate::command::peer_effects::reservations::Reservations;

use std::sync::Arc;

use catga_host::Host;

use crate::PeerCalls;
use crate::command::forward::RequestBatcher;

/// The additional state of a balanced node.
#[derive(Debug)]
pub(crate) struct Balance {
    pub(crate) directory: Directory,
    pub(crate) last_head: LastHead,
    /// Separate batchers, since the response to a batch waits for its slowest request.
    pub(crate) heads: Arc<RequestBatcher>,
    pub(crate) effects: Arc<RequestBatcher>,
}

impl Balance {
    pub(crate) fn new(host: &Arc<dyn Host>, peers: &Arc<dyn PeerCalls>, own: Announcement) -> Self {
        let batcher = || RequestBatcher::new(Arc::clone(host), Arc::clone(peers));
        Self {
            directory: Directory::new(own),
            last_head: LastHead::default(),
            heads: batcher(),
            effects: batcher(),
        }
    }
}

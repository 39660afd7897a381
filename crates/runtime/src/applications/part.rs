//! Stops the exports of a node when the node shuts down.
//!
//! The first phase of the shutdown refuses new requests from other applications, and waits for the running handlers. A
//! later phase waits until the last responses have left the process.

use catga_host::timeout;

use crate::applications::Applications;
use crate::base::part::{Part, Phase, Shutdown, Stopping};

impl Part for Applications {
    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        let server = self.server.as_ref()?;
        let node = shutdown.node;
        match phase {
            Phase::StopExports => Some(Box::pin(async move {
                if timeout(&*node.host, node.limits.drain_wait, server.drain()).await.is_err() {
                    shutdown.note_incomplete();
                }
            })),
            Phase::Flush => Some(Box::pin(async move {
                if !server.flush(&*node.host, shutdown.time_left()).await {
                    tracing::warn!(node = %node.name, "answers to other applications were not sent");
                    shutdown.note_incomplete();
                }
            })),
            _ => None,
        }
    }
}

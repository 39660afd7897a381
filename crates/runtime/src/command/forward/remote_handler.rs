//! The trait through which a node runs a command that a peer has forwarded, without knowing the type of the command.

use std::collections::BTreeMap;

use catga_host::BoxFuture;

use super::{ForwardResponse, ForwardedCommand};

/// Runs the handler of one type of command for peers.
///
/// The edge layers (middleware added with `Builder::edge`) do not run here, since they have already run on the node
/// where the command was first called.
pub(crate) trait RemoteHandler: Send + Sync + 'static {
    /// Runs `command`, and returns the response for its sender.
    fn run(&self, command: Box<ForwardedCommand>) -> BoxFuture<'_, ForwardResponse>;
}

/// The handlers for forwarded commands, by the name of the command; empty on a node without peers.
pub(crate) type RemoteHandlers = BTreeMap<&'static str, Box<dyn RemoteHandler>>;

use catga_core::sorted::VecMap;
use catga_host::BoxFuture;

use super::{ForwardResponse, ForwardedCommand};

/// Runs the handler of one command that peers forward. The edge layers have run at the sender.
pub(crate) trait RemoteHandler: Send + Sync + 'static {
    fn run(&self, command: Box<ForwardedCommand>) -> BoxFuture<'_, ForwardResponse>;
}

/// The handlers for forwarded commands by command name; empty without peers.
pub(crate) type RemoteHandlers = VecMap<&'static str, Box<dyn RemoteHandler>>;

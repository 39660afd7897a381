use std::io;
use std::time::Duration;

use catga_host::{BoxFuture, StopSignals};
use catga_runtime::Node;

/// Signals within this time count as one stop request. For example, coreutils' `timeout` signals both the process and
/// its group.
pub(super) const SAME_REQUEST: Duration = Duration::from_millis(500);

/// The trigger that stops a server: a process signal, or a future of the program.
pub(crate) enum ShutdownSignal {
    Signals(StopSignals),
    /// None once it has ended.
    Future(Option<BoxFuture<'static, ()>>),
}

impl ShutdownSignal {
    /// Uses `future` if the program sets one. Otherwise it takes the signal handlers that `node` installed
    /// when it started, or installs them.
    pub(crate) fn listen(node: &Node, future: Option<BoxFuture<'static, ()>>) -> io::Result<Self> {
        match future {
            Some(future) => Ok(Self::Future(Some(future))),
            None => node.take_signals().map_or_else(StopSignals::listen, Ok).map(Self::Signals),
        }
    }

    /// Waits for the next stop request. A future triggers once; signals can trigger repeatedly.
    ///
    /// # Cancel safety
    /// A signal is not lost when the future is dropped.
    pub(crate) async fn next(&mut self) {
        match self {
            Self::Signals(signals) => signals.next().await,
            Self::Future(future) => match future {
                Some(asked) => {
                    asked.await;
                    *future = None;
                }
                None => std::future::pending().await,
            },
        }
    }
}

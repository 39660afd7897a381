//! Ends a process that was asked to stop, and that code which blocks a thread keeps alive.
//!
//! Such code may hold up the timers and the signals of the program's runtime, and dropping the runtime waits for it. So
//! the watch has a thread of its own.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, StopSignals, timeout};
use tokio::sync::oneshot;

use super::shutdown_signal::SAME_REQUEST;

/// How long the process has to end after a second signal, or once the program drops its runtime.
const EXIT_WAIT: Duration = Duration::from_secs(5);

/// Watches until it is dropped.
pub(super) struct ExitWatch(Option<oneshot::Sender<()>>);

impl ExitWatch {
    /// Ends the process `limit` after a signal. None if `host` has no threads, as in a simulation.
    pub(super) fn start(host: &dyn Host, limit: Duration) -> Option<Self> {
        let thread = host.thread("exit-watch")?;
        let (sender, ended) = oneshot::channel();
        let host = Arc::clone(&thread);
        let watch = async move {
            let Ok(signals) = StopSignals::listen() else { return };
            tokio::select! {
                () = overdue(&*host, signals, limit) => {}
                ended = ended => match ended {
                    Ok(()) => return,
                    Err(_) => host.sleep(EXIT_WAIT).await,
                },
            }
            tracing::error!(
                "the process has not stopped in time, as when a handler blocks its thread: ending it"
            );
            std::process::exit(1);
        };
        drop(thread.spawn("exit-watch", Box::pin(watch)));
        Some(Self(Some(sender)))
    }

    /// Goes on watching after a drain that has left work behind, until shortly after the runtime of `host` is dropped.
    pub(super) fn keep(mut self, host: &dyn Host) {
        let sender = self.0.take();
        let hold = async move {
            let _sender = sender;
            pending::<()>().await;
        };
        drop(host.spawn("exit-watch", Box::pin(hold)));
    }
}

impl Drop for ExitWatch {
    fn drop(&mut self) {
        let _ = self.0.take().map(|sender| sender.send(()));
    }
}

async fn overdue(host: &dyn Host, mut signals: StopSignals, limit: Duration) {
    signals.next().await;
    let first = host.now();
    let forced = async {
        while host.now().saturating_sub(first) < SAME_REQUEST {
            signals.next().await;
        }
        host.sleep(EXIT_WAIT).await;
    };
    let _ = timeout(host, limit, forced).await;
}

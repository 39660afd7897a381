//! The limit of the size of files (`ulimit -f`, `LimitFSIZE=` of systemd).

use std::io;

use rustix::process::{Resource, Signal, getrlimit};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// The size that no file of this process can exceed, if there is a limit.
pub(crate) fn limit() -> Option<u64> {
    getrlimit(Resource::Fsize).current
}

/// Makes a write beyond the limit fail with `EFBIG`. By default it raises SIGXFSZ, which ends the
/// process (setrlimit(2)).
pub(crate) fn survive_signal() {
    if limit().is_some()
        && let Err(error) = install_handler()
    {
        tracing::warn!(%error, "cannot handle SIGXFSZ: a file that reaches `ulimit -f` ends the process");
    }
}

/// tokio never removes a signal handler, so it outlives this runtime. The program's runtime may not exist yet.
fn install_handler() -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let installed = {
        let _entered = runtime.enter();
        signal(SignalKind::from_raw(Signal::XFSZ.as_raw())).map(drop)
    };
    // Dropping a runtime within another one panics.
    runtime.shutdown_background();
    installed
}

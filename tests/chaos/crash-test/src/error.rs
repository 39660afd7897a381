use std::time::Duration;

use catga_fleet::ServerError;

/// Why a crash test could not run. Anomalies are not errors: they are in its report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The service could not be started, killed or stopped.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// The clients make no progress.
    #[error("no order was acknowledged for {0:?} while the service ran")]
    Stalled(Duration),
    /// A client panicked.
    #[error("a client of the crash test failed: {0}")]
    Client(#[from] tokio::task::JoinError),
}

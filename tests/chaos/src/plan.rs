use std::path::PathBuf;
use std::time::Duration;

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Program of the nodes.
    pub program: PathBuf,
    /// An earlier build of that program. The nodes begin with it, and are upgraded during the faults.
    pub former: Option<PathBuf>,
    /// Directory of the run, which must not exist.
    pub dir: PathBuf,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of clients.
    pub clients: usize,
    /// Duration of the faults.
    pub faults: Duration,
    /// Seed of all random choices.
    pub seed: u64,
    /// Uses proxies even if network namespaces are allowed.
    pub proxies: bool,
    /// Adds a false acknowledgement to the history, which the checkers must report.
    pub lie: bool,
}

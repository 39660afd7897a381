//! I14: once faults end, the cluster serves again and answers every pending command. Two healthy
//! nodes serve whatever happens to the third. A node starts on any state that a crash can leave,
//! and stops on request.
//!
//! *Source.* The liveness mode of TigerBeetle's VOPR: heal a core, keep the rest broken, and demand
//! progress; Jepsen on TigerBeetle 0.16 (endless retries). *Observed:* each wait at the end of a
//! run has a time limit. *When:* at every start; with one node still dead or isolated; and at the
//! end.

use std::time::Duration;

use catga_host::{Host, timeout};

use super::{Evaluations, Invariant};
use crate::Violation;
use crate::oracle::Oracle;

/// Time limit for a cluster without faults to serve.
pub(crate) const SERVE_WAIT: Duration = Duration::from_secs(30);

/// Fails if `happens` does not complete within the time limit; `describe` adds the state to the
/// error.
pub(crate) async fn eventually<T>(
    host: &dyn Host,
    oracle: &Oracle,
    happens: impl Future<Output = Result<T, Violation>>,
    describe: impl FnOnce() -> String,
) -> Result<T, Violation> {
    oracle.known.lock().coverage.evaluated.count(Invariant::Liveness);
    timeout(host, SERVE_WAIT, happens).await.unwrap_or_else(|_| {
        Err(Invariant::Liveness.broken(format!("after {SERVE_WAIT:?}: {}", describe())))
    })
}

/// Reports a failed start as a violation.
pub(crate) fn check_started(
    evaluated: &mut Evaluations,
    failed: Option<String>,
) -> Result<(), Violation> {
    evaluated.count(Invariant::Liveness);
    match failed {
        Some(why) => Err(Invariant::Liveness.broken(format!("the node does not start: {why}"))),
        None => Ok(()),
    }
}

use anyhow::Result;
use harness::{Options, Report, busy, fsync};

use super::servers::Store;
use super::{balancing, takeover, writes};
use crate::failover::lease;
use crate::orders::PAYLOAD_BYTES;
use crate::orders::slow::{MULTIPLICATIONS, WAIT};

/// Runs the benchmark. Only the servers of one case run at a time.
pub(crate) fn run(options: &Options) -> Result<()> {
    let before = busy()?;
    let (rows, goals, notes) = Default::default();
    let mut report =
        Report { bench: "backends", payload_bytes: Some(PAYLOAD_BYTES), rows, goals, notes };
    for store in Store::ALL {
        writes::measure(options, store, &mut report)?;
    }
    for store in Store::ALL {
        takeover::measure(options, store, &mut report)?;
        let start = || {
            let servers = store.start()?;
            let backend = servers.backend();
            Ok((servers, backend))
        };
        lease::measure(options, store.name(), start, &mut report)?;
    }
    balancing::measure(options, &mut report)?;
    let synced = fsync::measure(tempfile::tempdir()?.path())?;
    report.notes = vec![
        "write: closed loop, from clients in the process of the leader.".to_owned(),
        "kill, stop: from SIGKILL or SIGSTOP of the leading node to the first acknowledgement of an order sent after \
         it, over HTTP. lost, doubled: all orders read back on all three nodes."
            .to_owned(),
        lease::NOTE.to_owned(),
        format!(
            "handler: a Raft cluster with a third of the clients in each node; the handler does \
             {MULTIPLICATIONS} multiplications or waits for {WAIT:?}. Latencies are those of the slowest node."
        ),
        format!(
            "The servers write to the temporary directory (TMPDIR): fsync p50 {:.0} µs, p99 {:.0} µs.",
            synced.p50, synced.p99
        ),
        before,
    ];
    report.publish()
}

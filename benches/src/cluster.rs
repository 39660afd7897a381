//! The order service on three nodes, compared with other replicated databases: with clients in the
//! processes of the leader and a follower, and over HTTP.
//!
//! All subjects alternate per number of clients, so that other load on the machine does not change
//! their ratios.

mod collector;
mod goals;
mod measurements;
mod over_http;
#[cfg(feature = "rivals")]
mod rivals;

use anyhow::Result;
use harness::{Options, Report, busy, take_turns_by};

use self::measurements::Deployment;
use crate::orders::PAYLOAD_BYTES;

/// Numbers of writers in the processes of the nodes.
const CLIENTS: [usize; 5] = [1, 16, 64, 256, 1024];

/// Numbers of writers over HTTP and of the other databases.
const REMOTE: [usize; 4] = [1, 16, 64, 256];

/// Number of writers with TLS between the nodes.
const BY_TLS: usize = 64;

/// Number of writers with the ledger, its metrics and a collector.
const WITH_TELEMETRY: usize = 64;

/// Number of writers that go on until views and history have several checkpoints, and for how long.
const SUSTAINED: usize = 256;
const SUSTAINED_MS: u64 = 30_000;

/// Number of readers.
const READERS: [usize; 2] = [1, 64];

const WRITE_LEADER: &str = "write/in-process-leader";
const WRITE_LEADER_TLS: &str = "write/in-process-leader-tls";
const WRITE_LEADER_TELEMETRY: &str = "write/in-process-leader-telemetry";
const WRITE_SUSTAINED: &str = "write/sustained";
const WRITE_FOLLOWER: &str = "write/in-process-follower";
const WRITE_HTTP: &str = "write/http";
const READ_LOCAL: &str = "read/local";
const READ_LINEARIZABLE: &str = "read/linearizable";
const READ_HTTP: &str = "read/http";

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let before = busy()?;
    let deployment = Deployment::start(options)?;
    let rounds = options.pick(3, 5);
    let rows = take_turns_by(options, rounds, deployment.measurements(options), |a, b| {
        a.clients == b.clients
    })?;
    let mut notes = vec![
        "Closed loop: each client goes on when it is answered. Catga's writes are whole commands, \
         acknowledged once they are on the disks of a majority and applied."
            .to_owned(),
        "etcd puts and JetStream publishes as many bytes, from clients of their own in another \
         process, to the node that leads; JetStream acknowledges before it has synced."
            .to_owned(),
    ];
    notes.extend(deployment.missing().iter().cloned());
    notes.push(before);
    let mut report = Report {
        bench: "cluster",
        payload_bytes: Some(PAYLOAD_BYTES),
        rows,
        goals: Vec::new(),
        notes,
    };
    report.goals = goals::goals(&report);
    report.publish()
}

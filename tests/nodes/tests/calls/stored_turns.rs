//! Opens `tests/golden/job-turns`: the data directories of a callee of two nodes, with the notes of three jobs whose
//! handler takes no `Tx`. There is a note for each begin and each end of an attempt. The first node has made all
//! attempts.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga::DataDir;
use catga::applications::transport::{CallRequest, CallTransport};
use catga_host::{Files, Host, Open};
use catga_testkit::VirtualHost;
use catga_testkit::disk::SimDisk;
use catga_tests::TestCluster;

use crate::fixture::*;

const NODES: [&str; 2] = ["node1", "node2"];

/// The digit of each job's key. Each job has failed once, and the last one is in its second attempt.
const ENDED: &str = "a";
const FAILED_LATE: &str = "b";
const TAKEN: &str = "c";

struct Callee {
    host: Arc<dyn Host>,
    /// One for each node, so that the test chooses the node of a request.
    calls: [MemoryCalls; 2],
    _nodes: (Node, Node),
}

impl Callee {
    async fn start(host: &Arc<VirtualHost>, cluster: &TestCluster) -> Self {
        let calls = [MemoryCalls::new(), MemoryCalls::new()];
        let start = |node: usize| {
            let builder = Catga::builder().service(|_| Payments(Arc::default()));
            let data = DataDir::new(Path::new("/").join(NODES[node])).segment_bytes(4096);
            let config = cluster.config(node).data_dir(data);
            cluster.start_with(node, builder.export(export(&calls[node])), config)
        };
        let nodes = tokio::try_join!(start(0), start(1)).expect("they start");
        host.sleep(2 * SECOND).await;
        Self { host: host.clone(), calls, _nodes: nodes }
    }

    /// Makes one attempt at `job`, and returns the body of the response.
    async fn attempt(&self, node: usize, job: &str, ring: Ring, deadline: Duration) -> String {
        let headers = [
            ("Idempotency-Key", job.repeat(64)),
            ("Catga-Job-Since", self.host.wall_ms().to_string()),
            ("Catga-Deadline-Ms", deadline.as_millis().to_string()),
        ];
        let (headers, body) = (headers.into_iter().collect(), ring.0.to_string().into());
        let request = CallRequest { name: "pay.ring".into(), headers, body };
        let response = self.calls[node].of("orders").call(&self.host, "payments", request).await;
        String::from_utf8_lossy(&response.expect("a response").body).into_owned()
    }
}

async fn load(disk: &SimDisk, from: PathBuf, to: PathBuf) {
    let mut paths = vec![(from, to)];
    while let Some((from, to)) = paths.pop() {
        if let Ok(entries) = fs::read_dir(&from) {
            disk.create_dir(&to).await.expect("created");
            paths.extend(entries.flatten().map(|it| (it.path(), to.join(it.file_name()))));
        } else {
            let file = disk.open(&to, Open::Create).expect("created");
            file.write_at(&fs::read(from).expect("a file"), 0).expect("written");
        }
    }
}

#[test]
fn the_stored_notes_of_attempts_hold_no_job_up() {
    run(2, async |host| {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/job-turns");
        let cluster = TestCluster::on_raft(&host, host.seed(), 2);
        for (node, name) in NODES.into_iter().enumerate() {
            load(cluster.host(node).disk(), golden.join(name), Path::new("/").join(name)).await;
            cluster.host(node).step_wall(20 * SECOND);
        }
        let callee = Callee::start(&host, &cluster).await;
        // A reply is the number of runs on its node.
        for (job, runs) in [(ENDED, "1"), (FAILED_LATE, "2"), (TAKEN, "3")] {
            assert_eq!(callee.attempt(1, job, Ring(0), MINUTE).await, runs);
            // The other node has the recorded answer, and does not run the job.
            assert_eq!(callee.attempt(0, job, Ring(0), MINUTE).await, runs);
        }
    });
}

//! When the members of a cluster write their checkpoints.

use catga::prelude::*;
use catga_tests::{TestCluster, ms};

const REPLY_BYTES: usize = 128 << 10;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "report.print", reply = String)]
struct Print;

struct Printer;

#[service]
impl Printer {
    async fn print(&self, _cmd: Print, _tx: &mut Tx) -> Answer<String> {
        Ok("r".repeat(REPLY_BYTES))
    }
}

#[test]
fn by_default_members_write_their_checkpoints_one_after_the_other() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| Catga::builder().service(|_| Printer)).await;
        let has_checkpoint = |&number: &usize| {
            let paths = cluster.host(number).disk().paths();
            paths.iter().any(|path| path.extension().is_some_and(|it| it == "checkpoint"))
        };
        let mut written = Vec::new();
        for number in 0..(8 << 20) / REPLY_BYTES {
            nodes[0].send(Print).key(number.to_string()).await.expect("a report");
            cluster.host(0).advance(ms(200)).await;
            written.push((0..3).filter(has_checkpoint).count());
        }
        written.dedup();
        assert_eq!(written, [0, 1, 2, 3]);
    });
}

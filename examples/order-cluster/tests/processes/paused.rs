//! Tests a leader that is paused, like a suspended machine, and resumed after another node was elected. Its pending
//! commands must have correct outcomes, and none of its answers may be stale.

mod round;

use catga_crash_test::compare_nodes;

use self::round::{Outcomes, Round};
use crate::operator::start_cluster;

/// How often a leader is paused.
const ROUNDS: usize = 6;

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_leader_is_deposed_and_returns_no_stale_answers() {
    let seed = fastrand::u64(..);
    println!("seed {seed}");
    let mut rng = fastrand::Rng::with_seed(seed);
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_cluster(dir.path()).await;
    let mut outcomes = Outcomes::default();
    for number in 0..ROUNDS {
        let round = Round::new(&mut servers, number, rng.fork()).await;
        outcomes += round.run().await;
    }
    println!("{outcomes:?}");
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "seed {seed}: {findings}");
    // Each round must have had pending commands. How they end depends on timing.
    assert!(outcomes.pending >= ROUNDS, "seed {seed}: {outcomes:?}");
    assert!(outcomes.reads_answered > 0, "seed {seed}: {outcomes:?}");
    servers.stop().await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
}

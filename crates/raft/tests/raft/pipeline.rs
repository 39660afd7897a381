//! The leader sends appends without waiting for the answers to earlier ones.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_journal::failpoints::{Failpoint, activate};
use catga_journal::observed::{Observer, observe};
use catga_journal::{Delivered, Log, LogIndex};
use catga_raft::Rt;
use catga_vocabulary::NodeName;
use futures_util::future::{join_all, join3};
use openraft::AsyncRuntime;
use tokio::time::Instant;

use crate::support::{Cluster, Tally, ms, name, simulate};

/// Set when a leader reports that a follower has lost entries.
#[derive(Default)]
struct LossReported(AtomicBool);

impl Observer for LossReported {
    fn applied(&self, _: &NodeName, _: &Delivered, _: bool) {}

    fn checkpoint(&self, _: &NodeName, _: LogIndex, _: &Bytes) {}

    fn entries_lost(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Appends an entry every 6 ms, while the followers answer after 30 and 20 ms by turns. Returns the
/// longest time that one took.
fn slowest_append(failpoint: Option<Failpoint>) -> Duration {
    let reported = Arc::new(LossReported::default());
    observe(Some(reported.clone()));
    activate(failpoint);
    let slowest = simulate(1, async {
        let (cluster, recorder) = Cluster::started(3, 1).await;
        let mut tally = Tally::default();
        cluster.write(&mut tally, "first").await;
        cluster.wait_and_check(&recorder, &tally).await;
        cluster.traffic.delay_appends(&[ms(30), ms(20)]);
        let (leader, tally) =
            (cluster.at(cluster.leader().expect("one leads")), RefCell::new(tally));
        let append = async |number: u64| {
            Rt::sleep(ms(6 * number)).await;
            let (entry, start) = (Bytes::from(format!("entry-{number}")), Instant::now());
            let index = leader.append(entry.clone()).await.expect("acknowledged");
            tally.borrow_mut().note(entry, Ok(index));
            start.elapsed()
        };
        let slowest = join_all((0..40).map(append)).await.into_iter().max();
        cluster.wait_and_check(&recorder, &tally.into_inner()).await;
        slowest.expect("there are entries")
    });
    activate(None);
    observe(None);
    assert!(!reported.0.load(Ordering::Relaxed), "no follower has lost entries");
    slowest
}

#[test]
fn append_takes_one_round_trip_behind_others() {
    let slowest = slowest_append(None);
    assert!(slowest < ms(40), "{slowest:?}");
}

#[test]
fn append_that_overtakes_is_detected_and_only_sent_again() {
    let slowest = slowest_append(Some(Failpoint::AppendOvertakes));
    assert!(slowest >= ms(40), "{slowest:?}");
}

#[test]
fn answers_to_earlier_appends_confirm_no_read() {
    let is_confirmed = simulate(1, async {
        let (cluster, recorder) = Cluster::started(3, 1).await;
        let mut tally = Tally::default();
        cluster.write(&mut tally, "first").await;
        cluster.wait_and_check(&recorder, &tally).await;
        cluster.traffic.delay_appends(&[ms(40)]);
        let node = cluster.leader().expect("one leads");
        let leader = cluster.at(node);
        let append = async |after| {
            Rt::sleep(ms(after)).await;
            leader.append(Bytes::from(format!("entry-{after}"))).await
        };
        let read = async {
            Rt::sleep(ms(25)).await;
            cluster.traffic.mute(node);
            Rt::timeout(ms(200), leader.read_index()).await.is_ok_and(|read| read.is_ok())
        };
        // The commit of the first entry makes a request without entries, behind the second.
        let (first, second, is_confirmed) = Box::pin(join3(append(5), append(15), read)).await;
        first.expect("it was sent in time");
        assert!(!is_confirmed || second.is_ok(), "the answer to the second has confirmed it");
        is_confirmed
    });
    assert!(!is_confirmed);
}

/// The end that completes a handshake gets its first bytes a whole round trip later.
#[test]
fn followers_reconnect_over_a_round_trip_above_the_keepalive_timeout() {
    simulate(1, async {
        let (cluster, recorder) = Cluster::started(3, 1).await;
        let mut tally = Tally::default();
        cluster.write(&mut tally, "near").await;
        cluster.network.set_latency(ms(75)..=ms(75));
        for (from, to) in [(0, 1), (0, 2), (1, 2)] {
            cluster.network.reset(&name(from), &name(to));
        }
        cluster.write(&mut tally, "far").await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

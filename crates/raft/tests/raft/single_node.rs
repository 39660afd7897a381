//! The log of a node without peers: its contract, and its files in the hands of openraft.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::conformance::{Abilities, Finding, LogHarness, Recorder, log_faults, log_suite};
use catga_journal::failpoints::{Failpoint, activate};
use catga_journal::{AppendError, AppendRejection, Log};
use catga_raft::{Options, SingleNodeError, SingleNodeLog};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, Fault, Lost};
use futures_util::FutureExt;
use futures_util::future::join_all;

use crate::support::{ALL, Cluster, Tally, member, ms, open_store, simulate};

async fn open(
    machine: &Arc<VirtualHost>,
    recorder: &Recorder,
) -> Result<SingleNodeLog, SingleNodeError> {
    let (host, (id, node)) = (machine.clone() as Arc<dyn Host>, member(0));
    let store = open_store(&host, Some(ALL)).await;
    SingleNodeLog::open(&host, Options::new(id, 0), node, store, Box::new(recorder.applier(0)))
        .await
}

/// One machine, and the test on another.
struct Harness {
    test: Arc<VirtualHost>,
    machine: Arc<VirtualHost>,
    log: Option<Arc<SingleNodeLog>>,
}

impl Harness {
    fn new(seed: u64) -> Self {
        let machine = VirtualHost::new(seed);
        machine.disk().set_sync_time(ms(1)..=ms(2));
        Self { test: VirtualHost::new(seed), machine, log: None }
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        let _ = self.machine.crash().now_or_never();
    }
}

impl LogHarness for Harness {
    type Log = SingleNodeLog;

    fn nodes(&self) -> usize {
        1
    }

    fn host(&self) -> Arc<dyn Host> {
        self.test.clone()
    }

    fn abilities(&self) -> Abilities {
        Abilities { crash: true, ..Abilities::default() }
    }

    fn largest_entry(&self) -> Option<usize> {
        Some(Options::new(0, 0).entry_bytes_max)
    }

    async fn open(&mut self, recorder: &Recorder) {
        self.log = Some(Arc::new(open(&self.machine, recorder).await.expect("it opens")));
    }

    fn log(&self, _: usize) -> Option<Arc<SingleNodeLog>> {
        self.log.clone()
    }

    async fn crash(&mut self, _: usize) {
        self.machine.crash().await;
        self.log = None;
        self.machine.disk().crash_losing(Lost::Some);
    }

    async fn restart(&mut self, _: usize, recorder: &Recorder) {
        self.open(recorder).await;
    }
}

#[test]
fn passes_log_suite() {
    simulate(1, async {
        let seed = Cell::new(0);
        let report = Box::pin(log_suite(|| Harness::new(seed.replace(seed.get() + 1)))).await;
        report.assert_kept();
        // Isolation and snapshot transfer need several nodes.
        assert_eq!(report.not_applicable().count(), 2);
    });
}

#[test]
fn passes_fault_suite() {
    for seed in 0..8 {
        let found = simulate(seed, async { Box::pin(log_faults(Harness::new(seed), seed)).await });
        assert_eq!(found, Ok(Finding::Kept), "seed {seed}");
    }
}

/// True if an entry is still there after a power failure at the moment of its answer.
fn answered_entry_survives() -> bool {
    simulate(1, async {
        let (harness, recorder) = (Harness::new(1), Recorder::default());
        let log = open(&harness.machine, &recorder).await.expect("it opens");
        let index = log.append(Bytes::from("order")).await.expect("acknowledged");
        harness.machine.crash().await;
        harness.machine.disk().crash_losing(Lost::All);
        let _log = open(&harness.machine, &recorder).await.expect("it opens again");
        recorder.applied(0) == Some(index)
    })
}

#[test]
fn answer_before_the_sync_is_detected() {
    assert!(answered_entry_survives());
    activate(Some(Failpoint::AckBeforeSync));
    let survives = answered_entry_survives();
    activate(None);
    assert!(!survives);
}

#[test]
fn openraft_and_the_single_node_continue_each_other() {
    simulate(1, async {
        let (cluster, recorder) = (Cluster::new(1, 1), Recorder::default());
        let (mut cluster, mut tally, mut term) = (cluster, Tally::default(), 0);
        for round in 0..4 {
            let log = open(&cluster.hosts[0], &recorder).await.expect("it opens");
            assert!(log.term() > term, "a term is never resumed");
            for number in 0..3 {
                let entry = Bytes::from(format!("alone-{round}-{number}"));
                tally.note(entry.clone(), log.append(entry).await);
            }
            if round == 1 {
                let last = tally.last_acked().expect("there are entries");
                log.trim(last).await;
                assert_eq!(log.progress().await.purged, Some(last.index));
            }
            term = log.term();
            log.shutdown().await;
            tally.check(1, &recorder);

            cluster.restart(0, &recorder).await;
            cluster.write(&mut tally, &format!("member-{round}")).await;
            assert!(cluster.term() > term, "a term is never resumed");
            if round == 2 {
                cluster.at(0).trim(tally.last_acked().expect("there are entries")).await;
            }
            term = cluster.term();
            cluster.wait_and_check(&recorder, &tally).await;
            cluster.crash_losing(0, Lost::All).await;
        }
        assert_eq!(tally.acked.len(), 16);
    });
}

#[test]
fn log_of_a_cluster_is_refused() {
    simulate(1, async {
        let (mut cluster, recorder) = Cluster::started(3, 1).await;
        let mut tally = Tally::default();
        cluster.write(&mut tally, "order").await;
        cluster.wait_and_check(&recorder, &tally).await;
        let (term, last) = (cluster.term(), cluster.at(0).progress().last);
        for node in 0..3 {
            cluster.stop(node, false).await;
        }
        let refused = open(&cluster.hosts[0], &recorder).await;
        assert!(matches!(refused, Err(SingleNodeError::OtherVoters(3))), "{refused:?}");
        cluster.hosts[0].crash().await;
        cluster.restart(0, &recorder).await;
        cluster.wait_for("its log", || cluster.at(0).progress().last.is_some()).await;
        assert_eq!((cluster.term(), cluster.at(0).progress().last), (term, last));
    });
}

#[test]
fn entries_that_wait_share_a_sync_and_a_shutdown_completes_them() {
    simulate(1, async {
        let (harness, recorder) = (Harness::new(1), Recorder::default());
        let log = open(&harness.machine, &recorder).await.expect("it opens");
        harness.machine.advance(ms(1000)).await;
        let start = harness.test.now();
        let appends = (0..100).map(|number| log.append(Bytes::from(number.to_string())));
        let appends = async { (join_all(appends).await, harness.test.now() - start) };
        let stop = async {
            tokio::task::yield_now().await;
            log.shutdown().await;
        };
        let ((answers, took), ()) = tokio::join!(biased; appends, stop);
        assert!(answers.iter().all(Result::is_ok) && took <= ms(6), "{took:?} {answers:?}");
        let late = log.append(Bytes::from("late")).await;
        assert_eq!(late, Err(AppendError::Refused(AppendRejection::Stopped)));
        assert!(log.failed().now_or_never().is_none(), "a shutdown is no failure");
    });
}

#[test]
fn failed_sync_stops_the_log_and_applies_nothing() {
    simulate(1, async {
        let (harness, recorder) = (Harness::new(1), Recorder::default());
        let log = open(&harness.machine, &recorder).await.expect("it opens");
        harness.machine.advance(ms(1000)).await;
        harness.machine.disk().fail(Fault::of(Call::Sync).nth(1));
        let answer = log.append(Bytes::from("order")).await;
        assert!(matches!(answer, Err(AppendError::InDoubt(_))), "{answer:?}");
        assert!(log.failed().await.to_string().contains("the log has stopped"));
        assert_eq!(recorder.delivered(0), []);
        log.read_index().await.expect_err("the entry may be on the disk");
        let next = log.append(Bytes::from("next")).await;
        assert_eq!(next, Err(AppendError::Refused(AppendRejection::Stopped)));
    });
}

#[test]
fn failure_of_an_idle_writer_stops_both_logs() {
    async fn check(log: &impl Log, machine: &VirtualHost) {
        log.append(Bytes::from("order")).await.expect("acknowledged");
        // The next sync is that of the mark, which no caller waits for.
        machine.disk().fail(Fault::of(Call::Sync).nth(1));
        let fault = tokio::time::timeout(ms(1000), log.failed()).await.expect("it is reported");
        assert!(fault.to_string().contains("/data/log"), "{fault}");
    }
    simulate(1, async {
        let (harness, recorder) = (Harness::new(1), Recorder::default());
        let log = open(&harness.machine, &recorder).await.expect("it opens");
        let (cluster, _) = Cluster::started(1, 1).await;
        harness.machine.advance(ms(1000)).await;
        check(&log, &harness.machine).await;
        check(&*cluster.at(0), &cluster.hosts[0]).await;
    });
}

//! On a quick disk, effects gather while one entry is in flight. On a slow one, an entry waits for the callers that
//! were just answered, but only while that fills it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::{Directive, Effect, Verdict};
use catga_host::{Host, TokioHost, timeout};
use catga_journal::failpoints::{Failpoint, activate};
use catga_journal::{Journal, Replica};
use catga_raft::{DataOptions, SingleNodeLog, open_single_node};
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{AttemptId, MessageId, NodeName, SessionId};
use futures_util::future::join_all;

use crate::support::ms;

fn opening_session() -> Effect {
    let mut effect = Effect::new(MessageId::new(SessionId(0), 1), AttemptId::default());
    effect.directive = Some(Directive::OpenSession { node: "test".to_owned(), nonce: 1 });
    effect
}

/// A single node whose syncs take 4 ms.
struct Node {
    host: Arc<VirtualHost>,
    journal: Arc<Replica<SingleNodeLog>>,
    session: SessionId,
    sequence: Cell<u64>,
}

/// The index of an effect's entry, and how long the effect waited for it.
type Batched = (u64, Duration);

impl Node {
    async fn start(host: Arc<VirtualHost>) -> Self {
        Self::start_after_syncs_of(host, ms(4)).await
    }

    /// Starts a node whose first syncs have taken `first_syncs`.
    async fn start_after_syncs_of(host: Arc<VirtualHost>, first_syncs: Duration) -> Self {
        host.disk().set_sync_time(first_syncs..=first_syncs);
        let mut options = DataOptions::new(NodeName::new("node1"), "/data");
        options.storage.segment_bytes = 1 << 20;
        // So that effects wait for nothing else than other callers.
        options.replica.appends_in_flight_max = 1024;
        let journal = open_single_node(host.clone(), options).await.expect("a new node").replica;
        journal.time_entries();
        let verdict = journal.commit(opening_session()).await.expect("committed").verdict;
        host.disk().set_sync_time(ms(4)..=ms(4));
        let Verdict::Counted { offset } = verdict else { panic!("{verdict:?}") };
        Self { host, journal, session: SessionId(offset.0), sequence: Cell::new(1) }
    }

    async fn commit_after(&self, delay: Duration) -> Batched {
        if !delay.is_zero() {
            self.host.sleep(delay).await;
        }
        let message = MessageId::new(self.session, self.sequence.replace(self.sequence.get() + 1));
        let effect = Effect::new(message, AttemptId { message, term: 1, sequence: 1 });
        let start = self.host.now();
        let times = self.journal.commit(effect).await.expect("committed").times.expect("timed");
        (times.index.index, times.appended - start)
    }

    /// Commits `count` effects one after the other, each `delay` after the last answer.
    async fn closed_loop(&self, count: usize, delay: Duration) -> Vec<Batched> {
        let mut all = Vec::new();
        for _ in 0..count {
            all.push(self.commit_after(delay).await);
        }
        all
    }
}

fn count_delayed(effects: &[Batched]) -> usize {
    effects.iter().filter(|(_, waited)| !waited.is_zero()).count()
}

#[test]
fn callers_that_return_at_different_times_share_an_entry() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start(host).await;
        let callers = (0..16).map(|caller| node.closed_loop(80, ms(caller % 2)));
        let effects = join_all(callers).await;
        // The first wait expires, and the next follows after a pause.
        let later = effects.iter().flat_map(|of_caller| &of_caller[40..]);
        let entries: BTreeSet<_> = later.map(|(index, _)| index).collect();
        // Without the wait each half has its own entries, 80 in all.
        assert!(entries.len() <= 50, "{} entries", entries.len());
        // The entry leaves with the last caller, and not when its timer ends.
        assert!(count_delayed(&effects[15][40..]) <= 10, "{:?}", effects[15]);
    });
}

#[test]
fn few_callers_never_wait() {
    for callers in 1..=3 {
        catga_virtual_host::run(1, async |host| {
            let node = Node::start(host).await;
            let callers = (0..callers).map(|caller| node.closed_loop(20, ms(caller % 2)));
            assert_eq!(count_delayed(&join_all(callers).await.concat()), 0);
        });
    }
}

#[test]
fn single_caller_waits_once_after_the_others_have_left() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start(host).await;
        join_all((0..16).map(|_| node.closed_loop(3, ms(0)))).await;
        let alone = node.closed_loop(60, ms(0)).await;
        assert!(alone[0].1 <= ms(3), "{alone:?}");
        assert_eq!(count_delayed(&alone[1..]), 0);
    });
}

/// The percentage of effects that wait when they arrive at random, about two in a millisecond.
fn delayed_in_open_loop() -> usize {
    const EFFECTS: usize = 4000;
    catga_virtual_host::run(1, async |host| {
        let node = Node::start(host).await;
        let mut rng = fastrand::Rng::with_seed(1);
        let effects = (0..EFFECTS).map(|_| node.commit_after(ms(rng.u64(1..2000))));
        count_delayed(&join_all(effects).await) * 100 / EFFECTS
    })
}

#[test]
fn open_loop_hardly_waits() {
    let delayed = delayed_in_open_loop();
    assert!(delayed <= 3, "{delayed} %");
}

#[test]
fn wait_that_is_never_given_up_is_detected() {
    activate(Some(Failpoint::WaitNeverGivenUp));
    let delayed = delayed_in_open_loop();
    activate(None);
    assert!(delayed > 20, "{delayed} %");
}

#[test]
fn effects_gather_behind_one_entry_of_a_quick_disk() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start_after_syncs_of(host, Duration::ZERO).await;
        let effects = join_all((0..4).map(|caller| node.commit_after(ms(caller)))).await;
        let first = effects[0].0;
        let entries: Vec<_> = effects.iter().map(|(index, _)| index - first).collect();
        assert_eq!(entries, [0, 1, 1, 1]);
    });
}

#[test]
fn many_callers_of_a_quick_disk_do_not_take_turns() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start_after_syncs_of(host, Duration::ZERO).await;
        let half = |delay: Duration| {
            let node = &node;
            async move {
                node.host.sleep(delay).await;
                join_all((0..16).map(|_| node.closed_loop(10, ms(1)))).await.concat()
            }
        };
        let effects = join_all([ms(0), ms(2)].map(half)).await.concat();
        let entries: BTreeSet<_> = effects.iter().map(|(index, _)| index).collect();
        // Without the pause each half has its own entries, 20 in all.
        assert!(entries.len() <= 16, "{} entries", entries.len());
    });
}

#[test]
fn appends_overlap_soon_after_a_few_quick_syncs() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start_after_syncs_of(host, Duration::ZERO).await;
        node.closed_loop(100, ms(0)).await;
        let effects = join_all((0..3).map(|caller| node.commit_after(ms(caller)))).await;
        assert_eq!(count_delayed(&effects), 0);
    });
}

#[test]
fn only_full_entries_leave_while_one_is_in_flight() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start_after_syncs_of(host, Duration::ZERO).await;
        let effects = join_all((0..600).map(|_| node.commit_after(ms(0)))).await;
        assert_eq!(count_delayed(&effects), 600 - 2 * 256);
    });
}

#[test]
fn an_entry_leaves_when_it_becomes_full() {
    catga_virtual_host::run(1, async |host| {
        let node = Node::start_after_syncs_of(host, Duration::ZERO).await;
        let delays = std::iter::once(ms(0)).chain([ms(1); 256]);
        let effects = join_all(delays.map(|delay| node.commit_after(delay))).await;
        assert_eq!(count_delayed(&effects), 0);
    });
}

#[test]
fn a_commit_needs_no_turn_on_the_runtime_of_the_program() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    let dir = tempfile::tempdir().expect("a directory");
    let program = runtime().expect("a runtime");
    let host = Arc::new(program.block_on(async { TokioHost::current() }));
    let options = DataOptions::new(NodeName::new("node1"), dir.path().join("data"));
    let node = program.block_on(open_single_node(host.clone(), options)).expect("a new node");
    // No task of `program` runs meanwhile.
    let commit = timeout(&*host, Duration::from_secs(60), node.journal.commit(opening_session()));
    runtime().expect("a runtime").block_on(commit).expect("in time").expect("committed");
    program.block_on(node.journal.shutdown());
}

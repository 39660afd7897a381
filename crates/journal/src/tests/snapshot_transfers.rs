//! Snapshot transfers between replicas on simulated disks.

mod interruptions;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Files, Host};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{CrashStates, Recording};
use catga_vocabulary::{Fault, FaultCode, Offset, SessionId};

use super::random_effects::random_effect;
use super::replica::options;
use super::scripted::{ScriptedLog, scripted_replica, scripted_replica_on};
use super::snapshots::visible_state;
use crate::conformance::Random;
use crate::conformance::effects::open_session;
use crate::{
    Delivered, DiskOptions, Incoming, Journal, LogIndex, LogSnapshot, PieceOffset, Replica,
    ReplicaOptions, verify_history,
};

/// Small, so that a piece has several parts.
const PART: usize = 300;

fn options_on(host: &Arc<VirtualHost>) -> ReplicaOptions {
    // A few effects to a segment.
    let disk = DiskOptions::new(host.files(), "/data".into()).with_segment_bytes(800);
    options().with_incarnation(7).with_disk(disk)
}

async fn open(host: &Arc<VirtualHost>) -> Result<Arc<Replica<ScriptedLog>>, Fault> {
    scripted_replica_on(Arc::clone(host) as Arc<dyn Host>, options_on(host)).await
}

struct Leader {
    host: Arc<VirtualHost>,
    replica: Arc<Replica<ScriptedLog>>,
    random: Random,
    snapshot: LogSnapshot,
}

impl Leader {
    /// Starts a leader with some checkpoints.
    async fn new(seed: u64, checkpoints: usize) -> Self {
        let host = VirtualHost::new(seed + 1000);
        host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
        let replica = open(&host).await.expect("a new disk");
        open_session(&*replica, 1).await.expect("a session");
        let snapshot = LogSnapshot { upto: None, data: bytes::Bytes::new() };
        let mut this = Self { host, replica, random: Random::new(seed), snapshot };
        for _ in 0..checkpoints {
            this.checkpoint(30).await;
        }
        this
    }

    async fn commit(&mut self, count: usize) {
        for _ in 0..count {
            let effect = random_effect(&mut self.random, SessionId(1));
            self.replica.commit(effect).await.expect("a verdict");
        }
    }

    /// Commits some effects and makes a checkpoint.
    async fn checkpoint(&mut self, count: usize) {
        self.commit(count).await;
        self.snapshot = self.replica.log().checkpoint().await.expect("a checkpoint");
    }

    fn entries(&self) -> Vec<Delivered> {
        self.replica.log().delivered()
    }

    /// The entries in the newest snapshot, and those after it.
    fn split(&self) -> (Vec<Delivered>, Vec<Delivered>) {
        let entries = self.entries().into_iter();
        entries.partition(|entry| Some(entry.index) <= self.snapshot.upto)
    }

    /// A replica in memory as of the newest snapshot.
    async fn model(&self) -> Arc<Replica<ScriptedLog>> {
        in_memory(&self.split().0).await
    }
}

async fn in_memory(entries: &[Delivered]) -> Arc<Replica<ScriptedLog>> {
    let model = scripted_replica(options().with_incarnation(7)).await;
    model.log().apply(entries).expect("applied");
    model
}

fn machine(seed: u64) -> Arc<VirtualHost> {
    let host = VirtualHost::new(seed + 2000);
    host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
    host
}

/// The parts that were sent.
type Sent = Vec<(PieceOffset, usize)>;

fn bytes(sent: &Sent) -> usize {
    sent.iter().map(|(_, len)| len).sum()
}

/// Sends the newest snapshot. `change` may modify each part, and stops the transfer with false.
async fn ship(
    leader: &Leader,
    follower: &Replica<ScriptedLog>,
    source: u64,
    mut change: impl FnMut(PieceOffset, &mut Vec<u8>) -> bool,
) -> Result<(LogSnapshot, Sent), Fault> {
    let mut outgoing = leader.replica.log().pieces().open(&leader.snapshot)?;
    let snapshot = outgoing.snapshot().clone();
    let mut incoming = follower.log().pieces().receive(snapshot.clone(), source).await?;
    let mut sent = Vec::new();
    while let Some(at) = incoming.wanted() {
        let mut part = outgoing.read(at, PART)?.to_vec();
        if !change(at, &mut part) {
            break;
        }
        incoming.take(at, &part).await?;
        sent.push((at, part.len()));
    }
    Ok((snapshot, sent))
}

async fn ship_all(leader: &Leader, follower: &Replica<ScriptedLog>) -> Sent {
    let shipped = ship(leader, follower, 1, |_, _| true).await;
    let (snapshot, sent) = shipped.expect("every piece");
    follower.log().install_snapshot(snapshot).await.expect("installed");
    sent
}

/// Checks that the follower equals the leader's newest snapshot, and the leader after a restart and
/// a replay.
async fn check(leader: &Leader, host: &Arc<VirtualHost>, follower: &Replica<ScriptedLog>) {
    assert_eq!(follower.log().applied(), leader.snapshot.upto);
    assert_eq!(visible_state(follower).await, visible_state(&*leader.model().await).await);
    let files: Arc<dyn Files> = host.files();
    let errors = || {
        let reports = verify_history(&files, "/data".as_ref()).into_iter();
        reports.filter(|report| report.found.is_err()).collect::<Vec<_>>()
    };
    assert_eq!(errors(), []);
    let restarted = open(host).await.expect("a checkpoint");
    assert_eq!(restarted.log().applied(), leader.snapshot.upto);
    restarted.log().apply(&leader.split().1).expect("applied");
    let model = in_memory(&leader.entries()).await;
    assert_eq!(visible_state(&*restarted).await, visible_state(&*model).await);
    restarted.log().checkpoint().await.expect("a checkpoint");
    assert_eq!(visible_state(&*restarted).await, visible_state(&*model).await);
    assert_eq!(errors(), []);
}

fn staged(host: &Arc<VirtualHost>) -> Vec<PathBuf> {
    let paths = host.disk().paths().into_iter();
    paths.filter(|path| path.starts_with("/data/incoming/")).collect()
}

#[test]
fn empty_replica_installs_a_snapshot() {
    for seed in 0..6 {
        catga_virtual_host::run(seed, async |_| {
            let mut leader = Leader::new(seed, 1 + seed as usize).await;
            leader.commit(20).await;
            let host = machine(seed);
            let follower = open(&host).await.expect("a new disk");
            let sent = ship_all(&leader, &follower).await;
            assert!(sent.iter().any(|(at, _)| at.offset > 0));
            assert!(staged(&host).is_empty());
            follower.log().apply(&leader.split().1).expect("applied");
            let leader_seen = visible_state(&*leader.replica).await;
            assert_eq!(visible_state(&*follower).await, leader_seen);
            let restarted = open(&host).await.expect("a checkpoint");
            check(&leader, &host, &restarted).await;
        });
    }
}

#[test]
fn lagging_replica_receives_only_missing_pieces() {
    for seed in 0..6 {
        catga_virtual_host::run(seed, async |_| {
            let mut leader = Leader::new(seed, 4).await;
            let host = machine(seed);
            let follower = open(&host).await.expect("a new disk");
            let whole = ship_all(&leader, &follower).await;
            leader.checkpoint(10).await;
            let manifest = crate::storage::checkpoint::Manifest::decode(&leader.snapshot.data);
            let sealed = manifest.expect("a manifest").archive.sealed.len();
            let less = ship_all(&leader, &follower).await;
            assert!(sealed > 2, "{sealed} segments");
            let again = less.iter().filter(|(at, _)| (at.piece as usize) + 1 < sealed).count();
            assert_eq!(again, 0, "no segment that it had comes again: {less:?}");
            assert!(bytes(&less) * 2 < bytes(&whole), "{} of {}", bytes(&less), bytes(&whole));
            check(&leader, &host, &follower).await;

            // A follower with the same history in other files reuses its segments, too.
            let host = machine(seed + 1);
            let other = open(&host).await.expect("a new disk");
            let (held, _) = leader.split();
            for some in held[..held.len() * 3 / 4].chunks(17) {
                other.log().apply(some).expect("applied");
                other.log().checkpoint().await.expect("a checkpoint");
            }
            let less = ship_all(&leader, &other).await;
            let segments: Vec<u32> = less.iter().map(|(at, _)| at.piece).collect();
            assert!(!segments.contains(&0) && !segments.contains(&1), "{segments:?}");
            check(&leader, &host, &other).await;
        });
    }
}

#[test]
fn readers_continue_across_an_installed_snapshot() {
    catga_virtual_host::run(1, async |_| {
        let leader = Leader::new(1, 4).await;
        let host = machine(1);
        let follower = open(&host).await.expect("a new disk");
        let (held, _) = leader.split();
        follower.log().apply(&held[..40]).expect("applied");
        let before = follower.applied().get();
        let upto = leader.replica.applied().get();
        let filter = crate::Filter::default();
        let page = follower.page(Offset::ZERO, &filter, 1000).await.expect("a page");
        assert_eq!(page.upto, before);
        let mut after = page.upto;
        let mut events = page.events;
        ship_all(&leader, &follower).await;
        follower.applied().reach(upto).await;
        while after < upto {
            let page = follower.page(after, &filter, 10).await.expect("a page");
            assert!(page.upto > after, "{page:?}");
            events.extend(page.events);
            after = page.upto;
        }
        let all = crate::conformance::read_all(&*leader.replica, 50).await.expect("events");
        assert_eq!(events, all);
    });
}

#[test]
fn older_checkpoint_does_not_replace_an_installed_snapshot() {
    for seed in 0..5 {
        catga_virtual_host::run(seed, async |_| {
            let leader = Leader::new(seed, 3).await;
            let host = machine(seed);
            let follower = open(&host).await.expect("a new disk");
            let (held, _) = leader.split();
            follower.log().apply(&held[..30]).expect("applied");
            let (snapshot, _) =
                ship(&leader, &follower, 1, |_, _| true).await.expect("every piece");
            host.disk().set_sync_time(Duration::from_millis(1)..=Duration::from_millis(5));
            let checkpoint = follower.log().checkpoint();
            let install = follower.log().install_snapshot(snapshot);
            let (begun, installed) = futures_util::join!(checkpoint, install);
            begun.expect("it ends well");
            installed.expect("installed");
            check(&leader, &host, &follower).await;
        });
    }
}

#[test]
fn local_tables_are_kept_until_the_snapshot_is_installed() {
    catga_virtual_host::run(1, async |_| {
        let mut leader = Leader::new(1, 2).await;
        let host = machine(1);
        let follower = open(&host).await.expect("a new disk");
        ship_all(&leader, &follower).await;
        let before = leader.entries().len();
        leader.commit(120).await;
        leader.snapshot = leader.replica.log().checkpoint().await.expect("a checkpoint");
        let (snapshot, sent) = ship(&leader, &follower, 1, |_, _| true).await.expect("every piece");
        let manifest =
            crate::storage::checkpoint::Manifest::decode(&snapshot.data).expect("a manifest");
        let sealed = manifest.archive.sealed.len();
        let tables = sealed..sealed + manifest.tables.len();
        let came: BTreeSet<_> = sent.iter().map(|(at, _)| at.piece as usize).collect();
        assert!(!tables.clone().all(|table| came.contains(&table)), "one is its own: {tables:?}");
        let rest = leader.entries()[before..].to_vec();
        for some in rest[..60].chunks(6) {
            follower.log().apply(some).expect("applied");
            follower.log().checkpoint().await.expect("a checkpoint");
        }
        follower.log().install_snapshot(snapshot).await.expect("installed");
        check(&leader, &host, &follower).await;
    });
}

#[test]
fn snapshot_of_another_history_is_rejected() {
    catga_virtual_host::run(1, async |_| {
        let leader = Leader::new(1, 3).await;
        // Another incarnation of the journal.
        let host = machine(1);
        let options = options_on(&host).with_incarnation(8);
        let other =
            scripted_replica_on(Arc::clone(&host) as Arc<dyn Host>, options).await.expect("new");
        let rejected = ship(&leader, &other, 1, |_, _| true).await.expect_err("rejected");
        assert!(rejected.message().contains("another incarnation"), "{rejected}");
        // The same incarnation with another history.
        let host = machine(2);
        let other = open(&host).await.expect("a new disk");
        let strange = Leader::new(77, 2).await;
        other.log().apply(&strange.entries()).expect("applied");
        other.log().checkpoint().await.expect("a checkpoint");
        let before = visible_state(&*other).await;
        let rejected = ship(&leader, &other, 1, |_, _| true).await.expect_err("rejected");
        assert_eq!(rejected.code(), FaultCode::Unreadable, "{rejected}");
        assert_eq!(visible_state(&*other).await, before);
    });
}

#[test]
fn installed_snapshot_can_be_sent_to_another_replica() {
    catga_virtual_host::run(1, async |_| {
        let first = Leader::new(1, 4).await;
        let host = machine(1);
        let second = open(&host).await.expect("a new disk");
        let (held, _) = first.split();
        second.log().apply(&held[..50]).expect("applied");
        second.log().checkpoint().await.expect("a checkpoint");
        ship_all(&first, &second).await;
        // Its snapshot is the installed one, whose files have other names here.
        for restart in [false, true] {
            let replica = if restart { open(&host).await.expect("again") } else { second.clone() };
            let snapshot = first.snapshot.clone();
            let random = Random::new(5);
            let sender = Leader { host: host.clone(), replica, random, snapshot };
            let third = machine(7);
            let follower = open(&third).await.expect("a new disk");
            ship_all(&sender, &follower).await;
            assert_eq!(visible_state(&*follower).await, visible_state(&*first.model().await).await);
        }
    });
}

#[test]
fn outgoing_snapshot_stays_readable_during_checkpoints() {
    catga_virtual_host::run(1, async |_| {
        let mut leader = Leader::new(1, 3).await;
        let model = leader.model().await;
        let upto = leader.snapshot.upto;
        let mut outgoing = leader.replica.log().pieces().open(&leader.snapshot).expect("open");
        let host = machine(1);
        let follower = open(&host).await.expect("a new disk");
        let snapshot = outgoing.snapshot().clone();
        let pieces = follower.log().pieces();
        let mut incoming: Box<dyn Incoming> =
            pieces.receive(snapshot.clone(), 1).await.expect("begun");
        let before = leader.host.disk().paths();
        let mut parts = 0;
        while let Some(at) = incoming.wanted() {
            // Compactions and newer checkpoints remove the files of the snapshot.
            if parts < 12 {
                leader.checkpoint(20).await;
            }
            parts += 1;
            let part = outgoing.read(at, PART * 4).expect("readable");
            incoming.take(at, &part).await.expect("taken");
        }
        let after = leader.host.disk().paths();
        assert!(before.iter().any(|path| path.extension().is_some_and(|it| it == "index")));
        assert!(before.iter().filter(|path| !after.contains(path)).count() > 2);
        follower.log().install_snapshot(snapshot).await.expect("installed");
        assert_eq!(follower.log().applied(), upto);
        assert_eq!(visible_state(&*follower).await, visible_state(&*model).await);
    });
}

//! Backups and restores of a replica, on simulated disks.

mod bucket;
mod buckets;
mod corruption;
mod erasures;
mod expiry;
mod golden;
mod interruptions;
mod journals;
mod lists;
mod requests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_engine::Effect;
use catga_host::{Files, Host, Open};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, CrashStates, Fault, Lost, SimDisk};
use catga_vocabulary::{FaultCode, Offset, SessionId};

use super::random_effects::random_effect;
use super::replica::{memory, options};
use super::scripted::{ScriptedLog, scripted_replica, scripted_replica_on};
use super::snapshots::visible_state;
use crate::conformance::Random;
use crate::conformance::effects::{append, counted, open_session};
use crate::{
    Backup, BackupError, Backups, Delivered, DiskOptions, FileReport, Journal, LogIndex, Replica,
    ReplicaOptions, Which, dump_history, verify_history,
};

const DIR: &str = "/backups";

/// The incarnation of a restored journal.
const NEXT_LIFE: u64 = 8;

fn options_on(host: &Arc<VirtualHost>, incarnation: u64) -> ReplicaOptions {
    // A few effects to a segment.
    let disk = DiskOptions::new(host.files(), "/data".into()).with_segment_bytes(800);
    options().with_incarnation(incarnation).with_disk(disk.with_cluster("shop"))
}

async fn open(
    host: &Arc<VirtualHost>,
    life: u64,
) -> Result<Arc<Replica<ScriptedLog>>, catga_vocabulary::Fault> {
    scripted_replica_on(Arc::clone(host) as Arc<dyn Host>, options_on(host, life)).await
}

fn machine(disk: SimDisk, seed: u64) -> Arc<VirtualHost> {
    let host = VirtualHost::with_disk(seed, disk);
    host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
    host
}

/// A node, which keeps its backups on its own disk.
struct Fixture {
    host: Arc<VirtualHost>,
    replica: Arc<Replica<ScriptedLog>>,
    random: Random,
    /// The log entries so far.
    entries: Vec<Delivered>,
}

impl Fixture {
    /// Starts a node with some checkpoints, and some effects after them.
    async fn new(seed: u64) -> Self {
        let host = machine(SimDisk::new(seed + 1000), seed);
        let replica = open(&host, 7).await.expect("a new disk");
        open_session(&*replica, 1).await.expect("a session");
        let mut this = Self { host, replica, random: Random::new(seed), entries: Vec::new() };
        for _ in 0..3 {
            this.commit(30).await;
            this.replica.log().checkpoint().await.expect("a checkpoint");
        }
        this.commit(10).await;
        this
    }

    async fn commit(&mut self, count: usize) {
        for _ in 0..count {
            let effect = random_effect(&mut self.random, SessionId(1));
            self.replica.commit(effect).await.expect("a verdict");
        }
        self.entries = self.replica.log().delivered();
    }

    /// Commits an event that cannot be compressed.
    async fn append(&mut self, bytes: usize) {
        let mut effect = self.next_effect();
        effect.events[0].payload = noise(&mut self.random, bytes).into();
        self.count(effect).await;
    }

    /// Its id is above those of random effects.
    fn next_effect(&self) -> Effect {
        append(SessionId(1), 100 + self.entries.len() as u64, "appended/1")
    }

    async fn count(&mut self, effect: Effect) {
        counted(&self.replica.commit(effect).await.expect("a verdict")).expect("it counts");
        self.entries = self.replica.log().delivered();
    }

    fn files(&self) -> Arc<dyn Files> {
        self.host.files()
    }

    async fn try_back_up(&self, into: Backups) -> Result<Backup, BackupError> {
        self.replica.backup(into, self.replica.applied().get()).await
    }

    async fn back_up(&self) -> Backup {
        let backup = self.try_back_up(Backups::new(DIR)).await.expect("a backup");
        assert!(backup.position.offset >= self.replica.applied().get(), "{backup:?}");
        backup
    }

    fn verify(&self) -> Vec<FileReport> {
        Backups::new(DIR).verify(&self.files()).expect("backups")
    }

    fn faults(&self) -> Vec<FileReport> {
        self.verify().into_iter().filter(|report| report.found.is_err()).collect()
    }

    fn paths(&self) -> Vec<PathBuf> {
        let paths = self.host.disk().paths().into_iter();
        paths.filter(|path| path.starts_with(DIR) && !path.ends_with("lock")).collect()
    }

    fn pieces(&self) -> BTreeSet<PathBuf> {
        self.paths().into_iter().filter(|path| path.starts_with("/backups/pieces")).collect()
    }
}

pub(super) fn noise(random: &mut Random, bytes: usize) -> Vec<u8> {
    (0..bytes.div_ceil(8)).flat_map(|_| random.next().to_le_bytes()).collect()
}

/// All backups in `files`. Their manifests must be intact.
fn listed(files: &Arc<dyn Files>) -> Vec<Backup> {
    let list = Backups::new(DIR).list(files).expect("a directory of backups");
    list.into_values().collect::<Result<_, _>>().expect("whole manifests")
}

/// Restores a backup, and checks that the replica equals one with `entries` and continues from
/// there.
async fn check_restored(files: &Arc<dyn Files>, which: Which, entries: &[Delivered]) -> Backup {
    check_restored_from(&Backups::new(DIR), files, which, entries).await
}

async fn check_restored_from(
    backups: &Backups,
    files: &Arc<dyn Files>,
    which: Which,
    entries: &[Delivered],
) -> Backup {
    let whole = backups.whole(files, which).expect("it is whole");
    let host = machine(SimDisk::new(77), 77);
    let restored = whole.restore(&host.files(), "/data".as_ref(), NEXT_LIFE).await;
    let snapshot = restored.expect("restored");
    let corrupt = |files: &Arc<dyn Files>| {
        let reports = verify_history(files, "/data".as_ref()).into_iter();
        reports.filter(|report| report.found.is_err()).collect::<Vec<_>>()
    };
    assert_eq!(corrupt(&host.files()), []);
    let rejected = open(&host, 7).await.expect_err("another incarnation").to_string();
    assert!(rejected.contains("another incarnation"), "{rejected}");

    let replica = open(&host, NEXT_LIFE).await.expect("a checkpoint");
    assert_eq!(replica.log().applied(), snapshot.upto);
    let (held, rest): (Vec<Delivered>, Vec<_>) =
        entries.iter().cloned().partition(|entry| Some(entry.index) <= snapshot.upto);
    assert_eq!(visible_state(&*replica).await, visible_state(&*in_memory(&held).await).await);
    replica.log().apply(&rest).expect("applied");
    replica.log().checkpoint().await.expect("a checkpoint");
    assert_eq!(visible_state(&*replica).await, visible_state(&*in_memory(entries).await).await);
    let again = open(&host, NEXT_LIFE).await.expect("a checkpoint");
    assert_eq!(visible_state(&*again).await, visible_state(&*in_memory(entries).await).await);
    // It can send its state like any other replica.
    let newest = again.log().checkpoint().await.expect("a checkpoint");
    again.log().pieces().open(&newest).expect("its pieces are there");
    whole.backup()
}

/// The effects that are read from the latest backup, in full, and how the reading ended.
fn effects_in_backup(files: &Arc<dyn Files>) -> (Vec<String>, Result<(), BackupError>) {
    let mut effects = Vec::new();
    let read = Backups::new(DIR).effects(files, Which::Latest, |effect| {
        effects.push(format!("{effect:?}"));
        true
    });
    (effects, read)
}

async fn in_memory(entries: &[Delivered]) -> Arc<Replica<ScriptedLog>> {
    let model = scripted_replica(options().with_incarnation(NEXT_LIFE)).await;
    model.log().apply(entries).expect("applied");
    model
}

#[test]
fn backup_contains_acknowledged_effects_and_restores_as_a_new_incarnation() {
    for seed in 0..6 {
        catga_virtual_host::run(seed, async |_| {
            let mut fixture = Fixture::new(seed).await;
            let backup = fixture.back_up().await;
            assert_eq!((backup.number, &*backup.cluster), (1, "shop"));
            assert_eq!((backup.pieces, backup.bytes), (backup.new_pieces, backup.new_bytes));
            assert!(backup.pieces > 4 && backup.pieces == fixture.pieces().len() as u64);
            fixture.commit(20).await;
            assert_eq!(fixture.faults(), []);
            let restored = check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
            assert_eq!(restored, backup);
        });
    }
}

#[test]
fn history_of_a_backup_is_read_in_place() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let backup = fixture.back_up().await;
        let mut expected = Vec::new();
        let data = "/data".as_ref();
        dump_history(&fixture.files(), data, 7, std::iter::empty(), |effect| {
            expected.push(format!("{effect:?}"));
            true
        })
        .expect("the checkpoint of the backup");
        fixture.commit(5).await;
        let (effects, read) = effects_in_backup(&fixture.files());
        read.expect("it is whole");
        assert_eq!((effects.len() as u64, &effects), (backup.position.offset.0, &expected));
        let mut count = 0;
        let stopped = Backups::new(DIR).effects(&fixture.files(), Which::Number(1), |_| {
            count += 1;
            count < 3
        });
        assert!(stopped.is_ok() && count == 3);
        let missing = Backups::new(DIR).effects(&fixture.files(), Which::Number(2), |_| true);
        assert!(matches!(missing, Err(BackupError::NoSuchBackup { .. })), "{missing:?}");
    });
}

#[test]
fn next_backup_copies_only_new_pieces() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let first = fixture.back_up().await;
        let pieces = fixture.pieces();
        let same = fixture.back_up().await;
        assert_eq!((same.number, same.new_pieces, same.new_bytes), (2, 0, 0));
        assert_eq!((same.bytes, fixture.pieces()), (first.bytes, pieces.clone()));
        fixture.commit(5).await;
        let third = fixture.back_up().await;
        assert!(third.new_pieces > 0 && third.new_bytes * 2 < first.bytes, "{third:?}");
        let added = fixture.pieces().difference(&pieces).count();
        assert_eq!(
            (third.new_pieces, pieces.difference(&fixture.pieces()).count()),
            (added as u64, 0)
        );
        assert_eq!(listed(&fixture.files()), [first, same, third]);
        for number in 1..=3 {
            check_restored(&fixture.files(), Which::Number(number), &fixture.entries).await;
        }
    });
}

/// Nodes with equal histories share segments, though these have the records in other batches.
#[test]
fn backups_of_two_nodes_share_segments() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        let first = fixture.back_up().await;
        let host = machine(SimDisk::new(5), 5);
        let follower = open(&host, 7).await.expect("a new disk");
        for some in fixture.entries.chunks(17) {
            follower.log().apply(some).expect("applied");
            follower.log().checkpoint().await.expect("a checkpoint");
        }
        // Copies the directory of backups, as if it were mounted on both nodes.
        host.files().create_dir("/backups/pieces".as_ref()).await.expect("made");
        for path in fixture.paths() {
            let file = host.files().open(&path, Open::Create).expect("a new file");
            file.write_at(&fixture.host.disk().contents(&path).expect("there"), 0)
                .expect("written");
        }
        let applied = follower.applied().get();
        let second = follower.backup(Backups::new(DIR), applied).await.expect("a backup");
        assert_eq!((second.number, second.position), (2, first.position));
        assert!(second.new_bytes * 2 < second.bytes, "{second:?}");
        for number in 1..=2 {
            check_restored(&host.files(), Which::Number(number), &fixture.entries).await;
        }
    });
}

#[test]
fn old_backups_and_their_pieces_are_removed() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let mut numbers = Vec::new();
        for _ in 0..5 {
            fixture.commit(15).await;
            fixture.try_back_up(Backups::new(DIR).keep(2)).await.expect("a backup");
            numbers = listed(&fixture.files()).iter().map(|backup| backup.number).collect();
        }
        assert_eq!(numbers, [4, 5]);
        assert!(fixture.verify().iter().all(|report| {
            report.found.as_ref().is_ok_and(|found| !found.contains("superfluous"))
        }));
        check_restored(&fixture.files(), Which::Number(4), &fixture.entries).await;
        let gone = Backups::new(DIR).whole(&fixture.files(), Which::Number(3)).expect_err("gone");
        assert!(gone.to_string().contains("there are 4, 5"), "{gone}");
        // An unreadable backup does not count, and its pieces are not removed.
        fixture.host.disk().flip_bit("/backups/00000005.backup", 80).expect("there");
        let before = fixture.pieces();
        fixture.commit(15).await;
        fixture.try_back_up(Backups::new(DIR).keep(1)).await.expect("a backup");
        assert!(!fixture.paths().contains(&"/backups/00000005.backup".into()), "it is older");
        fixture.host.disk().flip_bit("/backups/00000006.backup", 80).expect("there");
        let pieces = fixture.pieces();
        assert!(before.difference(&pieces).next().is_some());
        fixture.commit(15).await;
        fixture.try_back_up(Backups::new(DIR).keep(2)).await.expect("a backup");
        assert_eq!(pieces.difference(&fixture.pieces()).next(), None);
        check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
    });
}

#[test]
fn backup_is_consistent_while_the_replica_continues() {
    for seed in 0..6 {
        catga_virtual_host::run(seed, async |_| {
            let mut fixture = Fixture::new(seed).await;
            fixture.host.disk().set_sync_time(Duration::from_millis(1)..=Duration::from_millis(4));
            let before = fixture.host.disk().paths();
            let replica = Arc::clone(&fixture.replica);
            let offset = replica.applied().get();
            let backup = replica.backup(Backups::new(DIR), offset);
            let work = async {
                // Compactions and newer checkpoints remove the files of the checkpoint.
                for _ in 0..12 {
                    fixture.commit(20).await;
                    fixture.replica.log().checkpoint().await.expect("a checkpoint");
                }
            };
            let (backup, ()) = futures_util::join!(backup, work);
            let backup = backup.expect("a backup");
            let gone = before.iter().filter(|path| !fixture.host.disk().paths().contains(path));
            assert!(gone.count() > 2);
            assert!(backup.position.offset >= offset);
            assert!(backup.position.offset < fixture.replica.applied().get(), "it went on");
            assert_eq!(fixture.faults(), []);
            check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
        });
    }
}

#[test]
fn a_new_directory_of_backups_may_hold_hidden_files() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        fixture.files().create_dir(Path::new(DIR)).await.expect("made");
        let hidden = Path::new(DIR).join(".DS_Store");
        fixture.files().open(&hidden, Open::Create).expect("a file");
        fixture.try_back_up(Backups::new(DIR)).await.expect("a backup");
        let reports = Backups::new(DIR).verify(&fixture.files()).expect("backups");
        assert!(reports.iter().all(|report| report.path != hidden), "{reports:?}");
    });
}

#[test]
fn concurrent_backups_and_foreign_directories_are_rejected() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        fixture.host.disk().set_sync_time(Duration::from_millis(1)..=Duration::from_millis(4));
        let first = fixture.try_back_up(Backups::new(DIR));
        let second = fixture.try_back_up(Backups::new(DIR));
        let (first, second) = futures_util::join!(first, second);
        let rejected = first.and(second).expect_err("one of them").to_string();
        assert!(rejected.contains("/backups are in use"), "{rejected}");
        assert_eq!(listed(&fixture.files()).len(), 1);

        let rejected = fixture.try_back_up(Backups::new("/data")).await.expect_err("of a replica");
        assert!(matches!(rejected, BackupError::NotBackups { .. }), "{rejected}");
        let rejected = Backups::new("/data").verify(&fixture.files()).expect_err("of a replica");
        assert!(rejected.to_string().contains("not a directory of backups"), "{rejected}");
        let disk = DiskOptions::new(fixture.files(), "/other".into()).with_cluster("stock");
        let others = options().with_incarnation(9).with_disk(disk);
        let other = scripted_replica_on(Arc::clone(&fixture.host) as Arc<dyn Host>, others).await;
        let other = other.expect("a new directory");
        open_session(&*other, 1).await.expect("a session");
        let rejected = other.backup(Backups::new(DIR), Offset::ZERO).await.expect_err("another's");
        let why = rejected.to_string();
        assert!(why.contains("to cluster `shop`") && why.contains("to cluster `stock`"), "{why}");
        let missing = Backups::new("/none").list(&fixture.files()).expect_err("not there");
        assert!(missing.to_string().contains("/none"), "{missing}");

        let memory = memory(options()).await;
        let rejected = memory.backup(Backups::new(DIR), Offset::ZERO).await.expect_err("no disk");
        assert!(matches!(rejected, BackupError::NoDisk), "{rejected}");
        let host = machine(SimDisk::new(3), 3);
        let empty = open(&host, 7).await.expect("a new disk");
        let rejected = empty.backup(Backups::new(DIR), Offset::ZERO).await.expect_err("nothing");
        assert!(matches!(rejected, BackupError::Nothing), "{rejected}");
        assert_eq!(empty.log().applied(), None::<LogIndex>);
    });
}

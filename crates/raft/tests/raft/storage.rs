//! The log on segment files, and openraft's own suite for it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Disk as RealDisk, Files, Host, Open, TokioHost};
use catga_journal::FileReport;
use catga_journal::conformance::Recorder;
use catga_raft::{
    LogId, LogStorage, SnapshotFiles, StateMachine, StorageError, StorageOptions, TypeConfig, Vote,
    verify_log,
};
use openraft::alias::EntryOf;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftLogReader, StorageError as OpenraftError};
use tempfile::TempDir;

use crate::support::simulate;

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStorage, StateMachine, TempDir> for OnDisk {
    async fn build(
        &self,
    ) -> Result<(TempDir, LogStorage, StateMachine), OpenraftError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("a directory");
        let host: Arc<dyn Host> = Arc::new(TokioHost::current());
        let storage = open(dir.path()).await.expect("an empty log");
        let (files, at) = (host.files(), dir.path().to_owned());
        let snapshots =
            SnapshotFiles::open(&host, files, at, None, None).expect("an empty directory");
        let applier = Box::new(Recorder::default().applier(0));
        let machine = StateMachine::new(&host, applier, Arc::new(snapshots));
        Ok((dir, storage, machine))
    }
}

#[test]
fn segment_files_pass_openraft_suite() {
    simulate(1, Suite::test_all(OnDisk)).expect("the suite passes");
}

/// Small segments that a few entries fill, and no cache.
fn small() -> StorageOptions {
    let mut options = StorageOptions::default();
    (options.segment_bytes, options.cached_bytes) = (4096, 0);
    options
}

async fn open(dir: &Path) -> Result<LogStorage, StorageError> {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    LogStorage::open(&host, host.files(), &dir.join("log"), small()).await
}

fn id(term: u64, index: u64) -> LogId {
    let leader = openraft::alias::LeaderIdOf::<TypeConfig>::new(term, 1);
    LogId::new(leader.to_committed(), index)
}

fn entry(term: u64, index: u64) -> EntryOf<TypeConfig> {
    let bytes = vec![index as u8; (index * 37 % 400) as usize];
    let payload = EntryPayload::Normal(catga_raft::Entry(bytes.into()));
    EntryOf::<TypeConfig> { log_id: id(term, index), payload }
}

async fn append(storage: &mut LogStorage, term: u64, indexes: std::ops::Range<u64>) {
    let entries: Vec<_> = indexes.map(|index| entry(term, index)).collect();
    storage.blocking_append(entries).await.expect("durable");
}

async fn terms(storage: &mut LogStorage) -> Vec<(u64, u64)> {
    let entries = storage.try_get_log_entries(..).await.expect("readable");
    for found in &entries {
        let (term, index) = (found.log_id.leader_id.term, found.log_id.index);
        assert_eq!(format!("{:?}", found.payload), format!("{:?}", entry(term, index).payload));
    }
    entries.iter().map(|found| (found.log_id.leader_id.term, found.log_id.index)).collect()
}

fn run(test: impl AsyncFnOnce(&Path)) {
    let dir = tempfile::tempdir().expect("a directory");
    simulate(1, async { test(dir.path()).await });
}

#[test]
fn flushed_data_survives_restart() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        append(&mut storage, 1, 0..100).await;
        storage.save_vote(&Vote::new_committed(1, 1)).await.expect("durable");
        storage.truncate_after(Some(id(1, 79))).await.expect("truncated");
        append(&mut storage, 2, 80..90).await;
        storage.purge(id(1, 49)).await.expect("queued");
        storage.save_vote(&Vote::new(3, 1)).await.expect("durable");
        let expected: Vec<_> =
            (50..80).map(|index| (1, index)).chain((80..90).map(|index| (2, index))).collect();
        assert_eq!(terms(&mut storage).await, expected);
        for orderly in [false, true, true] {
            if orderly {
                storage.shutdown().await;
            }
            drop(storage);
            storage = open(dir).await.expect("the same log");
            assert_eq!(terms(&mut storage).await, expected, "orderly: {orderly}");
            assert_eq!(storage.read_vote().await.expect("readable"), Some(Vote::new(3, 1)));
            let state = storage.get_log_state().await.expect("readable");
            assert_eq!(state.last_purged_log_id, Some(id(1, 49)));
            assert_eq!(state.last_log_id, Some(id(2, 89)));
        }
        let names = RealDisk.list(&dir.join("log")).expect("names");
        assert!(!names.contains(&"0000000000000001.log".to_owned()), "purged: {names:?}");
        append(&mut storage, 3, 90..91).await;
        assert!(storage.limited_get_log_entries(49, 51).await.is_err(), "49 is purged");
        assert!(storage.limited_get_log_entries(89, 92).await.is_err(), "91 is not there");
    });
}

/// Accepted writes that do not fit wait, and later ones behind them, until there is space or the
/// log stops.
#[test]
fn accepted_writes_wait_for_disk_space() {
    for freed in [true, false] {
        catga_virtual_host::run(1, async |test| {
            let host: Arc<dyn Host> = test.clone();
            let dir = Path::new("/log");
            let opened = LogStorage::open(&host, host.files(), dir, small()).await;
            let mut storage = opened.expect("an empty log");
            append(&mut storage, 1, 0..10).await;
            test.disk().set_capacity(test.disk().used_bytes());
            let mut waits = storage.clone();
            let wait = async move {
                let entries: Vec<_> = (10..100).map(|index| entry(1, index)).collect();
                waits.blocking_append(entries).await?;
                waits.save_vote(&Vote::new(3, 1)).await
            };
            let mut wait = std::pin::pin!(wait);
            let long = tokio::time::timeout(Duration::from_secs(60), &mut wait).await;
            assert!(long.is_err(), "it did not wait: {long:?}");
            assert!(storage.is_full());
            if freed {
                test.disk().set_capacity(1 << 30);
                wait.await.expect("there is space");
                let expected: Vec<_> = (0..100).map(|index| (1, index)).collect();
                storage.shutdown().await;
                drop(storage);
                let opened = LogStorage::open(&host, host.files(), dir, small()).await;
                let mut storage = opened.expect("the same log");
                assert_eq!(terms(&mut storage).await, expected);
                assert_eq!(storage.read_vote().await.expect("readable"), Some(Vote::new(3, 1)));
            } else {
                storage.stop_waiting();
                let rejected = wait.await.expect_err("there is no space").to_string();
                assert!(rejected.contains("space") || rejected.contains("full"), "{rejected}");
                storage.shutdown().await;
            }
        });
    }
}

fn flip(path: &Path, at: u64) {
    let file = RealDisk.open(path, Open::Write).expect("a file");
    let mut byte = [0];
    file.read_at(&mut byte, at).expect("there");
    file.write_at(&[byte[0] ^ 8], at).expect("written");
}

#[test]
fn flipped_bit_is_reported_and_files_are_unchanged() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        append(&mut storage, 1, 0..60).await;
        storage.shutdown().await;
        drop(storage);
        let log = dir.join("log");
        let names = RealDisk.list(&log).expect("names");
        let mut rejected = BTreeSet::new();
        for name in &names {
            let path = log.join(name);
            let before = std::fs::read(&path).expect("a file");
            if before[64..].iter().all(|byte| *byte == 0) {
                // The spare segment has no data to lose.
                continue;
            }
            // In the last record, in the middle, and in the head.
            let end = before.iter().rposition(|byte| *byte != 0).expect("a head") as u64;
            for at in [end.saturating_sub(60).max(20), 200.min(end), 20] {
                flip(&path, at);
                let error = match open(dir).await {
                    Ok(_) => panic!("{name} was taken with byte {at} changed"),
                    Err(error) => error.to_string(),
                };
                assert!(error.contains(name.as_str()), "{error}");
                let reports = verify_log(&RealDisk, &log);
                let bad: Vec<_> = reports.iter().filter(|report| report.found.is_err()).collect();
                assert!(bad.iter().any(|report| report.path == path), "{bad:?}");
                flip(&path, at);
                assert_eq!(std::fs::read(&path).expect("a file"), before);
                rejected.insert(name.clone());
            }
        }
        assert!(rejected.len() > 3, "several segments: {rejected:?}");
        let mut storage = open(dir).await.expect("whole again");
        assert_eq!(terms(&mut storage).await.len(), 60);
    });
}

#[test]
fn incomplete_last_write_is_truncated() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        append(&mut storage, 1, 0..3).await;
        storage.shutdown().await;
        drop(storage);
        let path = dir.join("log/0000000000000001.log");
        let whole = std::fs::read(&path).expect("a file");
        let end = whole.iter().rposition(|byte| *byte != 0).expect("a head") + 1;
        // Half of a record that was never acknowledged.
        let file = RealDisk.open(&path, Open::Write).expect("a file");
        file.write_at(&[7; 100], end.next_multiple_of(8) as u64).expect("written");
        let mut storage = open(dir).await.expect("the incomplete write is truncated");
        assert_eq!(terms(&mut storage).await.len(), 3);
        append(&mut storage, 1, 3..5).await;
        drop(storage);
        let mut storage = open(dir).await.expect("the same log");
        assert_eq!(terms(&mut storage).await.len(), 5);
    });
}

/// Cuts the only segment in use, and the newest of several, within and between its records.
#[test]
fn newest_segment_that_was_cut_short_is_rejected() {
    for entries in [8, 60] {
        run(async |dir| {
            let mut storage = open(dir).await.expect("an empty log");
            append(&mut storage, 1, 0..entries).await;
            close(storage).await;
            let log = dir.join("log");
            let (name, whole) = files(&log).into_iter().nth_back(1).expect("one before the spare");
            let path = log.join(&name);
            let end = whole.iter().rposition(|byte| *byte != 0).expect("a head");
            for len in (0..end).step_by(4) {
                std::fs::write(&path, &whole[..len]).expect("written");
                let (opened, reports) = open_without(dir, &[]).await;
                assert!(opened.is_err_and(|error| error.contains(&name)), "{name} at {len}");
                assert!(reports.iter().any(|it| it.found.is_err() && it.path == path), "{len}");
            }
            // Only unused space is lost.
            std::fs::write(&path, &whole[..end + 40]).expect("written");
            let mut storage = open(dir).await.expect("it has all records");
            assert_eq!(terms(&mut storage).await.len() as u64, entries);
        });
    }
}

#[test]
fn missing_segment_is_reported() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        append(&mut storage, 1, 0..60).await;
        storage.shutdown().await;
        drop(storage);
        std::fs::remove_file(dir.join("log/0000000000000002.log")).expect("removed");
        let error = open(dir).await.expect_err("a hole").to_string();
        assert!(error.contains("0000000000000003.log"), "{error}");
    });
}

/// Stops the log once the next segment is created.
async fn close(storage: LogStorage) {
    storage.flushed().await.expect("durable");
    storage.shutdown().await;
}

/// Opens the log without the files `names`, then restores them; returns the result.
async fn open_without(dir: &Path, names: &[String]) -> (Result<(), String>, Vec<FileReport>) {
    let (log, away) = (dir.join("log"), dir.join("away"));
    std::fs::create_dir_all(&away).expect("made");
    names.iter().for_each(|name| std::fs::rename(log.join(name), away.join(name)).expect("moved"));
    let before = files(&log);
    let reports = verify_log(&RealDisk, &log);
    let opened = match open(dir).await {
        Ok(storage) => {
            close(storage).await;
            Ok(())
        }
        Err(error) => Err(error.to_string()),
    };
    assert!(opened.is_ok() || files(&log) == before, "a rejected start changed files");
    names.iter().for_each(|name| std::fs::rename(away.join(name), log.join(name)).expect("moved"));
    (opened, reports)
}

fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let names = RealDisk.list(dir).expect("names");
    let read = |name: String| {
        let bytes = std::fs::read(dir.join(&name)).expect("a file");
        (name, bytes)
    };
    names.into_iter().map(read).collect()
}

/// Removes each segment, alone or with all later ones, with and without the spare one.
#[test]
fn log_with_missing_segment_is_rejected() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        // Segments with entries, some of them purged, then segments with votes only.
        append(&mut storage, 1, 0..60).await;
        storage.purge(id(1, 19)).await.expect("queued");
        for term in 2..150 {
            storage.save_vote(&Vote::new(term, 1)).await.expect("durable");
        }
        close(storage).await;
        let names = RealDisk.list(&dir.join("log")).expect("names");
        assert!(names.len() > 6 && !names[0].contains("0001."), "{names:?}");
        let (spare, used) = names.split_last().expect("some");
        for (place, name) in used.iter().enumerate() {
            let alone = vec![name.clone()];
            let with_spare = vec![name.clone(), spare.clone()];
            let mut lacks = vec![alone, with_spare];
            if place > 0 {
                lacks.push(names[place..].to_vec());
            }
            for missing in lacks {
                let (opened, reports) = open_without(dir, &missing).await;
                let error = opened.expect_err("it lacks a segment");
                assert!(error.contains(&format!("{name} is missing")), "{missing:?}: {error}");
                let bad = reports.iter().find(|report| report.found.is_err()).expect("a finding");
                assert!(bad.path.ends_with(name), "{missing:?}: {bad:?}");
            }
        }
        // The spare segment was empty.
        open_without(dir, std::slice::from_ref(spare)).await.0.expect("it lacks nothing");
        let mut storage = open(dir).await.expect("whole again");
        assert_eq!(terms(&mut storage).await.len(), 40);
    });
}

/// The first segment is missing, and only the spare one shows that it existed.
#[test]
fn log_without_its_only_segment_is_rejected() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        append(&mut storage, 1, 0..3).await;
        close(storage).await;
        let first = "0000000000000001.log".to_owned();
        let (opened, reports) = open_without(dir, std::slice::from_ref(&first)).await;
        assert!(opened.expect_err("it is gone").contains(&first));
        assert!(reports.iter().any(|it| it.found.is_err() && it.path.ends_with(&first)));
    });
}

#[test]
fn append_with_gap_is_rejected() {
    run(async |dir| {
        let mut storage = open(dir).await.expect("an empty log");
        append(&mut storage, 1, 0..3).await;
        let hole = storage.append([entry(1, 5)], IOFlushed::<TypeConfig>::noop()).await;
        assert!(hole.is_err());
    });
}

#[test]
fn truncation_is_durable_when_it_returns() {
    catga_virtual_host::run(1, async |machine| {
        machine.disk().set_sync_time(Duration::from_millis(5)..=Duration::from_millis(5));
        let host: Arc<dyn Host> = machine.clone();
        let open = async || {
            let storage = LogStorage::open(&host, host.files(), Path::new("/log"), small()).await;
            storage.expect("a valid log")
        };
        let mut storage = open().await;
        append(&mut storage, 1, 0..3).await;
        storage.truncate_after(Some(id(1, 0))).await.expect("truncated");
        machine.crash().await;
        machine.disk().crash_losing(catga_virtual_host::disk::Lost::All);
        assert_eq!(terms(&mut open().await).await.len(), 1);
    });
}

//! A busy log fills its next segment with zeros, which never touch a record.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use catga_cluster::{Entry, LogId, LogStorage, StorageOptions, TypeConfig};
use catga_host::Host;
use catga_journal::failpoints::{Failpoint, activate};
use catga_testkit::VirtualHost;
use catga_testkit::disk::{Call, CrashStates, Fault};
use openraft::alias::{EntryOf, LeaderIdOf};
use openraft::storage::RaftLogStorageExt;
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftLogReader};

use crate::support::ms;

/// About 32 entries.
const SEGMENT_BYTES: u64 = 32 << 10;

async fn open(host: &Arc<VirtualHost>) -> Result<LogStorage, String> {
    let machine: Arc<dyn Host> = host.clone();
    let mut options = StorageOptions::default();
    (options.segment_bytes, options.cached_bytes) = (SEGMENT_BYTES, 0);
    let log = LogStorage::open(&machine, host.files(), Path::new("/log"), options).await;
    log.map_err(|error| error.to_string())
}

/// A new log on a disk whose syncs take 2 ms.
async fn new_log(host: &Arc<VirtualHost>) -> LogStorage {
    host.disk().set_sync_time(ms(2)..=ms(2));
    let log = open(host).await.expect("a new log");
    log.flushed().await.expect("durable");
    log
}

fn entry(index: u64) -> EntryOf<TypeConfig> {
    let log_id = LogId::new(LeaderIdOf::<TypeConfig>::new(1, 1).to_committed(), index);
    let payload = EntryPayload::Normal(Entry(vec![index as u8 + 1; 970].into()));
    EntryOf::<TypeConfig> { log_id, payload }
}

async fn append(log: &mut LogStorage, indexes: Range<u64>) {
    log.blocking_append(indexes.map(entry)).await.expect("durable");
}

async fn is_zeroing(host: &VirtualHost) -> bool {
    host.advance(ms(1)).await;
    host.tasks().contains(&"log-zeros")
}

/// Opens the log, which must begin with the `acknowledged` entries.
async fn check(host: &Arc<VirtualHost>, acknowledged: u64) -> Result<(), String> {
    let found = open(host).await?.try_get_log_entries(..).await.map_err(|it| it.to_string())?;
    let written: Vec<_> = (0..acknowledged.max(found.len() as u64)).map(entry).collect();
    if found == written { Ok(()) } else { Err(format!("{} of {acknowledged}", found.len())) }
}

#[test]
fn only_a_growing_log_writes_zeros() {
    catga_testkit::run(1, async |host| {
        let mut log = new_log(&host).await;
        for start in 0..3 {
            append(&mut log, start * 5..start * 5 + 5).await;
            assert!(!is_zeroing(&host).await, "after start {start}");
            log.shutdown().await;
            log = open(&host).await.expect("a valid log");
        }
        append(&mut log, 15..25).await;
        let before = host.disk().counts().writes;
        assert!(is_zeroing(&host).await);
        host.advance(ms(30)).await;
        assert!(!is_zeroing(&host).await);
        assert!(host.disk().counts().writes - before >= 6, "a write for each block");
    });
}

#[test]
fn shutdown_ends_the_zeros() {
    catga_testkit::run(1, async |host| {
        let mut log = new_log(&host).await;
        append(&mut log, 0..10).await;
        assert!(is_zeroing(&host).await);
        log.shutdown().await;
        let writes = host.disk().counts().writes;
        host.advance(ms(100)).await;
        assert_eq!(host.disk().counts().writes, writes);
    });
}

/// Rolls once after the zeros are complete and once during them, and opens every crash state.
fn check_crash_states() -> Result<(), String> {
    let (recording, acknowledged) = catga_testkit::run(1, async |host| {
        let mut log = new_log(&host).await;
        host.disk().record();
        let mut acknowledged = vec![(0, 0)];
        for (indexes, pause) in [(0..10, 30), (10..35, 10), (35..45, 0), (45..92, 30)] {
            append(&mut log, indexes.clone()).await;
            acknowledged.push((host.disk().recorded(), indexes.end));
            assert!(indexes.end - indexes.start != 10 || is_zeroing(&host).await, "{indexes:?}");
            host.advance(ms(pause)).await;
        }
        (host.disk().recording().expect("it records"), acknowledged)
    });
    for state in CrashStates::new(recording, 1).random(3) {
        let promised = acknowledged.iter().rfind(|(recorded, _)| *recorded <= state.after);
        let promised = promised.map_or(0, |(_, entries)| *entries);
        let checked = catga_testkit::run(1, async |_| {
            check(&VirtualHost::with_disk(1, state.disk.clone()), promised).await
        });
        checked.map_err(|why| format!("after operation {}: {why}", state.after))?;
    }
    Ok(())
}

#[test]
fn entries_survive_a_power_cut_at_any_step_of_the_zeros() {
    assert_eq!(check_crash_states(), Ok(()));
}

#[test]
fn zeros_after_the_roll_are_detected() {
    activate(Some(Failpoint::ZerosAfterRoll));
    let checked = check_crash_states();
    activate(None);
    checked.expect_err("the zeros erase acknowledged entries");
}

/// The errors of a full disk and of a broken one (errno(3)).
#[test]
fn log_continues_after_the_zeros_have_failed() {
    for (call, code) in [(Call::Write, 28), (Call::Sync, 28), (Call::Write, 5), (Call::Sync, 5)] {
        catga_testkit::run(1, async |host| {
            let mut log = new_log(&host).await;
            let is_next = |path: &Path| path.ends_with("0000000000000002.log");
            host.disk().fail(Fault::of(call).on(is_next).nth(2).os_error(code));
            append(&mut log, 0..10).await;
            host.advance(ms(30)).await;
            assert_eq!(host.disk().counts().faults, 1, "{call:?} {code}");
            assert!(!log.is_full());
            append(&mut log, 10..50).await;
            host.power_cut().await;
            assert_eq!(check(&host, 50).await, Ok(()), "{call:?} {code}");
        });
    }
}

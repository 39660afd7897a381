//! A busy log writes zeros ahead of its records, and never over one.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use catga_host::Host;
use catga_raft::{Entry, LogId, LogStorage, StorageOptions, TypeConfig};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, CrashStates, Fault};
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
    let payload = EntryPayload::Normal(Entry(vec![(index % 255) as u8 + 1; 970].into()));
    EntryOf::<TypeConfig> { log_id, payload }
}

async fn append(log: &mut LogStorage, indexes: Range<u64>) {
    log.blocking_append(indexes.map(entry)).await.expect("durable");
}

/// Appends `indexes` as one batch, and returns the number of writes of zeros.
async fn zeros_of(host: &VirtualHost, log: &mut LogStorage, indexes: Range<u64>) -> u64 {
    let before = host.disk().counts();
    append(log, indexes).await;
    let after = host.disk().counts();
    (after.writes - before.writes).saturating_sub(after.syncs - before.syncs)
}

/// Opens the log, which must begin with the `acknowledged` entries.
async fn check(host: &Arc<VirtualHost>, acknowledged: u64) -> Result<(), String> {
    let found = open(host).await?.try_get_log_entries(..).await.map_err(|it| it.to_string())?;
    let written: Vec<_> = (0..acknowledged.max(found.len() as u64)).map(entry).collect();
    if found == written { Ok(()) } else { Err(format!("{} of {acknowledged}", found.len())) }
}

#[test]
fn only_a_growing_log_writes_zeros_and_once_for_many_batches() {
    catga_virtual_host::run(1, async |host| {
        let mut log = new_log(&host).await;
        for index in 0..10 {
            assert_eq!(zeros_of(&host, &mut log, index..index + 1).await, 0, "entry {index}");
            if index % 5 == 4 {
                log.shutdown().await;
                log = new_log(&host).await;
            }
        }
        let mut zeros = 0;
        for index in 10..28 {
            zeros += zeros_of(&host, &mut log, index..index + 1).await;
        }
        assert_eq!(zeros, 2);
    });
}

#[test]
fn large_batches_get_no_zeros() {
    catga_virtual_host::run(1, async |host| {
        let mut log = new_log(&host).await;
        for first in (0..27).step_by(3) {
            assert_eq!(zeros_of(&host, &mut log, first..first + 3).await, 0, "entry {first}");
        }
    });
}

#[test]
fn small_batch_among_large_ones_gets_no_zeros() {
    catga_virtual_host::run(1, async |host| {
        let machine: Arc<dyn Host> = host.clone();
        let options = StorageOptions::default();
        let log = LogStorage::open(&machine, host.files(), Path::new("/log"), options).await;
        let mut log = log.expect("a new log");
        append(&mut log, 0..100).await;
        for first in (100..400).step_by(30) {
            assert_eq!(zeros_of(&host, &mut log, first..first + 29).await, 0, "entry {first}");
            assert_eq!(zeros_of(&host, &mut log, first + 29..first + 30).await, 0);
        }
    });
}

/// Rolls once, and opens every crash state.
#[test]
fn entries_survive_a_power_cut_at_any_step_of_the_zeros() {
    let (recording, acknowledged) = catga_virtual_host::run(1, async |host| {
        let mut log = new_log(&host).await;
        host.disk().record();
        let (mut acknowledged, mut zeros) = (vec![(0, 0)], 0);
        for index in 0..45 {
            zeros += zeros_of(&host, &mut log, index..index + 1).await;
            acknowledged.push((host.disk().recorded(), index + 1));
        }
        assert!(zeros >= 5, "{zeros}");
        (host.disk().recording().expect("it records"), acknowledged)
    });
    for state in CrashStates::new(recording, 1).random(3) {
        let promised = acknowledged.iter().rfind(|(recorded, _)| *recorded <= state.after);
        let promised = promised.map_or(0, |(_, entries)| *entries);
        let checked = catga_virtual_host::run(1, async |_| {
            check(&VirtualHost::with_disk(1, state.disk.clone()), promised).await
        });
        assert_eq!(checked, Ok(()), "after operation {}", state.after);
    }
}

/// Lets the first write of zeros fail with `code`, and returns whether its batch is acknowledged.
async fn append_with_failing_zeros(host: &VirtualHost, log: &mut LogStorage, code: i32) -> bool {
    append(log, 0..9).await;
    host.disk().fail(Fault::of(Call::Write).nth(2).os_error(code));
    let appended = log.blocking_append([entry(9)]).await;
    assert_eq!(host.disk().counts().faults, 1);
    appended.is_ok()
}

/// On NFS, the error may be that of the batch before the zeros. 28 is a full disk (errno(3)).
#[test]
fn batch_is_written_again_if_its_zeros_find_the_disk_full() {
    catga_virtual_host::run(1, async |host| {
        host.trace().keep_lines();
        let mut log = new_log(&host).await;
        assert!(append_with_failing_zeros(&host, &mut log, 28).await);
        let lines = host.trace().lines();
        let writes: Vec<_> = lines.iter().filter_map(|it| it.split_once("write #")).collect();
        assert!(writes.windows(3).any(|around| around[0].1 == around[2].1), "{writes:?}");
        append(&mut log, 10..50).await;
        host.power_cut().await;
        assert_eq!(check(&host, 50).await, Ok(()));
    });
}

#[test]
fn batch_is_not_acknowledged_if_its_zeros_find_the_disk_broken() {
    catga_virtual_host::run(1, async |host| {
        let mut log = new_log(&host).await;
        assert!(!append_with_failing_zeros(&host, &mut log, 5).await);
    });
}

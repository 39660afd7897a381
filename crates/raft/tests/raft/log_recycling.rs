//! A busy log writes over its purged segments. Their old frames are never read, and do not stay for long.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use catga_host::{Files, Host, Open};
use catga_raft::{Entry, LogId, LogStorage, StorageOptions, TypeConfig, verify_log};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, CrashStates, Fault};
use openraft::alias::{EntryOf, LeaderIdOf};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftLogReader};

use crate::support::ms;

const DIR: &str = "/log";

/// A segment has 31 entries, if each is a batch.
const SEGMENT_BYTES: u64 = 32 << 10;

/// The first two segments have no later entry.
const PURGED: u64 = 64;

async fn open(host: &Arc<VirtualHost>) -> Result<LogStorage, String> {
    let machine: Arc<dyn Host> = host.clone();
    let mut options = StorageOptions::default();
    options.segment_bytes = SEGMENT_BYTES;
    options.cached_bytes = 0;
    let log = LogStorage::open(&machine, host.files(), Path::new(DIR), options).await;
    log.map_err(|error| error.to_string())
}

fn id(index: u64) -> LogId {
    LogId::new(LeaderIdOf::<TypeConfig>::new(1, 1).to_committed(), index)
}

fn text(index: u64) -> String {
    format!("entry{index:04};")
}

/// All entries have one length, so each new frame ends where an old one begins.
fn entry(index: u64) -> EntryOf<TypeConfig> {
    let payload = EntryPayload::Normal(Entry(text(index).repeat(97).into_bytes().into()));
    EntryOf::<TypeConfig> { log_id: id(index), payload }
}

async fn append_each(log: &mut LogStorage, indexes: Range<u64>) {
    for index in indexes {
        log.blocking_append([entry(index)]).await.expect("durable");
    }
}

async fn purge(log: &mut LogStorage) {
    log.purge(id(PURGED)).await.expect("queued");
    log.flushed().await.expect("durable");
}

/// A log with 70 entries in three segments.
async fn new_log(host: &Arc<VirtualHost>) -> LogStorage {
    host.disk().set_sync_time(ms(2)..=ms(2));
    let mut log = open(host).await.expect("a new log");
    append_each(&mut log, 0..70).await;
    log
}

/// A log that ends before `end`, and whose fourth segment is the file of its first. The entry 93 begins that segment.
async fn recycled_log(host: &Arc<VirtualHost>, end: u64) -> LogStorage {
    let mut log = new_log(host).await;
    purge(&mut log).await;
    append_each(&mut log, 70..end).await;
    assert_eq!(find(host, 25).map(|(path, _)| path), Some(segment(4)));
    log
}

fn segment(number: u64) -> PathBuf {
    Path::new(DIR).join(format!("{number:016x}.log"))
}

/// The file and the position of the entry's text.
fn find(host: &VirtualHost, index: u64) -> Option<(PathBuf, u64)> {
    let text = text(index);
    host.disk().paths().into_iter().find_map(|path| {
        let bytes = host.disk().contents(&path).ok()?;
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((path, at as u64))
    })
}

fn has_old_entries(host: &VirtualHost) -> bool {
    (0..60).any(|index| find(host, index).is_some())
}

/// What a check of the files says about the fourth segment.
fn verdict(host: &VirtualHost) -> Result<String, String> {
    let mut reports = verify_log(host.disk(), Path::new(DIR)).into_iter();
    reports.find(|report| report.path == segment(4)).expect("a report").found
}

/// Opens the log, which must have the entries from its purge to `acknowledged`. Returns it with its end.
async fn check(host: &Arc<VirtualHost>, acknowledged: u64) -> Result<(LogStorage, u64), String> {
    let mut log = open(host).await?;
    let first = log.purged().map_or(0, |purged| purged.index + 1);
    let found = log.try_get_log_entries(..).await.map_err(|error| error.to_string())?;
    let end = acknowledged.max(first + found.len() as u64);
    let written: Vec<_> = (first..end).map(entry).collect();
    if found == written { Ok((log, end)) } else { Err(format!("{} from {first}", found.len())) }
}

#[test]
fn batch_in_a_recycled_segment_takes_one_write() {
    catga_virtual_host::run(1, async |host| {
        let mut log = recycled_log(&host, 96).await;
        log.flushed().await.expect("durable");
        let before = host.disk().counts();
        append_each(&mut log, 96..120).await;
        assert_eq!(host.disk().counts().writes - before.writes, 24);
    });
}

#[test]
fn old_frames_are_neither_entries_nor_an_incomplete_write() {
    for end in 94..104 {
        catga_virtual_host::run(1, async |host| {
            let _log = recycled_log(&host, end).await;
            host.power_cut().await;
            let summary = verdict(&host).expect("it is intact");
            assert!(summary.ends_with(&format!("to {}", end - 1)), "{summary}");
            assert_eq!(check(&host, end).await.map(|(_, end)| end), Ok(end));
        });
    }
}

#[test]
fn only_the_last_batch_may_be_incomplete() {
    catga_virtual_host::run(1, async |host| {
        let _log = recycled_log(&host, 100).await;
        host.power_cut().await;
        let flip = |at| host.disk().flip_bit(segment(4), at).expect("it is there");
        let (_, synced) = find(&host, 98).expect("it is written");
        flip(synced);
        assert!(verdict(&host).is_err_and(|what| what.contains("corrupted at byte")));
        assert!(open(&host).await.is_err_and(|what| what.contains("durable data was changed")));
        flip(synced);
        flip(find(&host, 99).expect("it is written").1);
        assert!(verdict(&host).is_ok_and(|what| what.contains("an incomplete write")));
        assert_eq!(check(&host, 99).await.map(|(_, end)| end), Ok(99));
    });
}

/// The first page of a batch is lost, so its other frames follow what looks like a complete write.
#[test]
fn later_frames_of_an_incomplete_write_never_return() {
    catga_virtual_host::run(1, async |host| {
        let mut log = recycled_log(&host, 96).await;
        let before = host.disk().contents(segment(4)).expect("it is there");
        log.blocking_append((96..110).map(entry)).await.expect("durable");
        host.power_cut().await;
        let file = host.disk().open(&segment(4), Open::Write).expect("it is there");
        file.write_at(&before[..4096], 0).expect("written");
        assert!(verdict(&host).is_ok_and(|what| what.contains("an incomplete write")));
        assert_eq!(check(&host, 96).await.map(|(_, end)| end), Ok(96));
        assert_eq!(find(&host, 109), None);
    });
}

#[test]
fn recycled_segment_that_was_cut_short_is_rejected() {
    catga_virtual_host::run(1, async |host| {
        let _log = recycled_log(&host, 100).await;
        host.power_cut().await;
        let (path, at) = find(&host, 99).expect("it is written");
        let file = host.disk().open(&path, Open::Write).expect("it is there");
        file.set_len(at).expect("truncated");
        assert!(open(&host).await.is_err_and(|what| what.contains("cut short")));
    });
}

/// Recycles a segment, fills it and seals it. The log continues from every crash state.
#[test]
fn entries_survive_a_power_cut_at_any_step_of_the_recycling() {
    let (recording, acknowledged) = catga_virtual_host::run(1, async |host| {
        let mut log = new_log(&host).await;
        host.disk().record();
        purge(&mut log).await;
        let mut acknowledged = vec![(0, 70)];
        for first in (70..130).step_by(6) {
            log.blocking_append((first..first + 6).map(entry)).await.expect("durable");
            acknowledged.push((host.disk().recorded(), first + 6));
        }
        (host.disk().recording().expect("it records"), acknowledged)
    });
    for state in CrashStates::new(recording, 1).random(4) {
        let promised = acknowledged.iter().rfind(|(recorded, _)| *recorded <= state.after);
        let promised = promised.map_or(0, |(_, end)| *end);
        let checked = catga_virtual_host::run(1, async |_| {
            let host = VirtualHost::with_disk(1, state.disk.clone());
            let (mut log, end) = check(&host, promised).await?;
            append_each(&mut log, end..end + 1).await;
            host.power_cut().await;
            check(&host, end + 1).await.map(|(_, found)| found - end)
        });
        assert_eq!(checked, Ok(1), "after operation {}", state.after);
    }
}

#[test]
fn log_continues_in_a_new_file_if_the_recycling_finds_the_disk_full() {
    for call in [Call::Rename, Call::Open, Call::Write, Call::Sync] {
        catga_virtual_host::run(1, async |host| {
            let mut log = new_log(&host).await;
            let fault = Fault::of(call).os_error(28);
            host.disk().fail(fault.on(|path| path.ends_with("recycling.log")));
            purge(&mut log).await;
            assert_eq!(host.disk().counts().faults, 1, "{call:?}");
            assert!(!has_old_entries(&host), "{call:?}");
            append_each(&mut log, 70..100).await;
            host.power_cut().await;
            assert_eq!(check(&host, 100).await.map(|(_, end)| end), Ok(100), "{call:?}");
        });
    }
}

/// The recycled file is the spare segment, or the current one.
const ENDS: [u64; 2] = [70, 100];

#[test]
fn old_entries_leave_an_idle_or_slow_log_after_a_minute() {
    for end in ENDS {
        for more in [0, 1] {
            catga_virtual_host::run(1, async |host| {
                let mut log = recycled_log(&host, end).await;
                for step in 0..4 {
                    append_each(&mut log, end + step * more..end + (step + 1) * more).await;
                    host.advance(Duration::from_secs(16)).await;
                }
                host.power_cut().await;
                assert!(!has_old_entries(&host), "{end} and {more}");
                check(&host, end + 4 * more).await.expect("it is whole");
            });
        }
    }
}

#[test]
fn old_entries_leave_at_a_stop_and_at_a_start() {
    for end in ENDS {
        catga_virtual_host::run(1, async |host| {
            recycled_log(&host, end).await.shutdown().await;
            assert!(!has_old_entries(&host), "a stop at {end}");
        });
        catga_virtual_host::run(1, async |host| {
            let _log = recycled_log(&host, end).await;
            host.power_cut().await;
            let (log, _) = check(&host, end).await.expect("it is whole");
            log.flushed().await.expect("it runs");
            assert!(!has_old_entries(&host), "a start at {end}");
        });
    }
}

#[test]
fn old_entries_leave_a_segment_that_is_sealed_early() {
    catga_virtual_host::run(1, async |host| {
        let mut log = recycled_log(&host, 100).await;
        let payload = EntryPayload::Normal(Entry(vec![1; 30_000].into()));
        let large = EntryOf::<TypeConfig> { log_id: id(100), payload };
        log.blocking_append([large]).await.expect("durable");
        assert!(!has_old_entries(&host));
    });
}

/// `GOLDEN` names a directory for the files of this build, as a crash leaves them.
#[test]
fn stored_log_with_a_recycled_segment_opens() {
    if let Some(dir) = env::var_os("GOLDEN").map(PathBuf::from) {
        catga_virtual_host::run(1, async |host| {
            let _log = recycled_log(&host, 100).await;
            host.power_cut().await;
            fs::create_dir_all(&dir).expect("made");
            for name in host.disk().list(Path::new(DIR)).expect("names") {
                let bytes = host.disk().contents(Path::new(DIR).join(&name)).expect("a file");
                fs::write(dir.join(name), bytes).expect("written");
            }
        });
    }
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/recycled-log");
    catga_virtual_host::run(1, async |host| {
        host.disk().create_dir(Path::new(DIR)).await.expect("made");
        for stored in fs::read_dir(&golden).expect("it is there") {
            let stored = stored.expect("a file");
            let path = Path::new(DIR).join(stored.file_name());
            let file = host.disk().open(&path, Open::Create).expect("a new file");
            file.write_at(&fs::read(stored.path()).expect("read"), 0).expect("written");
        }
        assert!(has_old_entries(&host));
        assert!(verdict(&host).is_ok_and(|summary| summary.ends_with("to 99")));
        assert_eq!(check(&host, 100).await.map(|(_, end)| end), Ok(100));
    });
}

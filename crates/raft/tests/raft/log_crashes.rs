//! The log on a simulated disk that loses power: durable data survives, and nothing else appears.
//! The same runs detect a vote that is written before earlier entries.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_fuzz::by_tier;
use catga_host::{Files, Host};
use catga_journal::failpoints::{Failpoint, activate};
use catga_raft::{Entry, LogId, LogStorage, StorageOptions, TypeConfig, Vote, verify_log};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, CrashStates, Fault};
use fastrand::Rng;
use openraft::alias::EntryOf;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftLogReader};

fn id(term: u64, index: u64) -> LogId {
    let leader = openraft::alias::LeaderIdOf::<TypeConfig>::new(term, 1);
    LogId::new(leader.to_committed(), index)
}

/// What was written to the log, and what of it must be durable.
struct Model {
    /// The terms of the entries, starting at index `first`.
    terms: Vec<u64>,
    first: u64,
    /// Entries below this index are durable.
    durable: u64,
    vote: u64,
    durable_vote: u64,
    rng: Rng,
}

impl Model {
    fn end(&self) -> u64 {
        self.first + self.terms.len() as u64
    }

    fn entries(&mut self) -> Vec<EntryOf<TypeConfig>> {
        let entries = (0..self.rng.u64(1..6)).map(|_| {
            let (term, index) = (self.vote.max(1), self.end());
            self.terms.push(term);
            let bytes = vec![(index + term) as u8; self.rng.usize(0..400)];
            let payload = EntryPayload::Normal(Entry(bytes.into()));
            EntryOf::<TypeConfig> { log_id: id(term, index), payload }
        });
        entries.collect()
    }

    /// Makes one random call, and records what must be durable after it.
    async fn step(&mut self, log: &mut LogStorage) {
        match self.rng.u8(0..11) {
            0..=3 => {
                let entries = self.entries();
                log.blocking_append(entries).await.expect("durable");
                self.durable = self.end();
            }
            4..=6 => {
                let entries = self.entries();
                log.append(entries, IOFlushed::<TypeConfig>::noop()).await.expect("queued");
            }
            10 => {
                log.flushed().await.expect("durable");
                self.durable = self.end();
            }
            7 => {
                self.vote += 1;
                log.save_vote(&Vote::new(self.vote, 1)).await.expect("durable");
                // A vote is durable only after everything before it.
                (self.durable, self.durable_vote) = (self.end(), self.vote);
            }
            8 if self.end() > self.first + 1 => {
                let kept = self.rng.u64(self.first..self.end());
                let term = self.terms[(kept - self.first) as usize];
                log.truncate_after(Some(id(term, kept))).await.expect("truncated");
                self.terms.truncate((kept - self.first) as usize + 1);
                self.durable = self.durable.min(self.end());
            }
            9 if self.durable > self.first => {
                let upto = self.rng.u64(self.first..self.durable);
                let term = self.terms[(upto - self.first) as usize];
                log.purge(id(term, upto)).await.expect("queued");
                self.terms.drain(..=(upto - self.first) as usize);
                self.first = upto + 1;
            }
            _ => tokio::time::sleep(Duration::from_millis(self.rng.u64(0..4))).await,
        }
    }

    /// Checks a log that was reopened after a crash, and continues from its content.
    async fn check(&mut self, log: &mut LogStorage) -> Result<(), String> {
        let vote = log.read_vote().await.expect("readable").map_or(0, |vote| vote.leader_id.term);
        if vote < self.durable_vote || vote > self.vote {
            return Err(format!("vote {vote}, durable was {}", self.durable_vote));
        }
        let entries = log.try_get_log_entries(..).await.expect("readable");
        let state = log.get_log_state().await.expect("readable");
        let end = state.last_log_id.map_or(0, |last| last.index + 1);
        if end < self.durable && self.durable > self.first {
            return Err(format!("entries end at {end}, durable were those below {}", self.durable));
        }
        for entry in &entries {
            let index = entry.log_id.index;
            let Some(position) = index.checked_sub(self.first) else { continue };
            let term = self.terms.get(position as usize);
            // A truncation that was not durable leaves the entries.
            if index < self.durable && term != Some(&entry.log_id.leader_id.term) {
                return Err(format!("entry {index} has another term than {term:?}"));
            }
        }
        let first = entries.first().map_or(end, |entry| entry.log_id.index);
        self.terms = entries.iter().map(|entry| entry.log_id.leader_id.term).collect();
        (self.first, self.durable, self.vote, self.durable_vote) = (first, end, vote, vote);
        Ok(())
    }
}

/// Removes a log file, permanently unless that is reported as corruption: then the log must do without
/// it.
async fn remove_unneeded_file(files: &dyn Files, rng: &mut Rng) {
    let (log, away) = (Path::new("/data/log"), Path::new("/data/away"));
    let reports = verify_log(files, log);
    // An entirely missing log is detected by the data directory, not here.
    if reports.len() < 2 {
        return;
    }
    let path = &reports[rng.usize(..reports.len())].path;
    files.rename(path, away).expect("moved");
    match verify_log(files, log).iter().any(|report| report.found.is_err()) {
        true => files.rename(away, path).expect("moved back"),
        false => files.remove(away).expect("removed"),
    }
    for dir in [log, Path::new("/data")] {
        files.sync_dir(dir).await.expect("durable");
    }
}

async fn crash_repeatedly(host: Arc<VirtualHost>, seed: u64) -> Result<(), String> {
    let mut rng = Rng::with_seed(seed);
    let mut options = StorageOptions::default();
    options.segment_bytes = 4096 << rng.u32(0..3);
    options.cached_bytes = if rng.bool() { 0 } else { 4096 };
    let (vote, durable_vote) = (0, 0);
    let mut model = Model { terms: Vec::new(), first: 0, durable: 0, vote, durable_vote, rng };
    for _ in 0..12 {
        let machine: Arc<dyn Host> = host.clone();
        let log = LogStorage::open(&machine, host.files(), Path::new("/data/log"), options).await;
        let mut log = log.map_err(|error| error.to_string())?;
        model.check(&mut log).await?;
        for _ in 0..model.rng.u64(1..80) {
            model.step(&mut log).await;
        }
        match model.rng.u8(0..4) {
            0 => host.crash().await,
            1 => log.shutdown().await,
            _ => host.power_cut().await,
        }
        if model.rng.bool() {
            remove_unneeded_file(&*host.files(), &mut model.rng).await;
        }
    }
    Ok(())
}

fn run(seed: u64) -> Result<(), String> {
    catga_virtual_host::run(seed, async |host| crash_repeatedly(host, seed).await)
}

#[test]
fn durable_log_survives_power_loss() {
    for seed in 1..=by_tier(40, 200) {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
}

/// The data directory reports a log without any segment as missing.
#[test]
fn empty_log_keeps_a_segment_through_power_loss_at_start() {
    let recording = catga_virtual_host::run(1, async |host| {
        let machine: Arc<dyn Host> = host.clone();
        let open = async || {
            let options = StorageOptions::default();
            LogStorage::open(&machine, host.files(), Path::new("/log"), options).await
        };
        open().await.expect("a new log");
        host.power_cut().await;
        host.disk().record();
        open().await.expect("an empty log");
        host.disk().recording().expect("it records")
    });
    assert!(!recording.is_empty(), "the start writes the segment again");
    for state in CrashStates::new(recording, 1).random(4) {
        let paths = state.disk.paths();
        let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
        assert!(paths.iter().any(is_segment), "after {}: {paths:?}", state.after);
    }
}

/// The errors of a full disk, a quota and too many open files (errno(3)).
const TEMPORARY_ERRORS: [(Call, i32); 8] = [
    (Call::Write, 28),
    (Call::Write, 122),
    (Call::Sync, 28),
    (Call::Sync, 122),
    (Call::Resize, 28),
    (Call::Open, 23),
    (Call::Open, 24),
    (Call::SyncDir, 24),
];

#[test]
fn entries_become_durable_after_temporary_disk_errors() {
    for (call, code) in TEMPORARY_ERRORS {
        catga_virtual_host::run(1, async |host| {
            let machine: Arc<dyn Host> = host.clone();
            let mut options = StorageOptions::default();
            options.segment_bytes = 4096;
            let open =
                async || LogStorage::open(&machine, host.files(), Path::new("/log"), options).await;
            let mut log = open().await.expect("an empty log");
            log.flushed().await.expect("durable");
            host.disk().fail(Fault::of(call).every().os_error(code));
            let entries = (0..40).map(|index| {
                let payload = EntryPayload::Normal(Entry(vec![7; 300].into()));
                EntryOf::<TypeConfig> { log_id: id(1, index), payload }
            });
            let heal = async {
                tokio::time::sleep(Duration::from_secs(5)).await;
                host.disk().heal();
            };
            let (appended, ()) = futures_util::join!(log.blocking_append(entries), heal);
            appended.unwrap_or_else(|error| panic!("{call:?} {code}: {error}"));
            host.power_cut().await;
            let mut log = open().await.unwrap_or_else(|error| panic!("{call:?} {code}: {error}"));
            let found = log.try_get_log_entries(..).await.expect("readable");
            assert_eq!(found.len(), 40, "{call:?} {code}");
        });
    }
}

/// The last write of such a start records in one segment that the next exists.
#[test]
fn start_on_full_disk_uses_reserve_for_every_write() {
    for failing_write in [1, 2] {
        catga_virtual_host::run(1, async |host| {
            let machine: Arc<dyn Host> = host.clone();
            let mut options = StorageOptions::default();
            options.segment_bytes = 4096;
            let open =
                async || LogStorage::open(&machine, host.files(), Path::new("/log"), options).await;
            let write_to = |segment: u64| {
                let name = format!("{segment:016x}.log");
                Fault::of(Call::Write).on(move |path| path.ends_with(&name))
            };
            let mut log = open().await.expect("an empty log");
            log.flushed().await.expect("durable");
            // The first segment is sealed, and the second stays empty: a failed sector fails as a
            // whole.
            host.disk().fail(write_to(2));
            for index in 0..100 {
                let payload = EntryPayload::Normal(Entry(vec![7; 100].into()));
                let entry = EntryOf::<TypeConfig> { log_id: id(1, index), payload };
                if log.blocking_append([entry]).await.is_err() {
                    break;
                }
            }
            log.flushed().await.expect_err("the log has stopped");
            host.crash().await;
            host.disk().fail(write_to(1).nth(failing_write).os_error(28));
            open().await.unwrap_or_else(|error| panic!("write {failing_write}: {error}"));
        });
    }
}

#[test]
fn vote_written_before_earlier_entries_is_detected() {
    activate(Some(Failpoint::VoteAroundAppends));
    let caught = (1..=200).find_map(|seed| run(seed).err().map(|what| (seed, what)));
    activate(None);
    let (seed, what) = caught.expect("one of 200 seeds detects it");
    println!("detected by seed {seed}: {what}");
}

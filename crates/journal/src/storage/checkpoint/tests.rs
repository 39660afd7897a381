use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Disk, Files, Open};
use catga_vocabulary::{Fault, Offset, SessionId};
use tempfile::TempDir;

use super::{DumpedEffect, dump_history, verify_history};
use crate::conformance::effects::open_session;
use crate::conformance::{Random, read_all};
use crate::tests::random_effects::random_effect;
use crate::tests::replica::options;
use crate::tests::scripted::{ScriptedLog, scripted_replica};
use crate::tests::snapshots::visible_state;
use crate::{Delivered, DiskOptions, FileReport, Replica};

struct Fixture {
    dir: TempDir,
    files: Arc<dyn Files>,
    random: Random,
    /// The log entries so far.
    entries: Vec<Delivered>,
}

impl Fixture {
    fn new(seed: u64) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        Self { dir, files: Arc::new(Disk), random: Random::new(seed), entries: Vec::new() }
    }

    fn dir(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    async fn open(&self) -> Arc<Replica<ScriptedLog>> {
        let disk = DiskOptions::new(Arc::clone(&self.files), self.dir());
        scripted_replica(options().with_incarnation(7).with_disk(disk)).await
    }

    /// Opens the last checkpoint, and replays the log after it.
    async fn restart(&self) -> Arc<Replica<ScriptedLog>> {
        let replica = self.open().await;
        let applied = replica.log().applied();
        let rest = self.entries.iter().filter(|entry| Some(entry.index) > applied);
        let rest: Vec<_> = rest.cloned().collect();
        replica.log().apply(&rest).expect("applied");
        replica
    }

    /// A replica in memory with the same entries.
    async fn model(&self) -> Arc<Replica<ScriptedLog>> {
        let model = scripted_replica(options().with_incarnation(7)).await;
        model.log().apply(&self.entries).expect("applied");
        model
    }

    async fn commit(&mut self, replica: &Replica<ScriptedLog>, count: usize) {
        use crate::Journal;
        let before = replica.log().delivered().len();
        if self.entries.is_empty() {
            open_session(replica, 1).await.expect("a session");
        }
        for _ in 0..count {
            let effect = random_effect(&mut self.random, SessionId(1));
            replica.commit(effect).await.expect("a verdict");
        }
        self.entries.extend_from_slice(&replica.log().delivered()[before..]);
    }

    async fn check(&self, replica: &Replica<ScriptedLog>) {
        assert_eq!(visible_state(replica).await, visible_state(&*self.model().await).await);
    }

    /// Runs a replica until it has two checkpoints and some entries after them.
    async fn ended(&mut self) {
        let replica = self.open().await;
        for _ in 0..2 {
            self.commit(&replica, 40).await;
            replica.log().checkpoint().await.expect("a checkpoint");
        }
        self.commit(&replica, 10).await;
    }

    fn paths(&self, dir: &str) -> Vec<PathBuf> {
        let dir = self.dir().join(dir);
        let names = Disk.list(&dir).expect("names").into_iter();
        names.map(|name| dir.join(name)).filter(|path| path.is_file()).collect()
    }

    fn errors(&self) -> Vec<FileReport> {
        let reports = verify_history(&self.files, self.dir.path()).into_iter();
        reports.filter(|report| report.found.is_err()).collect()
    }
}

fn flip(path: &Path, at: u64) {
    let file = Disk.open(path, Open::Write).expect("a file");
    let mut byte = [0];
    file.read_at(&mut byte, at).expect("there");
    file.write_at(&[byte[0] ^ 1], at).expect("written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_on_disk_equals_one_in_memory() {
    for seed in 0..6 {
        let mut fixture = Fixture::new(seed);
        let mut replica = fixture.open().await;
        for _ in 0..8 {
            let count = 1 + fixture.random.below(30);
            fixture.commit(&replica, count).await;
            match fixture.random.below(4) {
                0 => replica = fixture.restart().await,
                1 => {}
                _ => _ = replica.log().checkpoint().await.expect("a checkpoint"),
            }
            fixture.check(&replica).await;
        }
        assert_eq!(fixture.errors(), []);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_checkpoint_falls_back_to_the_previous_one() {
    for at in [5, 70, 100] {
        let mut fixture = Fixture::new(at);
        fixture.ended().await;
        let newest = fixture.paths("").pop().expect("a checkpoint");
        flip(&newest, at);
        let errors = fixture.errors();
        assert!(errors.len() == 1 && errors[0].path == newest, "{errors:?}");
        let replica = fixture.restart().await;
        fixture.check(&replica).await;
        replica.log().checkpoint().await.expect("a checkpoint");
        assert_eq!(fixture.errors(), [], "the rejected checkpoint is gone");
        fixture.commit(&replica, 5).await;
        replica.log().checkpoint().await.expect("a checkpoint");
        fixture.check(&*fixture.restart().await).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_or_corrupt_index_is_rebuilt() {
    for at in [None, Some(20), Some(100)] {
        let mut fixture = Fixture::new(1);
        fixture.ended().await;
        for path in fixture.paths("index") {
            match at {
                None => Disk.remove(&path).expect("removed"),
                Some(at) => flip(&path, at),
            }
        }
        assert!(!fixture.errors().is_empty());
        // A corrupt block is only found by a lookup: the replica stops, and is started again.
        let replica = fixture.open().await;
        let applied = replica.log().applied();
        let rest = fixture.entries.iter().filter(|entry| Some(entry.index) > applied);
        let went_on = replica.log().apply(&rest.cloned().collect::<Vec<_>>());
        assert_eq!(went_on.is_err(), at == Some(100), "{went_on:?}");
        let replica = fixture.restart().await;
        fixture.check(&replica).await;
        replica.log().checkpoint().await.expect("a checkpoint");
        fixture.commit(&replica, 30).await;
        replica.log().checkpoint().await.expect("a checkpoint");
        assert_eq!(fixture.errors(), []);
        fixture.check(&*fixture.restart().await).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dump_and_verification_cover_the_whole_history() {
    let mut fixture = Fixture::new(2);
    let files = Arc::clone(&fixture.files);
    assert_eq!(verify_history(&files, fixture.dir.path()), []);
    assert!(dumped(&files, fixture.dir.path()).expect("nothing").is_empty());
    fixture.ended().await;
    let reports = verify_history(&files, fixture.dir.path());
    let mut paths: Vec<_> = reports.iter().map(|report| report.path.clone()).collect();
    paths.sort();
    let mut expected =
        [fixture.paths(""), fixture.paths("history"), fixture.paths("index")].concat();
    expected.sort();
    assert_eq!(paths, expected);
    assert!(reports.iter().all(|report| report.found.is_ok()), "{reports:?}");

    let replica = fixture.open().await;
    let effects = dumped(&files, fixture.dir.path()).expect("a checkpoint");
    let (last, _) = crate::Journal::rolling_hash(&*replica);
    assert!(effects.iter().map(|effect| effect.offset).eq((1..=last.0).map(Offset)));
    let events: Vec<_> = effects.into_iter().flat_map(|effect| effect.events).collect();
    assert_eq!(events, read_all(&*replica, 10).await.expect("events"));

    let history = fixture.paths("history").pop().expect("a segment");
    flip(&history, 200);
    let errors = fixture.errors();
    assert!(errors.len() == 1 && errors[0].path == history, "{errors:?}");
    let error = dumped(&files, fixture.dir.path()).expect_err("its tail is corrupt");
    assert!(error.to_string().contains(&history.display().to_string()), "{error}");
}

/// All effects in the checkpoint of a replica.
fn dumped(files: &Arc<dyn Files>, dir: &Path) -> Result<Vec<DumpedEffect>, Fault> {
    let mut effects = Vec::new();
    let each = |effect| {
        effects.push(effect);
        true
    };
    dump_history(files, dir, 7, std::iter::empty(), each).map(|()| effects)
}

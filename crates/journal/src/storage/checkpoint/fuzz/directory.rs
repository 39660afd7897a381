use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_fuzz::{Choices, allocated, write_checksums};
use catga_host::{Disk, Files, Open};
use catga_virtual_host::disk::SimDisk;
use catga_vocabulary::SessionId;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::super::{CheckpointStore, dump_history, verify_history};
use crate::conformance::Random;
use crate::conformance::effects::open_session;
use crate::tests::random_effects::random_effect;
use crate::tests::replica::options;
use crate::tests::scripted::scripted_replica;
use crate::{DiskOptions, Journal};

pub(super) const DIR: &str = "/journal";
pub(super) const INCARNATION: u64 = 7;

/// The size of one read, with some margin.
const READ_BYTES: usize = 600 << 10;

/// The relative path and the contents of a file.
pub(super) type Named = (PathBuf, Vec<u8>);

/// The files of a replica with two checkpoints, sealed segments, a tail segment and tables.
pub(super) fn files() -> Vec<Named> {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let dir = tempfile::tempdir().expect("a directory");
    runtime.expect("a runtime").block_on(async {
        let disk = DiskOptions::new(Arc::new(Disk), dir.path().to_owned()).with_segment_bytes(4096);
        let replica =
            scripted_replica(options().with_incarnation(INCARNATION).with_disk(disk)).await;
        open_session(&*replica, 1).await.expect("a session");
        let mut random = Random::new(1);
        for _ in 0..2 {
            for _ in 0..25 {
                let effect = random_effect(&mut random, SessionId(1));
                replica.commit(effect).await.expect("a verdict");
            }
            replica.log().checkpoint().await.expect("a checkpoint");
        }
    });
    let mut files = Vec::new();
    read_into(&dir, dir.path(), &mut files);
    files
}

fn read_into(root: &TempDir, dir: &Path, files: &mut Vec<Named>) {
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            read_into(root, &path, files);
        } else {
            let name = path.strip_prefix(root.path()).expect("it is below").to_owned();
            files.push((name, std::fs::read(&path).expect("a file")));
        }
    }
    files.sort();
}

pub(super) fn put(runtime: &Runtime, files: &[Named]) -> Arc<dyn Files> {
    let disk = SimDisk::new(1);
    for dir in ["", "history", "index"] {
        runtime.block_on(disk.create_dir(&Path::new(DIR).join(dir))).expect("made");
    }
    for (name, bytes) in files {
        let file = disk.open(&Path::new(DIR).join(name), Open::Create).expect("a file");
        file.write_at(bytes, 0).expect("written");
    }
    Arc::new(disk)
}

pub(super) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime")
}

/// All effects that can be read, and the error that ended the dump.
fn dump(files: &Arc<dyn Files>) -> (Vec<String>, Option<String>) {
    let mut effects = Vec::new();
    let dumped = dump_history(files, Path::new(DIR), INCARNATION, [].into_iter(), |effect| {
        effects.push(format!("{effect:?}"));
        true
    });
    (effects, dumped.err().map(|fault| fault.to_string()))
}

/// Modified files give a prefix of the written effects, or an error. Nothing panics where the
/// checksums were fixed up.
#[test]
fn journal_directory_returns_written_effects_or_an_error() {
    let good = files();
    let runtime = runtime();
    let (expected, error) = dump(&put(&runtime, &good));
    assert!(error.is_none() && expected.len() > 20, "{error:?} {}", expected.len());
    let total: usize = good.iter().map(|(_, bytes)| bytes.len()).sum();
    catga_fuzz::target!(300, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (fixes_checksums, mut changed) = (choices.flip(), good.clone());
        for _ in 0..=choices.below(2) {
            let at = choices.below(changed.len());
            if choices.byte() < 20 {
                changed.remove(at);
                continue;
            }
            choices.change(&mut changed[at].1);
            if fixes_checksums {
                write_checksums(&mut changed[at].1);
            }
        }
        let modified = put(&runtime, &changed);
        let ((read, error), memory) = allocated(|| dump(&modified));
        assert!(memory.largest <= READ_BYTES + 4 * total, "{memory:?} of {total}");
        assert!(fixes_checksums || expected.starts_with(&read), "{read:?}");
        let errors = verify_history(&modified, Path::new(DIR));
        let errors: Vec<_> = errors.into_iter().filter(|report| report.found.is_err()).collect();
        if let Some(error) = &error {
            assert!(fixes_checksums || !errors.is_empty(), "{error}");
        }
        let checkpoints = CheckpointStore::new(Arc::clone(&modified), DIR.into());
        let opened = runtime.block_on(checkpoints.open());
        if let Ok(Some((checkpoint, durable))) = opened {
            assert!(fixes_checksums || checkpoint.incarnation == INCARNATION);
            for record in durable.archive.records_after(catga_vocabulary::Offset::ZERO) {
                let Ok((offset, _)) = record else { break };
                let _ = durable.outcome(offset);
            }
        }
    });
}

//! Plans that remove overwritten writes and old answers, and merge segments.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use catga_engine::{RecordHead, RecordWrite, RecordedAnswer};
use catga_host::Open;
use catga_vocabulary::StreamName;

use super::*;
use crate::storage::archive::SealedSegment;
use crate::storage::checkpoint::Manifest;
use crate::{EffectOutline, EffectSearch};

fn write(key: &str, value: Option<String>) -> RecordWrite {
    RecordWrite { key: StreamName::from_stored(key), value: value.map(Bytes::from) }
}

/// Fills six segments with a cursor, pointers that are deleted three effects later, and a key that comes and goes.
async fn churn(model: &mut Model) {
    for number in 0..48_u64 {
        let mut records = vec![
            write("k/cursor", Some(format!("{number:0600}"))),
            write(&format!("k/pointer/{}", number + 3), Some("due".to_owned())),
            write(&format!("k/pointer/{number}"), None),
        ];
        if number % 10 == 0 {
            records.push(write("k/lease", (number % 20 == 0).then(|| number.to_string())));
        }
        let effect = Effect { records, ..model.effect() };
        model.commit(effect).await;
    }
    model.checkpoint().await;
}

fn with_peers(host: &Arc<VirtualHost>) -> ReplicaOptions {
    let mut options = on_disk(host);
    options.disk = options.disk.map(DiskOptions::with_repair);
    options
}

async fn churned(host: &Arc<VirtualHost>) -> Model {
    let mut model = Model::new(open(host, with_peers(host)).await, 1).await;
    churn(&mut model).await;
    model
}

/// A node that has sealed the segments of the leader.
async fn follower_of(model: &Model) -> (Arc<VirtualHost>, Scripted) {
    let host = machine(2);
    let follower = open(&host, with_peers(&host)).await;
    catch_up(&model.journal, &follower);
    follower.log().checkpoint().await.expect("a checkpoint");
    (host, follower)
}

async fn sealed(journal: &Scripted) -> Vec<SealedSegment> {
    let snapshot = journal.log().checkpoint().await.expect("a checkpoint");
    let sealed = Manifest::decode(&snapshot.data).expect("a manifest").archive.sealed;
    sealed.into_iter().map(|sealed| SealedSegment { length: 0, ..sealed }).collect()
}

async fn records(journal: &Scripted) -> Vec<(StreamName, RecordHead)> {
    journal.records("k/", "", 1000).await.expect("readable").records
}

/// The records after a start without an index.
async fn rebuilt(host: &Arc<VirtualHost>, journal: &Scripted) -> Vec<(StreamName, RecordHead)> {
    journal.log().checkpoint().await.expect("a checkpoint");
    journal.shutdown().await;
    assert_verifies(host);
    remove_all(host, "/data/index");
    records(&open(host, on_disk(host)).await).await
}

/// Each write has the length of its value as its label.
async fn outline(journal: &Scripted, offset: u64) -> EffectOutline {
    let mut search = EffectSearch::between(Offset(offset - 1), Offset(offset));
    search.label = crate::HistoryReaders::default().label;
    journal.find_effect(&mut search).await.expect("readable").expect("an effect")
}

async fn writes(journal: &Scripted, offset: u64) -> Vec<String> {
    let records = outline(journal, offset).await.records;
    records.iter().map(|write| format!("{} {}", write.key, write.label)).collect()
}

#[test]
fn overwritten_writes_go_and_a_backup_of_the_rest_rebuilds_the_index() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = churned(&host).await;
        let expected = records(&model.journal).await;
        let before = sealed(&model.journal).await;
        settle(&host, &mut model).await;
        assert_eq!(writes(&model.journal, 13).await, ["k/pointer/10 0"]);
        let after = sealed(&model.journal).await;
        assert!(after.len() < before.len(), "{after:?}");
        assert!(history(&host).len() <= after.len() + 1, "{:?}", history(&host));
        let plans = model.journal.records("catga.compaction-plan/", "", 100).await;
        assert!(plans.expect("readable").records.len() <= after.len());

        let backups = Backups::new("/backups");
        let other = machine(2);
        model.journal.backup(backups.clone(), model.journal.applied().get()).await.expect("made");
        let whole = backups.whole(&host.files(), Which::default()).expect("it is whole");
        whole.restore(&other.files(), "/data".as_ref(), 7).await.expect("restored");
        remove_all(&other, "/data/index");
        assert_eq!(records(&open(&other, on_disk(&other)).await).await, expected);
    });
}

#[test]
fn a_compaction_keeps_what_readers_need() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        model.readers.needs_answer = |effect| effect.answer.bytes() == b"cause";
        model.readers.label = |write| match write.key.as_str() {
            "k/cursor" => Some(String::new()),
            "k/lease" => Some(format!("{:?}", write.value)),
            _ => None,
        };
        let key = |key: &str| Some(IdempotencyKey { scope: "s".to_owned(), key: key.to_owned() });
        let answer = RecordedAnswer::Rejection("no".into());
        let rejected = Effect { key: key("k"), answer, ..model.effect() };
        let answer = RecordedAnswer::Reply("cause".into());
        let caused = Effect { events: vec![event("s/0", 1)], answer, ..model.effect() };
        let rejected = model.commit(rejected).await;
        let caused = model.commit(caused).await;
        churn(&mut model).await;
        model.pass(2 * DAY_MS);
        settle(&host, &mut model).await;
        let journal = &model.journal;
        assert_eq!(
            writes(journal, caused.0 + 1).await,
            ["k/cursor 0", "k/pointer/0 0", "k/lease 1"]
        );
        let shown = outline(journal, rejected.0).await;
        assert_eq!((shown.is_rejection, shown.key), (true, key("")));
        assert!(journal.outcome(rejected).await.is_err_and(|it| it.code() == FaultCode::Expired));
        assert_eq!(journal.outcome(caused).await.expect("kept").payload, "cause");
    });
}

#[test]
fn old_answers_alone_are_worth_a_compaction() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        for number in 0..30 {
            let answer = RecordedAnswer::Reply(vec![7_u8; 200].into());
            let effect = Effect { events: vec![event("s/0", number)], answer, ..model.effect() };
            model.commit(effect).await;
        }
        model.pass(1);
        model.checkpoint().await;
        assert_eq!(compact(&host, &mut model).await, 1);
        assert!(model.journal.outcome(Offset(3)).await.is_err());
        model.check(&*model.journal).await;
    });
}

#[test]
fn a_snapshot_brings_merged_segments() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = churned(&host).await;
        let (other, follower) = follower_of(&model).await;
        churn(&mut model).await;
        settle(&host, &mut model).await;
        let snapshot = transfer(&model.journal, &follower).await;
        follower.log().install_snapshot(snapshot).await.expect("installed");
        assert_eq!(sealed(&follower).await, sealed(&model.journal).await);
        assert_eq!(rebuilt(&other, &follower).await, records(&model.journal).await);
    });
}

#[test]
fn a_node_keeps_its_merged_segments_if_a_snapshot_has_their_parts() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = churned(&host).await;
        let other = machine(2);
        // The sender cannot compact, since it cannot archive.
        other.disk().fail(Fault::of(Call::Write).every().on(|path| path.starts_with("/cold")));
        let options = ReplicaOptions { archive: Some("/cold".into()), ..on_disk(&other) };
        let sender = open(&other, options).await;
        settle(&host, &mut model).await;
        catch_up(&model.journal, &sender);
        let merged = sealed(&model.journal).await;
        let (host, follower) = follower_of(&model).await;
        host.advance(MINUTE).await;
        model.append(1).await;
        catch_up(&model.journal, &sender);
        assert!(sealed(&sender).await.len() > merged.len());
        let snapshot = transfer(&sender, &follower).await;
        follower.log().install_snapshot(snapshot).await.expect("installed");
        assert!(sealed(&follower).await.starts_with(&merged));
        assert_eq!(rebuilt(&host, &follower).await, records(&sender).await);
    });
}

#[test]
fn a_peer_repairs_a_segment_that_it_has_merged_into_another() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = churned(&host).await;
        let (other, follower) = follower_of(&model).await;
        let corrupt = sealed(&follower).await[1];
        other.disk().flip_bit(corrupt.name().path("/data/history".as_ref()), 150).expect("there");
        settle(&host, &mut model).await;
        catch_up(&model.journal, &follower);
        host.advance(MINUTE).await;
        let own = follower.log().repairable();
        let peer = model.journal.log().repairable();
        let merged = own.damaged().pop().expect("it is noticed");
        assert!(merged.first < corrupt.first, "{merged:?}");
        let part = peer.part(&merged, 0, 1 << 20).expect("an answer").expect("the segment");
        let mut incoming = own.repair(&merged, part.length).expect("accepted");
        incoming.take(PieceOffset::default(), &part.bytes).await.expect("taken");
        assert_eq!(own.damaged(), []);
        host.advance(6 * MINUTE).await;
        assert_eq!(follower.degraded(), None);
        assert_eq!(sealed(&follower).await, sealed(&model.journal).await);
    });
}

#[test]
fn the_archive_has_each_effect_of_a_merged_segment_once() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let options = ReplicaOptions { archive: Some("/cold".into()), ..on_disk(&host) };
        let mut model = Model::new(open(&host, options).await, 1).await;
        for _ in 0..2 {
            churn(&mut model).await;
            settle(&host, &mut model).await;
        }
        let mut next = 1;
        let read = ArchivedSegments::new(host.files(), "/cold").effects(|effect| {
            assert_eq!(effect.offset.0, next);
            assert!(next == 1 || effect.answer != RecordedAnswer::None, "{next}");
            next += 1;
            true
        });
        assert!(read.is_ok() && next > 90, "{read:?} {next}");
    });
}

#[test]
fn after_a_power_failure_during_a_merge_both_checkpoints_rebuild_their_indexes() {
    let (recording, entries, expected, merged) =
        catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
            let mut model = churned(&host).await;
            compact(&host, &mut model).await;
            // No checkpoint has this write, for which the merge removes an earlier one.
            let effect = Effect { records: vec![write("k/lease", None)], ..model.effect() };
            model.commit(effect).await;
            host.disk().record();
            assert!(compact(&host, &mut model).await > 0);
            let recording = host.disk().recording().expect("it records");
            let journal = &model.journal;
            (recording, journal.log().delivered(), records(journal).await, sealed(journal).await)
        });
    for (number, state) in CrashStates::new(recording, 1).random(1).enumerate() {
        catga_virtual_host::run(1, async |clock: Arc<VirtualHost>| {
            let host = VirtualHost::with_disk(1, state.disk);
            let after = (state.after, state.lost);
            host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
            let mut checkpoints = host.files().list("/data".as_ref()).expect("listed");
            checkpoints.retain(|name| name.ends_with(".checkpoint") && !name.starts_with('.'));
            if let ([.., _, newest], 1) = (&checkpoints[..], number % 2) {
                host.disk().flip_bit(format!("/data/{newest}"), 100).expect("there");
            }
            let journal = open(&host, on_disk(&host)).await;
            let indexed = records(&journal).await;
            journal.shutdown().await;
            remove_all(&host, "/data/index");
            let journal = open(&host, on_disk(&host)).await;
            assert_eq!(records(&journal).await, indexed, "{after:?}");
            let mut entries = entries.clone();
            entries.retain(|entry| Some(entry.index) > journal.log().applied());
            journal.log().apply(&entries).expect("applied");
            clock.advance(Duration::from_secs(21)).await;
            assert_eq!(records(&journal).await, expected, "{after:?}");
            assert_eq!(sealed(&journal).await, merged, "{after:?}");
            host.crash().await;
        });
    }
}

/// Writes a replica that has merged segments, and plans that it has not carried out.
async fn write_golden(host: &Arc<VirtualHost>, dir: &Path) {
    let options = ReplicaOptions { archive: Some("/cold".into()), ..on_disk(host) };
    let mut model = Model::new(open(host, options).await, 1).await;
    churn(&mut model).await;
    settle(host, &mut model).await;
    churn(&mut model).await;
    compact(host, &mut model).await;
    model.readers.label = |write| (write.key.as_str() == "k/cursor").then(String::new);
    let key = Some(IdempotencyKey { scope: "s".to_owned(), key: "k".to_owned() });
    let effect = Effect { key, answer: RecordedAnswer::Rejection("no".into()), ..model.effect() };
    model.commit(effect).await;
    model.append(20).await;
    model.forget_all().await;
    model.pass(2 * DAY_MS);
    churn(&mut model).await;
    host.disk().fail(Fault::of(Call::Open).every().on(|path| path.starts_with("/cold")));
    model.request_compactions().await;
    model.checkpoint().await;
    for path in host.disk().paths() {
        let is_stored = path.extension().is_some_and(|it| it == "history" || it == "checkpoint");
        if let (true, Ok(name)) = (is_stored, path.strip_prefix("/data")) {
            std::fs::create_dir_all(dir.join("history")).expect("created");
            std::fs::write(dir.join(name), host.disk().contents(&path).expect("a file"))
                .expect("written");
        }
    }
}

/// The directory has no index, so the start rebuilds it. A plan counts only if it gives the stored hash.
async fn expect_golden(host: &Arc<VirtualHost>, dir: &Path) {
    for (from, to) in [(dir.to_owned(), "/data"), (dir.join("history"), "/data/history")] {
        host.files().create_dir(to.as_ref()).await.expect("created");
        for entry in
            from.read_dir().expect("it is there").flatten().filter(|it| it.path().is_file())
        {
            let file = host.files().open(&Path::new(to).join(entry.file_name()), Open::Create);
            let bytes = std::fs::read(entry.path()).expect("readable");
            file.expect("created").write_at(&bytes, 0).expect("written");
        }
    }
    let journal = open(host, on_disk(host)).await;
    host.advance(MINUTE).await;
    assert_eq!(journal.degraded(), None);
    assert!(journal.checkpoint().compacted >= 6, "{:?}", journal.checkpoint());
    let keys: Vec<_> = records(&journal).await.iter().map(|(key, _)| key.to_string()).collect();
    assert_eq!(keys, ["k/cursor", "k/lease", "k/pointer/48", "k/pointer/49", "k/pointer/50"]);
    assert_eq!(writes(&journal, 13).await, ["k/pointer/10 0"]);
}

/// `GOLDEN=DIR` keeps the directory. A stored one is never changed.
#[test]
fn merged_segments_and_plans_of_this_build_are_readable() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = std::env::var_os("GOLDEN").map_or(temporary.path().to_owned(), PathBuf::from);
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| write_golden(&host, &dir).await);
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| expect_golden(&host, &dir).await);
}

#[test]
fn merged_segments_and_plans_of_an_earlier_release_are_readable() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/merged-segments");
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| expect_golden(&host, &dir).await);
}

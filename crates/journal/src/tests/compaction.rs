//! Compaction of the history: what it removes, and that all nodes agree.

mod overwritten;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::{Effect, IdempotencyKey, Verdict};
use catga_host::Host;
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, CrashStates, Fault};
use catga_vocabulary::{Condition, FaultCode, Offset, RecordedEvent, Timestamp};

use super::model::{DAY_MS, Model, Scripted, machine, on_disk, open, remove_all};
use crate::conformance::effects::{event, open_session};
use crate::conformance::read_all;
use crate::storage::segment::decompressed;
use crate::{
    ArchivedSegments, Backups, DiskOptions, Journal, LogSnapshot, PieceOffset, ReplicaOptions,
    Which, verify_history,
};

pub(super) const MINUTE: Duration = Duration::from_secs(60);

/// A leader whose first 100 effects are forgotten but for the last event of each stream, and those events.
async fn forgetful(
    host: &Arc<VirtualHost>,
    options: ReplicaOptions,
) -> (Model, Vec<RecordedEvent>) {
    let mut model = Model::new(open(host, options).await, 1).await;
    model.append(100).await;
    let all = model.events.clone();
    model.forget_all().await;
    model.checkpoint().await;
    (model, all)
}

/// Compacts, and makes the two checkpoints after which the former files go.
async fn compact(host: &VirtualHost, model: &mut Model) -> u64 {
    let requested = model.request_compactions().await;
    host.advance(MINUTE).await;
    model.append(1).await;
    host.advance(MINUTE).await;
    requested
}

/// Compacts until nothing is left to remove or to merge.
async fn settle(host: &VirtualHost, model: &mut Model) {
    for _ in 0..10 {
        if compact(host, model).await == 0 {
            return;
        }
    }
    panic!("each compaction causes another");
}

pub(super) fn history(host: &VirtualHost) -> Vec<String> {
    host.files().list("/data/history".as_ref()).expect("the history")
}

fn history_has(host: &VirtualHost, text: &[u8]) -> bool {
    history(host).iter().any(|name| {
        let bytes = host.disk().contents(format!("/data/history/{name}")).expect("a file");
        decompressed(&bytes).windows(text.len()).any(|part| part == text)
    })
}

pub(super) fn assert_verifies(host: &VirtualHost) {
    let reports = verify_history(&host.files(), "/data".as_ref());
    assert!(reports.iter().all(|report| report.found.is_ok()), "{reports:?}");
}

/// Sends the leader's newest checkpoint.
pub(super) async fn transfer(leader: &Scripted, follower: &Scripted) -> LogSnapshot {
    let snapshot = leader.log().checkpoint().await.expect("a checkpoint");
    let mut outgoing = leader.log().pieces().open(&snapshot).expect("its pieces");
    let snapshot = outgoing.snapshot().clone();
    let mut incoming =
        follower.log().pieces().receive(snapshot.clone(), 1).await.expect("accepted");
    while let Some(at) = incoming.wanted() {
        incoming.take(at, &outgoing.read(at, 1000).expect("a part")).await.expect("taken");
    }
    snapshot
}

/// Applies the entries of the leader that the follower lacks.
pub(super) fn catch_up(leader: &Scripted, follower: &Scripted) {
    let mut entries = leader.log().delivered();
    entries.retain(|entry| Some(entry.index) > follower.log().applied());
    follower.log().apply(&entries).expect("applied");
}

#[test]
fn a_range_has_its_forgotten_events_before_and_after_a_compaction() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (mut model, _) = forgetful(&host, on_disk(&host)).await;
        let has = async |model: &Model, after, is_wanted: bool| {
            let range = (after, model.journal.applied().get());
            model.journal.has_forgotten(range, &|_| is_wanted).await.expect("readable")
        };
        let end = model.journal.forgotten_upto();
        assert!(has(&model, Offset::ZERO, true).await);
        assert!(!has(&model, Offset::ZERO, false).await && !has(&model, end, true).await);
        assert!(compact(&host, &mut model).await > 0);
        assert!(has(&model, Offset::ZERO, false).await, "a removed event may have been wanted");
        assert!(!has(&model, end, true).await);
    });
}

#[test]
fn forgotten_events_leave_the_disk_and_their_tags_still_decide() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (mut model, all) = forgetful(&host, on_disk(&host)).await;
        let tagged = all.iter().find(|event| !event.tags.is_empty()).expect("a tag");
        assert!(history_has(&host, &tagged.payload));
        let requested = compact(&host, &mut model).await;
        assert!(requested >= 4 && model.journal.checkpoint().compacted == requested, "{requested}");
        assert!(!history_has(&host, &tagged.payload), "{:?}", history(&host));
        settle(&host, &mut model).await;
        assert_verifies(&host);
        model.journal.shutdown().await;
        remove_all(&host, "/data/index");
        model.journal = open(&host, on_disk(&host)).await;
        model.check(&*model.journal).await;
        let conditions =
            vec![Condition::TagQuiet { tag: tagged.tags[0].clone(), after: Offset::ZERO }];
        let effect = Effect { conditions, ..model.effect() };
        let at = tagged.meta.position.offset;
        assert_eq!(model.verdict(effect).await, Verdict::Conflict { condition: 0, at });
    });
}

#[test]
fn old_answers_go_unless_their_keys_are_remembered() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        let mut offsets = Vec::new();
        for (name, days, is_old) in
            [("expired", 1, true), ("remembered", 30, true), ("young", 1, false)]
        {
            let key = Some(IdempotencyKey { scope: "s".to_owned(), key: name.to_owned() });
            let mut effect = Effect { key, key_retention_ms: days * DAY_MS, ..model.effect() };
            let age_ms = if is_old { 31 * DAY_MS } else { 29 * DAY_MS };
            effect.at = Timestamp::from_millis(host.wall_ms() - age_ms);
            offsets.push(model.commit(effect).await);
        }
        model.append(100).await;
        model.forget_all().await;
        model.pass(2 * DAY_MS);
        model.checkpoint().await;
        compact(&host, &mut model).await;
        let mut codes = Vec::new();
        for offset in offsets {
            codes.push(model.journal.outcome(offset).await.err().map(|fault| fault.code()));
        }
        assert_eq!(codes, [Some(FaultCode::Expired), None, None]);
    });
}

#[test]
fn callers_of_forgotten_events_go_with_their_answers() {
    const CALLER: &str = "a caller whose event is forgotten";
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        for days_ago in [20, 19, 0] {
            let mut effect = model.effect();
            effect.events.push(event("s/0", days_ago));
            effect.metadata.principal = Some(format!("{CALLER} {days_ago:02}").into());
            effect.at = Timestamp::from_millis(host.wall_ms() - days_ago * DAY_MS);
            model.commit(effect).await;
        }
        model.append(100).await;
        model.forget_all().await;
        model.checkpoint().await;
        // A rewrite for other old answers, or a merge, would remove the callers earlier.
        model.pass(1);
        settle(&host, &mut model).await;
        let has = |days_ago: u64| history_has(&host, format!("{CALLER} {days_ago:02}").as_bytes());
        // One rewrite removes the callers of a week.
        for (days, expected) in [(12, [true; 3]), (6, [false, false, true]), (13, [false; 3])] {
            host.advance(Duration::from_millis(days * DAY_MS)).await;
            model.pass(days * DAY_MS);
            compact(&host, &mut model).await;
            assert_eq!([20, 19, 0].map(has), expected, "{days} days later");
        }
        settle(&host, &mut model).await;
        model.check(&*model.journal).await;
    });
}

#[test]
fn a_node_that_skips_a_generation_gets_the_same_segments() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 2).await;
        model.append(150).await;
        model.checkpoint().await;
        let mut requested = 0;
        for _ in 0..12 {
            model.forget_some().await;
            requested += compact(&host, &mut model).await;
        }
        model.forget_all().await;
        requested += compact(&host, &mut model).await;
        let other = machine(2);
        let follower = open(&other, on_disk(&other)).await;
        catch_up(&model.journal, &follower);
        host.advance(MINUTE).await;
        let compacted = follower.checkpoint().compacted;
        assert!((1..requested).contains(&compacted), "{compacted} of {requested}");
        // A node compares its result with the leader's hash.
        assert_eq!(follower.degraded(), None);
        let compacted = |host| -> BTreeSet<_> {
            history(host).into_iter().filter(|it| it.contains('-')).collect()
        };
        assert_eq!(compacted(&other), compacted(&host));
        model.check(&*follower).await;
    });
}

#[test]
fn a_snapshot_brings_compacted_segments_to_a_node_with_the_originals() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let other = machine(2);
        let follower = open(&other, on_disk(&other)).await;
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        model.append(50).await;
        catch_up(&model.journal, &follower);
        follower.log().checkpoint().await.expect("a sealed segment and a tail");
        model.append(50).await;
        model.forget_all().await;
        model.checkpoint().await;
        compact(&host, &mut model).await;
        let snapshot = transfer(&model.journal, &follower).await;
        follower.log().install_snapshot(snapshot).await.expect("installed");
        model.check(&*follower).await;
        assert_verifies(&other);
        model.append(1).await;
        catch_up(&model.journal, &follower);
        model.checkpoint().await;
        follower.log().checkpoint().await.expect("a checkpoint");
        assert_eq!(history(&other), history(&host));
    });
}

#[test]
fn a_node_that_compacts_during_a_transfer_installs_the_snapshot() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        // The leader cannot compact, since it cannot archive.
        host.disk().fail(Fault::of(Call::Write).every().on(|path| path.starts_with("/cold")));
        let options = ReplicaOptions { archive: Some("/cold".into()), ..on_disk(&host) };
        let (mut model, _) = forgetful(&host, options).await;
        let other = machine(2);
        let follower = open(&other, on_disk(&other)).await;
        catch_up(&model.journal, &follower);
        follower.log().checkpoint().await.expect("a checkpoint");
        model.request_compactions().await;
        catch_up(&model.journal, &follower);
        model.append(5).await;
        let snapshot = transfer(&model.journal, &follower).await;
        host.advance(MINUTE).await;
        assert!(follower.checkpoint().compacted > 0);
        follower.log().install_snapshot(snapshot).await.expect("installed");
        model.check(&*follower).await;
    });
}

#[test]
fn a_corrupt_segment_stays_until_a_peer_has_sent_its_next_generation() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let with_peers = |host| {
            let mut options = on_disk(host);
            options.disk = options.disk.map(DiskOptions::with_repair);
            options
        };
        let (mut model, _) = forgetful(&host, with_peers(&host)).await;
        let other = machine(2);
        let follower = open(&other, with_peers(&other)).await;
        catch_up(&model.journal, &follower);
        follower.log().checkpoint().await.expect("a checkpoint");
        let corrupt = history(&other).remove(0);
        other.disk().flip_bit(format!("/data/history/{corrupt}"), 300).expect("there");
        for _ in 0..3 {
            compact(&host, &mut model).await;
            catch_up(&model.journal, &follower);
        }
        assert!(history(&other).contains(&corrupt) && follower.degraded().is_some());
        let own = follower.log().repairable();
        let peer = model.journal.log().repairable();
        for segment in own.damaged() {
            if let Some(part) = peer.part(&segment, 0, 1 << 20).expect("an answer") {
                let mut incoming = own.repair(&segment, part.length).expect("accepted");
                incoming.take(PieceOffset::default(), &part.bytes).await.expect("taken");
            }
        }
        assert_eq!(own.damaged(), []);
        host.advance(5 * MINUTE).await;
        for _ in 0..2 {
            compact(&host, &mut model).await;
            catch_up(&model.journal, &follower);
        }
        model.check(&*follower).await;
        assert!(!history(&other).contains(&corrupt) && follower.degraded().is_none());
    });
}

#[test]
fn a_transfer_keeps_its_segments_while_they_are_compacted() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (mut model, all) = forgetful(&host, on_disk(&host)).await;
        let snapshot = model.journal.log().checkpoint().await.expect("a checkpoint");
        let mut outgoing = model.journal.log().pieces().open(&snapshot).expect("its pieces");
        compact(&host, &mut model).await;
        outgoing.read(PieceOffset { piece: 1, offset: 0 }, 100).expect("the original");
        drop(outgoing);
        host.advance(MINUTE).await;
        assert!(!history_has(&host, &all[0].payload));
    });
}

#[test]
fn a_backup_of_compacted_segments_is_restored() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (mut model, _) = forgetful(&host, on_disk(&host)).await;
        compact(&host, &mut model).await;
        let backups = Backups::new("/backups");
        model
            .journal
            .backup(backups.clone(), model.journal.applied().get())
            .await
            .expect("a backup");
        let other = machine(2);
        let whole = backups.whole(&host.files(), Which::default()).expect("it is whole");
        whole.restore(&other.files(), "/data".as_ref(), 7).await.expect("restored");
        let restored = open(&other, on_disk(&other)).await;
        model.check(&*restored).await;
    });
}

#[test]
fn an_unusable_archive_is_reported_at_the_start() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        host.disk().fail(Fault::of(Call::Open).every().on(|path| path.starts_with("/cold")));
        let options = ReplicaOptions { archive: Some("/cold".into()), ..on_disk(&host) };
        let journal = open(&host, options).await;
        host.advance(Duration::from_secs(1)).await;
        assert!(journal.degraded().is_some_and(|reason| reason.contains("/cold")));
    });
}

#[test]
fn nothing_is_compacted_before_it_is_archived() {
    check_archive(false);
}

#[test]
fn nothing_is_compacted_before_it_is_in_the_bucket() {
    check_archive(true);
}

fn check_archive(is_bucket: bool) {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let bucket: Arc<dyn crate::Objects> =
            Arc::new(crate::DirectoryObjects::new(host.files(), "/cold"));
        let (dir, objects) =
            if is_bucket { ("test://cold", Some(bucket)) } else { ("/cold", None) };
        let options = ReplicaOptions {
            archive: Some(dir.into()),
            archive_objects: objects.clone(),
            ..on_disk(&host)
        };
        let (mut model, all) = forgetful(&host, options).await;
        host.disk().fail(Fault::of(Call::Write).every().on(|path| path.starts_with("/cold")));
        compact(&host, &mut model).await;
        let reason = model.journal.degraded().expect("the archive cannot be written");
        assert!(
            reason.starts_with("cannot compact the history") && reason.contains("/cold"),
            "{reason}"
        );
        assert_eq!(model.journal.checkpoint().compacted, 0);
        host.disk().heal();
        host.advance(6 * MINUTE).await;
        assert_eq!(model.journal.degraded(), None);
        let archived = ArchivedSegments::new(host.files(), dir).in_objects(objects);
        let mut events = Vec::new();
        let read = archived.effects(|effect| {
            events.extend(effect.events);
            true
        });
        assert!(read.is_ok() && events.len() > 100 && all.starts_with(&events), "{read:?}");
        let path = archived.verify().remove(0).path;
        let file = std::path::Path::new("/cold").join(path.file_name().expect("a name"));
        host.disk().flip_bit(file, 300).expect("there");
        let corrupt: Vec<_> =
            archived.verify().into_iter().filter(|it| it.found.is_err()).collect();
        assert!(corrupt.len() == 1 && corrupt[0].path == path, "{corrupt:?}");
    });
}

#[test]
fn a_power_failure_during_a_compaction_leaves_a_history_that_is_compacted_later() {
    let (recording, entries, events, forgotten) =
        catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
            let (mut model, all) = forgetful(&host, on_disk(&host)).await;
            host.disk().record();
            compact(&host, &mut model).await;
            let recording = host.disk().recording().expect("it records");
            model.append(1).await;
            (recording, model.journal.log().delivered(), model.events, all[0].payload.clone())
        });
    for state in CrashStates::new(recording, 1).random(1) {
        catga_virtual_host::run(1, async |clock: Arc<VirtualHost>| {
            let host = VirtualHost::with_disk(1, state.disk);
            host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
            let journal = open(&host, on_disk(&host)).await;
            // An entry at a time, since a former file goes with the second checkpoint.
            for entry in entries.iter().filter(|entry| Some(entry.index) > journal.log().applied())
            {
                journal.log().apply(std::slice::from_ref(entry)).expect("applied");
                clock.advance(Duration::from_secs(11)).await;
            }
            open_session(&*journal, 2).await.expect("a session");
            clock.advance(MINUTE).await;
            let after = (state.after, state.lost);
            assert_eq!(read_all(&*journal, 100).await.as_ref(), Ok(&events), "{after:?}");
            assert!(!history_has(&host, &forgotten), "{after:?}: {:?}", history(&host));
            assert_verifies(&host);
            host.crash().await;
        });
    }
}
